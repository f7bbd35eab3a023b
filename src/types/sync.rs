//! Brings shards up to date on demand: one shard, or all shards of a node with a result for each.

use std::fmt;

use super::reply::{NODE_STOPPED, NoAnswer};
use crate::ids::ShardId;

pub use crate::shard::{Behind, SyncError, Synced};

/// Result of bringing all shards of a node up to date.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AllSynced {
    /// Shards that are up to date.
    pub synced: Vec<(ShardId, Synced)>,
    /// Shards that are not up to date, with the reason.
    pub failed: Vec<(ShardId, SyncError)>,
}

impl fmt::Display for SyncError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoLeader { why } => write!(f, "it is not known what was committed: {why}"),
            Self::Late(behind) => write!(f, "the time ran out at {behind}"),
            Self::NotAMember { node } => write!(f, "node {node} is no member of the shard's group"),
            Self::Elsewhere(holders) => holders.fmt(f),
            Self::Stopped => f.write_str(NODE_STOPPED),
            Self::Busy => NoAnswer::Busy.fmt(f),
        }
    }
}

impl std::error::Error for SyncError {}
