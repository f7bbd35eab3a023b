//! Errors of a log: damage found when it is opened, and faults while it runs.

use std::fmt;
use std::io;

use crate::ids::{GroupId, LogIndex};
use crate::uring::Errno;

use super::record::RecordFault;

/// Error of opening a log. Every error except `Disk` leaves the disk unchanged.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum LogOpenError {
    /// A disk operation failed.
    #[error("the log cannot {doing} {file}: {errno}")]
    Disk {
        /// Operation that failed.
        doing: &'static str,
        /// Name of the file; empty for the directory.
        file: String,
        /// Error of the kernel.
        #[source]
        errno: Errno,
    },
    /// A durable part of the log is damaged: valid parts follow it. The log is not truncated there; a peer has the
    /// entries.
    #[error("the log is damaged in {file} at {offset}: {fault}")]
    Corrupt {
        /// Name of the file.
        file: String,
        /// Offset in the file.
        offset: u64,
        /// Kind of damage.
        fault: Fault,
    },
    /// The file has a format that this build does not read.
    #[error("{file} has format version {found}, which this build does not read")]
    Version {
        /// Name of the file.
        file: String,
        /// Format version found.
        found: u8,
    },
    /// The log belongs to another group.
    #[error("{file} is of group {found}")]
    Foreign {
        /// Name of the file.
        file: String,
        /// Group of the log.
        found: GroupId,
    },
}

/// Damage in a part of a log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    /// The bytes are not a valid record.
    Record(RecordFault),
    /// A file does not begin with a head record.
    Head,
    /// A file between two others is missing.
    FileMissing {
        /// Number of the missing file.
        number: u64,
    },
    /// A batch has the wrong number.
    Batch {
        /// Number that was due.
        due: u64,
        /// Number found.
        found: u64,
    },
    /// A batch does not match the size and count in its first record.
    BatchShape,
    /// An entry has the wrong index.
    Entry {
        /// Index that was due.
        due: LogIndex,
        /// Index found.
        found: LogIndex,
    },
    /// The content of a record does not fit its kind.
    Content,
}

/// Reason for which a running log has stopped for good: after a failed write or flush, nothing that follows can be
/// trusted.
///
/// The error has no `source()`, because openraft would print the cause a second time.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum LogStopped {
    /// The log was closed.
    #[error("the log is closed")]
    Closed,
    /// A disk operation failed.
    #[error("the log cannot {doing} {file}: {errno}; it stopped, a restart recovers from disk")]
    Disk {
        /// Operation that failed.
        doing: &'static str,
        /// Name of the file.
        file: String,
        /// Error of the kernel.
        errno: Errno,
    },
    /// The bytes read differ from those written.
    #[error("the log is damaged in {file} at {offset}: {fault}; it stopped")]
    Corrupt {
        /// Name of the file.
        file: String,
        /// Offset in the file.
        offset: u64,
        /// Kind of damage.
        fault: Fault,
    },
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Record(RecordFault::Short) => f.write_str("a record is cut short"),
            Self::Record(RecordFault::Length { bytes }) => write!(f, "a record claims {bytes} bytes"),
            Self::Record(RecordFault::Checksum) => f.write_str("a record's checksum differs"),
            Self::Record(RecordFault::Version { found }) => write!(f, "a record has format version {found}"),
            Self::Record(RecordFault::Kind { found }) => write!(f, "a record is of unknown kind {found}"),
            Self::Record(RecordFault::Group { found }) => write!(f, "a record is of group {found}"),
            Self::Head => f.write_str("the file has no head"),
            Self::FileMissing { number } => write!(f, "file {number} before it is missing"),
            Self::Batch { due, found } => write!(f, "batch {due} was due, {found} is there"),
            Self::BatchShape => f.write_str("a batch is not as its first record says"),
            Self::Entry { due, found } => write!(f, "entry {due} was due, {found} is there"),
            Self::Content => f.write_str("a record's content is not of its kind"),
        }
    }
}

impl From<LogStopped> for io::Error {
    fn from(stopped: LogStopped) -> Self {
        Self::other(stopped)
    }
}
