//! Placement of the shards, as one node knows it, and changes of its rules.

use std::fmt;

use crate::ids::{NodeId, ShardId};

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
#[non_exhaustive]
pub struct PlacedShard {
    /// Number of the shard.
    pub shard: u32,
    /// Replicas, in order of their nodes.
    pub replicas: Vec<PlacedReplica>,
    /// Reason for which the replicas are not as the rules demand. `None` if they are.
    pub waits_for: Option<String>,
}

/// Replica of a shard on one node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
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

/// Nodes that hold a shard, at most seven of them.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Holders {
    nodes: [NodeId; 7],
    /// Whether the node that names them has the shard too, and refuses a change because it is being removed.
    is_departing: bool,
}

impl Holders {
    pub(in crate::engine) fn new(nodes: impl Iterator<Item = NodeId>) -> Self {
        let mut holders = Self::default();
        holders.nodes.iter_mut().zip(nodes).for_each(|(place, node)| *place = node);
        holders
    }

    pub(in crate::engine) fn departing(self, is_departing: bool) -> Self {
        Self { is_departing, ..self }
    }

    /// Returns the nodes.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        // Node ids count from 1, so 0 is an empty place.
        self.nodes.into_iter().filter(|node| node.0 != 0)
    }
}

impl fmt::Display for Holders {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes: Vec<String> = self.nodes().map(|node| node.to_string()).collect();
        match nodes.is_empty() {
            is_alone if self.is_departing => write!(
                f,
                "this node takes no changes, because its removal has begun; `ringway drain --undo` cancels that. \
                 Other holders of the shard: {}",
                if is_alone { "none".to_owned() } else { nodes.join(", ") }
            ),
            true => f.write_str("no node holds the shard now"),
            false => write!(f, "the shard is elsewhere, on these nodes: {}", nodes.join(", ")),
        }
    }
}
