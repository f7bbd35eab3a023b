//! Rules for the founding of the cluster, and for changes of its nodes, its level and its limits.

use super::{generations, leases, placement, sections};
use crate::base::ids::{ClusterId, Incarnation, LogIndex, NodeId};
use crate::base::limits::{INCARNATIONS_RETIRED_MAX, NODES_MAX, SHARDS_MAX};
use crate::state::cluster::command::{Bootstrap, Limit};
use crate::state::cluster::level::Level;
use crate::state::cluster::node_record::{Node, NodeReason, NodeRecord, Role};
use crate::state::cluster::outcome::{Change, Refusal};
use crate::state::cluster::state::{ClusterState, Founded, Retired};

/// Continues the cluster from `node` alone, as a voter with a new incarnation.
pub fn begin_anew(state: &mut ClusterState, index: LogIndex, node: NodeId, incarnation: Incarnation) {
    let Some(known) = state.nodes.get_mut(&node) else { return };
    let before = std::mem::replace(&mut known.record.incarnation, incarnation);
    (known.record.role, known.changed, state.nodes_changed) = (Role::Voter, index, index);
    placement::begin_anew(state, index, node);
    leases::begin_anew(state);
    generations::begin_anew(state);
    retire(state, before, Retired { node, at: index });
}

pub fn bootstrap(
    state: &mut ClusterState,
    index: LogIndex,
    bootstrap: Bootstrap,
) -> Result<Option<Change>, Refusal> {
    if let Some(founded) = state.founded {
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
    let mut founded = ClusterState {
        applied: state.applied,
        founded: Some(Founded { cluster, shard_count, replicas }),
        nodes_changed: index,
        ..ClusterState::default()
    };
    for record in nodes {
        let node = record.id;
        check_node(&founded, &record)?;
        let other = founded.nodes.insert(node, Node { record, joined: index, changed: index });
        if other.is_some() {
            return Err(Refusal::NodeTwice { node });
        }
    }
    if !has_voter(&founded) {
        return Err(Refusal::LastVoter);
    }
    *state = founded;
    Ok(Some(Change::Bootstrapped))
}

pub fn set_node(
    state: &mut ClusterState,
    index: LogIndex,
    record: NodeRecord,
    seen: LogIndex,
) -> Result<Option<Change>, Refusal> {
    let node = record.id;
    if state.nodes.get(&node).is_some_and(|known| known.record == record) {
        return Ok(None);
    }
    check_seen(state, seen)?;
    check_node(state, &record)?;
    let Some(known) = state.nodes.get(&node) else {
        if state.nodes.len() >= NODES_MAX {
            return Err(Refusal::NodesFull);
        }
        state.nodes.insert(node, Node { record: record.clone(), joined: index, changed: index });
        state.nodes_changed = index;
        return Ok(Some(Change::Joined(record)));
    };
    let returns = known.record.incarnation != record.incarnation;
    if returns && record.role == Role::Voter {
        return Err(Refusal::Node { node, reason: NodeReason::ReturnsAsVoter });
    }
    if record.role != Role::Voter && voters_without(state, node) == 0 {
        return Err(Refusal::LastVoter);
    }
    if record.role == Role::NonVoter {
        placement::check_copies_without(state, node)?;
    }
    let joined = known.joined;
    let now = Node { record: record.clone(), joined, changed: index };
    let before = state.nodes.insert(node, now).expect("the node is known").record;
    state.nodes_changed = index;
    debug_assert!(has_voter(state), "node {node} was the last voter");
    placement::role_changed(state, index, node, before.role, record.role);
    if !returns {
        return Ok(Some(Change::Altered { now: record, before }));
    }
    placement::node_returned(state, index, node);
    retire(state, before.incarnation, Retired { node, at: index });
    Ok(Some(Change::Returned { now: record, retired: before.incarnation }))
}

pub fn remove_node(
    state: &mut ClusterState,
    index: LogIndex,
    node: NodeId,
    seen: LogIndex,
) -> Result<Option<Change>, Refusal> {
    if !state.nodes.contains_key(&node) {
        return Ok(None);
    }
    check_seen(state, seen)?;
    if voters_without(state, node) == 0 {
        return Err(Refusal::LastVoter);
    }
    placement::check_copies_without(state, node)?;
    state.nodes_changed = index;
    state.duties.removed(node);
    sections::remove_sections(state, node, &[]);
    state.assignments.retain(|assignment| assignment.node != node);
    // The incarnation is not retired, so the same node may join again with its intact data root.
    let removed = state.nodes.remove(&node);
    debug_assert!(has_voter(state), "node {node} was the last voter");
    placement::node_removed(state, index, node);
    Ok(removed.map(|removed| Change::Removed(removed.record)))
}

/// Raises the level. The change counts as a change of the nodes. If a node's proposer saw the lower level, the node
/// joins only after the proposer has read the state again.
pub fn raise_level(
    state: &mut ClusterState,
    index: LogIndex,
    level: Level,
    seen: LogIndex,
) -> Result<Option<Change>, Refusal> {
    if level <= state.level {
        return Ok(None);
    }
    check_seen(state, seen)?;
    (state.level, state.nodes_changed) = (level, index);
    Ok(Some(Change::LevelRaised(level)))
}

pub fn set_limit(
    state: &mut ClusterState,
    limit: Limit,
    value: Option<u64>,
) -> Result<Option<Change>, Refusal> {
    if let Some(value) = value.filter(|&value| !limit.allows(value)) {
        return Err(Refusal::LimitValue { value });
    }
    let before = match value {
        Some(value) => state.limits.insert(limit, value),
        None => state.limits.remove(&limit),
    };
    Ok((before != value).then_some(Change::Limited))
}

fn check_seen(state: &ClusterState, seen: LogIndex) -> Result<(), Refusal> {
    if seen >= state.nodes_changed { Ok(()) } else { Err(Refusal::Stale { changed: state.nodes_changed }) }
}

fn check_node(state: &ClusterState, record: &NodeRecord) -> Result<(), Refusal> {
    record
        .check()
        .and_then(|()| state.check_distinct(record))
        .map_err(|reason| Refusal::Node { node: record.id, reason })
}

fn retire(state: &mut ClusterState, incarnation: Incarnation, retired: Retired) {
    state.retired.insert(incarnation, retired);
    if state.retired.len() > INCARNATIONS_RETIRED_MAX {
        let oldest = state.retired.iter().min_by_key(|(_, retired)| retired.at).map(|(oldest, _)| *oldest);
        state.retired.remove(&oldest.expect("the list is longer than its limit"));
    }
}

fn has_voter(state: &ClusterState) -> bool {
    state.nodes.values().any(|node| node.record.role == Role::Voter)
}

fn voters_without(state: &ClusterState, node: NodeId) -> usize {
    let voters = state.nodes.values().filter(|other| other.record.role == Role::Voter);
    voters.filter(|other| other.record.id != node).count()
}
