//! File that an engine writes in order, while the holders receive it.

use std::panic::RefUnwindSafe;
use std::{fmt, io, mem};

use parking_lot::Mutex;

use super::piece_stream::PieceStream;
use super::shard::Shard;
use crate::base::limits::CHUNK_BYTES;
use crate::shard::types::change::ChangeError;
use crate::shard::types::content::{Content, Piece, PutContent};
use crate::uring::block_on;

/// Size of the buffer. A core hashes the leaves of a whole chunk side by side.
const BUFFER_BYTES: usize = CHUNK_BYTES;

/// File that is written in order, and that all holders receive meanwhile. No reader sees it until it is put.
///
/// [`append`](Self::append) writes in a runtime, and [`io::Write`] on a thread that may block. A put on the same shard
/// and node takes the stream by reference, and ends the file. After a failed put, the same stream can be put again.
/// Dropping the stream frees whatever no put has used, on all nodes.
///
/// ```no_run
/// # use ringway::{Batch, ChangeError, PutStream, Shard, repeat};
/// # async fn flush(shard: &Shard, rows: Vec<Vec<u8>>) -> Result<(), ChangeError> {
/// let mut table = PutStream::new(shard);
/// for row in &rows {
///     table.append(row).await?;
/// }
/// repeat(shard, |token| shard.commit(Batch::new().put("tables/17.sst", &table).once(token))).await?;
/// # Ok(())
/// # }
/// ```
///
/// The stream has a buffer of 1 MiB, so tiny writes are cheap. A file that fits into it is a put from memory. The
/// writes of a larger one go at the pace of a majority. They need no lease, and may pause for any time.
pub struct PutStream {
    shard: Shard,
    /// Only a put takes the lock, because it has no exclusive reference.
    state: Mutex<State>,
}

// Public handles are unwind safe, and parking_lot's locks are not by themselves.
impl RefUnwindSafe for PutStream {}

#[derive(Default)]
struct State {
    phase: Phase,
    /// Bytes that the core does not have yet.
    buffer: Vec<u8>,
    /// Way to the holders, once the file has outgrown the buffer.
    pieces: Option<PieceStream>,
}

#[derive(Default)]
enum Phase {
    #[default]
    Open,
    /// A write has begun and not returned. Any other call that finds this phase comes after its cancellation.
    Writing,
    Failed(Box<ChangeError>),
    /// A put has taken the content.
    Ended,
}

impl PutStream {
    /// Returns an empty file for a shard.
    #[must_use]
    pub fn new(shard: &Shard) -> Self {
        Self { shard: shard.clone(), state: Mutex::default() }
    }

    /// Appends all of these bytes. The call returns before the holders have them, and only the put makes them durable.
    /// The shard's time-out limits each wait in which no bytes move.
    ///
    /// # Errors
    /// `NoMajority`, `NoLeader`, `DiskFull` and the other errors of a put. The file lacks bytes after an error, and
    /// after the future was dropped early. All further writes and puts are `Refused` then, so begin a new stream.
    ///
    /// A write after the first put is `Refused` too, and changes nothing.
    pub fn append(&mut self, bytes: &[u8]) -> impl Future<Output = Result<(), ChangeError>> + Send {
        let state = self.state.get_mut();
        let shard = &self.shard;
        let begun = state.begin_write();
        async move {
            begun?;
            let written = state.copy(shard, bytes).await;
            state.end_write(written)
        }
    }

    /// Appends bytes that the caller no longer needs. From 1 MiB on, that saves the copy into the buffer.
    ///
    /// # Errors
    /// Those of [`append`](Self::append).
    pub fn append_owned(
        &mut self,
        bytes: impl AsRef<[u8]> + Send + 'static,
    ) -> impl Future<Output = Result<(), ChangeError>> + Send {
        let state = self.state.get_mut();
        let shard = &self.shard;
        let begun = state.begin_write();
        async move {
            begun?;
            let written = match bytes.as_ref().len() {
                ..BUFFER_BYTES => state.copy(shard, bytes.as_ref()).await,
                _ => state.send(shard, Some(Box::new(bytes))).await,
            };
            state.end_write(written)
        }
    }
}

/// The calls block, so they must not be used inside an asynchronous runtime.
impl io::Write for PutStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let state = self.state.get_mut();
        if matches!(state.phase, Phase::Open) && bytes.len() <= state.room() {
            state.buffer.extend_from_slice(bytes);
        } else {
            block_on(self.append(bytes))?;
        }
        Ok(bytes.len())
    }

    /// Does nothing, because the put sends the rest of the buffer.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl From<&PutStream> for Content {
    fn from(stream: &PutStream) -> Self {
        let mut state = stream.state.lock();
        if let Some(why) = state.gap() {
            return Self(PutContent::Incomplete { why });
        }
        state.phase = Phase::Ended;
        let State { buffer, pieces, .. } = &mut *state;
        match pieces {
            Some(pieces) => pieces.content_ending_with(|| mem::take(buffer)),
            None => buffer.clone().into(),
        }
    }
}

impl fmt::Debug for PutStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PutStream")
    }
}

impl State {
    fn begin_write(&mut self) -> Result<(), ChangeError> {
        if matches!(self.phase, Phase::Open) {
            self.phase = Phase::Writing;
            return Ok(());
        }
        let why = self.gap().unwrap_or_else(|| "a put has ended the stream; begin a new one".to_owned());
        Err(ChangeError::Refused { ordinal: None, why })
    }

    /// Notes the result of a write. A failure frees the drafts at once, because a full disk may be its cause.
    fn end_write(&mut self, written: Result<(), ChangeError>) -> Result<(), ChangeError> {
        match &written {
            Ok(()) => self.phase = Phase::Open,
            Err(error) => *self = Self { phase: Phase::Failed(Box::new(error.clone())), ..Self::default() },
        }
        written
    }

    /// Appends by way of the buffer, which is sent only when a further byte comes.
    async fn copy(&mut self, shard: &Shard, mut bytes: &[u8]) -> Result<(), ChangeError> {
        while bytes.len() > self.room() {
            let (fitting, later) = bytes.split_at(self.room());
            self.buffer.extend_from_slice(fitting);
            bytes = later;
            // The wait is boxed, to keep the future of a tiny write small.
            Box::pin(self.send(shard, None)).await?;
            self.buffer.reserve_exact(BUFFER_BYTES);
        }
        self.buffer.extend_from_slice(bytes);
        Ok(())
    }

    /// Passes the buffer to the core, and a piece after it.
    async fn send(&mut self, shard: &Shard, next: Option<Piece>) -> Result<(), ChangeError> {
        let pieces = match &mut self.pieces {
            Some(pieces) => pieces,
            none => none.insert(PieceStream::begin_without_lease(shard).await?),
        };
        let buffer: Piece = Box::new(mem::take(&mut self.buffer));
        pieces.write_boxed([buffer].into_iter().chain(next).collect()).await
    }

    fn room(&self) -> usize {
        BUFFER_BYTES - self.buffer.len()
    }

    /// Returns the reason why the file may lack bytes, if it may.
    fn gap(&self) -> Option<String> {
        match &self.phase {
            Phase::Open | Phase::Ended => None,
            Phase::Writing => Some("a write of the stream was cancelled; begin a new stream".to_owned()),
            Phase::Failed(error) => {
                Some(format!("a write of the stream has failed ({error}); begin a new stream"))
            }
        }
    }
}
