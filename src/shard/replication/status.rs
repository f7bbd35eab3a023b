//! Figures of replication: its watermarks, the segments that this node lacks, and what other nodes have announced.

use std::rc::Rc;

use super::state::Replication;
use super::watermark::Watermarks;
use crate::base::broken::{self, Broken};
use crate::base::ids::{Incarnation, LogIndex, Nanos, NodeId};
use crate::base::limits::ANNOUNCE_EXCEPTIONS_MAX;
use crate::base::stats::TransferStats;
use crate::base::wire::Announce;
use crate::net::transfer::{Announced, Driver};
use crate::shard::types::status_counters::Transfers;
use crate::uring::Core;

/// Bit of the load that tells a full disk.
pub(crate) const LOAD_FULL: u32 = 1 << 31;
/// Bit of the load that asks the receiver to land its objects at once.
pub(crate) const LOAD_IMPATIENT: u32 = 1 << 30;

/// Readiness target of a node, and what is missing below it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ShardBehind {
    /// Every segment committed up to this index must be installed.
    pub due: LogIndex,
    /// Number of these segments that are not installed.
    pub missing: u64,
}

impl Replication {
    /// Returns the counters of the shard's transfers.
    #[must_use]
    pub fn stats(&self) -> &Rc<TransferStats> {
        &self.stats
    }

    /// Returns whether any segment is being fetched.
    #[must_use]
    pub fn is_fetching(&self) -> bool {
        self.driver().is_some_and(|driver| driver.with_plan(|plan| plan.in_flight() > 0))
    }

    /// Returns the state of the shard's fetches. At most `shown` unavailable segments are listed.
    #[must_use]
    pub fn transfers(&self, shown: usize) -> Transfers {
        let installed = self.installed();
        let lag = installed.lag();
        let mut transfers = Transfers {
            missing: lag.segments,
            missing_bytes: lag.bytes,
            missing_since: lag.since,
            damaged: installed.damaged().len() as u64,
            ..Transfers::default()
        };
        if let Some(driver) = self.driver() {
            driver.with_plan(|plan| {
                transfers.in_flight = plan.in_flight() as u64;
                transfers.in_flight_behind = plan.in_flight_behind() as u64;
                transfers.queued = (plan.len() - plan.in_flight()) as u64;
                let unavailable = || plan.unavailable().filter(|lost| !lost.id.is_kept());
                transfers.unavailable = unavailable().take(shown).collect();
                transfers.unavailable_count = unavailable().count() as u64;
                transfers.unavailable_since = unavailable().map(|lost| lost.since).min();
                let by_walk = unavailable().filter(|lost| installed.lacks_by_walk(lost.id));
                transfers.catching_up = (lag.by_walk, by_walk.count() as u64);
                transfers.paused = plan.waits_for_room();
            });
        }
        transfers
    }

    /// Returns the index up to which a node has installed the shard, as far as the node has announced it.
    #[must_use]
    pub fn installed_at(&self, node: NodeId) -> Option<LogIndex> {
        if node == self.replica.node {
            return Some(self.installed().installed());
        }
        self.driver()?.with_sources(|sources| sources.announced(node).map(|told| told.installed))
    }

    /// Returns the index up to which a node has installed the shard and its past in this incarnation, as far as the
    /// node has announced it. `node` may be this node itself: a leader that has lost its vote gives itself another.
    #[must_use]
    pub fn installed_by(&self, node: NodeId, life: Incarnation) -> Option<LogIndex> {
        if (node, life) == (self.replica.node, self.replica.incarnation) {
            let installed = self.installed();
            let first_lacked_version = installed.first_lacked_version().map(|id| id.index);
            let own =
                Announced { installed: installed.installed(), first_lacked_version, ..Announced::default() };
            return Some(own.installed_with_past());
        }
        let told = |told: &Announced| (told.incarnation == life).then_some(told.installed_with_past());
        self.driver()?.with_sources(|sources| sources.announced(node).and_then(told))
    }

    /// Number of segments that a node serves from the shard's core, as far as the node has announced it.
    #[must_use]
    pub fn load_of(&self, node: NodeId) -> Option<u32> {
        self.driver()?.with_sources(|sources| sources.announced(node).map(|told| told.load))
    }

    /// Returns the time for which a node is still excluded as a source, because its chunks arrived damaged.
    #[must_use]
    pub fn aside(&self, node: NodeId) -> Nanos {
        let of =
            |driver: &Rc<Driver>| driver.with_sources(|sources| sources.aside(node, Core::current().now()));
        self.driver().map_or_else(Nanos::default, of)
    }

    /// Returns the current watermarks, whose order is asserted.
    #[must_use]
    pub fn watermarks(&self) -> Watermarks {
        let group = self.replica.group();
        let at = group.watermarks();
        let installed = self.installed().installed();
        let applied = at.applied.max(installed);
        let committed = at.committed.max(applied);
        let watermarks =
            Watermarks { proposed: group.figures().last.index.max(committed), committed, applied, installed };
        watermarks.check();
        watermarks
    }

    /// Returns what this node tells the others about its files.
    pub(crate) fn announcement(&self) -> Announce {
        let installed = self.installed();
        let stuck = &self.stuck.borrow().reasons;
        let live = || stuck.keys().filter(|id| !id.is_kept());
        // Stuck versions may be very many, so they are passed only while a live file is missing.
        let lacks_live = installed.missing().next().is_some() || !installed.damaged().is_empty();
        let are_many = lacks_live && live().nth(ANNOUNCE_EXCEPTIONS_MAX / 2).is_some();
        let (mut held_to, mut exceptions) = match are_many && self.replica.gate.is_open() {
            true => installed.held_around(live().next_back().map(|id| id.index)),
            false => installed.held(),
        };
        // A compaction waits for the announcement of its hidden segment, which a backlog would push out of reach.
        if held_to < installed.applied_to()
            && let Some(hidden) = self.first_held_hidden().filter(|hidden| *hidden > held_to)
        {
            (held_to, exceptions) = installed.held_around(Some(LogIndex(hidden.0 - 1)));
        }
        if let Some(first) =
            installed.first_lacked_version().filter(|_| !broken::is(Broken::VersionsAnnounced))
        {
            if exceptions.len() == ANNOUNCE_EXCEPTIONS_MAX {
                held_to = exceptions.pop().map_or(held_to, |left_out| LogIndex(left_out - 1));
            }
            exceptions.push(first.index.0 | Announced::LACKED_VERSION);
        }
        Announce {
            incarnation: self.replica.incarnation,
            shard: self.replica.id,
            load: self.replica.serve_limiter.serving()
                | if self.takes_no_data() { LOAD_FULL } else { 0 }
                | if self.is_impatient() { LOAD_IMPATIENT } else { 0 },
            installed: installed.installed(),
            applied: self.watermarks().applied,
            held_to,
            exceptions,
        }
    }

    /// Returns the index of the oldest hidden segment that is here.
    fn first_held_hidden(&self) -> Option<LogIndex> {
        let state = self.replica.manifest();
        let installed = self.installed();
        state.hidden().filter(|entry| installed.holds(entry.id)).map(|entry| entry.id.index).min()
    }
}
