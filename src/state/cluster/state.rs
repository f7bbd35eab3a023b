//! Replicated state of the cluster, and the methods that read it. The state is small and rarely changes.

use std::collections::BTreeMap;

use super::access_keys::AccessKeys;
use super::assignments::Assignment;
use super::command::{Limit, Replicas};
use super::duties::{CutShard, Duties};
use super::level::Level;
use super::node_record::{Node, NodeReason, NodeRecord, Role};
use super::outcome::Refusal;
use super::replicas::{Placements, ReplicaState, present};
use super::shard_generation::ShardGenerations;
use crate::base::ids::{ClusterId, Incarnation, LogIndex, NodeId, ShardId};

/// State of the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ClusterState {
    pub(super) applied: LogIndex,
    pub(super) founded: Option<Founded>,
    pub(super) nodes: BTreeMap<NodeId, Node>,
    pub(super) nodes_changed: LogIndex,
    pub(super) retired: BTreeMap<Incarnation, Retired>,
    pub(super) limits: BTreeMap<Limit, u64>,
    pub(super) level: Level,
    pub(super) duties: Duties,
    pub(super) placements: Placements,
    pub(super) founding: Option<ClusterId>,
    pub(super) generations: ShardGenerations,
    pub(super) assignments: Vec<Assignment>,
    pub(super) cuts: BTreeMap<ShardId, CutShard>,
    pub(super) bucket_shards: Vec<ShardId>,
    pub(super) access_keys: AccessKeys,
}

/// Properties that the bootstrap fixed for good.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Founded {
    pub(super) cluster: ClusterId,
    pub(super) shard_count: u32,
    pub(super) replicas: Replicas,
}

/// Node and log index of an incarnation that ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Retired {
    pub(super) node: NodeId,
    pub(super) at: LogIndex,
}

/// Result of checking the incarnation that a node presents.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Admission {
    /// The incarnation is the node's current one.
    Current {
        /// Role of the node.
        role: Role,
    },
    /// The data root of this incarnation was replaced. The incarnation is fenced.
    Retired,
    /// The node is known under another incarnation. Its data root is new, and must be admitted first.
    Foreign,
    /// The incarnation belongs to another node, so the data root is a copy.
    Copied {
        /// Node that has the incarnation.
        of: NodeId,
    },
    /// The node is unknown.
    UnknownNode,
}

impl ClusterState {
    /// Returns the state before the bootstrap.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Skips a log entry that is not a command: a blank entry or a change of members.
    ///
    /// # Panics
    /// If `index` is not greater than the last index applied. Such an entry would be applied twice.
    pub fn pass(&mut self, index: LogIndex) {
        assert!(index > self.applied, "entry {index} comes after {}", self.applied);
        self.applied = index;
    }

    /// Returns the node that founds the shards' groups: the first one of the bootstrap. Returns `None` after the first
    /// change of the nodes, because the groups exist by then.
    #[must_use]
    pub fn founder(&self) -> Option<&NodeRecord> {
        self.nodes.values().next().filter(|_| self.is_as_founded()).map(|first| &first.record)
    }

    /// Returns whether the cluster has a level at which it runs.
    #[must_use]
    pub fn is_lifted(&self) -> bool {
        self.level >= Level::PREVIOUS
    }

    /// Returns whether the cluster is at the level of this build, so that no member runs the last release.
    #[must_use]
    pub fn has_new_formats(&self) -> bool {
        self.level >= Level::BUILD
    }

    /// Returns whether a single shard can be recovered. That is false only in a root that was never lifted.
    #[must_use]
    pub fn has_shard_generations(&self) -> bool {
        self.level >= Level::SHARDS
    }

    /// Returns whether the nodes are those of the bootstrap, unchanged.
    #[must_use]
    pub fn is_as_founded(&self) -> bool {
        self.nodes.values().map(|node| node.joined).min() == Some(self.nodes_changed)
    }

    /// Log index of the last entry applied; 0 before the first.
    #[must_use]
    pub fn applied(&self) -> LogIndex {
        self.applied
    }

    /// Returns the cluster's id. Returns `None` before the bootstrap.
    #[must_use]
    pub fn cluster(&self) -> Option<ClusterId> {
        self.founded.map(|founded| founded.cluster)
    }

    /// Returns the shards of the cluster. There are none before the bootstrap.
    pub fn shards(&self) -> impl Iterator<Item = ShardId> + use<> {
        (0..self.founded.map_or(0, |founded| founded.shard_count)).map(ShardId)
    }

    /// Returns a node.
    #[must_use]
    pub fn node(&self, node: NodeId) -> Option<&Node> {
        self.nodes.get(&node)
    }

    /// Returns all nodes, in order of their ids.
    pub fn nodes(&self) -> impl ExactSizeIterator<Item = &Node> {
        self.nodes.values()
    }

    /// Log index of the latest change of any node. A proposal about nodes names the index that its proposer saw.
    #[must_use]
    pub fn nodes_changed(&self) -> LogIndex {
        self.nodes_changed
    }

    /// Returns the shards that a node owns.
    pub fn shards_of(&self, node: NodeId) -> impl Iterator<Item = ShardId> {
        self.shards().filter(move |shard| self.owners(*shard).any(|owner| owner == node))
    }

    /// Returns the nodes that own a shard, in order of their ids: those that have a complete copy and a vote.
    pub fn owners(&self, shard: ShardId) -> impl Iterator<Item = NodeId> {
        let replicas = self.placements.shards().get(&shard);
        let is_owner = move |node: &&Node| match replicas {
            Some(replicas) => present(replicas).any(|present| present == node.record.id),
            None => node.record.role == Role::Voter,
        };
        self.nodes_if_founded(shard).filter(is_owner).map(|node| node.record.id)
    }

    /// Returns the nodes that hold a copy of a shard or will hold one, in order of their ids: its owners and learners.
    pub fn replicas(&self, shard: ShardId) -> impl Iterator<Item = &Node> {
        let replicas = self.placements.shards().get(&shard);
        let holds = move |node: &&Node| match replicas {
            Some(replicas) if node.record.role != Role::NonVoter => {
                replicas.get(&node.record.id).is_some_and(|replica| {
                    matches!(replica.state, ReplicaState::Copying | ReplicaState::Present)
                })
            }
            Some(_) | None => true,
        };
        self.nodes_if_founded(shard).filter(holds)
    }

    /// Whether the node returned with another data root before.
    #[must_use]
    pub fn has_returned(&self, node: NodeId) -> bool {
        self.retired.values().any(|retired| retired.node == node)
    }

    /// Returns the level of the cluster.
    #[must_use]
    pub fn level(&self) -> Level {
        self.level
    }

    /// Returns a limit that the cluster sets. If there is none, the configuration of each node applies.
    #[must_use]
    pub fn limit(&self, limit: Limit) -> Option<u64> {
        self.limits.get(&limit).copied()
    }

    /// Returns the id of the founding. Returns `None` until a leader has committed it, which needs level 9.
    #[must_use]
    pub fn founding(&self) -> Option<ClusterId> {
        self.founding
    }

    /// Returns the plans of the nodes, and the leases.
    #[must_use]
    pub fn duties(&self) -> &Duties {
        &self.duties
    }

    /// Returns the rules of placement, and the replicas of the shards.
    #[must_use]
    pub fn placements(&self) -> &Placements {
        &self.placements
    }

    /// Returns the state of a node's copy of a shard. Without placement every node has a copy, and a node that never
    /// votes always has one.
    #[must_use]
    pub fn copy(&self, node: NodeId, shard: ShardId) -> Option<ReplicaState> {
        let holds_all = || self.node(node).is_some_and(|node| node.record.role == Role::NonVoter);
        let Some(replicas) = self.placements.shards().get(&shard) else { return Some(ReplicaState::Present) };
        replicas
            .get(&node)
            .map(|replica| replica.state)
            .or_else(|| holds_all().then_some(ReplicaState::Present))
    }

    /// Returns the nodes that may vote in a shard's group.
    pub(super) fn holders(&self) -> impl Iterator<Item = NodeId> {
        self.nodes().filter(|node| node.record.role != Role::NonVoter).map(|node| node.record.id)
    }

    /// Returns all assignments in ascending order.
    #[must_use]
    pub fn assignments(&self) -> &[Assignment] {
        &self.assignments
    }

    /// Returns the assignments of a shard.
    #[must_use]
    pub fn assignments_of(&self, shard: ShardId) -> &[Assignment] {
        let from =
            &self.assignments[self.assignments.partition_point(|assignment| assignment.shard < shard)..];
        &from[..from.partition_point(|assignment| assignment.shard == shard)]
    }

    /// Returns the shards for which some node has a section.
    pub fn cut_shards(&self) -> impl Iterator<Item = ShardId> {
        self.cuts.keys().copied()
    }

    /// Returns the nodes that have a section for a shard, in ascending order.
    #[must_use]
    pub fn sections(&self, shard: ShardId) -> &[NodeId] {
        self.cuts.get(&shard).map_or(&[], |cut| &cut.nodes)
    }

    /// Returns the shards for buckets in ascending order. There are none until they are fixed.
    #[must_use]
    pub fn bucket_shards(&self) -> &[ShardId] {
        &self.bucket_shards
    }

    /// Returns the access keys of S3.
    #[must_use]
    pub fn access_keys(&self) -> &AccessKeys {
        &self.access_keys
    }

    /// Returns the generations of the shards that were ever recovered.
    #[must_use]
    pub fn generations(&self) -> &ShardGenerations {
        &self.generations
    }

    /// Returns the id of a shard's generation. That of the first one is 0.
    #[must_use]
    pub fn generation_of(&self, shard: ShardId) -> LogIndex {
        self.generations.get(&shard).map_or(LogIndex(0), |generation| generation.id)
    }

    /// Checks the incarnation that a node presents.
    #[must_use]
    pub fn admits(&self, node: NodeId, incarnation: Incarnation) -> Admission {
        if self.retired.contains_key(&incarnation) {
            return Admission::Retired;
        }
        match self.nodes.get(&node) {
            Some(known) if known.record.incarnation == incarnation => {
                Admission::Current { role: known.record.role }
            }
            known => match (self.holder_of(incarnation), known) {
                (Some(of), _) => Admission::Copied { of },
                (None, Some(_)) => Admission::Foreign,
                (None, None) => Admission::UnknownNode,
            },
        }
    }

    /// Checks that no other node has the same name, address or incarnation, and that the incarnation is not retired.
    pub(super) fn check_distinct(&self, record: &NodeRecord) -> Result<(), NodeReason> {
        for other in self.nodes.values().map(|other| &other.record).filter(|other| other.id != record.id) {
            let by = other.id;
            if other.name == record.name {
                return Err(NodeReason::NameTaken { by });
            }
            if other.address == record.address {
                return Err(NodeReason::AddressTaken { by });
            }
            if other.incarnation == record.incarnation {
                return Err(NodeReason::IncarnationTaken { by });
            }
        }
        if self.retired.contains_key(&record.incarnation) {
            return Err(NodeReason::IncarnationRetired);
        }
        Ok(())
    }

    pub(super) fn check_shard(&self, shard: ShardId) -> Result<(), Refusal> {
        let is_known = self.founded.is_some_and(|founded| shard.0 < founded.shard_count);
        if is_known { Ok(()) } else { Err(Refusal::ShardCount { shards: shard.0 }) }
    }

    fn holder_of(&self, incarnation: Incarnation) -> Option<NodeId> {
        self.nodes.values().find(|node| node.record.incarnation == incarnation).map(|node| node.record.id)
    }

    /// Returns the nodes if the cluster has the shard, and none otherwise.
    fn nodes_if_founded(&self, shard: ShardId) -> impl Iterator<Item = &Node> {
        let has_shard = self.check_shard(shard).is_ok();
        self.nodes.values().filter(move |_| has_shard)
    }
}
