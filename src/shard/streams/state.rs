//! State that all streams of a shard share on this node.

use std::cell::{Cell, OnceCell};
use std::rc::Rc;

use super::answers::Answers;
use super::cores::StreamCores;
use super::site::{Holders, Site, Terms};
use crate::base::config::Work;
use crate::base::ids::{LogIndex, Nanos, NodeId};
use crate::base::stats::{Counter, TransferStats};
use crate::net::transfer::Pacer;
use crate::shard::join::Joiner;
use crate::shard::replica::Replica;
use crate::uring::{Core, Semaphore};

/// Time by which this node's log may trail that of a proposer. Each draft stays until its entry is applied.
const LOG_LAG_MAX: Nanos = Nanos::from_secs(10);
/// Joins for other nodes from which on this one has a backlog. A join goes on after its commit.
const JOINS_MAX: usize = 64;

/// Owner of the limits of a shard's streams.
pub struct Streams {
    pub(super) replica: Rc<Replica>,
    pub(super) joiner: Rc<Joiner>,
    stats: Rc<TransferStats>,
    /// Part of the received bytes of the shard that streams have brought.
    pub bytes_received: Counter,
    /// State of the streams that run on the shard's own core.
    pub(super) site: Site,
    /// Other cores for large streams, if the node has any.
    pub(super) cores: OnceCell<StreamCores>,
    pub(super) joins: Semaphore,
    /// Index that a proposer had applied, and the time at which this node heard of it.
    awaited: Cell<(LogIndex, Nanos)>,
}

impl Streams {
    pub(crate) fn new(
        replica: &Rc<Replica>,
        joiner: &Rc<Joiner>,
        stats: &Rc<TransferStats>,
        receiving: &Pacer,
        sending: &Pacer,
    ) -> Self {
        let terms = Terms {
            shard: replica.id,
            node: replica.node,
            kernel: replica.store.kernel(),
            receiving: receiving.of(Work::Live),
            sending: sending.of(Work::Live),
            answers: Answers::default(),
        };
        Self {
            replica: Rc::clone(replica),
            joiner: Rc::clone(joiner),
            stats: Rc::clone(stats),
            bytes_received: Counter::default(),
            site: Site::new(terms, replica.transport.clone(), 1),
            cores: OnceCell::new(),
            joins: Semaphore::new(JOINS_MAX),
            awaited: Cell::default(),
        }
    }

    /// Lets large streams run on these cores.
    pub(crate) fn spread_to(&self, cores: StreamCores) {
        self.cores.get_or_init(|| cores);
    }

    pub(super) fn count_sent(&self, peer: NodeId, bytes: usize) {
        self.stats.bytes_served.add_bytes(bytes);
        self.stats.peers.count(peer, |peer| peer.bytes_served.add_bytes(bytes));
    }

    pub(super) fn count_received(&self, peer: NodeId, bytes: usize) {
        self.bytes_received.add_bytes(bytes);
        self.stats.bytes_fetched.add_bytes(bytes);
        self.stats.peers.count(peer, |peer| peer.bytes_fetched.add_bytes(bytes));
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

    pub(super) fn holders(&self) -> Holders {
        Holders { members: self.replica.members(), voters: self.replica.group().applied_voter_sets() }
    }
}
