//! Errors of snapshots.

use crate::base::remote_reason::NO_ROOM;
use crate::raft::log::LogStopped;
use crate::raft::types::LogPosition;
use crate::uring::Errno;

/// Reason for which a snapshot was not written or not installed.
///
/// The error has no `source()`, because openraft would print the cause a second time.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SnapshotFault {
    /// A disk operation failed.
    #[error("cannot {doing} the snapshot {file}: {errno}")]
    Disk {
        /// Operation that failed.
        doing: &'static str,
        /// Name of the file.
        file: String,
        /// Error of the kernel.
        errno: Errno,
    },
    /// The file is incomplete, or has another format.
    #[error("the snapshot {file} is damaged at {offset}: {what}")]
    Damaged {
        /// Name of the file.
        file: String,
        /// Offset in the file.
        offset: u64,
        /// Description of the damage.
        what: String,
    },
    /// The snapshot is of another position than announced.
    #[error("the snapshot is of entry {found}, {due} was announced")]
    OtherPoint {
        /// Position that was announced.
        due: LogPosition,
        /// Position of the snapshot.
        found: LogPosition,
    },
    /// Another snapshot is being installed.
    #[error("the snapshot of entry {other} is still being installed")]
    Busy {
        /// Position of that snapshot.
        other: LogPosition,
    },
    /// The state was replaced while its snapshot was written.
    #[error("the state was replaced while its snapshot was written")]
    Replaced,
    /// The group's log stopped before the snapshot could take its place.
    #[error("{0}")]
    Log(LogStopped),
    /// The announced size exceeds that of the largest possible snapshot.
    #[error("a snapshot of {bytes} bytes is announced, the largest possible has {most}")]
    TooLarge {
        /// Announced size.
        bytes: u64,
        /// Size of the largest possible snapshot.
        most: u64,
    },
    /// The announced size exceeds the free disk space.
    #[error("a snapshot of {bytes} bytes is announced, {NO_ROOM} {available}")]
    NoRoom {
        /// Announced size.
        bytes: u64,
        /// Free disk space.
        available: u64,
    },
    /// A piece came out of order, or exceeds the announced size.
    #[error("byte {due} of the snapshot was due, {found} came")]
    Order {
        /// Offset that was due.
        due: u64,
        /// Offset of the piece.
        found: u64,
    },
}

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
