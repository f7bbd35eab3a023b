//! Progress of a writer's replicas.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::broken::{self, Broken};
use crate::base::ids::NodeId;

use super::history::{History, Term};

/// Bytes that each replica has.
#[derive(Clone, Debug, Default)]
pub struct Progress {
    /// Present term of the writer.
    term: Term,
    replicas: BTreeMap<NodeId, Replica>,
    /// Voters of the file, and after them those to which it moves. Only what voters have counts as durable.
    sets: Vec<VoterSet>,
}

/// Replicas that promise epochs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct VoterSet {
    /// Number of the voters.
    pub size: usize,
    /// Voters that the writer has met in the incarnation that votes.
    pub met: BTreeSet<NodeId>,
}

/// Progress of one replica. Both lengths are those that the writer has heard of.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Replica {
    received: u64,
    durable: u64,
}

impl Progress {
    /// Sets the voters of the file, and after them those to which it moves.
    pub fn set_voters(&mut self, sets: Vec<VoterSet>) {
        self.sets = sets;
    }

    /// Keeps only the replicas that are members.
    pub fn keep(&mut self, is_member: impl Fn(NodeId) -> bool) {
        self.replicas.retain(|node, _| is_member(*node));
    }

    /// Notes how much a replica has in a term. An answer from before a truncation speaks of other bytes, and is
    /// ignored.
    pub fn has(&mut self, node: NodeId, term: Term, received: u64, durable: u64) {
        if term == self.term || broken::is(Broken::TailCutUncounted) {
            self.replicas.insert(node, Replica { received, durable });
        }
    }

    /// Notes that a replica has lost its connection. What it has made durable stays.
    pub fn note_lost(&mut self, node: NodeId) {
        if let Some(replica) = self.replicas.get_mut(&node) {
            replica.received = replica.durable;
        }
    }

    /// Begins a new term: what replicas have counts again once they have come to it.
    pub fn begin(&mut self, term: Term) {
        self.term = term;
        self.replicas.clear();
    }

    /// Returns the present term of the writer.
    #[must_use]
    pub fn term(&self) -> Term {
        self.term
    }

    /// Returns what a replica has received and made durable.
    #[must_use]
    pub fn of(&self, node: NodeId) -> (u64, u64) {
        self.replicas.get(&node).map_or((0, 0), |replica| (replica.received, replica.durable))
    }

    /// Returns the number of the file's voters that have made the first `len` bytes durable.
    #[must_use]
    pub fn durable(&self, writer: &History, len: u64) -> usize {
        self.sets.first().map_or(0, |set| self.count(set, writer, len))
    }

    /// Returns whether the first `len` bytes are durable on this many voters, or on a majority for `None`. While the
    /// file moves, they have to be so on the future voters too.
    #[must_use]
    pub fn is_durable(&self, writer: &History, len: u64, replicas: Option<usize>) -> bool {
        let has_enough = |(at, set): (usize, &VoterSet)| {
            let wanted = replicas.unwrap_or(set.size / 2 + 1);
            self.count(set, writer, len) >= if at == 0 { wanted } else { wanted.min(set.size) }
        };
        !self.sets.is_empty() && self.sets.iter().enumerate().all(has_enough)
    }

    /// Returns the number of bytes that a majority has made durable. Returns `None` until one has come to the term.
    #[must_use]
    pub fn majority(&self, writer: &History) -> Option<u64> {
        let lengths = self.replicas.values().map(|replica| replica.durable.min(writer.len()));
        lengths.filter(|len| self.is_durable(writer, *len, None)).max()
    }

    /// Returns whether a majority of the voters to which the file moves has made the first `len` bytes durable.
    #[must_use]
    pub fn may_move(&self, writer: &History, len: u64) -> bool {
        self.sets.get(1).is_some_and(|set| self.count(set, writer, len) * 2 > set.size)
    }

    /// Returns whether a replica has made the first `len` bytes durable. A replica counts only if it has come to the
    /// writer's present term: a later writer could otherwise prefer a copy that lacks the bytes.
    #[must_use]
    pub fn has_durable(&self, node: NodeId, writer: &History, len: u64) -> bool {
        self.replicas.get(&node).is_some_and(|replica| replica.durable >= len.max(writer.last().1))
    }

    fn count(&self, set: &VoterSet, writer: &History, len: u64) -> usize {
        set.met.iter().filter(|node| self.has_durable(**node, writer, len)).count()
    }
}
