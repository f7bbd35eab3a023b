//! Finds the kept versions of a bucket or of one key, and commits their erasure.

use super::state::Erasure;
use crate::base::buckets::{BUCKET_RECORDS, BUCKET_SETTINGS, DELETED_BUCKET};
use crate::base::ids::{LogIndex, Nanos, SegmentId};
use crate::base::limits::{BATCH_OPERATIONS_MAX, PAGE_ENTRIES_MAX};
use crate::shard::types::change::ChangeError;
use crate::shard::types::erasure::{ErasureScope, ScopePast};
use crate::uring::{Core, yield_now};

impl Erasure {
    /// Returns the versions that `forget` would erase now, or `None` if the shard has never had the bucket.
    ///
    /// # Errors
    /// No leader has answered in time.
    pub async fn count(&self, scope: &ErasureScope, within: Nanos) -> Result<Option<ScopePast>, ChangeError> {
        self.become_current(within).await?;
        Ok(if self.knows(&scope.bucket) { Some(self.find(scope).await.0) } else { None })
    }

    /// Erases the versions of a scope from the manifest, and has every replica purge its files, also if there is no
    /// version. Returns `None` if the shard has never had the bucket. The time limits each wait for a leader.
    ///
    /// # Errors
    /// No leader has answered in time, or the cluster's level is too low. Some versions may be erased.
    pub async fn forget(
        &self,
        scope: &ErasureScope,
        within: Nanos,
    ) -> Result<Option<ScopePast>, ChangeError> {
        let before = self.become_current(within).await?;
        if !self.knows(&scope.bucket) {
            return Ok(None);
        }
        let until = || Core::current().now().plus(within);
        let (past, ids) = self.find(scope).await;
        if scope.path.is_none() {
            self.proposals.erase(scope.bucket.clone(), until()).await?;
        }
        let mut last = before;
        for ids in ids.chunks(BATCH_OPERATIONS_MAX) {
            last = self.replica.manifest().applied();
            self.proposals.discard(Vec::new(), ids.to_vec(), until()).await?;
        }
        self.become_current(within).await?;
        // The key has no version any more, and a log may still have its bytes.
        if self.replica.manifest().erased_at() <= last {
            self.proposals.erase(String::new(), until()).await?;
            self.become_current(within).await?;
        }
        Ok(Some(past.erased(self.replica.manifest().erased_at())))
    }

    /// Returns whether a bucket exists, or has left a trace in the manifest.
    fn knows(&self, bucket: &str) -> bool {
        let state = self.replica.manifest();
        [BUCKET_RECORDS, BUCKET_SETTINGS]
            .iter()
            .any(|folder| state.by_path(&format!("{folder}{bucket}")).is_some())
            || state.by_path(bucket).is_some_and(|marker| marker.label(DELETED_BUCKET).is_some())
            || state.kept(bucket, None).next().is_some()
    }

    /// Counts the versions of a scope. Of a key, it also returns their ids.
    async fn find(&self, scope: &ErasureScope) -> (ScopePast, Vec<SegmentId>) {
        let has_present =
            scope.path.as_ref().is_some_and(|path| self.replica.manifest().by_path(path).is_some());
        let mut past = ScopePast { has_present, ..ScopePast::default() };
        let mut ids = Vec::new();
        // A busy bucket gets versions for as long as the walk goes on.
        let end = self.replica.manifest().applied();
        let mut after = None;
        loop {
            let page = {
                let state = self.replica.manifest();
                let kept = state.kept(&scope.bucket, after).take_while(|entry| entry.id.index <= end);
                Vec::from_iter(kept.take(PAGE_ENTRIES_MAX).cloned())
            };
            let Some(last) = page.last() else { return (past, ids) };
            after = Some(last.id);
            for entry in page.iter().filter(|entry| entry.kept().is_some_and(|kept| scope.has(&kept.key))) {
                past.versions += 1;
                past.bytes += entry.bytes;
                ids.extend(scope.path.is_some().then_some(entry.id));
            }
            yield_now().await;
        }
    }

    async fn become_current(&self, within: Nanos) -> Result<LogIndex, ChangeError> {
        match self.replica.become_current(Core::current().now().plus(within)).await {
            Some(_) => Ok(self.replica.manifest().applied()),
            None if self.replica.is_stopped() => Err(ChangeError::Stopped),
            None => Err(ChangeError::NoLeader { last: self.replica.group().leader() }),
        }
    }
}
