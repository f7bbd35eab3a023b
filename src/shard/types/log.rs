//! Options, positions, records and errors of a log.

use std::fmt;
use std::str::FromStr;

use super::change::ChangeError;
use super::reply::{NoAnswer, SHARD_STOPPED};
use super::tail::TailError;
use crate::base::error::{Classified, ErrorKind, convertible};
use crate::base::ids::Nanos;
use crate::base::limits::{PROPOSE_TIMEOUT, WAL_FILE_BYTES, WAL_OPEN_TIMEOUT, WAL_RECORD_BYTES_MAX};
use crate::state::cluster::Holders;

/// Options of the writer of a log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct LogOptions {
    /// Longest time for which the opening waits: for the writer lease if it is on, for a leader, and for the replicas.
    /// The default is 30 seconds.
    pub open_timeout: Nanos,
    /// Longest time for which an append, a rotation, a trim or one attempt of a commit waits. The default is 5 seconds.
    pub call_timeout: Nanos,
    /// Size at which the next file is begun. Appends go to the present file until the next one is open. The default is
    /// 64 MiB.
    pub file_bytes: u64,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self { open_timeout: WAL_OPEN_TIMEOUT, call_timeout: PROPOSE_TIMEOUT, file_bytes: WAL_FILE_BYTES }
    }
}

impl LogOptions {
    /// Returns these options with another time-out for the opening.
    #[must_use]
    pub fn within(self, timeout: impl Into<Nanos>) -> Self {
        Self { open_timeout: timeout.into(), ..self }
    }

    /// Returns these options with another time-out for appends, rotations and trims.
    #[must_use]
    pub fn calls_within(self, timeout: impl Into<Nanos>) -> Self {
        Self { call_timeout: timeout.into(), ..self }
    }

    /// Returns these options with another size of the files.
    #[must_use]
    pub fn file_bytes(self, file_bytes: u64) -> Self {
        Self { file_bytes, ..self }
    }
}

/// Position between two records of a log. Positions grow with the log. They are valid on every node, and across
/// restarts and writers. The text form is `file.offset`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct LogPosition {
    /// Number of the file, from 1.
    pub file: u64,
    /// Number of bytes before the position in that file.
    pub offset: u64,
}

impl LogPosition {
    /// Position before the first record that a log ever had.
    pub const START: Self = Self::new(1, 0);

    /// Returns the position whose fields an engine has stored.
    #[must_use]
    pub const fn new(file: u64, offset: u64) -> Self {
        Self { file, offset }
    }
}

impl Default for LogPosition {
    fn default() -> Self {
        Self::START
    }
}

impl fmt::Display for LogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.file, self.offset)
    }
}

impl FromStr for LogPosition {
    type Err = ParsePositionError;

    fn from_str(text: &str) -> Result<Self, ParsePositionError> {
        let parse = |(file, offset): (&str, &str)| Some(Self::new(file.parse().ok()?, offset.parse().ok()?));
        text.split_once('.').and_then(parse).ok_or(ParsePositionError)
    }
}

/// Text that is no position in a log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
#[error("a position in a log has the form file.offset, such as 12.4096")]
pub struct ParsePositionError;

convertible!(ParsePositionError, InvalidInput);

/// Record of a log.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct LogRecord {
    /// Bytes that were appended.
    pub bytes: Vec<u8>,
    /// Position after the record, as its append has answered.
    pub position: LogPosition,
}

/// Error of a call of a log.
///
/// After `TooLarge` and `Busy`, the record of an append is not in the log. After any other error it may be.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LogError {
    /// This version does not return this error.
    #[error("the cluster's level is too low for a log, which needs 10; upgrade all members, then raise it")]
    LevelTooLow,
    /// The name is not a path in the shard's directory.
    #[error("the name of the log is refused: {why}")]
    Name {
        /// Reason.
        why: String,
    },
    /// The record is longer than [`Log::RECORD_BYTES_MAX`](crate::Log::RECORD_BYTES_MAX).
    #[error("the record has {bytes} bytes, and a log takes at most {WAL_RECORD_BYTES_MAX}")]
    TooLarge {
        /// Length of the record.
        bytes: usize,
    },
    /// The time is over. The writer or the reader may go on. The record of an append keeps its place: it is in the log
    /// if a later append of this writer succeeds.
    #[error("the time is over; if the call was a change, its outcome is unknown")]
    TimedOut,
    /// This node is not the writer, or no longer. Open the log again to write.
    #[error("this node does not write the log: {why}")]
    NotWriter {
        /// Reason, such as a later writer or the lease.
        #[source]
        why: TailError,
    },
    /// The records after the reader's position were trimmed.
    #[error("the log was trimmed, and begins at position {first}")]
    Trimmed {
        /// First position that the log still has.
        first: LogPosition,
    },
    /// No record of this log ends at the position.
    #[error("no record of this log or replay ends at position {position}")]
    Position {
        /// The position.
        position: LogPosition,
    },
    /// Records are damaged or missing, and no member that answers has a sound copy.
    #[error("{path:?} is damaged at offset {offset}, and no member that answers has a sound copy")]
    Damaged {
        /// Path of the file in the shard's directory.
        path: String,
        /// Offset of the first record that cannot be read.
        offset: u64,
    },
    /// Other nodes hold the shard.
    #[error("{0}")]
    Elsewhere(Holders),
    /// The disk or the manifest refuses the call.
    #[error("{why}")]
    Refused {
        /// Reason.
        why: String,
    },
    /// The node has stopped.
    #[error("{SHARD_STOPPED}")]
    Stopped,
    /// Too many requests or bytes wait, and this call was not taken.
    #[error("the node is busy and has not taken the request; try again")]
    Busy,
    /// The disk of this node is full up to its reserve, or no majority has room. The record is not in the log. The
    /// writer goes on as soon as there is room.
    #[error(
        "the disk of this node is full, or no majority has room; trim the log, delete files, or add space"
    )]
    DiskFull,
    /// The shard has refused the batch of a commit, which has changed nothing. The writer goes on.
    #[error("{0}")]
    Batch(#[source] Box<ChangeError>),
}

impl LogError {
    /// Returns whether the same call may succeed later without any action by a person. After `TimedOut`, a repeated
    /// append may be in the log twice.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::TimedOut | Self::Busy)
            || matches!(self, Self::Elsewhere(holders) if holders.is_opening())
            || matches!(self, Self::Batch(error) if error.is_retryable())
    }
}

impl Classified for LogError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Name { .. } | Self::TooLarge { .. } | Self::Position { .. } => ErrorKind::InvalidInput,
            Self::Trimmed { .. } => ErrorKind::NotFound,
            Self::NotWriter { .. } => ErrorKind::Conflict,
            Self::LevelTooLow => ErrorKind::Unsupported,
            Self::Elsewhere(_) | Self::Stopped | Self::Busy => ErrorKind::Unavailable,
            Self::TimedOut => ErrorKind::OutcomeUnknown,
            Self::DiskFull => ErrorKind::DiskFull,
            Self::Damaged { .. } => ErrorKind::Damaged,
            Self::Refused { .. } => ErrorKind::Other,
            Self::Batch(error) => error.kind(),
        }
    }
}

convertible!(LogError);

impl From<NoAnswer> for LogError {
    fn from(none: NoAnswer) -> Self {
        match none {
            NoAnswer::Stopped => Self::Stopped,
            NoAnswer::Busy => Self::Busy,
        }
    }
}

impl From<TailError> for LogError {
    fn from(error: TailError) -> Self {
        match error {
            TailError::LevelTooLow => Self::LevelTooLow,
            TailError::TimedOut { .. } | TailError::NoQuorum { .. } => Self::TimedOut,
            TailError::NotHolder { .. }
            | TailError::Duty { .. }
            | TailError::Superseded { .. }
            | TailError::Registered
            | TailError::Removed
            // A later writer may have sealed the file.
            | TailError::Stopped => Self::NotWriter { why: error },
            TailError::Elsewhere(holders) => Self::Elsewhere(holders),
            TailError::Busy => Self::Busy,
            TailError::DiskFull => Self::DiskFull,
            TailError::TooManyTerms
            | TailError::TooMany
            | TailError::Path { .. }
            | TailError::Short { .. }
            | TailError::Lost
            | TailError::Differs { .. }
            | TailError::TooFewReplicas { .. }
            | TailError::Invalid { .. }
            | TailError::Disk { .. } => Self::Refused { why: error.to_string() },
        }
    }
}

impl From<ChangeError> for LogError {
    fn from(error: ChangeError) -> Self {
        match error {
            ChangeError::NotHolder { holder, .. } => Self::NotWriter { why: TailError::NotHolder { holder } },
            ChangeError::NoLeader { .. }
            | ChangeError::OutcomeUnknown
            | ChangeError::NotOnMajority { .. } => Self::TimedOut,
            ChangeError::Elsewhere(holders) => Self::Elsewhere(holders),
            ChangeError::TooMany => Self::Busy,
            ChangeError::DiskFull { .. } => Self::DiskFull,
            ChangeError::Stopped => Self::Stopped,
            ChangeError::Path { .. }
            | ChangeError::File { .. }
            | ChangeError::Changed { .. }
            | ChangeError::FlatDiffers { .. }
            | ChangeError::Refused { .. }
            | ChangeError::ConditionFailed { .. }
            | ChangeError::LevelTooLow
            | ChangeError::NotFound { .. }
            | ChangeError::NoMajority { .. }
            | ChangeError::NeedsLevel { .. }
            | ChangeError::Disk { .. } => Self::Refused { why: error.to_string() },
        }
    }
}
