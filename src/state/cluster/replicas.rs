//! Replicated state of placement: the rules, and the replicas of each shard. Commands of level 6 change it.
//!
//! A replica passes through these states. Only a replica that is `Present` counts as a copy:
//!
//! ```text
//! (none) -> Copying -> Present -> Leaving -> Deleting -> (none)
//!                 ^ '-------------------^  |           |
//!                 '------------------------'-----------'
//! ```
//!
//! - The leader of the cluster group begins a replica and lets one leave (`moves.rs`).
//! - The leader of the shard's group reports that a replica has every segment and its vote, or that it has left the
//!   group.
//! - The node itself reports that it has deleted its files.
//!
//! While no replica is recorded, every node holds every shard.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use rkyv::{Archive, Deserialize, Serialize};

use crate::base::ids::{LogIndex, NodeId, ShardId};
use crate::base::limits::{NODES_MAX, SHARDS_MAX};

/// Rules of placement.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub struct PlacementRules {
    /// Number of nodes that hold each shard. 0 means all of them.
    pub copies: u32,
    /// Largest number of shards that are copied at a time.
    pub moves: u32,
    /// Whether no new move begins, because an operator maintains the cluster.
    pub is_held: bool,
    /// Silence of a node in seconds after which its shards get copies elsewhere. 0 means never.
    pub replace_after: u32,
}

/// State of a replica.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Archive, Serialize, Deserialize)]
#[rkyv(derive(Clone, Copy, PartialEq, Eq, Debug))]
pub enum ReplicaState {
    /// The node is fetching the shard's segments.
    Copying,
    /// The node has all segments and votes in the shard's group.
    Present,
    /// The node has to leave the shard's group, and still has its files.
    Leaving,
    /// The node has left the shard's group and deletes its files.
    Deleting,
}

/// Reason for which a replica was begun.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Archive, Serialize, Deserialize)]
#[rkyv(derive(Clone, Copy, PartialEq, Eq, Debug))]
pub enum MoveReason {
    /// The node held the shard when the cluster got its rules, or it has returned with an empty disk.
    Rules,
    /// The shard has too few copies.
    TooFew,
    /// A node with a copy does not answer.
    Lost,
    /// A node with a copy is to be removed.
    Drained,
    /// The node is a better place, because nodes have joined or left.
    Balance,
}

/// Replica of a shard on one node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub struct Replica {
    /// Present state.
    pub state: ReplicaState,
    /// Log index at which the state began.
    pub since: LogIndex,
    /// Reason for which the replica was begun.
    pub reason: MoveReason,
}

/// Change of one replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub struct ReplicaChange {
    /// Shard of the replica.
    pub shard: ShardId,
    /// Node with the replica.
    pub node: NodeId,
    /// Log index at which the replica's state began, as the proposer saw it. 0 if there was no replica.
    pub seen: LogIndex,
    /// New state. `None` once the files are deleted.
    pub to: Option<ReplicaState>,
    /// Reason for which the replica is begun.
    pub reason: MoveReason,
}

/// Replicas of one shard, by node.
pub type ShardReplicas = BTreeMap<NodeId, Replica>;

/// Rules of placement, and the replicas of the shards.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Placements {
    pub(super) rules: PlacementRules,
    pub(super) changed: LogIndex,
    /// Replicas of every shard. Empty while every node holds every shard.
    pub(super) shards: Arc<BTreeMap<ShardId, ShardReplicas>>,
}

/// Archived form of `Placements` in a snapshot.
#[derive(Debug, Archive, Serialize, Deserialize)]
pub(super) struct PlacementsRecord {
    pub(super) rules: PlacementRules,
    pub(super) changed: LogIndex,
    pub(super) shards: Vec<Vec<(NodeId, Replica)>>,
}

impl Default for PlacementRules {
    fn default() -> Self {
        Self { copies: 0, moves: 4, is_held: false, replace_after: 600 }
    }
}

impl PlacementRules {
    /// Returns whether the values are possible.
    pub(super) fn is_valid(&self) -> bool {
        self.copies as usize <= NODES_MAX && (1..=SHARDS_MAX).contains(&(self.moves as usize))
    }
}

impl ReplicaState {
    /// Returns whether the node takes part in the shard's group, or is about to.
    #[must_use]
    pub fn is_open(self) -> bool {
        self != Self::Deleting
    }
}

impl Placements {
    /// Returns the rules, with the log index of their latest change.
    #[must_use]
    pub fn rules(&self) -> (PlacementRules, LogIndex) {
        (self.rules, self.changed)
    }

    /// Returns whether the shards have replicas of their own. Otherwise every node holds every shard.
    #[must_use]
    pub fn is_in_use(&self) -> bool {
        !self.shards.is_empty()
    }

    /// Returns the replicas of every shard. There are none while every node holds every shard.
    #[must_use]
    pub fn shards(&self) -> &Arc<BTreeMap<ShardId, ShardReplicas>> {
        &self.shards
    }

    pub(super) fn shards_mut(&mut self) -> &mut BTreeMap<ShardId, ShardReplicas> {
        Arc::make_mut(&mut self.shards)
    }

    /// Returns whether a node has a replica of any shard, also one that is leaving.
    #[must_use]
    pub fn has_any(&self, node: NodeId) -> bool {
        self.shards.values().any(|replicas| replicas.contains_key(&node))
    }

    /// Returns whether a shard would have no copy without the node.
    pub(super) fn needs(&self, node: NodeId) -> bool {
        self.shards.values().any(|replicas| {
            let is_here = |replica: &Replica| replica.state == ReplicaState::Present;
            replicas.get(&node).is_some_and(is_here) && present(replicas).all(|other| other == node)
        })
    }

    pub(super) fn record(&self) -> PlacementsRecord {
        let of = |replicas: &ShardReplicas| replicas.iter().map(|(node, one)| (*node, *one)).collect();
        let shards = self.shards.values().map(of).collect();
        PlacementsRecord { rules: self.rules, changed: self.changed, shards }
    }
}

/// Returns the nodes that have a complete copy.
pub(super) fn present(replicas: &ShardReplicas) -> impl Iterator<Item = NodeId> {
    let is_present = |(_, replica): &(&NodeId, &Replica)| replica.state == ReplicaState::Present;
    replicas.iter().filter(is_present).map(|(node, _)| *node)
}

impl fmt::Display for ReplicaState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Copying => "copying",
            Self::Present => "present",
            Self::Leaving => "leaving",
            Self::Deleting => "deleting",
        })
    }
}

impl fmt::Display for MoveReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Rules => "rules",
            Self::TooFew => "too_few",
            Self::Lost => "lost",
            Self::Drained => "drained",
            Self::Balance => "balance",
        })
    }
}
