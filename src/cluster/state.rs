//! Replicated state of the cluster: nodes, their incarnations and roles, shards and limits.
//!
//! The state is small and rarely changes. Each command is checked completely before it is performed, so nothing has to
//! be undone.

use std::collections::BTreeMap;

use super::command::{Bootstrap, Command, Limit, NodeRecord, Replicas, Role};
use super::cut_shards::CutShard;
use super::duties::Duties;
use super::level::{CommandV2, Level};
use super::outcome::{Change, Effect, NodeReason, Refusal};
use super::replicas::{Placements, ReplicaState, present};
use super::shard_generation::ShardGenerations;
use super::shard_pins::ShardPin;
use super::validate;
use crate::ids::{ClusterId, Incarnation, LogIndex, NodeId, ShardId};
use crate::limits::{INCARNATIONS_RETIRED_MAX, NODES_MAX, SERVES_MAX, SHARDS_MAX};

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
    pub(super) pins: Vec<ShardPin>,
    pub(super) cuts: BTreeMap<ShardId, CutShard>,
    pub(super) bucket_shards: Vec<ShardId>,
}

/// Properties that the bootstrap fixed for good.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Founded {
    pub(super) cluster: ClusterId,
    pub(super) shard_count: u32,
    pub(super) replicas: Replicas,
}

/// Node of the cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Node {
    /// Latest record of the node.
    pub record: NodeRecord,
    /// Log index at which the node joined.
    pub joined: LogIndex,
    /// Log index of the latest change of the record.
    pub changed: LogIndex,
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

    /// Applies the command that the log carries at `index`. If the bytes are not a command, only the index advances.
    ///
    /// # Panics
    /// If `index` is not greater than the last index applied. Such an entry would be applied twice.
    pub fn apply(&mut self, index: LogIndex, command: &[u8]) -> Effect {
        self.pass(index);
        let change = match Command::decode(command) {
            Err(_) => Err(Refusal::Undecodable),
            Ok(Command::Bootstrap(bootstrap)) => self.bootstrap(index, bootstrap),
            Ok(_) if self.founded.is_none() => Err(Refusal::NotBootstrapped),
            Ok(Command::SetNode { record, seen }) => self.set_node(index, record, seen),
            Ok(Command::RemoveNode { node, seen }) => self.remove_node(index, node, seen),
            Ok(Command::SetLimit { limit, value }) => self.set_limit(limit, value),
        };
        Effect::of(change)
    }

    /// Applies a command of level 2.
    ///
    /// # Panics
    /// If `index` is not higher than that of the last applied entry.
    pub fn apply_v2(&mut self, index: LogIndex, command: &[u8]) -> Effect {
        self.pass(index);
        Effect::of(match CommandV2::decode(command) {
            Err(_) => Err(Refusal::Undecodable),
            Ok(_) if self.founded.is_none() => Err(Refusal::NotBootstrapped),
            Ok(CommandV2::RaiseLevel { level, seen }) => self.raise_level(index, Level(level), seen),
        })
    }

    /// Skips a log entry that is not a command: a blank entry or a change of members.
    ///
    /// # Panics
    /// If `index` is not greater than the last index applied. Such an entry would be applied twice.
    pub fn pass(&mut self, index: LogIndex) {
        assert!(index > self.applied, "entry {index} comes after {}", self.applied);
        self.applied = index;
    }

    /// Continues the cluster from `node` alone, as a voter with a new incarnation. The other nodes return with new
    /// incarnations too. They do not vote until they have caught up.
    pub fn begin_anew(&mut self, index: LogIndex, node: NodeId, incarnation: Incarnation) {
        self.pass(index);
        let Some(known) = self.nodes.get_mut(&node) else { return };
        let before = std::mem::replace(&mut known.record.incarnation, incarnation);
        (known.record.role, known.changed, self.nodes_changed) = (Role::Voter, index, index);
        self.placement_begins_anew(index, node);
        self.leases_begin_anew();
        self.generations_begin_anew();
        self.retire(before, Retired { node, at: index });
    }

    /// Returns the node that founds the shards' groups: the first one of the bootstrap. Returns `None` after the first
    /// change of the nodes, because the groups exist by then.
    #[must_use]
    pub fn founder(&self) -> Option<&NodeRecord> {
        self.nodes.values().next().filter(|_| self.is_as_founded()).map(|first| &first.record)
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

    fn bootstrap(&mut self, index: LogIndex, bootstrap: Bootstrap) -> Result<Option<Change>, Refusal> {
        if let Some(founded) = self.founded {
            return Err(Refusal::AlreadyBootstrapped { cluster: founded.cluster });
        }
        let Bootstrap { cluster, nodes, shard_count, replicas } = bootstrap;
        if cluster == ClusterId::default() {
            return Err(Refusal::ClusterIdZero);
        }
        if shard_count == 0 || shard_count as usize > SHARDS_MAX {
            return Err(Refusal::ShardCount { shards: shard_count });
        }
        if nodes.len() > NODES_MAX {
            return Err(Refusal::NodesFull);
        }
        let mut founded = Self {
            applied: self.applied,
            founded: Some(Founded { cluster, shard_count, replicas }),
            nodes_changed: index,
            ..Self::default()
        };
        for record in nodes {
            let node = record.id;
            founded.check_node(&record)?;
            let other = founded.nodes.insert(node, Node { record, joined: index, changed: index });
            if other.is_some() {
                return Err(Refusal::NodeTwice { node });
            }
        }
        if founded.voters_without(NodeId(0)) == 0 {
            return Err(Refusal::LastVoter);
        }
        *self = founded;
        Ok(Some(Change::Bootstrapped))
    }

    fn set_node(
        &mut self,
        index: LogIndex,
        record: NodeRecord,
        seen: LogIndex,
    ) -> Result<Option<Change>, Refusal> {
        let node = record.id;
        if self.nodes.get(&node).is_some_and(|known| known.record == record) {
            return Ok(None);
        }
        self.check_seen(seen)?;
        self.check_node(&record)?;
        let Some(known) = self.nodes.get(&node) else {
            if self.nodes.len() >= NODES_MAX {
                return Err(Refusal::NodesFull);
            }
            self.nodes.insert(node, Node { record: record.clone(), joined: index, changed: index });
            self.nodes_changed = index;
            return Ok(Some(Change::Joined(record)));
        };
        let returns = known.record.incarnation != record.incarnation;
        if returns && record.role == Role::Voter {
            return Err(Refusal::Node { node, reason: NodeReason::ReturnsAsVoter });
        }
        if record.role != Role::Voter && self.voters_without(node) == 0 {
            return Err(Refusal::LastVoter);
        }
        if record.role == Role::NonVoter {
            self.check_copies_without(node)?;
        }
        let joined = known.joined;
        let now = Node { record: record.clone(), joined, changed: index };
        let before = self.nodes.insert(node, now).expect("the node is known").record;
        self.nodes_changed = index;
        self.role_changed_in_placement(index, node, before.role, record.role);
        if !returns {
            return Ok(Some(Change::Altered { now: record, before }));
        }
        self.returned_in_placement(index, node);
        self.retire(before.incarnation, Retired { node, at: index });
        Ok(Some(Change::Returned { now: record, retired: before.incarnation }))
    }

    fn remove_node(
        &mut self,
        index: LogIndex,
        node: NodeId,
        seen: LogIndex,
    ) -> Result<Option<Change>, Refusal> {
        if !self.nodes.contains_key(&node) {
            return Ok(None);
        }
        self.check_seen(seen)?;
        if self.voters_without(node) == 0 {
            return Err(Refusal::LastVoter);
        }
        self.check_copies_without(node)?;
        self.nodes_changed = index;
        self.duties.removed(node);
        self.remove_sections(node, &[]);
        self.pins.retain(|pin| pin.node != node);
        // The incarnation is not retired, so the same node may join again with its intact data root.
        let removed = self.nodes.remove(&node);
        self.removed_from_placement(index, node);
        Ok(removed.map(|removed| Change::Removed(removed.record)))
    }

    /// Raises the level. The change counts as a change of the nodes. If a node's proposer saw the lower level, the node
    /// joins only after the proposer has read the state again.
    fn raise_level(
        &mut self,
        index: LogIndex,
        level: Level,
        seen: LogIndex,
    ) -> Result<Option<Change>, Refusal> {
        if level <= self.level {
            return Ok(None);
        }
        self.check_seen(seen)?;
        (self.level, self.nodes_changed) = (level, index);
        Ok(Some(Change::LevelRaised(level)))
    }

    fn check_seen(&self, seen: LogIndex) -> Result<(), Refusal> {
        if seen >= self.nodes_changed { Ok(()) } else { Err(Refusal::Stale { changed: self.nodes_changed }) }
    }

    fn set_limit(&mut self, limit: Limit, value: Option<u64>) -> Result<Option<Change>, Refusal> {
        if let Some(value) = value.filter(|&value| !limit_is_valid(limit, value)) {
            return Err(Refusal::LimitValue { value });
        }
        let before = match value {
            Some(value) => self.limits.insert(limit, value),
            None => self.limits.remove(&limit),
        };
        Ok((before != value).then_some(Change::Limited))
    }

    fn check_node(&self, record: &NodeRecord) -> Result<(), Refusal> {
        validate::node(record)
            .and_then(|()| self.check_distinct(record))
            .map_err(|reason| Refusal::Node { node: record.id, reason })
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

    fn retire(&mut self, incarnation: Incarnation, retired: Retired) {
        self.retired.insert(incarnation, retired);
        if self.retired.len() > INCARNATIONS_RETIRED_MAX {
            let oldest = self.retired.iter().min_by_key(|(_, retired)| retired.at).map(|(oldest, _)| *oldest);
            self.retired.remove(&oldest.expect("the list is longer than its limit"));
        }
    }

    fn holder_of(&self, incarnation: Incarnation) -> Option<NodeId> {
        self.nodes.values().find(|node| node.record.incarnation == incarnation).map(|node| node.record.id)
    }

    fn voters_without(&self, node: NodeId) -> usize {
        let voters = self.nodes.values().filter(|other| other.record.role == Role::Voter);
        voters.filter(|other| other.record.id != node).count()
    }

    /// Returns the nodes if the cluster has the shard, and none otherwise.
    fn nodes_if_founded(&self, shard: ShardId) -> impl Iterator<Item = &Node> {
        let has_shard = self.founded.is_some_and(|founded| shard.0 < founded.shard_count);
        self.nodes.values().filter(move |_| has_shard)
    }
}

/// Whether a limit may have this value.
pub(super) fn limit_is_valid(limit: Limit, value: u64) -> bool {
    let most = match limit {
        Limit::Serves => SERVES_MAX as u64,
        Limit::NodeSendBytesPerSecond
        | Limit::NodeReceiveBytesPerSecond
        | Limit::ShardSendBytesPerSecond
        | Limit::ShardReceiveBytesPerSecond => u64::MAX,
    };
    (1..=most).contains(&value)
}
