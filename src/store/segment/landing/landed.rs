//! Results of a landing: the segment that has landed, or the reason why it has not.

use crate::base::ids::{Digest, SegmentId};
use crate::store::segment::disk_error::{DiskError, Doing};

/// Segment that has landed: it is verified and durable under its final name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Landed {
    /// Id of the segment.
    pub id: SegmentId,
    /// Root of the content.
    pub root: Digest,
    /// Length in bytes.
    pub len: u64,
    /// Version that had the name before.
    pub replaced: Option<SegmentId>,
}

/// Reasons why a segment has not landed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum LandError {
    /// Chunks are missing.
    #[error("{found} of {expected} chunks are there")]
    Incomplete {
        /// Number of chunks in the segment.
        expected: u32,
        /// Number of written chunks.
        found: u32,
    },
    /// A newer version has taken the path.
    #[error("segment {by} has taken the path since")]
    Superseded {
        /// Id of the newer version.
        by: SegmentId,
    },
    /// The segment is held already, because it was pinned or adopted meanwhile.
    #[error("the segment has come to be held meanwhile")]
    Held,
    /// The file has another length than the segment, because another process writes to it.
    #[error("the file has {found} bytes, the segment {expected}")]
    Length {
        /// Length of the segment, in bytes.
        expected: u64,
        /// Length of the file, in bytes.
        found: u64,
    },
    /// An fsync failed, so the data that it covered is not trusted. If it was the fsync of the staging file, that
    /// file was discarded.
    #[error("{0}; what was not made durable is not trusted")]
    SyncFailed(#[source] DiskError),
    /// The staging file was discarded before.
    #[error("the staging file was thrown away after a failed fsync")]
    Ruined,
    /// The disk is full. Staged data is kept.
    #[error(transparent)]
    DiskFull(DiskError),
    /// Another disk operation failed. Staged data is kept.
    #[error(transparent)]
    Disk(DiskError),
    /// The core was shut down meanwhile.
    #[error("the core was shut down")]
    ShutDown,
}

impl From<DiskError> for LandError {
    fn from(error: DiskError) -> Self {
        if matches!(error.doing, Doing::SyncData | Doing::SyncFolder) {
            Self::SyncFailed(error)
        } else if error.is_disk_full() {
            Self::DiskFull(error)
        } else {
            Self::Disk(error)
        }
    }
}
