//! Reads a segment that is still being staged, so that other nodes can fetch it before it has landed.
//!
//! A `Partial` keeps nothing alive. The segment may land, be given up, be begun again or be removed meanwhile. While a
//! `Partial` reads, it holds the file open, but not the landing.

use std::fmt;
use std::rc::{Rc, Weak};

use crate::base::digest::VerifiedChunks;
use crate::base::ids::{Digest, Nanos, SegmentId};
use crate::base::limits::{PARTIAL_WAIT, PARTIAL_WAIT_MAX};
use crate::uring::{Buffer, Core, Notify, deadline};

use super::error::WriteError;
use super::staging_file::Staging;
use super::state::StagingArea;

/// Chunks of a segment that is being staged.
#[derive(Clone)]
pub struct Partial {
    staging: Weak<Staging>,
    more: Rc<Notify>,
    count: u32,
}

/// Reasons why a chunk of a segment that is being staged cannot be read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NotReady {
    /// The segment is no longer being staged: it has landed, or was given up.
    Ended,
    /// The chunk is missing. Either no other chunk was written for `PARTIAL_WAIT`, or the wait has taken
    /// `PARTIAL_WAIT_MAX`.
    Stalled,
}

impl StagingArea {
    /// Returns the chunks of a version, if it is being staged now.
    #[must_use]
    pub fn partial(&self, id: SegmentId, root: Digest) -> Option<Partial> {
        let staging = self.landings.borrow().get(&id)?.upgrade()?;
        let count = staging.chunks.chunk_count();
        let is_meant = staging.want.root == root && !staging.is_ruined.get();
        let more = Rc::clone(&staging.more);
        is_meant.then(|| Partial { staging: Rc::downgrade(&staging), more, count })
    }
}

impl Partial {
    /// Returns the number of chunks in the segment.
    #[must_use]
    pub fn chunk_count(&self) -> u32 {
        self.count
    }

    /// Returns the number of written chunks; 0 if the segment is no longer being staged.
    #[must_use]
    pub fn written_count(&self) -> u32 {
        self.staging.upgrade().map_or(0, |staging| staging.state.borrow().written.len())
    }

    /// Returns the chunk list; `None` if the segment is no longer being staged.
    #[must_use]
    pub fn chunks(&self) -> Option<VerifiedChunks> {
        self.staging.upgrade().map(|staging| staging.chunks.clone())
    }

    /// Returns whether a chunk is written.
    #[must_use]
    pub fn is_there(&self, index: u32) -> bool {
        self.waits_since(index) == Ok(None)
    }

    /// Waits until a chunk is written. The wait lasts for as long as other chunks of the segment arrive, and no longer
    /// than `PARTIAL_WAIT_MAX`.
    ///
    /// # Errors
    /// The chunk will not be written here, or not soon.
    pub async fn ready(&self, index: u32) -> Result<(), NotReady> {
        let core = Core::current();
        let last = core.now().plus(PARTIAL_WAIT_MAX);
        loop {
            let more = self.more.notified();
            let Some(progress) = self.waits_since(index)? else { return Ok(()) };
            let until = progress.plus(PARTIAL_WAIT).min(last);
            if until <= core.now() {
                return Err(NotReady::Stalled);
            }
            let _either = deadline(until, more).await;
        }
    }

    /// Returns `None` if the chunk is written, else the time at which another chunk was last written.
    fn waits_since(&self, index: u32) -> Result<Option<Nanos>, NotReady> {
        let staging = self.staging.upgrade().filter(|staging| !staging.is_ruined.get());
        let staging = staging.ok_or(NotReady::Ended)?;
        let is_there = staging.state.borrow().written.contains(index);
        Ok((!is_there).then(|| staging.progress.get()))
    }

    /// Reads a written chunk into the buffer, and returns the number of its bytes. The bytes are not hashed here,
    /// because their receiver hashes them.
    ///
    /// # Errors
    /// The chunk is not written, or a disk operation fails.
    pub async fn read_chunk(&self, index: u32, buffer: Buffer) -> (Result<usize, WriteError>, Buffer) {
        let staging = self.staging.upgrade();
        let staging = staging.filter(|staging| staging.state.borrow().written.contains(index));
        // The landing is kept alive no longer than this, because the segment cannot be begun again meanwhile.
        let Some(stretch) = staging.map(|staging| staging.stretch(index)) else {
            return (Err(WriteError::Missing { index }), buffer);
        };
        let (read, buffer) = stretch.read(buffer).await;
        (read.map(|()| buffer.filled().len()), buffer)
    }
}

impl fmt::Debug for Partial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Partial({:?})", self.staging.upgrade())
    }
}
