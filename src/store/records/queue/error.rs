//! Errors of a queue file.

use crate::base::wire::CodecError;
use crate::uring::Errno;

/// Reason why a queue cannot be opened. Nothing was changed on the disk.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum QueueFileError {
    /// The disk returned an error.
    #[error("{}", if errno.is_damage() {
        format!("the registrar's queue is unreadable: {errno}; {WAY_OUT}")
    } else {
        format!("the registrar's queue: {errno}")
    })]
    Disk {
        /// Error of the kernel.
        #[source]
        errno: Errno,
    },
    /// A durable part of the file is damaged. The queue does not truncate it, because acknowledged changes would be
    /// lost.
    #[error("the registrar's queue is damaged at {offset}: {fault}; {WAY_OUT}")]
    Corrupt {
        /// Offset of the damage in the file, in bytes.
        offset: u64,
        /// Kind of the damage.
        fault: QueueFault,
    },
    /// A newer build wrote the file.
    #[error("the registrar's queue has version {found}, which this build does not read")]
    Version {
        /// Version of the file.
        found: u32,
    },
}

/// Advice for a node that does not start because of its queue.
const WAY_OUT: &str = "move the file `queue` away to start without it, and have the engine register again what the \
                       manifest lacks";

/// Damage of a queue file.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum QueueFault {
    /// The file does not begin with the head of a queue.
    #[error("it does not begin with its head")]
    Head,
    /// The header of a batch differs from what was written.
    #[error("a batch's header is not as it was written")]
    Header,
    /// A batch has another number than expected.
    #[error("batch {due} was due, {found} is there")]
    Batch {
        /// Expected number.
        due: u64,
        /// Number in the file.
        found: u64,
    },
    /// The checksum of a completely written batch differs.
    #[error("a batch's checksum differs")]
    Checksum,
    /// The file has data after the last batch.
    #[error("unexpected bytes after the last batch")]
    Trailing,
    /// A record cannot be decoded.
    #[error("a record {0}")]
    Record(CodecError),
    /// The number of a record is impossible at its position.
    #[error("a record has number {found}, which cannot be")]
    Number {
        /// Number of the record.
        found: u64,
    },
}
