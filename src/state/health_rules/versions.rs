//! Versions of data that several nodes may change at the same time.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use crate::base::error::convertible;
use crate::base::ids::NodeId;

/// Number of changes that each node has made to some data. Two versions can be compared without a clock.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct VersionVector(BTreeMap<NodeId, u64>);

/// Relation of one version to another.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum VersionOrder {
    /// Both have the same changes.
    Same,
    /// The version has all changes of the other one, and more.
    Newer,
    /// The other version has all changes of this one, and more.
    Stale,
    /// Each has changes that the other lacks.
    Concurrent,
}

/// Error of reading a version: the text is not one that a version displays.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
#[error("the text is not a version, such as 1:5,2:3")]
pub struct ParseVersionError;

convertible!(ParseVersionError, InvalidInput);

impl VersionVector {
    /// Returns the version after one more change by a node.
    #[must_use]
    pub fn changed_by(mut self, node: NodeId) -> Self {
        *self.0.entry(node).or_default() += 1;
        self
    }

    /// Returns the version that has the changes of both.
    #[must_use]
    pub fn merged(mut self, other: &Self) -> Self {
        for (node, count) in &other.0 {
            let own = self.0.entry(*node).or_default();
            *own = (*own).max(*count);
        }
        self
    }

    /// Compares this version with another one.
    #[must_use]
    pub fn order(&self, other: &Self) -> VersionOrder {
        match (self.has_all_of(other), other.has_all_of(self)) {
            (true, true) => VersionOrder::Same,
            (true, false) => VersionOrder::Newer,
            (false, true) => VersionOrder::Stale,
            (false, false) => VersionOrder::Concurrent,
        }
    }

    fn has_all_of(&self, other: &Self) -> bool {
        other.0.iter().all(|(node, count)| self.0.get(node).copied().unwrap_or_default() >= *count)
    }

    /// Returns the number of all changes.
    #[must_use]
    pub fn changes(&self) -> u64 {
        self.0.values().fold(0, |sum, count| sum.saturating_add(*count))
    }
}

impl fmt::Display for VersionVector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = "";
        for (node, count) in &self.0 {
            write!(f, "{separator}{node}:{count}")?;
            separator = ",";
        }
        Ok(())
    }
}

impl FromStr for VersionVector {
    type Err = ParseVersionError;

    fn from_str(text: &str) -> Result<Self, ParseVersionError> {
        let part = |part: &str| {
            let (node, count) = part.split_once(':')?;
            Some((NodeId(node.parse().ok()?), count.parse().ok()?))
        };
        let parts = text.split(',').filter(|part| !part.is_empty()).map(part);
        let version = Self(parts.collect::<Option<_>>().ok_or(ParseVersionError)?);
        if version.to_string() == text { Ok(version) } else { Err(ParseVersionError) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns pseudo-random versions of three nodes, each the same for the same seed.
    fn version(seed: u64) -> VersionVector {
        let mixed = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40;
        let count = |node: u64| (mixed >> (node * 2)) & 3;
        let changes = (1..=3).flat_map(|node| (0..count(node)).map(move |_| NodeId(node)));
        changes.fold(VersionVector::default(), VersionVector::changed_by)
    }

    #[test]
    fn the_order_of_versions_obeys_its_laws() {
        let mut seen = [false; 4];
        for seed in 0..60_u64 {
            for other in 0..60_u64 {
                let one = version(seed);
                let two = version(other + 60);
                let order = one.order(&two);
                seen[order as usize] = true;
                let reversed = match order {
                    VersionOrder::Newer => VersionOrder::Stale,
                    VersionOrder::Stale => VersionOrder::Newer,
                    same @ (VersionOrder::Same | VersionOrder::Concurrent) => same,
                };
                assert_eq!(two.order(&one), reversed, "{one} {two}");
                assert_eq!(order == VersionOrder::Same, one == two);
                let both = one.clone().merged(&two);
                assert_eq!(both, two.clone().merged(&one), "the order of a merge does not matter");
                assert_eq!(both.clone().merged(&one), both, "a repeated merge changes nothing");
                assert!(matches!(both.order(&one), VersionOrder::Newer | VersionOrder::Same));
                assert_eq!(both.clone().changed_by(NodeId(2)).order(&both), VersionOrder::Newer);
                assert_eq!(both.to_string().parse(), Ok(both));
            }
        }
        assert_eq!(seen, [true; 4], "every relation was met");
    }

    #[test]
    fn a_text_that_is_no_version_is_refused() {
        for text in ["1", "1:", ":1", "1:1,", "2:1,1:1", "1:+1", "01:1", "1:1,1:2", "x"] {
            assert_eq!(text.parse::<VersionVector>(), Err(ParseVersionError), "{text}");
        }
    }
}
