//! Determines when a node is ready after a start. The leader must first say which entries were committed without this
//! node. Until then the node is not ready.

use std::rc::Rc;

use futures_util::future::join;

use super::state::{Replication, ReplicationEvent};
use super::status::ShardBehind;
use crate::base::ids::{LogIndex, Nanos};
use crate::base::limits::READY_LAG;
use crate::uring::sleep;

/// Time limit for one answer of the leader, and for applying the log up to the index in this answer.
const BARRIER_TIMEOUT: Nanos = Nanos::from_secs(2);
/// Pause before the leader is asked again.
const RETRY: Nanos = Nanos::from_millis(50);
/// Most late puts that count as on their way. A node that lacks more lags behind.
const LATE_PUTS_MAX: usize = 1024;

impl Replication {
    /// Returns the readiness target and the number of segments that are missing below it. Returns `None` in two cases:
    /// - Since this start, the node has not yet applied everything that was committed when it asked the leader.
    /// - The missing segments are yet to be derived from the current manifest.
    #[must_use]
    pub fn overdue(&self) -> Option<ShardBehind> {
        let due = self.due.get().filter(|_| !self.is_deriving())?;
        Some(ShardBehind { due, missing: self.installed().missing_to(due) - self.puts_on_their_way(due) })
    }

    /// Returns whether the node has applied what the group had committed a while ago.
    pub(crate) fn applies_log(&self) -> bool {
        let due = self.due.get().filter(|_| !self.is_deriving());
        due.is_some_and(|due| self.watermarks().applied >= due.max(self.due_by_leader.get()))
    }

    /// Returns whether the node still fetches files that were committed before its start. A stuck file may never come.
    pub(crate) fn is_filling(&self) -> bool {
        let installed = self.installed();
        let stuck = self.stuck.borrow();
        let state = self.replica.manifest();
        let mut missed = installed.missing().take_while(|(id, _)| id.index <= self.first_due.get());
        missed.any(|(id, _)| {
            !stuck.reasons.contains_key(&id) && state.entry(&id).is_some_and(|one| !one.is_hidden())
        })
    }

    /// Returns the number of missing segments up to `due` that belong to puts in transfer. A large put takes longer
    /// than any fixed time. It is hidden until a majority has it, and may still be arriving here afterwards.
    fn puts_on_their_way(&self, due: LogIndex) -> u64 {
        let installed = self.installed();
        let state = self.replica.manifest();
        let arrives = |id| {
            self.streaming.borrow().contains_key(&id)
                || self.driver().is_some_and(|driver| driver.with_plan(|plan| plan.source_of(id).is_some()))
        };
        let late = installed.missing().take_while(|(id, _)| id.index <= due).take(LATE_PUTS_MAX);
        let moving =
            late.filter(|(id, _)| self.absence(*id).is_none()).filter_map(|(id, _)| state.entry(&id));
        let puts = moving.filter(|entry| {
            entry.is_hidden()
                || (entry.is_object() && entry.id.index > self.first_due.get() && arrives(entry.id))
        });
        puts.count() as u64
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
                    self.first_due.set(index);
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
            let told = self.replica.group().leader_committed();
            Box::pin(self.tails.note_empty()).await;
            if self.replica.stops_within(READY_LAG).await {
                return;
            }
            self.due.set(self.due.get().max(Some(committed)));
            self.due_by_leader.set(told);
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
