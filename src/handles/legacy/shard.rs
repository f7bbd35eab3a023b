//! Earlier calls of a shard.

use crate::internal::FileChanges;
use crate::{
    Change, ChangeError, ChangeOptions, Committed, Condition, LogIndex, Nanos, NewSegment, Reply, Shard,
    View, ViewError,
};

impl Shard {
    #[doc(hidden)]
    #[deprecated = "short"]
    pub fn register(&self, new: NewSegment, options: ChangeOptions) -> Reply<Committed, ChangeError> {
        self.batch([Change::Register(new)], options)
    }

    #[doc(hidden)]
    #[deprecated = "short"]
    pub fn update(&self, new: NewSegment, options: ChangeOptions) -> Reply<Committed, ChangeError> {
        self.batch([Change::Update(new)], options)
    }

    #[doc(hidden)]
    #[deprecated = "short"]
    pub fn delete(
        &self,
        path: impl Into<String>,
        reason: impl Into<String>,
        options: ChangeOptions,
    ) -> Reply<Committed, ChangeError> {
        self.batch([Change::delete(path, reason)], options)
    }

    #[doc(hidden)]
    #[deprecated = "short"]
    pub fn apply_if(
        &self,
        conditions: impl IntoIterator<Item = Condition>,
        changes: impl IntoIterator<Item = Change>,
        options: ChangeOptions,
    ) -> Reply<Committed, ChangeError> {
        self.batch(FileChanges::from(changes).require(conditions), options)
    }

    #[doc(hidden)]
    #[deprecated = "short"]
    pub fn apply_once(
        &self,
        token: &str,
        conditions: impl IntoIterator<Item = Condition>,
        changes: impl IntoIterator<Item = Change>,
        options: ChangeOptions,
    ) -> Reply<Committed, ChangeError> {
        self.batch(FileChanges::from(changes).require(conditions).once(token), options)
    }

    #[doc(hidden)]
    #[deprecated = "short"]
    pub fn compact(
        &self,
        job: &str,
        outputs: Vec<NewSegment>,
        sources: Vec<String>,
        options: ChangeOptions,
    ) -> Reply<Committed, ChangeError> {
        self.batch(FileChanges::compaction(job, outputs, sources), options)
    }

    #[doc(hidden)]
    #[deprecated = "short"]
    pub fn view(&self) -> Reply<View, ViewError> {
        self.view_from(LogIndex(0), Nanos::from_secs(5))
    }
}
