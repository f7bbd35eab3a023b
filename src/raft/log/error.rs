//! Errors of a log: damage found when it is opened, and faults while it runs.

use std::io;

use crate::base::ids::{GroupId, LogIndex};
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
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Fault {
    /// The bytes are not a valid record.
    #[error("{0}")]
    Record(RecordFault),
    /// A file does not begin with a head record.
    #[error("the file has no head")]
    Head,
    /// A file between two others is missing.
    #[error("file {number} before it is missing")]
    FileMissing {
        /// Number of the missing file.
        number: u64,
    },
    /// A batch has the wrong number.
    #[error("batch {due} was due, {found} is there")]
    Batch {
        /// Number that was due.
        due: u64,
        /// Number found.
        found: u64,
    },
    /// A batch does not match the size and count in its first record.
    #[error("a batch is not as its first record says")]
    BatchShape,
    /// An entry has the wrong index.
    #[error("entry {due} was due, {found} is there")]
    Entry {
        /// Index that was due.
        due: LogIndex,
        /// Index found.
        found: LogIndex,
    },
    /// The content of a record does not fit its kind.
    #[error("a record's content is not of its kind")]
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

impl From<LogStopped> for io::Error {
    fn from(stopped: LogStopped) -> Self {
        Self::other(stopped)
    }
}
