//! Errors of staging a segment: of its beginning, its writes and its checkpoints.

use crate::base::digest::ChunkError;
use crate::base::ids::{Digest, SegmentId};
use crate::store::segment::disk_error::DiskError;
use crate::store::segment::files::reader::ReadError;

/// Reasons why a landing was not begun.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BeginError {
    /// This version is held already.
    #[error("the segment is held already")]
    Held,
    /// Another task is landing the segment.
    #[error("the segment is being landed already")]
    Busy,
    /// Too many segments are being staged. The caller has to land some first.
    #[error("{limit} segments are being staged already")]
    TooMany {
        /// Largest number of segments that may be staged at once.
        limit: usize,
    },
    /// The chunk list has another root or length.
    #[error("the chunk list is of root {found} and {found_len} bytes, not {expected} and {expected_len}")]
    OtherSegment {
        /// The root that is wanted.
        expected: Digest,
        /// The root of the list.
        found: Digest,
        /// The length that is wanted, in bytes.
        expected_len: u64,
        /// The length of the list, in bytes.
        found_len: u64,
    },
    /// A newer version already has the path.
    #[error("segment {by} has taken the path since")]
    Superseded {
        /// Id of the newer version.
        by: SegmentId,
    },
    /// The disk has no space for the whole segment. Data that was staged before is kept.
    #[error("the disk has no room for {needed} bytes")]
    DiskFull {
        /// Length of the segment, in bytes.
        needed: u64,
    },
    /// A disk operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

/// Reasons why a chunk was not written, or not read back.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum WriteError {
    /// The content is not that of the chunk.
    #[error(transparent)]
    Content(ChunkError),
    /// The chunk is being written already.
    #[error("chunk {index} is being written already")]
    Busy {
        /// Index of the chunk.
        index: u32,
    },
    /// The chunk cannot be read, because it is not written.
    #[error("chunk {index} is not there yet")]
    Missing {
        /// Index of the chunk.
        index: u32,
    },
    /// The disk is full. Staged data is kept, and the chunk may be written again when there is space.
    #[error(transparent)]
    DiskFull(DiskError),
    /// The staging file was discarded after a failed fsync. The caller has to begin again.
    #[error("the staging file was thrown away after a failed fsync")]
    Ruined,
    /// Another disk operation failed.
    #[error(transparent)]
    Disk(DiskError),
}

/// Reasons why a checkpoint was not made.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CheckpointError {
    /// An fsync failed, and the staging file was discarded.
    #[error("{0}; the staging file was thrown away")]
    SyncFailed(#[source] DiskError),
    /// The staging file was discarded before.
    #[error("the staging file was thrown away after a failed fsync")]
    Ruined,
    /// Another disk operation failed, or the disk is full. Staged data is kept.
    #[error(transparent)]
    Disk(DiskError),
}

impl BeginError {
    /// Returns whether the disk is full, so that only space is missing.
    #[must_use]
    pub fn is_disk_full(&self) -> bool {
        match self {
            Self::DiskFull { .. } => true,
            Self::Disk(error) => error.is_disk_full(),
            Self::Held
            | Self::Busy
            | Self::TooMany { .. }
            | Self::OtherSegment { .. }
            | Self::Superseded { .. } => false,
        }
    }
}

impl From<DiskError> for WriteError {
    fn from(error: DiskError) -> Self {
        if error.is_disk_full() { Self::DiskFull(error) } else { Self::Disk(error) }
    }
}

/// Reasons why content was not shared.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum LinkError {
    /// The source cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The landing was not begun.
    #[error(transparent)]
    Begin(#[from] BeginError),
    /// A chunk was not copied.
    #[error(transparent)]
    Write(#[from] WriteError),
    /// A disk operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
}
