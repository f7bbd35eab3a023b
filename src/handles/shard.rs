//! Short calls of a shard. They take paths, ids and a durability as a program has them, and do the same as the calls
//! that take [`NewSegment`], [`SegmentRef`] and [`ChangeOptions`].

use futures_util::stream::{self, Stream, StreamExt};

use super::engine::{PinnedSegment, Segment, Shard};
use crate::host::segment_chunks::SegmentChunks;
use crate::ids::SegmentId;
use crate::node::state::request::{Preconditions, SegmentRef, ShardRequest};
use crate::segment::{ATTRIBUTES_LABEL, Attributes};
use crate::shard::{Event, EventCursor};
use crate::types::change::{
    Change, ChangeError, ChangeOptions, Committed, Condition, Durability, NewSegment,
};
use crate::types::error::{EventsError, LocateError};
use crate::types::lookup::{FindCursor, FoundSegments, SegmentFilter};
use crate::types::reply::Reply;

impl From<&str> for NewSegment {
    fn from(path: &str) -> Self {
        Self::at(path)
    }
}

impl From<String> for NewSegment {
    fn from(path: String) -> Self {
        Self::at(path)
    }
}

impl From<Durability> for ChangeOptions {
    fn from(durability: Durability) -> Self {
        Self::durable(durability)
    }
}

impl From<&str> for SegmentRef {
    fn from(path: &str) -> Self {
        Self::Path(path.to_owned())
    }
}

impl From<String> for SegmentRef {
    fn from(path: String) -> Self {
        Self::Path(path)
    }
}

impl From<SegmentId> for SegmentRef {
    fn from(id: SegmentId) -> Self {
        Self::Id(id)
    }
}

impl NewSegment {
    /// Returns this file with a label, by which the engine finds the segment.
    #[must_use]
    pub fn label(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.labels.push((name.into(), value.into()));
        self
    }

    /// Returns this file with the permissions and the modification time, in nanoseconds since 1970, that its copies
    /// get. Only the bits 0o777 of the mode count, and the owner can always read a copy. Both values are stored as the
    /// label `ringway.file`. Without them, a copy has mode 0600 and the time of its arrival.
    #[must_use]
    pub fn with_attributes(mut self, mode: u32, modified: i128) -> Self {
        self.labels.retain(|(name, _)| name != ATTRIBUTES_LABEL);
        self.label(ATTRIBUTES_LABEL, Attributes { mode: mode & 0o777, modified }.to_string())
    }
}

impl Shard {
    /// Registers a sealed file that is in the shard's directory on this node.
    ///
    /// ```no_run
    /// # use ringway::engine::{ChangeError, Durability, Shard};
    /// # fn sealed(shard: &Shard) -> Result<(), ChangeError> {
    /// shard.register_file("000017.sst", Durability::LandedQuorum).wait()?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn register_file(
        &self,
        file: impl Into<NewSegment>,
        options: impl Into<ChangeOptions>,
    ) -> Reply<Committed, ChangeError> {
        self.register(file.into(), options.into())
    }

    /// Replaces the content of a registered path by the sealed file that has this path now.
    pub fn update_file(
        &self,
        file: impl Into<NewSegment>,
        options: impl Into<ChangeOptions>,
    ) -> Reply<Committed, ChangeError> {
        self.update(file.into(), options.into())
    }

    /// Performs changes as one log entry: either all of them or none.
    pub fn apply(
        &self,
        changes: impl IntoIterator<Item = Change>,
        options: impl Into<ChangeOptions>,
    ) -> Reply<Committed, ChangeError> {
        self.batch(changes.into_iter().collect(), options.into())
    }

    /// Performs changes as one log entry, if all conditions hold. Otherwise the call fails with
    /// [`ChangeError::ConditionFailed`], and nothing is changed.
    ///
    /// A call whose answer is unknown or lost can be repeated on the same node, also after a restart. From level 9 on,
    /// the repetition succeeds if the first attempt was applied. It must have the same conditions and changes, and
    /// register the very same files. Changes that only delete need [`apply_once`](Self::apply_once) for that.
    ///
    /// ```no_run
    /// # use ringway::engine::{Change, ChangeError, Condition, Durability, Shard};
    /// # use ringway::ids::SegmentId;
    /// # fn compact(shard: &Shard, sources: [(&str, SegmentId); 2]) -> Result<(), ChangeError> {
    /// // Another node may have compacted the same files.
    /// let conditions = sources.map(|(path, id)| Condition::segment(path, id));
    /// let deletions = sources.map(|(path, _)| Change::delete(path, "compaction"));
    /// let changes = [Change::register("merged.sst")].into_iter().chain(deletions);
    /// shard.apply_if(conditions, changes, Durability::Committed).wait()?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn apply_if(
        &self,
        conditions: impl IntoIterator<Item = Condition>,
        changes: impl IntoIterator<Item = Change>,
        options: impl Into<ChangeOptions>,
    ) -> Reply<Committed, ChangeError> {
        let (conditions, changes) = (conditions.into_iter().collect(), changes.into_iter().collect());
        let (preconditions, options) = (Preconditions { conditions, token: None }, options.into());
        self.ask(|replier| ShardRequest::Change(preconditions, changes, options, replier))
    }

    /// Performs changes as [`apply_if`](Self::apply_if) does, at most once for this token. If they were applied with it
    /// before, on any node, the call changes nothing and returns that commit. The conditions may be empty.
    ///
    /// The token names one batch of one caller, such as the id of a job. Callers that race need different tokens. A
    /// shard remembers its latest 16,384 batches that had a token, or conditions and a file.
    ///
    /// # Errors
    /// `Refused` if the token is empty, or other changes were applied with it. `LevelTooLow` below level 9.
    pub fn apply_once(
        &self,
        token: &str,
        conditions: impl IntoIterator<Item = Condition>,
        changes: impl IntoIterator<Item = Change>,
        options: impl Into<ChangeOptions>,
    ) -> Reply<Committed, ChangeError> {
        if token.is_empty() {
            let why = "the token is empty; give each batch a token of its own".to_owned();
            return Reply::of(std::future::ready(Err(ChangeError::Refused { ordinal: None, why })));
        }
        let (conditions, changes) = (conditions.into_iter().collect(), changes.into_iter().collect());
        let (preconditions, options) =
            (Preconditions { conditions, token: Some(token.to_owned()) }, options.into());
        self.ask(|replier| ShardRequest::Change(preconditions, changes, options, replier))
    }

    /// Opens the verified file of a segment, by its path for the latest content or by its id. The opened file is always
    /// the one that was verified, even if its name belongs to another file by now.
    ///
    /// The file is looked up and opened when the reply is awaited, so a dropped reply does nothing.
    ///
    /// # Errors
    /// The manifest does not have the segment, its file is not on this node yet, or the file cannot be opened.
    pub fn open_file(&self, which: impl Into<SegmentRef>) -> Reply<Segment, LocateError> {
        let (shard, which) = (self.clone(), which.into());
        self.open_located(move || {
            let which = which.clone();
            shard.ask(|replier| ShardRequest::Locate(which, replier))
        })
    }

    /// Pins a segment whose verified file is stored on this node, by its path for the latest content or by its id. Pins
    /// are for readers that open the file by its name, once or many times. A restart of the node releases them. So
    /// does dropping the reply.
    ///
    /// # Errors
    /// The manifest does not have the segment, or its file is not on this node yet.
    pub fn pin_file(&self, which: impl Into<SegmentRef>) -> Reply<PinnedSegment, LocateError> {
        let (which, directory) = (which.into(), self.directory().to_owned());
        let pinned = self.ask(|replier| ShardRequest::Pin(which, replier));
        Reply::of(async move {
            let (located, pin) = pinned.await?;
            Ok(PinnedSegment::new(located, &directory, pin))
        })
    }

    /// Returns the digests of the chunks of a segment whose file is on this node.
    pub fn chunks(&self, which: impl Into<SegmentRef>) -> Reply<SegmentChunks, LocateError> {
        let which = which.into();
        self.ask(|replier| ShardRequest::Chunks(which, replier))
    }

    /// Returns a page of the segments that a filter selects, as this node has applied the manifest. Pass the cursor of
    /// a page to get the next one.
    ///
    /// ```no_run
    /// # use ringway::engine::{NoAnswer, SegmentFilter, Shard};
    /// # fn tables(shard: &Shard) -> Result<(), NoAnswer> {
    /// let mut after = None;
    /// loop {
    ///     let page = shard.find(SegmentFilter::label("kind", "table"), after).wait()?;
    ///     page.segments.iter().for_each(|segment| println!("{}", segment.path));
    ///     after = page.next;
    ///     if after.is_none() {
    ///         return Ok(());
    ///     }
    /// }
    /// # }
    /// ```
    pub fn find(&self, filter: SegmentFilter, after: Option<FindCursor>) -> Reply<FoundSegments> {
        self.ask(|replier| ShardRequest::Find(filter, after, replier))
    }

    /// Returns the shard's events on this node after a cursor, as a stream that waits for new ones. The stream ends
    /// after the first error. After `EventsError::Gap`, walk the manifest and follow the shard again from the cursor
    /// that the error gives.
    pub fn follow(
        &self,
        after: EventCursor,
    ) -> impl Stream<Item = Result<Event, EventsError>> + Send + Unpin + 'static {
        let shard = self.clone();
        let pages = stream::unfold(Some(after), move |after| {
            let shard = shard.clone();
            async move {
                match shard.events(after?).await {
                    Ok(events) => {
                        let next = events.last().map_or(after, |last| Some(last.cursor));
                        Some((events.into_iter().map(Ok).collect::<Vec<_>>(), next))
                    }
                    Err(error) => Some((vec![Err(error)], None)),
                }
            }
        });
        Box::pin(pages.flat_map(stream::iter))
    }
}
