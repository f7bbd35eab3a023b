//! Removes all that a replica's files still have of removed segments: first contents, then paths.
//!
//! Each step may be repeated. A record tells a start that the last purge was complete; without it, all steps run again.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::state::Erasure;
use crate::base::backoff::Backoff;
use crate::base::broken::{self, Broken};
use crate::base::ids::{LogIndex, Nanos, SegmentId};
use crate::base::problems::{Problem, ProblemKind};
use crate::shard::types::erasure::ErasureStep;
use crate::state::manifest::State;
use crate::store::records::{read_whole, replace};
use crate::uring::{Core, yield_now};

/// Name of the record with the index of the last complete erasure. Any other bytes only cost another purge.
const RECORD: &str = "erased";
/// Pauses between two looks whether a step is finished.
const BACKOFF: Backoff = Backoff::new(Nanos::from_millis(10), Nanos::from_millis(500));
/// Time after which a step gives way to a later erasure. A reader must not keep that one's bytes in the log.
const PATIENCE: Nanos = Nanos::from_secs(10);
/// Time after which a step that is not finished is a problem.
const STUCK: Nanos = Nanos::from_secs(60);

impl Erasure {
    pub(super) async fn purge_all(self: Rc<Self>) {
        while !self.replica.is_stopped() && self.due() > self.purged.get() {
            let index = self.due();
            if self.is_recorded(index).await || Box::pin(self.purge(index)).await.is_some() {
                self.purged.set(index);
            }
        }
        self.step.set(None);
    }

    fn due(&self) -> LogIndex {
        self.replica.manifest().erased_at()
    }

    /// Returns whether an earlier start has finished this erasure. The node may have got another log since.
    async fn is_recorded(&self, index: LogIndex) -> bool {
        let record = read_whole(&self.replica.journal, RECORD).await;
        record.is_ok_and(|bytes| bytes.is_some_and(|bytes| bytes == index.0.to_le_bytes()))
            && self.replica.group().figures().purged.index >= index
    }

    /// Returns `None` if the replica stops, or if a later erasure takes over.
    async fn purge(&self, index: LogIndex) -> Option<()> {
        let group = self.replica.group();
        let store = &self.replica.store;
        let is_applied = async || (!has_erased_versions(&self.replica.manifest())).then_some(());
        self.repeat(index, ErasureStep::Manifest, is_applied).await?;

        let cut = self.repeat(index, ErasureStep::NewLogFile, async || group.cut_log().await).await?;
        if !broken::is(Broken::ErasedLogKept) {
            self.repeat(index, ErasureStep::Log, async || group.erase_before(cut).await.then_some(()))
                .await?;
        }

        let knows_files = async || (store.pins.knows_pins() && !self.replication.is_deriving()).then_some(());
        self.repeat(index, ErasureStep::Files, knows_files).await?;
        let mut left = self.removed_with_files().await;
        let are_drafts_gone = store.drafts.watch_ended_drafts();
        let are_gone = async || {
            left.retain(|id| self.replication.has_remains_of(*id));
            // Otherwise a replaced version waits for its successor, and a late file for the next comparison.
            let unattended = left.iter().filter(|id| !self.replication.is_leaving(**id));
            unattended.for_each(|id| self.replication.remove(*id));
            left.is_empty().then_some(())
        };
        self.repeat(index, ErasureStep::Files, are_gone).await?;
        self.repeat(index, ErasureStep::Drafts, async || are_drafts_gone().then_some(())).await?;

        let are_written = async || {
            if self.readers.has_stale_record() {
                return None;
            }
            store.sync_private_removals().await.ok()?;
            store.inventory.write_anew().await.ok()
        };
        self.repeat(index, ErasureStep::Records, are_written).await?;
        self.events.log().drop_all();
        self.replica.changed.notify();
        self.repeat(index, ErasureStep::Records, async || (!self.events.log().is_broken()).then_some(()))
            .await?;

        if let Err(errno) = replace(&self.replica.journal, RECORD, async |_| Ok(index.0.to_le_bytes())).await
        {
            tracing::debug!(%errno, shard = %self.replica.id, "the next start repeats the erasure");
        }
        tracing::info!(shard = %self.replica.id, %index, "erased the removed versions from the log and the disk");
        Some(())
    }

    /// Returns the segments that the manifest has removed, and of which the store has or will have something.
    async fn removed_with_files(&self) -> BTreeSet<SegmentId> {
        let store = &self.replica.store;
        let is_removed = |id: &SegmentId| self.replica.manifest().has_removed(id);
        // These come first. A file that lands during the walk may get its record behind the walk's page.
        let mut left = self.replication.unrecorded();
        left.retain(is_removed);
        let mut after = None;
        loop {
            let page = store.inventory.recorded_after(after);
            let Some(last) = page.last() else { break };
            after = Some(*last);
            left.extend(page.into_iter().filter(is_removed));
            yield_now().await;
        }
        // A record may have become a pin meanwhile.
        left.extend(self.replication.unrecorded().into_iter().filter(is_removed));
        left
    }

    /// Makes attempts until one succeeds.
    async fn repeat<T>(
        &self,
        index: LogIndex,
        step: ErasureStep,
        mut attempt: impl AsyncFnMut() -> Option<T>,
    ) -> Option<T> {
        self.step.set(Some(step));
        let began = Core::current().now();
        let reporter = self.replica.problems.reporter();
        let mut backoff = BACKOFF;
        while !self.replica.is_stopped() {
            if let Some(done) = attempt().await {
                return Some(done);
            }
            let waited = Core::current().now().since(began);
            if waited >= PATIENCE && self.due() > index {
                break;
            } else if waited >= STUCK {
                let what = format!("the node has not finished an erasure: {step}");
                let remedy =
                    "end old readers, free space, or start the nodes that are down; the node tries again";
                reporter.set([Problem::new(ProblemKind::CopyKept, what, remedy).in_shard(self.replica.id)]);
            }
            self.replica.stops_within(backoff.next_delay()).await;
        }
        None
    }
}

/// Returns whether a manifest still has versions that an erasure has given up. One entry removes only so many.
fn has_erased_versions(state: &State) -> bool {
    state.buckets_with_past().any(|bucket| {
        let first = state.kept(bucket, None).next().map(|entry| entry.id.index);
        first.is_some_and(|first| first <= state.given_up_to(bucket).min(state.erased_at()))
    })
}
