//! Report on the placement of the shards, from the state that this node has applied.

use std::collections::BTreeSet;

use super::change::rules_command;
use crate::base::ids::{LogIndex, Nanos, NodeId, ShardId};
use crate::node::state::control::Control;
use crate::shard::types::placement::{
    PlacedPin, PlacedReplica, PlacedShard, PlacementChange, PlacementReport, PlannedMove,
};
use crate::state::cluster::{Assignment, ClusterState, CommandV6, Conditions, ReplicaState, Role, Targets};
use crate::uring::Core;

/// Returns the report. With a change, its plan has the moves that would follow from the change.
pub(crate) fn placement_report(control: &Control, change: Option<PlacementChange>) -> PlacementReport {
    let machine = control.group.machine();
    let state = machine.borrow();
    let (rules, _) = state.placements().rules();
    let conditions = conditions(control, &state);
    let moves = control.placing.plan(&state, &conditions);
    let shards = state.shards().map(|shard| PlacedShard {
        shard: shard.0,
        replicas: replicas(&state, shard),
        waits_for: moves.waits.get(&shard).map(ToString::to_string),
        pins: state.assignments_of(shard).iter().map(|one| placed_pin(one, &moves.targets)).collect(),
    });
    PlacementReport {
        copies: Some(rules.copies).filter(|copies| *copies > 0),
        moves: rules.moves,
        held: rules.is_held,
        replace_after_seconds: rules.replace_after,
        shards: shards.collect(),
        plan: change.map_or_else(
            || plan(&state, &moves.targets),
            |change| tried(&state, &rules_command(control, change), &conditions),
        ),
    }
}

fn placed_pin(assignment: &Assignment, targets: &Targets) -> PlacedPin {
    let obstacle = targets.obstacles.iter().find(|one| (one.0, one.1) == (assignment.shard, assignment.node));
    let by = if assignment.is_requested { "node" } else { "operator" };
    PlacedPin { node: assignment.node.0, by: by.to_owned(), obstacle: obstacle.map(|one| one.2.to_string()) }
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

/// Returns the moves that would follow from a change of the rules.
fn tried(state: &ClusterState, command: &CommandV6, conditions: &Conditions) -> Vec<PlannedMove> {
    let mut state = state.clone();
    let next = LogIndex(state.applied().0 + 1);
    state.apply_v6(next, &command.encode());
    plan(&state, &state.plan_moves(conditions).targets)
}

/// Returns the moves that lead to these targets.
fn plan(state: &ClusterState, targets: &Targets) -> Vec<PlannedMove> {
    let holds = |shard: &ShardId| -> BTreeSet<NodeId> {
        let replicas = &state.placements().shards()[shard];
        let is_in = |state| matches!(state, ReplicaState::Copying | ReplicaState::Present);
        replicas.iter().filter(|(_, replica)| is_in(replica.state)).map(|(node, _)| *node).collect()
    };
    let number = |nodes: &BTreeSet<NodeId>, others: &BTreeSet<NodeId>| -> Vec<u64> {
        nodes.difference(others).map(|node| node.0).collect()
    };
    let moves = targets.nodes.iter().map(|(shard, target)| {
        let now = holds(shard);
        PlannedMove { shard: shard.0, to: number(target, &now), from: number(&now, target) }
    });
    moves.filter(|one| !one.to.is_empty() || !one.from.is_empty()).collect()
}

/// Returns the conditions that the cluster's leader has observed. Without them, this node's connections decide.
pub(crate) fn conditions(control: &Control, state: &ClusterState) -> Conditions {
    control.placing.conditions().unwrap_or_else(|| {
        let now = Core::current().now();
        let heard = control.heard.borrow();
        let unheard = |limit: Nanos| {
            let unheard = heard.iter().filter(|(_, one)| !one.is_heard && now.since(one.since) >= limit);
            unheard.map(|(node, _)| *node).collect()
        };
        let away = match state.placements().rules().0.replace_after {
            0 => Vec::new(),
            seconds => unheard(Nanos::from_secs(seconds.into())),
        };
        let silent = unheard(control.parts.health_rules.unhealthy_after);
        Conditions { away, silent, ..Conditions::default() }
    })
}
