//! Determines when a node is ready after a start. The leader must first say which entries were committed without this
//! node. Until then the node is not ready.

use std::rc::Rc;

use futures_util::future::join;

use super::state::{Replication, ReplicationEvent};
use super::status::ShardBehind;
use crate::ids::Nanos;
use crate::limits::READY_LAG;
use crate::uring::sleep;

/// Time limit for one answer of the leader, and for applying the log up to the index in this answer.
const BARRIER_TIMEOUT: Nanos = Nanos::from_secs(2);
/// Pause before the leader is asked again.
const RETRY: Nanos = Nanos::from_millis(50);

impl Replication {
    /// Returns the readiness target and the number of segments that are missing below it. Returns `None` in two cases:
    /// - Since this start, the node has not yet applied everything that was committed when it asked the leader.
    /// - The missing segments are yet to be derived from the current manifest.
    #[must_use]
    pub fn overdue(&self) -> Option<ShardBehind> {
        let due = self.due.get().filter(|_| !self.is_deriving())?;
        Some(ShardBehind { due, missing: self.installed().missing_to(due) })
    }

    /// Returns the number of growing files below the readiness target of which this node has no copy.
    #[must_use]
    pub fn overdue_tails(&self) -> usize {
        self.due.get().map_or(0, |due| self.tails.missing_to(due))
    }

    /// Asks the leader until a read barrier has passed, then keeps the readiness target up to date.
    pub(super) async fn catch_up(self: Rc<Self>) {
        while !self.replica.is_stopped() {
            match self.replica.group().read_barrier(BARRIER_TIMEOUT).await {
                Ok(index) => {
                    tracing::debug!(shard = %self.replica.id, %index, "applied what was committed without this node");
                    self.due.set(Some(index));
                    self.tell(ReplicationEvent::CaughtUp(index));
                    self.replica.changed.notify();
                    join(self.release_drafts(), self.keep_due()).await;
                    return;
                }
                Err(error) => tracing::trace!(%error, shard = %self.replica.id, "not caught up yet"),
            }
            sleep(RETRY).await;
        }
    }

    /// Raises the readiness target to the index that was committed `READY_LAG` ago. Under continuous load some segment
    /// is always in transfer, so each gets this time before it is due.
    async fn keep_due(&self) {
        loop {
            let committed = self.replica.group().watermarks().committed;
            Box::pin(self.tails.note_empty()).await;
            if self.replica.stops_within(READY_LAG).await {
                return;
            }
            self.due.set(self.due.get().max(Some(committed)));
        }
    }

    /// Returns whether an object may still find its content in a draft, whose registration was renamed.
    fn may_need_drafts(&self) -> bool {
        let awaited = self.awaited.borrow();
        awaited.contents.values().any(|content| content.sourceless.is_empty())
    }

    /// Releases the files that an earlier process has digested and not registered. By now, all committed proposals of
    /// that process are applied, and their files are pinned. Waits for a moment without a registration first.
    async fn release_drafts(&self) {
        if self.wait_for_pins().await {
            self.proposals.sweep_drafts(|| self.pinning.borrow().is_empty() && !self.may_need_drafts()).await;
        }
    }
}
