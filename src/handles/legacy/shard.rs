//! Earlier calls of a shard for changes, files and views. `commit`, `get` and `current_view` have taken their place.

use futures_util::stream::{self, Stream};

use crate::base::ids::{LogIndex, Nanos};
use crate::handles::checked_file::CheckedFile;
use crate::handles::shard::{PinnedSegment, Shard};
use crate::handles::view::View;
use crate::node::calls::events::wait_installed;
use crate::node::calls::find::{chunks, land_and_locate};
use crate::node::state::request::Need;
use crate::shard::types::change::{Change, ChangeError, ChangeOptions, Committed, NewSegment};
use crate::shard::types::error::{LocateError, ViewError, WaitError};
use crate::shard::types::lookup::SegmentRef;
use crate::shard::types::reply::Reply;

/// Time-out of `Shard::view`, which waits only on a node that has just started.
const VIEW_TIMEOUT: Nanos = Nanos::from_secs(5);
/// Time for which a stream of views waits before it asks again.
const NEXT_TIMEOUT: Nanos = Nanos::from_secs(60);

impl Shard {
    /// Registers a sealed file that is in the shard's directory on this node.
    #[doc(hidden)]
    pub fn register(&self, sealed: NewSegment, options: ChangeOptions) -> Reply<Committed, ChangeError> {
        self.batch(vec![Change::Register(sealed)], options)
    }

    /// Replaces the content of a registered path by the sealed file that has this path now.
    #[doc(hidden)]
    pub fn update(&self, sealed: NewSegment, options: ChangeOptions) -> Reply<Committed, ChangeError> {
        self.batch(vec![Change::Update(sealed)], options)
    }

    /// Registers a sealed file that is in the shard's directory on this node.
    #[doc(hidden)]
    pub fn register_file(
        &self,
        file: impl Into<NewSegment>,
        options: impl Into<ChangeOptions>,
    ) -> Reply<Committed, ChangeError> {
        self.register(file.into(), options.into())
    }

    /// Replaces the content of a registered path by the sealed file that has this path now.
    #[doc(hidden)]
    pub fn update_file(
        &self,
        file: impl Into<NewSegment>,
        options: impl Into<ChangeOptions>,
    ) -> Reply<Committed, ChangeError> {
        self.update(file.into(), options.into())
    }

    /// Waits until every segment up to the log index is stored on this node, superseded or deleted. Returns the index
    /// up to which all entries are installed.
    #[doc(hidden)]
    pub fn wait_installed(&self, index: LogIndex, timeout: impl Into<Nanos>) -> Reply<LogIndex, WaitError> {
        let timeout = timeout.into();
        self.ask(async move |shard| wait_installed(shard, index, timeout).await)
    }

    /// Pins a segment, as [`pin_file`](Self::pin_file) does.
    ///
    /// # Errors
    /// The manifest does not have the segment, or its file is not on this node yet.
    #[doc(hidden)]
    pub async fn pin_segment(&self, which: SegmentRef) -> Result<PinnedSegment, LocateError> {
        self.pin_file(which).await
    }

    /// Pins a segment whose verified file is stored on this node, by its path for the latest content or by its id. Pins
    /// are for readers that open the file by its name, once or many times. A restart of the node releases them. So
    /// does dropping the reply.
    ///
    /// # Errors
    /// The manifest does not have the segment, or its file is not on this node yet.
    #[doc(hidden)]
    pub fn pin_file(&self, which: impl Into<SegmentRef>) -> Reply<PinnedSegment, LocateError> {
        let which = which.into();
        let directory = self.directory().to_owned();
        let pinned = self.ask_with(Need::Pin, async move |shard, replier| {
            let located = land_and_locate(shard, &which).await;
            replier.answer(located.map(|located| (shard.replication.pin(located.id), located)));
        });
        Reply::of(async move {
            let (pin, located) = pinned.await?;
            Ok(PinnedSegment::new(located, &directory, pin))
        })
    }

    /// Opens a segment like [`open_within`](Self::open_within), for reads that verify every chunk.
    #[doc(hidden)]
    pub fn open_checked(
        &self,
        which: impl Into<SegmentRef>,
        timeout: impl Into<Nanos>,
    ) -> Reply<CheckedFile, LocateError> {
        let shard = self.clone();
        let opened = self.open_within(which, timeout);
        Reply::of(async move {
            let segment = opened.await?;
            let id = segment.id;
            let digests = shard.ask(async move |shard| {
                let list = Box::pin(chunks(shard, &id.into())).await?.into_list();
                let stored_leaves = shard.store().digests.path_of_leaves(id, list.root());
                Ok::<_, LocateError>((list, stored_leaves))
            });
            let (list, stored_leaves) = digests.await?;
            Ok(CheckedFile::new(segment, list, stored_leaves.into(), shard))
        })
    }

    /// Returns the newest version of the manifest of which this node has every file. On a replica that is fetching
    /// segments, the manifest itself is ahead of it.
    #[doc(hidden)]
    pub fn view(&self) -> Reply<View, ViewError> {
        self.view_from(LogIndex(0), VIEW_TIMEOUT)
    }

    /// Returns the present view, and each newer one as soon as its files are here. A reader that is slower than the
    /// changes misses views, but gets the newest. The stream ends after the first error.
    #[doc(hidden)]
    pub fn views(&self) -> impl Stream<Item = Result<View, ViewError>> + Send + Unpin + 'static {
        let shard = self.clone();
        let next = stream::unfold(Some(LogIndex(0)), move |from| {
            let shard = shard.clone();
            async move {
                let from = from?;
                loop {
                    match shard.view_from(from, NEXT_TIMEOUT).await {
                        Ok(view) => {
                            let next = LogIndex(view.index().0 + 1);
                            return Some((Ok(view), Some(next)));
                        }
                        Err(ViewError::NotReadable { .. } | ViewError::Busy) => {}
                        Err(error) => return Some((Err(error), None)),
                    }
                }
            }
        });
        Box::pin(next)
    }
}
