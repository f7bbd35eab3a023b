//! Short forms of frequent calls of a shard. The test programs and benchmarks include this file by its path, because
//! the crate beside it is built without the library.

#![allow(dead_code, reason = "each program uses some of them")]

use ringway::internal::FileChanges;
use ringway::{
    Change, ChangeError, ChangeOptions, Committed, Condition, Event, EventCursor, EventsError, LogIndex,
    Nanos, NewSegment, Reply, Shard, View, ViewError,
};

/// All changes are those of `Shard::batch`.
pub trait ShortCalls {
    fn handle(&self) -> &Shard;

    fn register(&self, new: NewSegment, options: ChangeOptions) -> Reply<Committed, ChangeError> {
        self.handle().batch([Change::Register(new)], options)
    }

    fn update(&self, new: NewSegment, options: ChangeOptions) -> Reply<Committed, ChangeError> {
        self.handle().batch([Change::Update(new)], options)
    }

    fn delete(
        &self,
        path: impl Into<String>,
        reason: impl Into<String>,
        options: ChangeOptions,
    ) -> Reply<Committed, ChangeError> {
        self.handle().batch([Change::delete(path, reason)], options)
    }

    fn apply_if(
        &self,
        conditions: impl IntoIterator<Item = Condition>,
        changes: impl IntoIterator<Item = Change>,
        options: ChangeOptions,
    ) -> Reply<Committed, ChangeError> {
        self.handle().batch(FileChanges::from(changes).require(conditions), options)
    }

    fn apply_once(
        &self,
        token: &str,
        conditions: impl IntoIterator<Item = Condition>,
        changes: impl IntoIterator<Item = Change>,
        options: ChangeOptions,
    ) -> Reply<Committed, ChangeError> {
        self.handle().batch(FileChanges::from(changes).require(conditions).once(token), options)
    }

    fn compact(
        &self,
        job: &str,
        outputs: Vec<NewSegment>,
        sources: Vec<String>,
        options: ChangeOptions,
    ) -> Reply<Committed, ChangeError> {
        self.handle().batch(FileChanges::compaction(job, outputs, sources), options)
    }

    /// Returns the newest version of which this node has every file.
    fn view(&self) -> Reply<View, ViewError> {
        self.handle().view_from(LogIndex(0), Nanos::from_secs(5))
    }

    /// Waits for at least one event.
    fn next_events(&self, after: EventCursor) -> Reply<Vec<Event>, EventsError> {
        self.handle().admin().events_within(after, Nanos::from_secs(24 * 3600))
    }
}

impl ShortCalls for Shard {
    fn handle(&self) -> &Shard {
        self
    }
}
