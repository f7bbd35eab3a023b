//! State that the streams of one shard share on one core, which need not be the shard's.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::answers::Answers;
use super::link::{LARGE_PIECES_BYTES_MAX, Link};
use crate::base::digest::Kernel;
use crate::base::ids::{NodeId, ShardId};
use crate::net::transfer::Pace;
use crate::net::transport::Transport;
use crate::uring::{Core, Priority};

/// Bytes by which a writer may be ahead of the majority.
pub(super) const WINDOW_BYTES: u64 = 8 << 20;

/// State that the streams of one shard share on one core.
pub(super) struct Site {
    pub(super) terms: Terms,
    /// Connections of this core, in the shard's generation.
    pub(super) transport: Transport,
    /// Number of cores that share the bounds of the shard's large streams with this one.
    cores: u64,
    /// Pieces of all streams that begin here.
    pub(super) memory: Cell<Memory>,
    links: RefCell<BTreeMap<NodeId, Rc<Link>>>,
}

/// Facts of a shard that hold for its streams on any core.
#[derive(Clone)]
pub(super) struct Terms {
    pub(super) shard: ShardId,
    pub(super) node: NodeId,
    pub(super) kernel: Kernel,
    /// Limits on the rate. A put waits for its stream, so that is live work, also for a node that catches up.
    pub(super) receiving: Pace,
    pub(super) sending: Pace,
    pub(super) answers: Answers,
}

/// Bytes of pieces in memory.
#[derive(Clone, Copy, Default)]
pub(super) struct Memory {
    /// Bytes that a majority has yet to write.
    pub(super) needed: u64,
    /// Bytes that only wait for slower holders.
    pub(super) trailing: u64,
}

/// Nodes to which a new stream goes.
pub(super) struct Holders {
    pub(super) members: Vec<NodeId>,
    pub(super) voters: Vec<BTreeSet<NodeId>>,
}

impl Site {
    pub(super) fn new(terms: Terms, transport: Transport, cores: u64) -> Self {
        Self { terms, transport, cores, memory: Cell::default(), links: RefCell::default() }
    }

    /// Runs a lane on another core than its shard's. It holds no part of the replica, whose start has passed.
    pub(super) fn begin_task(lane: impl Future<Output = ()> + 'static) {
        drop(Core::current().spawn(Priority::Bulk, lane));
    }

    pub(super) fn link(&self, node: NodeId) -> Rc<Link> {
        let new = || Rc::new(Link::new(self.share(LARGE_PIECES_BYTES_MAX)));
        Rc::clone(self.links.borrow_mut().entry(node).or_insert_with(new))
    }

    /// Returns this core's part of a shard's bound on bytes. It suffices for one stream at full speed.
    pub(super) fn share(&self, bytes: u64) -> u64 {
        (bytes / self.cores).max(WINDOW_BYTES)
    }
}
