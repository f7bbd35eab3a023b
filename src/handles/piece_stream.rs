//! Content of a put that goes to all holders piece by piece. The public `PutStream` is a buffer in front of it.

use std::fmt;
use std::sync::Arc;

use super::repeat::with_room;
use super::shard::Shard;
use crate::base::ids::SegmentId;
use crate::node::calls::change::{admit_change, spawn_change};
use crate::node::state::request::Need;
use crate::shard::StreamSource;
use crate::shard::types::change::ChangeError;
use crate::shard::types::content::{Content, OpenStream, Piece, PutContent, StreamWrite};
use crate::shard::types::presence::AbsenceWatch;
use crate::shard::types::reply::{Reply, reply};

/// Content of a put that is written in order, for callers that must not block. The holders keep it until the last
/// clone and the last [`content`](Self::content) are dropped. Its calls work only while their replies are polled.
#[derive(Clone)]
pub struct PieceStream {
    stream: Arc<OpenStream>,
    absence: AbsenceWatch,
}

/// Lease that a stream needs at its beginning, so that its commit does not fail after all the work.
#[derive(Clone, Copy)]
enum Lease {
    Writer,
    None,
}

impl PieceStream {
    /// Begins a content of this length, if that is known.
    ///
    /// # Errors
    /// `NotHolder` if another node has the writer lease.
    pub fn begin(shard: &Shard, expected_bytes: Option<u64>) -> Reply<Self, ChangeError> {
        Self::open(shard.clone(), StreamSource::Writes { expected_bytes }, Lease::Writer)
    }

    /// Returns a content that each holder joins from these segments.
    ///
    /// # Errors
    /// Those of [`begin`](Self::begin), and the reason why the segments cannot be joined.
    pub fn join(shard: &Shard, parts: Vec<SegmentId>) -> Reply<Self, ChangeError> {
        Self::open(shard.clone(), StreamSource::Join(parts), Lease::Writer)
    }

    /// Begins a content on any holder. Only its commit tells which lease it needs, and a lease may lapse for a moment.
    pub(super) fn begin_without_lease(shard: &Shard) -> Reply<Self, ChangeError> {
        Self::open(shard.clone(), StreamSource::Writes { expected_bytes: None }, Lease::None)
    }

    /// Appends pieces, at the pace of a majority. After an error, the content cannot be put.
    pub fn write<B: AsRef<[u8]> + Send + 'static>(&self, pieces: Vec<B>) -> Reply<(), ChangeError> {
        self.write_boxed(pieces.into_iter().map(|piece| Box::new(piece) as _).collect())
    }

    pub(super) fn write_boxed(&self, pieces: Vec<Piece>) -> Reply<(), ChangeError> {
        let stream = Arc::clone(&self.stream);
        let absence = self.absence.clone();
        Reply::of(async move {
            let (replier, written) = reply();
            // A closed shard drops the write, which answers it.
            drop(stream.writes.send(StreamWrite { pieces, replier }).await);
            written.await.map_err(|error| absence.holders().map_or(error, ChangeError::Elsewhere))
        })
    }

    /// Returns the content for one attempt of a put, on the same shard and node. The first put ends the content.
    #[must_use]
    pub fn content(&self) -> Content {
        Content(PutContent::Streamed(Arc::clone(&self.stream)))
    }

    /// Returns the content with a last piece, which the put appends. Only the first call takes that piece.
    pub(super) fn content_ending_with(&self, last: impl FnOnce() -> Vec<u8>) -> Content {
        self.stream.last_piece.get_or_init(|| Arc::new(last()));
        self.content()
    }

    fn open(shard: Shard, source: StreamSource, lease: Lease) -> Reply<Self, ChangeError> {
        Reply::of(async move {
            let timeout = shard.timeout;
            let absence = shard.presence.watch();
            let open = || {
                let source = source.clone();
                shard.on_core(move |node, id, replier| {
                    let admitted = match lease {
                        // The guards go at once, so that a long join delays no hand-over.
                        Lease::Writer => admit_change(node, id, false).map(|(shard, _guards)| shard),
                        Lease::None => node.shard_for(id, Need::Change).map_err(ChangeError::Elsewhere),
                    };
                    spawn_change(admitted.map(|shard| (shard, ())), replier, async move |shard| {
                        shard.objects.open_stream(source, timeout).await
                    });
                })
            };
            with_room(&shard, open).await.map(|stream| Self { stream: Arc::new(stream), absence })
        })
    }
}

impl fmt::Debug for PieceStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PieceStream")
    }
}
