//! Progress of a writer's replicas.

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::NodeId;

use super::history::{History, Term};

/// Bytes that each replica has.
#[derive(Clone, Debug, Default)]
pub struct Progress {
    /// Present term of the writer.
    term: Term,
    replicas: BTreeMap<NodeId, Replica>,
    /// Replicas that promise epochs. Only what they have counts as durable.
    voters: BTreeSet<NodeId>,
}

/// Progress of one replica. Both lengths are those that the writer has heard of.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Replica {
    received: u64,
    durable: u64,
}

impl Progress {
    /// Sets the replicas that promise epochs.
    pub fn set_voters(&mut self, voters: BTreeSet<NodeId>) {
        self.voters = voters;
    }

    /// Keeps only the replicas that are members.
    pub fn keep(&mut self, is_member: impl Fn(NodeId) -> bool) {
        self.replicas.retain(|node, _| is_member(*node));
    }

    /// Notes how much a replica has in a term. An answer from before a cut speaks of other bytes, and is ignored.
    pub fn has(&mut self, node: NodeId, term: Term, received: u64, durable: u64) {
        if term == self.term {
            self.replicas.insert(node, Replica { received, durable });
        }
    }

    /// Notes that a replica has lost its connection. What it has made durable stays.
    pub fn is_lost(&mut self, node: NodeId) {
        if let Some(replica) = self.replicas.get_mut(&node) {
            replica.received = replica.durable;
        }
    }

    /// Begins a new term: what replicas have counts again once they have come to it.
    pub fn begin(&mut self, term: Term) {
        self.term = term;
        self.replicas.clear();
    }

    /// Returns what a replica has received and made durable.
    #[must_use]
    pub fn of(&self, node: NodeId) -> (u64, u64) {
        self.replicas.get(&node).map_or((0, 0), |replica| (replica.received, replica.durable))
    }

    /// Returns the number of replicas that have made the first `len` bytes durable. A replica counts only if it has
    /// come to the writer's present term: a later writer could otherwise prefer a copy that lacks the bytes.
    #[must_use]
    pub fn durable(&self, writer: &History, len: u64) -> usize {
        let due = len.max(writer.last().1);
        let voters = self.replicas.iter().filter(|(node, _)| self.voters.contains(node));
        voters.filter(|(_, replica)| replica.durable >= due).count()
    }
}
