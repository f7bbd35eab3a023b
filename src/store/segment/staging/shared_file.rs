//! Lets other cores of the process write to a staging file. [`Outline`] describes the file to such a core, [`LentFile`]
//! is the core's own handle of the file, and [`Lent`] is the owner's guard.
//!
//! Only the owner knows which chunks are written: it notes a chunk when the core that has written it reports that. As
//! long as another core may write, the segment does not land, and is not begun again.

use std::fmt;
use std::rc::Rc;
use std::sync::Arc;

use crate::base::digest::{Kernel, VerifiedChunks, chunk_offset};
use crate::store::segment::disk_error::{DiskError, Doing, failed, failed_at};
use crate::store::segment::path::{PRIVATE_FOLDER, RelativePath};
use crate::store::segment::private_names::SegmentVersion;
use crate::store::segment::want::Want;
use crate::uring::{Buffer, Dir, Errno, File, OpenOptions, WriteScheduler};

use super::error::WriteError;
use super::handle::{StagingHandle, VerifiedChunk, WithBuffer};
use super::staging_file::{Staging, spans, write_chunk};

/// Description of a staging file for another core of the node: how to find the file, and how to write to it.
#[derive(Clone, Debug)]
pub struct Outline {
    private: String,
    version: SegmentVersion,
    path: String,
    direct: bool,
    /// Whether zeros are left out when a chunk is written.
    holes: bool,
    /// Device and inode of the owner's file.
    file: (u64, u64),
    kernel: Kernel,
    scheduler: WriteScheduler,
    chunks: Arc<VerifiedChunks>,
}

impl StagingHandle {
    /// Returns the description of the staging file for another core.
    ///
    /// # Errors
    /// The kernel returns no metadata of the file.
    pub async fn outline(&self) -> Result<Outline, DiskError> {
        let Staging { area, want, chunks, file, direct, .. } = &*self.0;
        let stat = file.stat().await.map_err(failed(Doing::Stat, &want.path))?;
        Ok(Outline {
            private: area.base.disk.options.private.clone(),
            version: want.version(),
            path: want.path.as_str().to_owned(),
            direct: *direct,
            holes: self.0.leaves_holes(),
            file: (stat.device, stat.inode),
            kernel: area.base.disk.options.kernel,
            scheduler: area.base.disk.options.scheduler.clone(),
            chunks: Arc::new(chunks.clone()),
        })
    }

    /// Allows another core to write, until the returned guard is dropped.
    #[must_use]
    pub fn lend(&self) -> Lent {
        self.0.lent.set(self.0.lent.get() + 1);
        Lent(Rc::clone(&self.0))
    }

    /// Waits until no other core may write any more. A core that has gone without reporting is not waited for.
    pub async fn returned(&self) {
        let is_over = || self.0.lent.get() == 0 || self.0.is_ruined.get();
        self.0.quiet.until(|| is_over().then_some(())).await;
    }
}

/// Guard that allows another core to write. It keeps the landing's claim, so that the segment is not begun again
/// meanwhile.
#[derive(Debug)]
pub struct Lent(Rc<Staging>);

impl Lent {
    /// Notes that the other core has written a whole verified chunk.
    ///
    /// # Panics
    /// If the segment has no such chunk.
    pub fn wrote(&self, index: u32) {
        assert!(index < self.0.chunks.chunk_count(), "chunk {index} of {:?}", self.0);
        self.0.state.borrow_mut().written.insert(index);
        self.0.progressed();
    }

    /// Gives up a core that has gone without reporting that it writes no more. The file never lands, and the segment is
    /// not begun again before the process is restarted.
    pub fn never_returned(self) {
        self.0.is_ruined.set(true);
        self.0.more.notify();
        self.0.quiet.notify();
        std::mem::forget(self);
    }
}

impl Drop for Lent {
    fn drop(&mut self) {
        self.0.lent.set(self.0.lent.get() - 1);
        self.0.quiet.notify();
    }
}

impl Outline {
    /// Returns the version that is staged in the file.
    #[must_use]
    pub fn want(&self) -> Want {
        let path = RelativePath::parse(&self.path).expect("it was parsed before");
        Want { id: self.version.id, path, len: self.chunks.len(), root: self.version.root }
    }
}

/// Handle of a staging file on a core that does not own it.
#[derive(Debug)]
pub struct LentFile {
    outline: Outline,
    file: File,
}

impl LentFile {
    /// Opens the file as its owner does.
    ///
    /// # Errors
    /// A disk operation fails, or another file has the name.
    pub async fn open(outline: Outline) -> Result<Self, DiskError> {
        let file = open(&outline).await.map_err(failed(Doing::Open, &outline.path))?;
        Ok(Self { outline, file })
    }

    /// Hashes a buffer's content, and verifies it as chunk `index`.
    ///
    /// # Errors
    /// The content is not that of the chunk. The buffer is returned.
    pub fn verify(&self, index: u32, buffer: Buffer) -> Result<VerifiedChunk, (WriteError, Buffer)> {
        VerifiedChunk::of(self.outline.kernel, &self.outline.chunks, index, buffer)
    }

    /// Writes a verified chunk to its place.
    ///
    /// # Errors
    /// The disk refuses the write or is full.
    ///
    /// # Panics
    /// If the chunk was verified for another segment.
    pub async fn write(&self, chunk: VerifiedChunk) -> WithBuffer<WriteError> {
        let Outline { chunks, direct, holes, scheduler, path, .. } = &self.outline;
        assert_eq!(chunk.root(), chunks.root(), "a chunk is written to the segment that it was verified for");
        let index = chunk.index();
        let buffer = chunk.into_buffer();
        let (bytes, span) = spans(chunks, *direct, index);
        let _permit = scheduler.bulk(span).await;
        let (result, buffer) = write_chunk(&self.file, bytes, span, *holes, index, buffer).await;
        let failed = |errno| failed_at(Doing::Write, path, chunk_offset(index))(errno).into();
        (result.map_err(failed), buffer)
    }
}

async fn open(outline: &Outline) -> Result<File, Errno> {
    let private = Dir::open_root(&outline.private).await?.open_dir(PRIVATE_FOLDER).await?;
    let options = OpenOptions { write: true, direct: outline.direct, ..OpenOptions::default() };
    let file = private.open_dir("staging").await?.open(&outline.version.to_string(), options).await?;
    let stat = file.stat().await?;
    if (stat.device, stat.inode) == outline.file { Ok(file) } else { Err(Errno::NOT_FOUND) }
}

/// Compile-time check that an outline can pass between threads.
const _: fn() = || {
    fn passes_threads<T: Send>() {}
    passes_threads::<Outline>();
};

impl fmt::Display for Outline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} as {:?}", self.version.id, self.path)
    }
}
