//! Generations of a cluster (decision D22). `ringway recover` begins the next generation on one node after a
//! majority was lost. On the wire each generation has an id of its own, so nodes of different ones refuse each other.

use rkyv::{Archive, Deserialize, Serialize};

use crate::base::ids::{ClusterId, LogEnd, NodeId};
use crate::base::limits::{GENERATIONS_MAX, SHARDS_MAX};
use crate::base::wire::{DecodeError, ValueBytes, decode_value, encode_value};

/// Start of a generation.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub struct Generation {
    /// Id of the generation before it on the wire.
    pub before: ClusterId,
    /// Its own id on the wire, drawn at random.
    pub id: ClusterId,
    /// Node on which it began.
    pub node: NodeId,
    /// Last entry of each group that it took over from the generation before it.
    pub ends: Vec<LogEnd>,
}

/// All generations of a cluster after the first, in order.
#[derive(Clone, PartialEq, Eq, Debug, Default, Archive, Serialize, Deserialize)]
pub struct Lineage {
    /// The generations. Beyond `GENERATIONS_MAX`, the oldest ones are forgotten.
    pub generations: Vec<Generation>,
    /// Number of forgotten generations.
    pub forgotten: u32,
}

/// Relation of another node's generation to this node's.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Relation {
    /// Both nodes have the same generation.
    Same,
    /// The other node has a later generation. The value is the generation that followed this node's.
    Later(Generation),
    /// The other node has an earlier generation.
    Earlier,
    /// Two recoveries continued from the same generation, or from unrelated ones.
    Parted,
}

impl Lineage {
    /// Returns the number of the present generation: 0 if the cluster was never recovered.
    #[must_use]
    pub fn number(&self) -> u32 {
        self.forgotten.saturating_add(u32::try_from(self.generations.len()).unwrap_or(u32::MAX))
    }

    /// Returns the id of the present generation on the wire. That of the first generation is the cluster's id.
    #[must_use]
    pub fn wire_id(&self, cluster: ClusterId) -> ClusterId {
        self.generations.last().map_or(cluster, |last| last.id)
    }

    /// Returns the lineage with one more generation.
    #[must_use]
    pub fn followed_by(&self, next: Generation) -> Self {
        let mut lineage = self.clone();
        lineage.generations.push(next);
        if lineage.generations.len() > GENERATIONS_MAX {
            lineage.generations.remove(0);
            lineage.forgotten += 1;
        }
        lineage
    }

    /// Compares another node's lineage with this one. Both belong to `cluster`.
    #[must_use]
    pub fn compare(&self, other: &Self, cluster: ClusterId) -> Relation {
        let ours = self.wire_id(cluster);
        let theirs = other.wire_id(cluster);
        if ours == theirs {
            return Relation::Same;
        }
        if let Some(next) = other.generations.iter().find(|next| next.before == ours) {
            return Relation::Later(next.clone());
        }
        match self.generations.iter().any(|next| next.before == theirs) {
            true => Relation::Earlier,
            false => Relation::Parted,
        }
    }
}

/// Generation and log ends of a node, for every peer that holds the cluster's secret.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub struct Standing {
    /// Cluster in the node's configuration.
    pub cluster: ClusterId,
    /// Generations that the node knows.
    pub lineage: Lineage,
    /// Last entry of each group's log on the node.
    pub ends: Vec<LogEnd>,
}

impl Standing {
    /// Returns the bytes to send.
    #[must_use]
    pub fn encode(&self) -> ValueBytes {
        encode_value(self)
    }

    /// Decodes what another node has sent.
    ///
    /// # Errors
    /// The bytes are of another format, or a list is longer than it may be.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let standing: Self = decode_value(bytes)?;
        standing.lineage.check()?;
        check_ends(&standing.ends)?;
        Ok(standing)
    }
}

impl Lineage {
    /// Checks the lengths of the lists.
    ///
    /// # Errors
    /// A list is longer than it may be.
    pub fn check(&self) -> Result<(), DecodeError> {
        if self.generations.len() > GENERATIONS_MAX {
            let why = format!("{} generations are too many", self.generations.len());
            return Err(DecodeError::Invalid { why });
        }
        self.generations.iter().try_for_each(|generation| check_ends(&generation.ends))
    }
}

fn check_ends(ends: &[LogEnd]) -> Result<(), DecodeError> {
    // One for each shard, and one for the cluster's group.
    match ends.len() > SHARDS_MAX + 1 {
        true => Err(DecodeError::Invalid { why: format!("{} groups are too many", ends.len()) }),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::{GroupId, LogIndex, Term};

    const CLUSTER: ClusterId = ClusterId([1; 16]);

    fn next(of: &Lineage, id: u8) -> Lineage {
        of.followed_by(Generation {
            before: of.wire_id(CLUSTER),
            id: ClusterId([id; 16]),
            node: NodeId(1),
            ends: vec![LogEnd { group: GroupId(0), term: Term(3), index: LogIndex(9) }],
        })
    }

    #[test]
    fn later_earlier_and_parted_generations_are_told_apart() {
        let first = Lineage::default();
        let second = next(&first, 2);
        let third = next(&second, 3);
        let parted = next(&first, 4);
        assert_eq!((first.number(), second.number(), third.number()), (0, 1, 2));
        assert_eq!(first.compare(&first, CLUSTER), Relation::Same);
        assert_eq!(first.compare(&third, CLUSTER), Relation::Later(second.generations[0].clone()));
        assert_eq!(second.compare(&third, CLUSTER), Relation::Later(third.generations[1].clone()));
        assert_eq!(third.compare(&first, CLUSTER), Relation::Earlier);
        assert_eq!(third.compare(&second, CLUSTER), Relation::Earlier);
        for (one, other) in [(&parted, &second), (&parted, &third), (&third, &parted)] {
            assert_eq!(one.compare(other, CLUSTER), Relation::Parted);
        }
    }

    #[test]
    fn the_oldest_generations_are_forgotten_and_counted() {
        let mut lineage = Lineage::default();
        for id in 0..=GENERATIONS_MAX {
            lineage = next(&lineage, 2 + id as u8);
        }
        assert_eq!(lineage.generations.len(), GENERATIONS_MAX);
        assert_eq!(lineage.number() as usize, GENERATIONS_MAX + 1);
        assert_eq!(lineage.check(), Ok(()));
    }

    #[test]
    fn a_standing_reads_back_and_one_with_too_many_generations_is_refused() {
        let mut standing =
            Standing { cluster: CLUSTER, lineage: next(&Lineage::default(), 2), ends: Vec::new() };
        assert_eq!(Standing::decode(&standing.encode()), Ok(standing.clone()));
        let one = standing.lineage.generations[0].clone();
        standing.lineage.generations = vec![one; GENERATIONS_MAX + 1];
        assert!(Standing::decode(&standing.encode()).is_err());
    }
}
