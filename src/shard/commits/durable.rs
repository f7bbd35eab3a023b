//! Waits for the durability of a batch that is committed.

use super::state::Commits;
use crate::base::ids::{LogIndex, Nanos, SegmentId};
use crate::shard::replication::time_to_hash;
use crate::shard::types::change::{ChangeError, Committed, Durability};
use crate::uring::deadline;

/// Limit of a wait for copies.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Patience {
    /// The wait ends after this time without progress.
    WhileBytesMove(Nanos),
    /// The wait ends at this time.
    Until(Nanos),
}

impl Commits {
    /// Waits until the segments have a durability. Returns the position of the first one that does not get it.
    pub(crate) async fn wait_for_copies(
        &self,
        ids: &[SegmentId],
        durability: Durability,
        patience: Patience,
    ) -> Result<(), usize> {
        let replication = &self.replication;
        match patience {
            Patience::WhileBytesMove(timeout) => {
                let size = |id| self.replica.manifest().entry(id).map_or(0, |entry| entry.bytes);
                let timeout = timeout.plus(time_to_hash(ids.iter().map(size).sum()));
                replication.wait_while_bytes_move(ids, durability, timeout).await
            }
            Patience::Until(until) => {
                let lacking = || ids.iter().position(|id| !replication.has_reached(durability, &[*id]));
                let is_reached = || lacking().is_none().then_some(());
                let _either = deadline(until, self.replica.changed.until(is_reached)).await;
                lacking().map_or(Ok(()), Err)
            }
        }
    }

    /// Returns the outcome of the batch at an index, once its segments have a durability or the patience has ended.
    ///
    /// # Errors
    /// The segments have neither that durability nor a majority.
    pub(super) async fn wait_durable(
        &self,
        index: LogIndex,
        segments: Vec<SegmentId>,
        durability: Durability,
        patience: Patience,
    ) -> Result<Committed, ChangeError> {
        let is_reached = self.wait_for_copies(&segments, durability, patience).await.is_ok();
        // Announcements go by log entries. A file that an earlier entry has registered may be hidden by a lost one.
        let is_repeated = segments.iter().any(|id| id.index != index);
        let has_majority = is_reached
            || self.replication.has_reached(Durability::LandedQuorum, &segments)
            || (is_repeated
                && matches!(patience, Patience::WhileBytesMove(_))
                && self.copies.has_majority(&segments).await);
        let reached = is_reached || (has_majority && durability == Durability::LandedQuorum);
        let committed = self.replication.outcome(index, segments, reached);
        if has_majority { Ok(committed) } else { Err(self.not_on_majority(committed)) }
    }

    /// Returns the error of a commit whose files no majority is known to have.
    pub(super) fn not_on_majority(&self, committed: Committed) -> ChangeError {
        self.proposals.release_success(committed.index);
        let is_full = self.replication.lacks_majority_with_space();
        ChangeError::NotOnMajority { committed: Box::new(committed), is_full }
    }
}
