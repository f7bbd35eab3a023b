//! Report on the placement of the shards, from the state that this node has applied.

use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::{ClusterState, CommandV6, Role};
use crate::ids::{LogIndex, Nanos, NodeId, ShardId};
use crate::uring::Core;

use super::change::changed;
use crate::engine::node::core_node::CoreNode;
use crate::engine::types::placement::{
    PlacedReplica, PlacedShard, PlacementChange, PlacementReport, PlannedMove,
};

/// Returns the report. With a change, its plan has the moves that would follow from the change.
pub(super) fn report(node: &CoreNode, change: Option<PlacementChange>) -> PlacementReport {
    let Some(seat) = &node.cluster else { return PlacementReport::default() };
    let machine = seat.group().machine();
    let state = machine.borrow();
    let away = silent(node, state.placements().rules().0.replace_after);
    let (rules, _) = state.placements().rules();
    let waits = state.plan_moves(&away).waits;
    let shards = state.shards().map(|shard| PlacedShard {
        shard: shard.0,
        replicas: replicas(&state, shard),
        waits_for: waits.get(&shard).map(ToString::to_string),
    });
    PlacementReport {
        copies: Some(rules.copies).filter(|copies| *copies > 0),
        moves: rules.moves,
        held: rules.is_held,
        replace_after_seconds: rules.replace_after,
        shards: shards.collect(),
        plan: plan(&state, change, &away),
    }
}

fn replicas(state: &ClusterState, shard: ShardId) -> Vec<PlacedReplica> {
    let placed = |node: NodeId, state: &str| PlacedReplica { node: node.0, state: state.to_owned() };
    if let Some(replicas) = state.placements().shards().get(&shard) {
        return replicas.iter().map(|(node, one)| placed(*node, &one.state.to_string())).collect();
    }
    let all = state.nodes().map(|node| match node.record.role {
        Role::Promotable => placed(node.record.id, "copying"),
        Role::Voter | Role::NonVoter => placed(node.record.id, "present"),
    });
    all.collect()
}

/// Returns the moves that lead to the present rules, or to changed ones.
fn plan(state: &ClusterState, change: Option<PlacementChange>, away: &BTreeSet<NodeId>) -> Vec<PlannedMove> {
    let mut state = state.clone();
    if let Some(change) = change {
        let (rules, seen) = state.placements().rules();
        let command = CommandV6::SetRules { rules: changed(rules, change), seen };
        let next = LogIndex(state.applied().0 + 1);
        state.apply_v6(next, &command.encode());
    }
    if !state.placements().is_in_use() {
        return Vec::new();
    }
    let targets: BTreeMap<ShardId, BTreeSet<NodeId>> = state.targets(away);
    let holds = |shard: &ShardId| -> BTreeSet<NodeId> {
        let replicas = &state.placements().shards()[shard];
        let is_in = |state: crate::cluster::ReplicaState| {
            matches!(state, crate::cluster::ReplicaState::Copying | crate::cluster::ReplicaState::Present)
        };
        replicas.iter().filter(|(_, replica)| is_in(replica.state)).map(|(node, _)| *node).collect()
    };
    let number = |nodes: &BTreeSet<NodeId>, others: &BTreeSet<NodeId>| -> Vec<u64> {
        nodes.difference(others).map(|node| node.0).collect()
    };
    let moves = targets.iter().map(|(shard, target)| {
        let now = holds(shard);
        PlannedMove { shard: shard.0, to: number(target, &now), from: number(&now, target) }
    });
    moves.filter(|one| !one.to.is_empty() || !one.from.is_empty()).collect()
}

/// Returns the members that this node has not heard for so many seconds. The leader judges by its own connections.
pub(super) fn silent(node: &CoreNode, seconds: u32) -> BTreeSet<NodeId> {
    let now = Core::current().now();
    let limit = Nanos::from_secs(u64::from(seconds));
    let heard = node.heard.borrow();
    let is_silent = |since: Nanos| seconds > 0 && now.since(since) >= limit;
    heard.iter().filter(|(_, one)| !one.is_heard && is_silent(one.since)).map(|(node, _)| *node).collect()
}
