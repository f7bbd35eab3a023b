//! Decides whether the future voters of a group have enough copies of a growing file.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::ids::NodeId;

use super::history::Term;

/// Last term of a copy, and the number of its durable bytes. A new writer goes on with the greatest one.
pub type Reach = (Term, u64);

/// Copies of one growing file before a change of the voters.
#[derive(Clone, Copy, Debug)]
pub struct Spread<'a> {
    /// Copies on the present and future voters that answer.
    pub copies: &'a BTreeMap<NodeId, Reach>,
    /// Present voters.
    pub present: &'a BTreeSet<NodeId>,
    /// Present voters that do not answer, or have lost their disks. They may have acknowledged any byte.
    pub unknown: &'a BTreeSet<NodeId>,
    /// Voters after the change.
    pub future: &'a BTreeSet<NodeId>,
}

impl Spread<'_> {
    /// Returns the greatest reach on a present voter.
    #[must_use]
    pub fn furthest(&self) -> Reach {
        self.present.iter().map(|node| self.of(*node)).max().unwrap_or_default()
    }

    /// Returns whether a majority of the future voters has come this far.
    #[must_use]
    pub fn has_majority(&self, reach: Reach) -> bool {
        self.holders(self.future, reach) * 2 > self.future.len()
    }

    /// Returns whether a file without a writer is safe after the change. Bytes that no answering voter has do not
    /// count, because no wait brings them back.
    #[must_use]
    pub fn is_safe(&self) -> bool {
        let is_empty = self.copies.values().all(|(_, len)| *len == 0);
        is_empty || self.present.iter().all(|node| self.keeps(self.of(*node)))
    }

    /// Returns whether a later writer finds the bytes up to `reach` if an earlier one may have counted on them.
    fn keeps(&self, reach: Reach) -> bool {
        let before = self.holders(self.present, reach);
        let after = self.holders(self.future, reach);
        let unknown = self.unknown.iter().filter(|node| self.of(**node) < reach).count();
        // Half of the voters meet every majority. That is enough if the change itself takes no copy away.
        let meets_all = self.has_majority(reach) || (after * 2 == self.future.len() && after >= before);
        // A writer that counts on fewer replicas asks more of them at its opening, so their number has to stay.
        let at_most = before + unknown;
        meets_all || (at_most * 2 < self.present.len() && after >= at_most)
    }

    fn holders(&self, nodes: &BTreeSet<NodeId>, reach: Reach) -> usize {
        nodes.iter().filter(|node| self.of(**node) >= reach).count()
    }

    fn of(&self, node: NodeId) -> Reach {
        self.copies.get(&node).copied().unwrap_or_default()
    }
}
