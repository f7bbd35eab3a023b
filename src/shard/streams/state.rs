//! State that all streams of a shard share on this node.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use super::link::Link;
use crate::config::Work;
use crate::ids::{LogIndex, Nanos, NodeId};
use crate::replica::Replica;
use crate::shard::join::Joiner;
use crate::stats::{Counter, TransferStats};
use crate::transfer::{Pace, Pacer};
use crate::uring::{Core, Semaphore};

/// Time by which this node's log may trail that of a proposer. Each draft stays until its entry is applied.
const LOG_LAG_MAX: Nanos = Nanos::from_secs(10);
/// Joins for other nodes from which on this one has a backlog. A join goes on after its commit.
const JOINS_MAX: usize = 64;

/// Owner of the limits of a shard's streams.
pub struct Streams {
    pub(super) replica: Rc<Replica>,
    pub(super) joiner: Rc<Joiner>,
    pub(super) stats: Rc<TransferStats>,
    /// Part of the received bytes of the shard that streams have brought.
    pub bytes_received: Counter,
    /// Limits on the rate. A put waits for its stream, so that is live work, also for a node that catches up.
    pub(super) receiving: Pace,
    pub(super) sending: Pace,
    /// Pieces of all streams that begin here.
    pub(super) memory: Cell<Memory>,
    pub(super) joins: Semaphore,
    /// Index that a proposer had applied, and the time at which this node heard of it.
    awaited: Cell<(LogIndex, Nanos)>,
    links: RefCell<BTreeMap<NodeId, Rc<Link>>>,
}

/// Bytes of pieces in memory.
#[derive(Clone, Copy, Default)]
pub(super) struct Memory {
    /// Bytes that a majority has yet to write.
    pub(super) needed: u64,
    /// Bytes that only wait for slower holders.
    pub(super) trailing: u64,
}

impl Streams {
    pub(crate) fn new(
        replica: &Rc<Replica>,
        joiner: &Rc<Joiner>,
        stats: &Rc<TransferStats>,
        receiving: &Pacer,
        sending: &Pacer,
    ) -> Self {
        Self {
            replica: Rc::clone(replica),
            joiner: Rc::clone(joiner),
            stats: Rc::clone(stats),
            receiving: receiving.of(Work::Live),
            sending: sending.of(Work::Live),
            bytes_received: Counter::default(),
            memory: Cell::default(),
            joins: Semaphore::new(JOINS_MAX),
            awaited: Cell::default(),
            links: RefCell::default(),
        }
    }

    /// Notes an index that a proposer has applied, unless this node still lacks an earlier one.
    pub(super) fn note_proposer_at(&self, index: LogIndex) {
        if self.replica.manifest().applied() >= self.awaited.get().0 {
            self.awaited.set((index, Core::current().now()));
        }
    }

    /// Returns whether further streams would pile up on this node.
    pub(super) fn is_behind(&self) -> bool {
        let (index, heard_at) = self.awaited.get();
        let lags =
            self.replica.manifest().applied() < index && Core::current().now().since(heard_at) > LOG_LAG_MAX;
        lags || !self.joins.has_room()
    }

    pub(super) fn link(&self, node: NodeId) -> Rc<Link> {
        Rc::clone(self.links.borrow_mut().entry(node).or_default())
    }
}
