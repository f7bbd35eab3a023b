//! Changes in the queue of a shard's registrar, and why one is refused.

use std::fmt;

use super::reply::{NODE_STOPPED, NoAnswer};

pub use crate::shard::{EnqueueError, RegistrarStatus};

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

impl From<NoAnswer> for EnqueueError {
    fn from(why: NoAnswer) -> Self {
        match why {
            NoAnswer::Stopped => Self::Stopped,
            NoAnswer::Busy => Self::Busy,
        }
    }
}

impl fmt::Display for EnqueueError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Invalid { why } => f.write_str(why),
            Self::Full => {
                f.write_str("the queue is full; try again when the shard has a leader and has caught up")
            }
            Self::Disk { why } => write!(f, "the registrar's queue: {why}"),
            Self::NotHolder { holder: Some(holder) } => write!(f, "node {holder} holds the writer lease"),
            Self::NotHolder { holder: None } => f.write_str("this node does not hold the writer lease"),
            Self::Elsewhere(holders) => holders.fmt(f),
            Self::Stopped => f.write_str(NODE_STOPPED),
            Self::Busy => NoAnswer::Busy.fmt(f),
        }
    }
}

impl std::error::Error for EnqueueError {}
