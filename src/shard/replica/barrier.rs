//! Shares read barriers among the readers of a shard.
//!
//! A reader counts only a barrier that has begun after its call. An earlier one may have got its index before a write
//! that was acknowledged before the call.

use std::cell::Cell;
use std::rc::Rc;

use super::context::Replica;
use crate::base::ids::{LogIndex, Nanos};
use crate::raft::BarrierError;
use crate::shard::types::sync::SyncError;
use crate::uring::{Core, Notify, Priority, deadline, sleep};

/// Time-out of a leader's answer, and the pause after one that has failed.
const ATTEMPT: Nanos = Nanos::from_secs(2);
const RETRY: Nanos = Nanos::from_millis(20);
/// Pause before a leader is asked again by a caller with a barrier of its own.
const NO_LEADER_PAUSE: Nanos = Nanos::from_millis(50);

/// Read barriers of a shard. One runs at a time, and they count from 1.
#[derive(Default)]
pub(super) struct Barriers {
    begun: Cell<u64>,
    /// Number of the last barrier that has succeeded, and its log index.
    passed: Cell<(u64, LogIndex)>,
    /// Latest deadline of the readers that wait for a barrier to begin.
    wanted_until: Cell<Option<Nanos>>,
    has_task: Cell<bool>,
    news: Notify,
}

impl Replica {
    /// Waits until the manifest has every change that any node acknowledged before the call. Returns a log index that
    /// covers these changes, or `None` if the time runs out or the shard stops.
    pub async fn become_current(self: &Rc<Self>, until: Nanos) -> Option<LogIndex> {
        let barriers = &self.running.barriers;
        let too_early = barriers.begun.get();
        barriers.wanted_until.update(|others| others.max(Some(until)));
        if !barriers.has_task.replace(true) {
            self.spawn(Priority::Urgent, Rc::clone(self).pass_barriers());
        }
        let passed = barriers.news.until(|| match barriers.passed.get() {
            (number, index) if number > too_early => Some(Some(index)),
            _ => self.is_stopped().then_some(None),
        });
        deadline(until, passed).await.ok()?
    }

    /// Runs one barrier after the other for as long as readers wait.
    async fn pass_barriers(self: Rc<Self>) {
        let barriers = &self.running.barriers;
        while let Some(until) = barriers.wanted_until.take()
            && until > Core::current().now()
            && !self.is_stopped()
        {
            barriers.begun.update(|begun| begun + 1);
            if let Some(index) = self.pass_barrier(until).await {
                barriers.passed.set((barriers.begun.get(), index));
                barriers.news.notify();
            } else {
                barriers.wanted_until.update(|others| others.max(Some(until)));
                sleep(RETRY).await;
            }
        }
        barriers.has_task.set(false);
        barriers.news.notify();
    }

    async fn pass_barrier(&self, until: Nanos) -> Option<LogIndex> {
        match self.group().quick_barrier(ATTEMPT).await {
            // A new barrier would have a later index, which a node that lags might never reach in time.
            Err(BarrierError::TimedOut { due, .. }) if due > LogIndex(0) => {
                let is_applied = || self.manifest().applied() >= due;
                let ended = self.changed.until(|| (is_applied() || self.is_stopped()).then(is_applied));
                deadline(until, ended).await.ok()?.then_some(due)
            }
            passed => passed.ok(),
        }
    }

    /// Returns the log index that is committed now. Asks again until a leader answers.
    pub(crate) async fn committed_index(&self, until: Nanos) -> Result<LogIndex, SyncError> {
        loop {
            let left = until.since(Core::current().now());
            let error = match self.group().read_barrier(left).await {
                Ok(due) => return Ok(due),
                Err(error) => error,
            };
            if self.is_stopped() {
                return Err(SyncError::Stopped);
            }
            if Core::current().now().plus(NO_LEADER_PAUSE) >= until {
                return Err(SyncError::NoLeader { why: error.to_string() });
            }
            sleep(NO_LEADER_PAUSE).await;
        }
    }

    /// Waits until this node has applied the log up to an index. Returns false if the time runs out first.
    pub(crate) async fn has_applied(&self, index: LogIndex, until: Nanos) -> bool {
        let is_applied = || (self.group().watermarks().applied >= index).then_some(());
        deadline(until, self.changed.until(is_applied)).await.is_ok()
    }
}
