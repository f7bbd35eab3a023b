//! Placement of the shards, as one node knows it, and changes of its rules.

use crate::base::ids::{NodeId, ShardId};

pub use crate::state::cluster::Holders;

/// Change of the rules of placement. Values that are `None` stay as they are.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct PlacementChange {
    /// Number of nodes that hold each shard. 0 means all of them.
    pub copies: Option<u32>,
    /// Largest number of shards that are copied at a time.
    pub moves: Option<u32>,
    /// Whether no new move begins, because an operator maintains the cluster.
    pub held: Option<bool>,
    /// Silence of a node in seconds after which its shards get copies elsewhere. 0 means never.
    pub replace_after_seconds: Option<u32>,
}

/// Rules of placement, and the replicas of every shard.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct PlacementReport {
    /// Number of nodes that hold each shard. `None` if every node holds every shard.
    pub copies: Option<u32>,
    /// Largest number of shards that are copied at a time.
    pub moves: u32,
    /// Whether no new move begins.
    pub held: bool,
    /// Silence of a node in seconds after which its shards get copies elsewhere. 0 means never.
    pub replace_after_seconds: u32,
    /// Shards with their replicas.
    pub shards: Vec<PlacedShard>,
    /// Moves that are needed to reach the rules. In answer to a change that is only tried, those of the new rules.
    pub plan: Vec<PlannedMove>,
}

/// Shard with its replicas.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct PlacedShard {
    /// Number of the shard.
    pub shard: u32,
    /// Replicas, in order of their nodes.
    pub replicas: Vec<PlacedReplica>,
    /// Reason for which the replicas are not as the rules demand. `None` if they are.
    pub waits_for: Option<String>,
    /// Pins that keep the shard on nodes, in order of their nodes.
    pub pins: Vec<PlacedPin>,
}

/// Pin that keeps a shard on a node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct PlacedPin {
    /// Number of the node.
    pub node: u64,
    /// Owner of the pin: `operator`, or `node` for the node's own request.
    pub by: String,
    /// Reason for which the pin is not obeyed, or breaks another rule.
    pub obstacle: Option<String>,
}

/// Replica of a shard on one node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct PlacedReplica {
    /// Number of the node.
    pub node: u64,
    /// State: `copying`, `present`, `leaving` or `deleting`.
    pub state: String,
}

/// Move of a shard's copies.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct PlannedMove {
    /// Number of the shard.
    pub shard: u32,
    /// Nodes that get a copy.
    pub to: Vec<u64>,
    /// Nodes that give their copy up afterwards.
    pub from: Vec<u64>,
}

impl PlacementReport {
    /// Returns a shard with its replicas.
    #[must_use]
    pub fn shard(&self, shard: ShardId) -> Option<&PlacedShard> {
        self.shards.iter().find(|placed| placed.shard == shard.0)
    }

    /// Returns the nodes that have a complete copy of a shard.
    pub fn nodes_of(&self, shard: ShardId) -> impl Iterator<Item = NodeId> {
        self.shard(shard).into_iter().flat_map(PlacedShard::holders)
    }

    /// Returns the shards of which a node has a complete copy.
    pub fn shards_of(&self, node: NodeId) -> impl Iterator<Item = ShardId> {
        let is_there = move |shard: &&PlacedShard| shard.holders().any(|holder| holder == node);
        self.shards.iter().filter(is_there).map(|placed| ShardId(placed.shard))
    }
}

impl PlacedShard {
    /// Returns the nodes that have a complete copy.
    pub fn holders(&self) -> impl Iterator<Item = NodeId> {
        self.replicas.iter().filter(|replica| replica.state == "present").map(|replica| NodeId(replica.node))
    }
}
