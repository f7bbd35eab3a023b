//! Choice of the bytes that a new writer begins with.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::ids::NodeId;

use super::history::History;

/// Returns the number of replicas that have to promise an epoch, with `count` replicas, so that every append that
/// `durable` of them have is found, and so that no two writers get the same epoch.
#[must_use]
pub fn quorum(count: usize, durable: usize) -> usize {
    listed_quorum(count, durable).max(count / 2 + 1)
}

/// Returns the number of promises that suffice for a listed file, whose epochs come from the log. They meet every set
/// of `durable` replicas, so they find each acknowledged append and stop each earlier writer. With an even `count`,
/// half of the replicas may do.
#[must_use]
pub fn listed_quorum(count: usize, durable: usize) -> usize {
    (count + 1).saturating_sub(durable.max(1))
}

/// Returns the number of `count` voters that have each acknowledged append at least.
#[must_use]
pub fn fewest_copies(count: usize, survives_on: Option<u32>) -> usize {
    survives_on.map_or(usize::MAX, |replicas| replicas as usize).min(count / 2 + 1)
}

/// Promises of the replicas to a new writer.
#[derive(Clone, Debug)]
pub struct Election {
    needed: usize,
    copies: BTreeMap<NodeId, History>,
    /// Voters that remember everything that they have promised and acknowledged.
    witnesses: BTreeSet<NodeId>,
    /// Nodes whose copies have lost bytes. Such a copy may end inside of an append.
    partial: BTreeSet<NodeId>,
}

impl Election {
    /// Begins an election that needs this many promises.
    #[must_use]
    pub fn new(needed: usize) -> Self {
        Self { needed, copies: BTreeMap::new(), witnesses: BTreeSet::new(), partial: BTreeSet::new() }
    }

    /// Lowers the number of promises that win.
    pub fn settle_for(&mut self, needed: usize) {
        self.needed = self.needed.min(needed);
    }

    /// Notes the promise of a voter, with its copy.
    pub fn promised(&mut self, node: NodeId, copy: History) {
        self.witnesses.insert(node);
        self.offered(node, copy);
    }

    /// Notes a copy that may have lost bytes. A writer goes on with it only if too few voters have kept theirs.
    pub fn offered_part(&mut self, node: NodeId, copy: History) {
        self.partial.insert(node);
        self.offered(node, copy);
    }

    /// Notes the copy of a node that is no voter.
    pub fn offered(&mut self, node: NodeId, copy: History) {
        self.copies.insert(node, copy);
    }

    /// Returns whether enough replicas have promised.
    #[must_use]
    pub fn is_won(&self) -> bool {
        self.promises() >= self.needed
    }

    /// Returns whether a node has answered, whether or not its promise counts.
    #[must_use]
    pub fn has_answer_of(&self, node: NodeId) -> bool {
        self.copies.contains_key(&node)
    }

    /// Returns the number of promises that count.
    #[must_use]
    pub fn promises(&self) -> usize {
        self.witnesses.len()
    }

    /// Returns the copy that the tail goes on with. This node's own copy is preferred to an equal one.
    #[must_use]
    pub fn best(&self, own: NodeId) -> Option<(NodeId, &History)> {
        let usable = self.copies.iter().filter(|(node, _)| !self.is_won() || !self.partial.contains(node));
        let best = usable.max_by_key(|(node, copy)| (copy.rank(), **node == own));
        best.map(|(node, copy)| (*node, copy))
    }
}
