//! Outcomes of the cluster's commands.

use std::fmt;

use rkyv::{Archive, Deserialize, Serialize};

use super::duty::Unfit;
use super::level::Level;
use super::node_record::{NodeReason, NodeRecord};
use crate::base::ids::{ClusterId, Incarnation, LogIndex, NodeId};
use crate::base::limits::{NODES_MAX, SERVES_MAX, SHARDS_MAX};
use crate::base::wire::{DecodeError, ValueBytes, decode_value, encode_value};

/// Outcome of a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub enum Outcome {
    /// The command changed the state.
    Applied,
    /// The state was already as the command demands.
    Unchanged,
    /// The command was refused and changed nothing.
    Refused(Refusal),
}

/// Change of the state, for the components that act on it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Change {
    /// The cluster was created.
    Bootstrapped,
    /// A node joined.
    Joined(NodeRecord),
    /// A node has another address, name or role.
    Altered {
        /// New record.
        now: NodeRecord,
        /// Previous record.
        before: NodeRecord,
    },
    /// A node returned with another incarnation. The old incarnation is fenced.
    Returned {
        /// New record.
        now: NodeRecord,
        /// Incarnation that ended.
        retired: Incarnation,
    },
    /// A node was removed.
    Removed(NodeRecord),
    /// A limit changed.
    Limited,
    /// The cluster's level was raised.
    LevelRaised(Level),
    /// The plan of a node or a lease changed.
    Duties,
    /// The rules of placement or a replica changed.
    Placement,
    /// The founding got its id.
    Founding,
    /// An access key was added or removed.
    Keys,
}

/// Result of applying one command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Effect {
    /// Answer to the proposer.
    pub outcome: Outcome,
    /// Change of the state, if there was one.
    pub change: Option<Change>,
}

impl Effect {
    pub(super) fn of(change: Result<Option<Change>, Refusal>) -> Self {
        match change {
            Ok(Some(change)) => Self { outcome: Outcome::Applied, change: Some(change) },
            Ok(None) => Self { outcome: Outcome::Unchanged, change: None },
            Err(refusal) => Self { outcome: Outcome::Refused(refusal), change: None },
        }
    }
}

/// Reason why a command was refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// The bytes are not a command of this format.
    #[error("the bytes are no command that this version reads")]
    Undecodable,
    /// There is no cluster yet. Bootstrap one.
    #[error("there is no cluster yet; bootstrap one")]
    NotBootstrapped,
    /// The cluster was created before.
    #[error("the cluster was made already: {cluster}")]
    AlreadyBootstrapped {
        /// Id of the existing cluster.
        cluster: ClusterId,
    },
    /// The cluster's id is zero. Draw one at random.
    #[error("the cluster's id is zero; draw one at random")]
    ClusterIdZero,
    /// The number of shards is zero or too large.
    #[error("{shards} shards are not between 1 and {SHARDS_MAX}")]
    ShardCount {
        /// Number of shards.
        shards: u32,
    },
    /// The cluster has too many nodes.
    #[error("a cluster has at most {NODES_MAX} nodes")]
    NodesFull,
    /// The command would leave no voter.
    #[error("no voter would be left")]
    LastVoter,
    /// The nodes have changed since the proposer read them. Read them again.
    #[error("nodes changed at {changed}, after the proposer looked; look again")]
    Stale {
        /// Log index of the latest change.
        changed: LogIndex,
    },
    /// A bootstrap names the same node twice.
    #[error("node {node} is named twice")]
    NodeTwice {
        /// Node that is named twice.
        node: NodeId,
    },
    /// The record of a node breaks a rule.
    #[error("node {node}: {reason}")]
    Node {
        /// Node with the record.
        node: NodeId,
        /// Rule that the record breaks.
        reason: NodeReason,
    },
    /// The limit's value is zero, which would stop all transfers, or above the maximum that some limits have.
    #[error("{value} is no value for the limit: it must not be 0, nor above {SERVES_MAX} for serves")]
    LimitValue {
        /// Refused value.
        value: u64,
    },
    /// The lease was granted again since the proposer read it. Exists from level 5 on, like the refusals below.
    #[error("the lease has epoch {epoch} by now; look again")]
    LeaseMoved {
        /// Present epoch of the lease.
        epoch: u64,
    },
    /// The lease is off.
    #[error("the lease is off; switch it on first")]
    LeaseOff,
    /// The silence of the lease's rule is too short.
    #[error("a lease ends after half a second of silence at the earliest")]
    LeaseRule,
    /// The node cannot hold the lease, or have a plan.
    #[error("node {node}: {reason}")]
    Unfit {
        /// The node.
        node: NodeId,
        /// Reason.
        reason: Unfit,
    },
    /// The plan of a node has an invalid zone or invalid shards.
    #[error("the plan of node {node} has an invalid zone or invalid shards")]
    Plan {
        /// Node that the plan is for.
        node: NodeId,
    },
    /// A rule of placement has an impossible value. Exists from level 6 on.
    #[error("1 to {SHARDS_MAX} shards move at a time, and all shards together have at most 65536 copies")]
    PlacementRules,
    /// The shards have too many assignments. Exists from level 11 on.
    #[error("all shards together have at most 16384 pins")]
    AssignmentsFull,
    /// A shard would have both buckets and an engine's directory. Exists from level 15 on.
    #[error("buckets need shards of their own, for which no node has a section `[register.N]`")]
    EngineInBuckets,
    /// Another access key has the id. Exists from level 19 on, like the refusal below.
    #[error("the cluster has a key with this id; remove that first, or choose another id")]
    KeyExists,
    /// The cluster has too many access keys.
    #[error("a cluster has at most 4096 access keys")]
    KeysFull,
}

impl Outcome {
    /// Returns the outcome in its wire format.
    #[must_use]
    pub fn encode(&self) -> ValueBytes {
        encode_value(self)
    }

    /// Decodes an outcome.
    ///
    /// # Errors
    /// The bytes are not an outcome of this format.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode_value(bytes)
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Applied => write!(f, "applied"),
            Self::Unchanged => write!(f, "it was so already"),
            Self::Refused(refusal) => write!(f, "refused: {refusal}"),
        }
    }
}
