//! Errors of checkpoints.

use std::time::Duration;

use super::change::ChangeError;
use super::reply::{NoAnswer, SHARD_STOPPED};
use crate::base::error::{Classified, ErrorKind, convertible};

/// Error of a checkpoint: there is none, or its outcome is unknown. The engine is thawed in every case. If `freeze`
/// itself has not returned yet, the engine is thawed as soon as it does.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CheckpointError {
    /// The engine was not frozen, or one of its hooks panicked.
    #[error("the engine was not frozen: {why}")]
    Freeze {
        /// Reason.
        why: String,
    },
    /// The lease ended before everything was linked and copied.
    #[error("not everything was linked and copied within {after:?}; the engine goes on")]
    LeaseExpired {
        /// Length of the lease.
        after: Duration,
    },
    /// Another checkpoint of this shard is in progress on this node.
    #[error("another checkpoint of this shard is under way")]
    Busy,
    /// The engine named no file, or more files than one batch can hold.
    #[error("{}", match count {
        0 => String::from("the engine named no file"),
        _ => format!("the engine named {count} files; {most} at most"),
    })]
    Count {
        /// Number of files and deletions.
        count: usize,
        /// Highest number allowed.
        most: usize,
    },
    /// The manifest does not accept a path, or the path was named twice.
    #[error("{path:?} is not a path for a checkpoint: {why}")]
    Path {
        /// The path, with control characters escaped.
        path: String,
        /// Reason.
        why: String,
    },
    /// A file cannot be captured. These are the possible causes:
    ///
    /// - It does not exist, is a link, or is not a regular file.
    /// - It is shorter than the engine said.
    /// - It is to be linked, and is on another file system.
    /// - The path of its segment is taken by a file that does not belong to Ringway.
    #[error("{path}: {why}")]
    File {
        /// Path of the file or of the segment.
        path: String,
        /// Reason.
        why: String,
    },
    /// The disk of the shard's directory refuses a link or a copy.
    #[error("{why}")]
    Disk {
        /// Reason.
        why: String,
    },
    /// The disk of the shard's directory is full, or no majority has room.
    #[error("{why}; delete files, or add space")]
    DiskFull {
        /// Disks that are full.
        why: String,
    },
    /// The files were captured, but not registered, or the outcome of the registration is unknown.
    #[error(transparent)]
    Change(ChangeError),
    /// The limit on waiting requests or changes is reached. No checkpoint was registered.
    #[error("{}", NoAnswer::Busy)]
    TooMany,
    /// The node has stopped.
    #[error("{SHARD_STOPPED}")]
    Stopped,
}

impl CheckpointError {
    /// Returns whether the same checkpoint may succeed later without any action by a person.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Busy | Self::TooMany | Self::LeaseExpired { .. } => true,
            Self::Change(error) => error.is_retryable(),
            Self::Freeze { .. }
            | Self::Count { .. }
            | Self::Path { .. }
            | Self::File { .. }
            | Self::Disk { .. }
            | Self::DiskFull { .. }
            | Self::Stopped => false,
        }
    }
}

impl Classified for CheckpointError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Change(error) => error.kind(),
            Self::DiskFull { .. } => ErrorKind::DiskFull,
            Self::Count { .. } | Self::Path { .. } => ErrorKind::InvalidInput,
            Self::LeaseExpired { .. } | Self::Busy | Self::TooMany | Self::Stopped => ErrorKind::Unavailable,
            Self::Freeze { .. } | Self::File { .. } | Self::Disk { .. } => ErrorKind::Other,
        }
    }
}

convertible!(CheckpointError);

impl From<NoAnswer> for CheckpointError {
    fn from(why: NoAnswer) -> Self {
        match why {
            NoAnswer::Stopped => Self::Stopped,
            NoAnswer::Busy => Self::TooMany,
        }
    }
}

impl From<ChangeError> for CheckpointError {
    fn from(error: ChangeError) -> Self {
        match error {
            ChangeError::File { path, why } => Self::File { path, why },
            ChangeError::Path { path, why } => Self::Path { path, why },
            ChangeError::Disk { why } => Self::Disk { why },
            ChangeError::DiskFull { why } => Self::DiskFull { why },
            ChangeError::Stopped => Self::Stopped,
            ChangeError::TooMany => Self::TooMany,
            error @ (ChangeError::Changed { .. }
            | ChangeError::FlatDiffers { .. }
            | ChangeError::Refused { .. }
            | ChangeError::ConditionFailed { .. }
            | ChangeError::LevelTooLow
            | ChangeError::NotFound { .. }
            | ChangeError::NoMajority { .. }
            | ChangeError::NotOnMajority { .. }
            | ChangeError::NeedsLevel { .. }
            | ChangeError::Elsewhere(_)
            | ChangeError::NotHolder { .. }
            | ChangeError::NoLeader { .. }
            | ChangeError::OutcomeUnknown) => Self::Change(error),
        }
    }
}
