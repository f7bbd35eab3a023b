//! Determines when a node is ready after a start. The leader must first say which entries were committed without this
//! node. Until then the node is not ready.

use std::rc::Rc;

use futures_util::future::join;

use crate::ids::Nanos;
use crate::limits::READY_LAG;
use crate::shard::context::{Inner, Shard};
use crate::shard::options::ShardBehind;
use crate::uring::{sleep, timeout};

/// Time limit for one answer of the leader, and for applying the log up to the index in this answer.
const BARRIER_TIMEOUT: Nanos = Nanos::from_secs(2);
/// Pause before the leader is asked again.
const RETRY: Nanos = Nanos::from_millis(50);

impl Shard {
    /// Tells consumers of events that the node's data root was empty although the cluster knew the node.
    pub fn report_empty_root(&self) {
        self.0.report_empty_root();
    }

    /// Returns the readiness target and the number of segments that are missing below it. Returns `None` in two cases:
    /// - Since this start, the node has not yet applied everything that was committed when it asked the leader.
    /// - The missing segments are yet to be derived from the current manifest.
    #[must_use]
    pub fn overdue(&self) -> Option<ShardBehind> {
        let due = self.0.replication.due.get().filter(|_| !self.0.replication.deriving.is_due())?;
        Some(ShardBehind { due, missing: self.0.replication.installed.borrow().missing_to(due) })
    }

    /// Returns the number of growing files below the readiness target of which this node has no copy.
    #[must_use]
    pub fn overdue_tails(&self) -> usize {
        self.0.replication.due.get().map_or(0, |due| self.0.tails_missing_to(due))
    }
}

impl Inner {
    /// Asks the leader until a read barrier has passed, then keeps the readiness target up to date.
    pub(in crate::shard) async fn catch_up(self: Rc<Self>) {
        while !self.stopped.get() {
            match self.group().read_barrier(BARRIER_TIMEOUT).await {
                Ok(index) => {
                    tracing::debug!(shard = %self.id, %index, "applied what was committed without this node");
                    self.replication.due.set(Some(index));
                    self.readers.borrow_mut().begin_at(index);
                    self.changed.notify();
                    join(self.sweep_drafts(), self.keep_due()).await;
                    return;
                }
                Err(error) => tracing::trace!(%error, shard = %self.id, "not caught up yet"),
            }
            sleep(RETRY).await;
        }
    }

    /// Raises the readiness target to the index that was committed `READY_LAG` ago. Under continuous load some segment
    /// is always in transfer, so each gets this time before it is due.
    async fn keep_due(&self) {
        loop {
            let committed = self.group().watermarks().committed;
            Box::pin(self.note_empty_tails()).await;
            if timeout(READY_LAG, self.changed.until(|| self.stopped.get().then_some(()))).await.is_ok() {
                return;
            }
            self.replication.due.set(self.replication.due.get().max(Some(committed)));
        }
    }

    /// Returns whether an object may still find its content in a draft, whose registration was renamed.
    fn may_need_drafts(&self) -> bool {
        let awaited = self.replication.awaited.borrow();
        awaited.contents.values().any(|content| content.sourceless.is_empty())
    }

    /// Releases the files that an earlier process has digested and not registered. By now, all committed proposals of
    /// that process are applied, and their files are pinned. Waits for a moment without a registration first.
    async fn sweep_drafts(&self) {
        if !self.wait_for_pins().await {
            return;
        }
        let is_quiet = || {
            (self.proposals.preparing.get() == 0
                && self.replication.pinning.borrow().is_empty()
                && !self.may_need_drafts())
            .then_some(())
        };
        self.changed.until(is_quiet).await;
        self.proposals.sweeping.set(true);
        let swept = self.store.sweep_drafts().await;
        if swept > 0 {
            tracing::info!(swept, shard = %self.id, "released files that were never registered");
        }
        self.proposals.sweeping.set(false);
        self.changed.notify();
    }
}
