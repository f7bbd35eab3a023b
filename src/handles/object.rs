//! Objects: one version of a path, and the ways to read its bytes.

use std::fs::File;
use std::iter::successors;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;

use futures_util::stream::{self, BoxStream, Stream, StreamExt, TryStreamExt};

use super::checked_blocks::CheckedBlocks;
use super::checked_file::CheckedFile;
use super::shard::{PinnedSegment, Segment, Shard};
use crate::base::ids::LogIndex;
use crate::node::calls::bytes::{PIECE_BYTES, RangeRead, reading_core};
use crate::node::calls::find::Located;
use crate::node::calls::health::bring;
use crate::node::calls::read::{Extras, Got, Scope, enter, get, unread};
use crate::node::state::request::{Need, from_now};
use crate::shard;
use crate::shard::types::error::LocateError;
use crate::shard::types::lookup::{SegmentInfo, SegmentRef};
use crate::shard::types::reply::Reply;

/// Pieces of a stream that are read at the same time.
const PIECES_AHEAD: usize = 2;

/// One version of a path. No read returns the bytes of another version, whatever happens to the path.
///
/// The node keeps its file of the version for as long as the object or a clone exists. That delays the removal of a
/// deleted file, and of a shard that has moved away. If the file has not reached this node, the other nodes keep it
/// from the first read on, within the limits of a [`View`](crate::View). A version that is overwritten or
/// deleted before that read may be [`Gone`](LocateError::Gone): get the path again, as [`repeat`](crate::repeat) does.
#[derive(Clone, Debug)]
pub struct Object {
    shard: Shard,
    got: Arc<Got>,
}

impl Shard {
    /// Returns the object with a path or an id. The answer covers every change that any node acknowledged before the
    /// call. The call waits for none of the object's bytes.
    ///
    /// ```no_run
    /// # async fn footer(shard: &ringway::Shard) -> Result<Vec<u8>, ringway::LocateError> {
    /// let table = shard.get("000017.sst").await?;
    /// let footer = table.read(table.info().bytes.saturating_sub(48)..).await?;
    /// # Ok(footer)
    /// # }
    /// ```
    ///
    /// # Errors
    /// `NotFound` if there is no such object. `NoLeader` if the node cannot find out in time what is current.
    pub fn get(&self, path: impl Into<SegmentRef>) -> Reply<Object, LocateError> {
        self.get_in(self.scope(), path.into())
    }

    /// Returns a handle whose reads need no leader. They see the changes that this node has applied, which may be
    /// arbitrarily old. Just after a start, they may see fewer changes than before it.
    #[must_use]
    pub fn stale(&self) -> Self {
        Self { is_stale: true, ..self.clone() }
    }

    /// Waits until this node has applied every change that any node acknowledged before the call. A
    /// [stale](Self::stale) handle does not wait.
    ///
    /// # Errors
    /// `NoLeader` if the node cannot find out in time what is current.
    #[doc(hidden)]
    pub fn become_current(&self) -> Reply<LogIndex, LocateError> {
        let scope = self.scope();
        self.look_up(Need::Read, async move |shard| enter(shard, &scope).await)
    }

    pub(super) fn scope(&self) -> Scope {
        if self.is_stale { Scope::Stale } else { Scope::Current(self.timeout) }
    }

    pub(super) fn get_in(&self, scope: Scope, which: SegmentRef) -> Reply<Object, LocateError> {
        let handle = self.clone();
        self.look_up(Need::Pin, async move |shard| {
            handle.get_at(shard, &scope, enter(shard, &scope).await?, &which, false).await
        })
    }

    async fn get_at(
        self,
        shard: &shard::Shard,
        scope: &Scope,
        index: LogIndex,
        which: &SegmentRef,
        brings_content: bool,
    ) -> Result<Object, LocateError> {
        let extras = Extras { brings_content, has_helpers: self.cores.len() > 1 };
        let got = get(shard, scope, index, which, &extras).await?;
        Ok(Object { shard: self, got: Arc::new(got) })
    }
}

/// Returns an object as [`Shard::get`] does, or `None` if the same version of the manifest lacks the path `required`.
/// With `brings_content`, an object of up to 16 KiB is read in the same visit to the core.
pub fn get_at_once(
    shard: &Shard,
    path: &str,
    required: Option<String>,
    brings_content: bool,
) -> Reply<Option<Object>, LocateError> {
    let handle = shard.clone();
    let which = SegmentRef::from(path);
    shard.look_up(Need::Pin, async move |shard| {
        let scope = handle.scope();
        let index = enter(shard, &scope).await?;
        if required.is_some_and(|path| shard.replica.manifest().by_path(&path).is_none()) {
            return Ok(None);
        }
        handle.get_at(shard, &scope, index, &which, brings_content).await.map(Some)
    })
}

impl Object {
    /// Returns the id, the size, the labels and the other facts of this version.
    #[must_use]
    pub fn info(&self) -> &SegmentInfo {
        &self.got.info
    }

    /// Returns a range of the bytes, without the part that lies beyond the end. Dropping the reply ends the read.
    ///
    /// The call does not wait for the whole file: it asks other nodes for the chunks that are not here yet. If the node
    /// is busy, reads wait in the order of their calls.
    ///
    /// Every leaf of 64 KiB that the range touches is verified, and the first read of a chunk verifies its whole MiB.
    /// Damaged bytes come from another node, and the file is repaired. The leaves of short ranges stay in a cache.
    ///
    /// # Errors
    /// `NotHere` if no node has served the next chunk within the shard's time-out. `Gone`, as the type describes.
    pub fn read(&self, range: impl RangeBounds<u64>) -> Reply<Vec<u8>, LocateError> {
        self.read_within(clamp(&range, self.info().bytes))
    }

    /// Returns a range as [`read`](Self::read) does, as a stream of pieces of up to 2 MiB. The stream reads ahead, and
    /// ends after an error.
    ///
    /// The reply has the first piece already. So a caller that gets `Gone` can still turn to the current version.
    ///
    /// # Errors
    /// Those of `read`.
    pub fn stream<R: RangeBounds<u64>>(
        &self,
        range: R,
    ) -> Reply<impl Stream<Item = Result<Vec<u8>, LocateError>> + Send + Unpin + use<R>, LocateError> {
        let range = clamp(&range, self.info().bytes);
        let object = self.clone();
        // Pieces end with chunks, so that no chunk is verified twice.
        let piece = move |start: u64| start..range.end.min((start + 1).next_multiple_of(PIECE_BYTES));
        let ranges = successors(Some(piece(range.start)), move |last| Some(piece(last.end)));
        let read = move |range| object.read_within(range);
        let pieces =
            stream::iter(ranges.take_while(|range| !range.is_empty())).map(read).buffered(PIECES_AHEAD);
        let mut pieces: BoxStream<'static, _> =
            Box::pin(stream::try_unfold(pieces, |mut pieces| async move {
                Ok(pieces.try_next().await?.map(|piece| (piece, pieces)))
            }));
        Reply::of(async move {
            let first = pieces.try_next().await?;
            Ok(stream::iter(first.map(Ok)).chain(pieces))
        })
    }

    /// Waits until the whole file is on this node, and opens it. The file stays readable without the object.
    ///
    /// The work begins when the reply is awaited, and the waiting thread opens the file.
    ///
    /// # Errors
    /// `NotHere` if the file has not come within the shard's time-out. `Gone`, as the type describes.
    pub fn open(&self) -> Reply<File, LocateError> {
        let opened = self.open_segment();
        Reply::of(async move { Ok(opened.await?.file) })
    }

    /// Opens the file like [`open`](Self::open), for verified reads on the caller's thread.
    pub fn open_checked(&self) -> Reply<CheckedFile, LocateError> {
        let object = self.clone();
        Reply::of(async move {
            // In this order, no descriptor is held while a request waits for its turn.
            let blocks = object.digests().await?;
            let segment = object.open_segment().await?;
            Ok(CheckedFile::new(
                segment,
                object.got.info.clone(),
                object.got.version.clone(),
                blocks,
                object.shard,
            ))
        })
    }

    /// Waits until the file is on this node under its path, for a reader that opens files by their names. The name
    /// outlasts a deletion for as long as the result exists. A new object that needs the name takes it all the same.
    ///
    /// # Errors
    /// `NotHere` if the file has not come within the shard's time-out. `Gone` if the path has lost this version.
    pub fn pin(&self) -> Reply<PinnedSegment, LocateError> {
        let Self { shard: handle, got } = self.clone();
        self.shard.look_up(Need::Pin, async move |shard| {
            let mut located = Err(LocateError::Gone);
            if shard.readers.lists(&got.version) {
                let brought = bring(shard, &got.info.id.into(), handle.timeout).await;
                if shard.readers.lists(&got.version) {
                    located = brought;
                }
            }
            located.map(|at| PinnedSegment::new(at, handle.directory(), shard.replication.pin(got.info.id)))
        })
    }

    fn read_within(&self, range: Range<u64>) -> Reply<Vec<u8>, LocateError> {
        if let Some(content) = &self.got.content {
            return Reply::of(std::future::ready(Ok(
                content[range.start as usize..range.end as usize].to_vec()
            )));
        }
        let shard = &self.shard;
        let core = reading_core(&self.info().root, range.start, shard.core_index, shard.cores.len());
        let place = self.got.place().filter(|_| core != shard.core_index && !range.is_empty());
        let core = if place.is_some() { core } else { shard.core_index };
        let got = Arc::clone(&self.got);
        let id = shard.id;
        let within = shard.timeout;
        shard.in_turn(core, move |node, turn, replier| {
            let read = RangeRead { shard: id, got, range, out: Vec::new(), within, replier };
            match place {
                Some(place) => read.help(node, turn, place),
                None => read.run(node, turn),
            }
        })
    }

    fn open_segment(&self) -> Reply<Segment, LocateError> {
        let object = self.clone();
        self.shard.open_located(move || {
            let got = Arc::clone(&object.got);
            let within = object.shard.timeout;
            object.shard.ask_read(async move |shard| {
                let file = shard
                    .readers
                    .bring_object(&got.version, from_now(within))
                    .await
                    .map_err(unread(&got.version))?;
                Ok(Located::of_version(&got.info, &file))
            })
        })
    }

    /// Returns the digests with which a file of the version is verified.
    fn digests(&self) -> Reply<CheckedBlocks, LocateError> {
        let got = Arc::clone(&self.got);
        let within = self.shard.timeout;
        self.shard.ask_read(async move |shard| {
            let file = shard
                .readers
                .bring_object(&got.version, from_now(within))
                .await
                .map_err(unread(&got.version))?;
            let list =
                shard.readers.object_chunks(&got.version, &file).await.map_err(unread(&got.version))?;
            Ok(CheckedBlocks::new(
                list,
                shard.store().digests.path_of_leaves(got.info.id, got.info.root).into(),
            ))
        })
    }
}

/// Returns the part of a range that lies within a file.
fn clamp(range: &impl RangeBounds<u64>, bytes: u64) -> Range<u64> {
    let end = match range.end_bound() {
        Bound::Included(last) => last.saturating_add(1).min(bytes),
        Bound::Excluded(end) => bytes.min(*end),
        Bound::Unbounded => bytes,
    };
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    };
    start.min(end)..end
}
