//! State that all streams of a shard share on this node.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use super::link::Link;
use crate::config::Work;
use crate::ids::NodeId;
use crate::replica::Replica;
use crate::shard::join::Joiner;
use crate::stats::{Counter, TransferStats};
use crate::transfer::{Pace, Pacer};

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
            links: RefCell::default(),
        }
    }

    pub(super) fn link(&self, node: NodeId) -> Rc<Link> {
        Rc::clone(self.links.borrow_mut().entry(node).or_default())
    }
}
