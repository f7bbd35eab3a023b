//! Stages a segment: verified chunks are written to a staging file, and checkpoints allow a later attempt to resume.
//!
//! [`StagingHandle`] is the handle of a segment that is being staged. The module guarantees:
//! - Only bytes whose digest is the committed one are written.
//! - A checkpoint's bitmap becomes durable after the data that it names.
//! - After a failed fsync the staging file is discarded.
//!
//! Dropping a `StagingHandle` keeps the staged data: the next `begin` of the same version continues from it.

use std::ops::Range;
use std::rc::Rc;

use crate::base::broken::{self, Broken};
use crate::base::digest::{ChunkError, Kernel, VerifiedChunks};
use crate::base::ids::Digest;
use crate::store::segment::disk_error::{Doing, failed};
use crate::store::segment::want::Want;
use crate::uring::{Buffer, Core, Errno, Priority, join_in_groups};

use super::error::{CheckpointError, WriteError};
use super::staging_file::{Staging, Write};
use super::state::StagingArea;

/// Access of a landing's owner to its staging file. Each segment has at most one.
#[derive(Debug)]
pub struct StagingHandle(pub(in crate::store::segment) Rc<Staging>);

/// Proof that a buffer's content is chunk `index` of a segment with this root.
#[derive(Debug)]
pub struct VerifiedChunk {
    index: u32,
    root: Digest,
    buffer: Buffer,
}

impl VerifiedChunk {
    /// Returns the index of the chunk.
    #[must_use]
    pub fn index(&self) -> u32 {
        self.index
    }

    /// Hashes a buffer's content, and verifies it as chunk `index` of the segment that `chunks` describes.
    pub(in crate::store::segment) fn of(
        kernel: Kernel,
        chunks: &VerifiedChunks,
        index: u32,
        buffer: Buffer,
    ) -> Result<Self, (WriteError, Buffer)> {
        match chunks.check(kernel, index, buffer.filled()) {
            Err(ChunkError::Digest { .. }) if broken::is(Broken::ChunksUnverified) => {
                Ok(Self { index, root: chunks.root(), buffer })
            }
            Ok(()) => Ok(Self { index, root: chunks.root(), buffer }),
            Err(error) => Err((WriteError::Content(error), buffer)),
        }
    }

    /// Returns the root of the segment.
    pub(in crate::store::segment) fn root(&self) -> Digest {
        self.root
    }

    /// Returns the buffer without the proof.
    pub(in crate::store::segment) fn into_buffer(self) -> Buffer {
        self.buffer
    }
}

/// Result of an operation, and the buffer that it has used.
pub type WithBuffer<E> = (Result<(), E>, Buffer);

impl StagingHandle {
    /// Returns the chunks that are neither written nor being written.
    pub fn missing(&self) -> impl Iterator<Item = Range<u32>> + use<> {
        let state = self.0.state.borrow();
        state.written.missing(|index| state.writing.contains(&index)).into_iter()
    }

    /// Returns whether this chunk of the segment is neither written nor being written.
    #[must_use]
    pub fn lacks(&self, index: u32) -> bool {
        let state = self.0.state.borrow();
        index < self.0.chunks.chunk_count()
            && !state.written.contains(index)
            && !state.writing.contains(&index)
    }

    /// Returns the number of written chunks.
    #[must_use]
    pub fn written_count(&self) -> u32 {
        self.0.state.borrow().written.len()
    }

    /// Returns whether the staging file is a link to a draft, so that its content is durable already.
    #[must_use]
    pub(crate) fn is_drafted(&self) -> bool {
        self.0.is_flushed
    }

    /// Returns the version that is being staged.
    #[must_use]
    pub fn want(&self) -> &Want {
        &self.0.want
    }

    /// Returns the chunk list that chunks are verified against.
    #[must_use]
    pub fn chunks(&self) -> &VerifiedChunks {
        &self.0.chunks
    }

    /// Hashes a buffer's content, and verifies it as chunk `index`.
    ///
    /// # Errors
    /// The content is not that of the chunk. The buffer is returned.
    pub fn verify(&self, index: u32, buffer: Buffer) -> Result<VerifiedChunk, (WriteError, Buffer)> {
        VerifiedChunk::of(self.0.area.base.disk.options.kernel, &self.0.chunks, index, buffer)
    }

    /// Verifies a buffer by the digest that the caller has computed while the content arrived.
    ///
    /// # Errors
    /// The digest or the length is not that of the chunk. The buffer is returned.
    pub fn prove(
        &self,
        index: u32,
        found: Digest,
        buffer: Buffer,
    ) -> Result<VerifiedChunk, (WriteError, Buffer)> {
        let chunks = &self.0.chunks;
        let (Some(bytes), Some(expected)) = (chunks.chunk_bytes(index), chunks.digest(index)) else {
            let error = ChunkError::Range { index, count: chunks.chunk_count() };
            return Err((WriteError::Content(error), buffer));
        };
        let length = buffer.filled().len();
        if length != bytes {
            let error = ChunkError::Length { index, expected: bytes, found: length };
            return Err((WriteError::Content(error), buffer));
        }
        if found != expected && !broken::is(Broken::ChunksUnverified) {
            return Err((WriteError::Content(ChunkError::Digest { index, expected, found }), buffer));
        }
        Ok(VerifiedChunk { index, root: self.0.want.root, buffer })
    }

    /// Verifies and writes one chunk. Several calls may be in progress at once.
    ///
    /// # Errors
    /// The errors of `verify` and `write`.
    pub async fn write_chunk(&self, index: u32, buffer: Buffer) -> WithBuffer<WriteError> {
        match self.verify(index, buffer) {
            Ok(chunk) => self.write(chunk).await,
            Err((error, buffer)) => (Err(error), buffer),
        }
    }

    /// Writes one verified chunk to its place, unless it is written already. The write continues to its end even if the
    /// caller drops the future.
    ///
    /// # Errors
    /// The chunk is being written already, or a disk operation fails. After a disk error the chunk is still missing.
    pub async fn write(&self, chunk: VerifiedChunk) -> WithBuffer<WriteError> {
        let marked = self.0.mark(&chunk);
        let VerifiedChunk { index, buffer, .. } = chunk;
        match marked {
            Ok(true) => Write::of(Rc::clone(&self.0), index, buffer).await,
            done => (done.map(drop), buffer),
        }
    }

    /// Makes the written chunks durable, so that a restart does not fetch them again. The data becomes durable first,
    /// then the bitmap.
    ///
    /// # Errors
    /// A disk operation fails. After a failed fsync the staging file is discarded, and the landing with it.
    pub async fn checkpoint(&self) -> Result<(), CheckpointError> {
        let _one = self.0.one_checkpoint.lock(()).await;
        if self.0.is_ruined.get() {
            return Err(CheckpointError::Ruined);
        }
        let (bits, kept) = {
            let state = self.0.state.borrow();
            (state.written.clone(), state.kept)
        };
        if kept == Some(bits.len()) {
            return Ok(());
        }
        match self.0.keep(&bits).await {
            Ok(()) => {
                self.0.state.borrow_mut().kept = Some(bits.len());
                Ok(())
            }
            Err(error) if matches!(error.doing, Doing::SyncData | Doing::SyncFolder) => {
                self.0.throw_away().await;
                Err(CheckpointError::SyncFailed(error))
            }
            Err(error) => Err(CheckpointError::Disk(error)),
        }
    }
}

impl StagingArea {
    /// Writes one verified chunk of each of several segments at once, as one write at the scheduler. The writes
    /// continue to their end even if the caller drops the future. The results are in the order of `chunks`, each as
    /// [`StagingHandle::write`] returns it.
    pub async fn write_together(
        &self,
        chunks: Vec<(&StagingHandle, VerifiedChunk)>,
    ) -> Vec<Result<(), WriteError>> {
        let scheduler = self.base.disk.options.scheduler.clone();
        let count = chunks.len();
        let mark = |(landing, chunk): (&StagingHandle, VerifiedChunk)| {
            let marked = landing.0.mark(&chunk);
            (Rc::clone(&landing.0), chunk, marked)
        };
        let marked: Vec<_> = chunks.into_iter().map(mark).collect();
        let writing = async move {
            let is_new = |marked: &Result<bool, WriteError>| matches!(marked, Ok(true));
            let new = marked.iter().filter(|(_, _, marked)| is_new(marked));
            let bytes = new.map(|(staging, chunk, _)| staging.span(chunk.index)).sum();
            let _permit = scheduler.bulk(bytes).await;
            let write =
                async |(staging, chunk, marked): (Rc<Staging>, VerifiedChunk, Result<bool, WriteError>)| {
                    match marked {
                        Ok(true) => staging.put_admitted(chunk.index, chunk.buffer).await.0,
                        done => done.map(drop),
                    }
                };
            join_in_groups(marked.into_iter().map(write)).await
        };
        let written = Core::current().spawn(Priority::Bulk, writing).await;
        let canceled = || WriteError::Disk(failed(Doing::Write, "staging")(Errno::CANCELED));
        written.unwrap_or_else(|| vec![Err(canceled()); count])
    }
}

impl Staging {
    /// Marks a chunk as being written. Returns false if it is written already.
    pub(in crate::store::segment) fn mark(&self, chunk: &VerifiedChunk) -> Result<bool, WriteError> {
        let index = chunk.index;
        assert_eq!(chunk.root, self.want.root, "a chunk is written to the segment that it was verified for");
        if self.is_ruined.get() {
            return Err(WriteError::Ruined);
        }
        let mut state = self.state.borrow_mut();
        if state.written.contains(index) {
            return Ok(false);
        }
        if state.writing.contains(&index) {
            return Err(WriteError::Busy { index });
        }
        state.writing.push(index);
        Ok(true)
    }
}
