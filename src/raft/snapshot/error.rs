//! Errors of snapshots.

use std::fmt;

use crate::raft::log::LogStopped;
use crate::raft::types::LogPosition;
use crate::uring::Errno;

/// Reason for which a snapshot was not written or not installed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SnapshotFault {
    /// A disk operation failed.
    Disk {
        /// Operation that failed.
        doing: &'static str,
        /// Name of the file.
        file: String,
        /// Error of the kernel.
        errno: Errno,
    },
    /// The file is incomplete, or has another format.
    Damaged {
        /// Name of the file.
        file: String,
        /// Offset in the file.
        offset: u64,
        /// Description of the damage.
        what: String,
    },
    /// The snapshot is of another position than announced.
    OtherPoint {
        /// Position that was announced.
        due: LogPosition,
        /// Position of the snapshot.
        found: LogPosition,
    },
    /// Another snapshot is being installed.
    Busy {
        /// Position of that snapshot.
        other: LogPosition,
    },
    /// The state was replaced while its snapshot was written.
    Replaced,
    /// The group's log stopped before the snapshot could take its place.
    Log(LogStopped),
    /// The announced size exceeds that of the largest possible snapshot.
    TooLarge {
        /// Announced size.
        bytes: u64,
        /// Size of the largest possible snapshot.
        most: u64,
    },
    /// The announced size exceeds the free disk space.
    NoRoom {
        /// Announced size.
        bytes: u64,
        /// Free disk space.
        available: u64,
    },
    /// A piece came out of order, or exceeds the announced size.
    Order {
        /// Offset that was due.
        due: u64,
        /// Offset of the piece.
        found: u64,
    },
}

impl fmt::Display for SnapshotFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Disk { doing, file, errno } => write!(f, "cannot {doing} the snapshot {file}: {errno}"),
            Self::Damaged { file, offset, what } => {
                write!(f, "the snapshot {file} is damaged at {offset}: {what}")
            }
            Self::OtherPoint { due, found } => {
                write!(f, "the snapshot is of entry {found}, {due} was announced")
            }
            Self::Busy { other } => write!(f, "the snapshot of entry {other} is still being installed"),
            Self::Log(stopped) => stopped.fmt(f),
            Self::Replaced => f.write_str("the state was replaced while its snapshot was written"),
            Self::TooLarge { bytes, most } => {
                write!(f, "a snapshot of {bytes} bytes is announced, the largest possible has {most}")
            }
            Self::NoRoom { bytes, available } => {
                write!(f, "a snapshot of {bytes} bytes is announced, the disk has room for {available}")
            }
            Self::Order { due, found } => write!(f, "byte {due} of the snapshot was due, {found} came"),
        }
    }
}

impl std::error::Error for SnapshotFault {}

impl From<LogStopped> for SnapshotFault {
    fn from(stopped: LogStopped) -> Self {
        Self::Log(stopped)
    }
}

impl From<SnapshotFault> for std::io::Error {
    fn from(fault: SnapshotFault) -> Self {
        Self::other(fault)
    }
}
