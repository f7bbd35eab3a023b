//! Shares read barriers among the readers of a shard.
//!
//! A reader counts only a barrier that has begun after its call. An earlier one may have got its index before a write
//! that was acknowledged before the call.

use std::rc::Rc;

use crate::ids::{LogIndex, Nanos};
use crate::raft::BarrierError;
use crate::shard::context::{Inner, Shard};
use crate::uring::{Core, Priority, deadline, sleep};

/// Time-out of a leader's answer, and the pause after one that has failed.
const ATTEMPT: Nanos = Nanos::from_secs(2);
const RETRY: Nanos = Nanos::from_millis(20);

impl Shard {
    /// Waits until the manifest has every change that any node acknowledged before the call. Returns a log index that
    /// covers these changes, or `None` if the time runs out or the shard stops.
    pub async fn become_current(&self, until: Nanos) -> Option<LogIndex> {
        let (inner, barriers) = (&self.0, &self.0.reads.barriers);
        let too_early = barriers.begun.get();
        barriers.wanted_until.update(|others| others.max(Some(until)));
        if !barriers.has_task.replace(true) {
            inner.spawn(Priority::Urgent, Rc::clone(inner).pass_barriers());
        }
        let passed = barriers.news.until(|| match barriers.passed.get() {
            (number, index) if number > too_early => Some(Some(index)),
            _ => inner.stopped.get().then_some(None),
        });
        deadline(until, passed).await.ok()?
    }
}

impl Inner {
    /// Runs one barrier after the other for as long as readers wait.
    async fn pass_barriers(self: Rc<Self>) {
        let barriers = &self.reads.barriers;
        while let Some(until) = barriers.wanted_until.take()
            && until > Core::current().now()
            && !self.stopped.get()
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
        match self.group().read_barrier(ATTEMPT).await {
            // A new barrier would have a later index, which a node that lags might never reach in time.
            Err(BarrierError::TimedOut { due, .. }) if due > LogIndex(0) => {
                let is_applied = || self.group().machine().borrow().applied() >= due;
                let ended = self.changed.until(|| (is_applied() || self.stopped.get()).then(is_applied));
                deadline(until, ended).await.ok()?.then_some(due)
            }
            passed => passed.ok(),
        }
    }
}
