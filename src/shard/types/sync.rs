//! Brings shards up to date on demand: one shard, or all shards of a node with a result for each.

use std::fmt;

use super::reply::{NoAnswer, SHARD_STOPPED};
use crate::base::error::{Classified, ErrorKind, convertible};
use crate::base::ids::{LogIndex, NodeId, ShardId};
use crate::state::cluster::Holders;

/// Result for a shard that is up to date.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Synced {
    /// Log index that was committed when the caller asked. Every segment up to it is installed here, superseded or
    /// deleted.
    pub due: LogIndex,
    /// Snapshot of the manifest that was installed meanwhile. `None` if the leader's log had every missing entry.
    pub snapshot: Option<LogIndex>,
    /// Segments that landed meanwhile.
    pub landed: u64,
    /// Payload bytes received meanwhile.
    pub bytes_fetched: u64,
}

/// State of a shard that was not up to date when the time ran out.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Behind {
    /// Log index that must be installed.
    pub due: LogIndex,
    /// Log index that is installed.
    pub installed: LogIndex,
    /// Number of missing segments, or `None` for a shard on another node.
    pub missing: Option<u64>,
    /// Reason why no source could serve the first of the unavailable segments, if there are any.
    pub unavailable: Option<&'static str>,
}

impl fmt::Display for Behind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { due, installed, missing, unavailable } = self;
        write!(f, "log entry {installed} of {due} installed")?;
        match missing {
            Some(1) => f.write_str(", 1 segment missing")?,
            Some(missing) => write!(f, ", {missing} segments missing")?,
            None => {}
        }
        unavailable.map_or(Ok(()), |why| write!(f, "; no source could serve some: {why}"))
    }
}

/// Reason why a shard is not up to date. Verified chunks are kept, and a repeated call continues with them.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SyncError {
    /// No leader said what is committed.
    #[error("it is not known what was committed: {why}")]
    NoLeader {
        /// Error of the last attempt.
        why: String,
    },
    /// The time ran out.
    #[error("the time ran out at {0}")]
    Late(Behind),
    /// The node is not a member of the shard's group.
    #[error("node {node} is no member of the shard's group")]
    NotAMember {
        /// The node.
        node: NodeId,
    },
    /// The shard is not open on this node.
    #[error("{0}")]
    Elsewhere(Holders),
    /// The shard or the node has stopped.
    #[error("{SHARD_STOPPED}")]
    Stopped,
    /// Too many requests wait for an answer, and this one was not taken.
    #[error("{}", NoAnswer::Busy)]
    Busy,
}

impl Classified for SyncError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::NotAMember { .. } => ErrorKind::NotFound,
            Self::NoLeader { .. } | Self::Late(_) | Self::Elsewhere(_) | Self::Stopped | Self::Busy => {
                ErrorKind::Unavailable
            }
        }
    }
}

convertible!(SyncError);

/// Result of bringing all shards of a node up to date.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AllSynced {
    /// Shards that are up to date.
    pub synced: Vec<(ShardId, Synced)>,
    /// Shards that are not up to date, with the reason.
    pub failed: Vec<(ShardId, SyncError)>,
}
