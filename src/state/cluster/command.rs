//! Commands of the cluster group.
//!
//! As in a shard's log, the proposed bytes are also the logged and applied bytes. Each command names the desired state,
//! so applying it twice has the same result as applying it once. Commands about nodes also name the state that their
//! proposer had seen. A late command is refused, and so cannot undo a newer one.
//!
//! A level with new commands has a type of its own, and its log record has a kind of its own. An older build refuses
//! that record, while it would pass over an unknown `Command` in silence. The size of a type never changes, because an
//! archived value is found from its end, by the size of its type.

use rkyv::{Archive, Deserialize, Serialize};

use super::access_keys::KeyCommand;
use super::assignments::AssignmentCommand;
use super::duty::NodePlan;
use super::lease::{LeaseCommand, LeaseKind, LeaseRule};
use super::node_record::NodeRecord;
use super::replicas::{PlacementRules, ReplicaChange};
use super::shard_generation::GenerationCommand;
use crate::base::ids::{ClusterId, LogIndex, NodeId, ShardId};
use crate::base::limits::SERVES_MAX;
use crate::base::wire::{DecodeError, ValueBytes, decode_value, encode_value};

/// Change of the cluster, as one log entry of group 0. This type exists from level 1 on.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub enum Command {
    /// Creates the cluster. This command succeeds only once per cluster.
    Bootstrap(Bootstrap),
    /// Sets the record of a node: the node joins, gets a new address, returns with another incarnation, or changes its
    /// role.
    SetNode {
        /// New record of the node.
        record: NodeRecord,
        /// `ClusterState::nodes_changed` as the proposer saw it.
        seen: LogIndex,
    },
    /// Removes a node.
    RemoveNode {
        /// Node to remove.
        node: NodeId,
        /// `ClusterState::nodes_changed` as the proposer saw it.
        seen: LogIndex,
    },
    /// Sets a limit for all nodes, or removes it, so that each node's configuration applies.
    SetLimit {
        /// Limit to set.
        limit: Limit,
        /// Value in the limit's unit, not 0. `None` removes the limit.
        value: Option<u64>,
    },
}

/// Command of the cluster group that exists from level 2 on.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub enum CommandV2 {
    /// Raises the level, after every member has promised it.
    RaiseLevel {
        /// New level.
        level: u32,
        /// `ClusterState::nodes_changed` at the time of the promises. A node that joined or returned later has promised
        /// nothing.
        seen: LogIndex,
    },
}

/// Command of the cluster group that exists from level 5 on.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub enum CommandV5 {
    /// Sets the plan of a node.
    SetPlan {
        /// Node that the plan is for.
        node: NodeId,
        /// New plan.
        plan: NodePlan,
        /// Log index of the plan's latest change, as the proposer saw it. 0 if there was no plan.
        seen: LogIndex,
    },
    /// Sets the rule of a lease. A lease that is switched off ends, and every node may do its work.
    SetLease {
        /// Lease to change.
        lease: LeaseKind,
        /// New rule.
        rule: LeaseRule,
    },
    /// Grants a lease to a node, under the next epoch.
    Grant {
        /// Lease to grant.
        lease: LeaseKind,
        /// New holder.
        to: NodeId,
        /// Epoch that the proposer saw.
        seen: u64,
        /// Whether the present holder lost the lease by its silence.
        by_silence: bool,
    },
    /// Asks the holder to hand its lease over, or withdraws that.
    HandOver {
        /// Lease to hand over.
        lease: LeaseKind,
        /// Next holder.
        to: Option<NodeId>,
        /// Epoch that the proposer saw.
        seen: u64,
    },
}

/// Command of the cluster group that exists from level 6 on.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub enum CommandV6 {
    /// Sets the rules of placement. The first rules with a number of copies give each shard its present nodes as
    /// replicas.
    SetRules {
        /// New rules.
        rules: PlacementRules,
        /// Log index of the latest change of the rules, as the proposer saw it.
        seen: LogIndex,
    },
    /// Changes replicas. Each change is performed if its replica is as the proposer saw it, and is ignored otherwise.
    Change {
        /// Changes of different replicas.
        changes: Vec<ReplicaChange>,
    },
}

/// Command of the cluster group that exists from level 9 on.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub enum CommandV9 {
    /// Gives the founding its id. The first id stays for good.
    SetFounding {
        /// Id that a leader drew at random.
        id: ClusterId,
    },
}

/// Command of the cluster group that exists from level 11 on.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub enum CommandV11 {
    /// Change of the leases of shards.
    Leases(LeaseCommand),
    /// Step of the recovery of a shard.
    Generation(GenerationCommand),
    /// Change of the assignments that keep shards on nodes.
    Assignments(AssignmentCommand),
    /// Replaces the sections of a node. Exists from level 12 on, and is refused as undecodable before.
    Sections {
        /// The node.
        node: NodeId,
        /// Shards of which the node can make cuts.
        shards: Vec<ShardId>,
    },
    /// Fixes the shards for buckets. Exists from level 15 on, and is refused as undecodable before.
    BucketShards(Vec<ShardId>),
    /// Changes an access key. Exists from level 19 on, and is refused as undecodable before.
    Keys(Box<KeyCommand>),
}

/// First state of a cluster.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub struct Bootstrap {
    /// Id that the creator of the cluster drew at random.
    pub cluster: ClusterId,
    /// First nodes, with at least one voter.
    pub nodes: Vec<NodeRecord>,
    /// Number of shards. It never changes.
    pub shard_count: u32,
    /// Number of nodes that hold each shard.
    pub replicas: Replicas,
}

/// Number of nodes that hold a shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
#[rkyv(derive(Clone, Copy, PartialEq, Eq, Debug))]
pub enum Replicas {
    /// All nodes hold each shard.
    All,
}

/// Limit that the cluster sets for all its nodes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Archive, Serialize, Deserialize)]
#[rkyv(derive(Clone, Copy, PartialEq, Eq, Debug))]
pub enum Limit {
    /// Payload bytes that a node sends per second.
    NodeSendBytesPerSecond,
    /// Payload bytes that a node receives per second.
    NodeReceiveBytesPerSecond,
    /// Payload bytes that a node sends for one shard per second.
    ShardSendBytesPerSecond,
    /// Payload bytes that a node receives for one shard per second.
    ShardReceiveBytesPerSecond,
    /// Number of transfers that a node serves at a time.
    Serves,
}

impl Limit {
    /// Returns whether the limit may have this value.
    pub(super) fn allows(self, value: u64) -> bool {
        let most = match self {
            Self::Serves => SERVES_MAX as u64,
            Self::NodeSendBytesPerSecond
            | Self::NodeReceiveBytesPerSecond
            | Self::ShardSendBytesPerSecond
            | Self::ShardReceiveBytesPerSecond => u64::MAX,
        };
        (1..=most).contains(&value)
    }
}

macro_rules! encode_and_decode {
    ($($command:ty),+) => {$(
        impl $command {
            /// Returns the bytes to propose.
            #[must_use]
            pub fn encode(&self) -> ValueBytes {
                encode_value(self)
            }

            /// Decodes a command. The command is copied, because a cluster rarely changes.
            ///
            /// # Errors
            /// The bytes are not a command of this type, or there are too many.
            pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
                decode_value(bytes)
            }
        }
    )+};
}

encode_and_decode!(Command, CommandV2, CommandV5, CommandV6, CommandV9, CommandV11);
