//! Figures of a shard: its counters, the segments that it lacks, and the state that other nodes have announced.

use std::rc::Rc;

use super::context::Shard;
use crate::ids::{Incarnation, LogIndex, Nanos, NodeId};
use crate::stats::{ProposalStats, TransferStats};
use crate::transfer::{Announced, Driver};
use crate::types::status_counters::Transfers;
use crate::uring::{Core, Semaphore};

impl Shard {
    /// Returns the counters of the shard's transfers.
    #[must_use]
    pub fn stats(&self) -> &Rc<TransferStats> {
        &self.0.replication.stats
    }

    /// Number of proposals that were refused because a peer made them in another node's session.
    #[must_use]
    pub fn foreign_proposals(&self) -> u64 {
        self.0.proposals.foreign.get()
    }

    /// Number of proposals of peers that are being answered now.
    #[must_use]
    pub fn answering(&self) -> usize {
        self.0.proposals.answering.borrow().values().map(Semaphore::taken).sum()
    }

    /// Returns whether any segment is being fetched.
    #[must_use]
    pub fn is_fetching(&self) -> bool {
        self.0.replication.driver.get().is_some_and(|driver| driver.with_plan(|plan| plan.in_flight() > 0))
    }

    /// Returns the state of the shard's fetches. At most `shown` unavailable segments are listed.
    #[must_use]
    pub fn transfers(&self, shown: usize) -> Transfers {
        let installed = self.0.replication.installed.borrow();
        let lag = installed.lag();
        let mut transfers = Transfers {
            missing: lag.segments,
            missing_bytes: lag.bytes,
            missing_since: lag.since,
            damaged: installed.damaged().len() as u64,
            ..Transfers::default()
        };
        if let Some(driver) = self.0.replication.driver.get() {
            driver.with_plan(|plan| {
                transfers.in_flight = plan.in_flight() as u64;
                transfers.in_flight_behind = plan.in_flight_behind() as u64;
                transfers.queued = (plan.len() - plan.in_flight()) as u64;
                transfers.unavailable = plan.unavailable().take(shown).collect();
                transfers.unavailable_count = plan.unavailable().count() as u64;
                transfers.unavailable_since = plan.unavailable().map(|lost| lost.since).min();
                let by_walk = plan.unavailable().filter(|lost| installed.lacks_by_walk(lost.id));
                transfers.catching_up = (lag.by_walk, by_walk.count() as u64);
                transfers.paused = plan.paused_until().is_some();
            });
        }
        transfers
    }

    /// Returns the index up to which a node has installed the shard, as far as the node has announced it.
    #[must_use]
    pub fn installed_at(&self, node: NodeId) -> Option<LogIndex> {
        if node == self.0.node {
            return Some(self.0.replication.installed.borrow().installed());
        }
        self.0
            .replication
            .driver
            .get()?
            .with_sources(|sources| sources.announced(node).map(|told| told.installed))
    }

    /// Returns the index up to which a node has installed the shard in this incarnation, as far as the node has
    /// announced it. `node` may be this node itself: a leader that has lost its vote gives itself another.
    #[must_use]
    pub fn installed_by(&self, node: NodeId, life: Incarnation) -> Option<LogIndex> {
        if (node, life) == (self.0.node, self.0.incarnation) {
            return Some(self.0.replication.installed.borrow().installed());
        }
        let told = |told: &Announced| (told.incarnation == life).then_some(told.installed);
        self.0.replication.driver.get()?.with_sources(|sources| sources.announced(node).and_then(told))
    }

    /// Number of segments that a node serves from the shard's core, as far as the node has announced it.
    #[must_use]
    pub fn load_of(&self, node: NodeId) -> Option<u32> {
        self.0.replication.driver.get()?.with_sources(|sources| sources.announced(node).map(|told| told.load))
    }

    /// Returns the time for which a node is still excluded as a source, because its chunks arrived damaged.
    #[must_use]
    pub fn aside(&self, node: NodeId) -> Nanos {
        let of =
            |driver: &Rc<Driver>| driver.with_sources(|sources| sources.aside(node, Core::current().now()));
        self.0.replication.driver.get().map_or_else(Nanos::default, of)
    }

    /// Returns the counters of the shard's proposals.
    #[must_use]
    pub fn proposals(&self) -> &ProposalStats {
        &self.0.proposals.stats
    }
}
