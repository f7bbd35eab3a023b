//! Rules for the founding of the cluster, and for changes of its nodes, its level and its limits.

use crate::cluster::command::{Bootstrap, Limit};
use crate::cluster::level::Level;
use crate::cluster::node_record::{Node, NodeReason, NodeRecord, Role};
use crate::cluster::outcome::{Change, Refusal};
use crate::cluster::state::{ClusterState, Founded, Retired};
use crate::ids::{ClusterId, Incarnation, LogIndex, NodeId};
use crate::limits::{INCARNATIONS_RETIRED_MAX, NODES_MAX, SHARDS_MAX};

impl ClusterState {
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

    pub(super) fn bootstrap(
        &mut self,
        index: LogIndex,
        bootstrap: Bootstrap,
    ) -> Result<Option<Change>, Refusal> {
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
        if !founded.has_voter() {
            return Err(Refusal::LastVoter);
        }
        *self = founded;
        Ok(Some(Change::Bootstrapped))
    }

    pub(super) fn set_node(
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
        debug_assert!(self.has_voter(), "node {node} was the last voter");
        self.role_changed_in_placement(index, node, before.role, record.role);
        if !returns {
            return Ok(Some(Change::Altered { now: record, before }));
        }
        self.returned_in_placement(index, node);
        self.retire(before.incarnation, Retired { node, at: index });
        Ok(Some(Change::Returned { now: record, retired: before.incarnation }))
    }

    pub(super) fn remove_node(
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
        self.assignments.retain(|assignment| assignment.node != node);
        // The incarnation is not retired, so the same node may join again with its intact data root.
        let removed = self.nodes.remove(&node);
        debug_assert!(self.has_voter(), "node {node} was the last voter");
        self.removed_from_placement(index, node);
        Ok(removed.map(|removed| Change::Removed(removed.record)))
    }

    /// Raises the level. The change counts as a change of the nodes. If a node's proposer saw the lower level, the node
    /// joins only after the proposer has read the state again.
    pub(super) fn raise_level(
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

    pub(super) fn set_limit(&mut self, limit: Limit, value: Option<u64>) -> Result<Option<Change>, Refusal> {
        if let Some(value) = value.filter(|&value| !limit.allows(value)) {
            return Err(Refusal::LimitValue { value });
        }
        let before = match value {
            Some(value) => self.limits.insert(limit, value),
            None => self.limits.remove(&limit),
        };
        Ok((before != value).then_some(Change::Limited))
    }

    fn check_seen(&self, seen: LogIndex) -> Result<(), Refusal> {
        if seen >= self.nodes_changed { Ok(()) } else { Err(Refusal::Stale { changed: self.nodes_changed }) }
    }

    fn check_node(&self, record: &NodeRecord) -> Result<(), Refusal> {
        record
            .check()
            .and_then(|()| self.check_distinct(record))
            .map_err(|reason| Refusal::Node { node: record.id, reason })
    }

    fn retire(&mut self, incarnation: Incarnation, retired: Retired) {
        self.retired.insert(incarnation, retired);
        if self.retired.len() > INCARNATIONS_RETIRED_MAX {
            let oldest = self.retired.iter().min_by_key(|(_, retired)| retired.at).map(|(oldest, _)| *oldest);
            self.retired.remove(&oldest.expect("the list is longer than its limit"));
        }
    }

    fn has_voter(&self) -> bool {
        self.nodes.values().any(|node| node.record.role == Role::Voter)
    }

    fn voters_without(&self, node: NodeId) -> usize {
        let voters = self.nodes.values().filter(|other| other.record.role == Role::Voter);
        voters.filter(|other| other.record.id != node).count()
    }
}
