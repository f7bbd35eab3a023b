//! Changes in the queue of a shard's registrar, and why one is refused.

use super::reply::{NoAnswer, SHARD_STOPPED};
use super::tail::not_the_writer;
use crate::base::error::{Classified, ErrorKind, convertible};
use crate::base::ids::NodeId;
use crate::state::cluster::Holders;

/// Number of a queued change in the shard's queue on this node. Numbers begin at 1 and have no gaps, over all starts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Ticket(pub u64);

/// Queued change that was refused, and will not be applied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RefusedChange {
    /// Number of the change.
    pub ticket: Ticket,
    /// Path of the change.
    pub path: String,
    /// Reason: the manifest refuses the change, or its file is gone, has changed, or has another digest than was given.
    pub why: String,
}

/// State of a shard's registrar on a node. The first five figures are counted since the node started.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RegistrarStatus {
    /// Changes that were put into the queue.
    pub enqueued: u64,
    /// Changes that are in the manifest, including those that were there already.
    pub applied: u64,
    /// Changes that left the queue without being applied. `ShardAdmin::refused` lists them.
    pub refused: u64,
    /// Failed attempts, each of which is repeated: there is no leader, or no space on the disk.
    pub errors: u64,
    /// Changes that were rejected because the queue was full.
    pub full: u64,
    /// Changes in the queue.
    pub depth: u64,
    /// Bytes of the changes in the queue.
    pub bytes: u64,
    /// Age of the oldest change in the queue in milliseconds, by this node's clock.
    pub oldest_millis: Option<u64>,
}

/// Reason why a change was not queued.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EnqueueError {
    /// No manifest accepts the change's path, labels or reason.
    #[error("{why}")]
    Invalid {
        /// Explanation.
        why: String,
    },
    /// The queue is full. If the call waited, it stayed full for the whole time.
    #[error("the queue is full; try again when the shard has a leader and has caught up")]
    Full,
    /// This node's disk refuses the queue's record. The change is not queued, though a start after a crash may find it
    /// in the queue. It is safe to ask again.
    #[error("the registrar's queue: {why}")]
    Disk {
        /// Error of the disk.
        why: String,
    },
    /// The disk has no room for the queue.
    #[error("the disk of this node is full; delete files, or add space")]
    DiskFull,
    /// The writer lease is on, and this node does not hold it for the shard.
    #[error(fmt = not_the_writer)]
    NotHolder {
        /// Node that holds the lease.
        holder: Option<NodeId>,
    },
    /// The shard is not open on this node, or is leaving it.
    #[error("{0}")]
    Elsewhere(Holders),
    /// The shard or the node has stopped.
    #[error("{SHARD_STOPPED}")]
    Stopped,
    /// Too many requests wait for an answer, and this one was not taken.
    #[error("{}", NoAnswer::Busy)]
    Busy,
}

impl EnqueueError {
    /// Returns whether the same change may be accepted later.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Full | Self::Disk { .. } | Self::Busy)
            || matches!(self, Self::Elsewhere(holders) if holders.is_opening())
    }
}

impl Classified for EnqueueError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Invalid { .. } => ErrorKind::InvalidInput,
            Self::NotHolder { .. } => ErrorKind::Conflict,
            Self::Full | Self::Elsewhere(_) | Self::Stopped | Self::Busy => ErrorKind::Unavailable,
            Self::DiskFull => ErrorKind::DiskFull,
            Self::Disk { .. } => ErrorKind::Other,
        }
    }
}

convertible!(EnqueueError);

impl From<NoAnswer> for EnqueueError {
    fn from(why: NoAnswer) -> Self {
        match why {
            NoAnswer::Stopped => Self::Stopped,
            NoAnswer::Busy => Self::Busy,
        }
    }
}
