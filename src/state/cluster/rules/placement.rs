//! Rules for changes of the placement: of its rules, of single replicas, and of the assignments. The replicas also
//! follow the changes of the nodes, and recoveries.

use std::sync::Arc;

use crate::base::ids::{LogIndex, NodeId, ShardId};
use crate::state::cluster::assignments::{ASSIGNMENTS_MAX, Assignment, AssignmentCommand};
use crate::state::cluster::duty::Unfit;
use crate::state::cluster::node_record::Role;
use crate::state::cluster::outcome::{Change, Refusal};
use crate::state::cluster::replicas::{
    MoveReason, PlacementRules, Replica, ReplicaChange, ReplicaState, ShardReplicas, present,
};
use crate::state::cluster::state::ClusterState;

/// Largest number of replicas that a change of the rules may lead to. They have to fit into one snapshot.
const REPLICAS_MAX: usize = 64 * 1024;

pub fn set_rules(
    state: &mut ClusterState,
    index: LogIndex,
    rules: PlacementRules,
    seen: LogIndex,
) -> Result<bool, Refusal> {
    if state.placements.rules == rules {
        return Ok(false);
    }
    if seen < state.placements.changed {
        return Err(Refusal::Stale { changed: state.placements.changed });
    }
    let holders = state.holders().count();
    // Every node may come to hold every shard, or holds it when the first rules come.
    let per_shard = match (rules.copies, state.placements.is_in_use()) {
        (0, false) => 0,
        (0, true) | (_, false) => holders,
        (copies, true) => copies as usize,
    };
    if !rules.is_valid() || per_shard * state.shards().count() > REPLICAS_MAX {
        return Err(Refusal::PlacementRules);
    }
    (state.placements.rules, state.placements.changed) = (rules, index);
    if rules.copies == 0 || state.placements.is_in_use() {
        return Ok(true);
    }
    // The leaders of the shards' groups tell a moment later which of the copies are complete.
    let replica = Replica { state: ReplicaState::Copying, since: index, reason: MoveReason::Rules };
    let replicas: ShardReplicas = state.holders().map(|node| (node, replica)).collect();
    state.placements.shards = Arc::new(state.shards().map(|shard| (shard, replicas.clone())).collect());
    // The groups exist by now. No node founds one again, even if the nodes are those of the bootstrap.
    state.nodes_changed = index;
    Ok(true)
}

/// Changes one replica, if that is allowed. Returns whether it has changed.
pub fn change_replica(state: &mut ClusterState, index: LogIndex, change: ReplicaChange) -> bool {
    use ReplicaState::{Copying, Deleting, Leaving, Present};
    let ReplicaChange { shard, node, seen, to, reason } = change;
    let may_hold = state.node(node).is_some_and(|node| node.record.role != Role::NonVoter);
    let copies = state.placements.rules.copies as usize;
    let Some(replicas) = state.placements.shards_mut().get_mut(&shard) else { return false };
    let known = replicas.get(&node).copied();
    if known.map_or(LogIndex(0), |known| known.since) != seen {
        return false;
    }
    let is_allowed = match (known.map(|known| known.state), to) {
        (None, Some(Copying)) => may_hold,
        (Some(Copying), Some(Present | Leaving))
        | (Some(Leaving), Some(Deleting))
        | (Some(Deleting), None) => true,
        // The node may be the only one that has the latest segments, or queued changes of its engine.
        (Some(Leaving | Deleting), Some(Copying)) => may_hold,
        // No planned move leaves a shard with fewer copies than the rules demand.
        (Some(Present), Some(Leaving)) => copies > 0 && present(replicas).count() > copies,
        _ => false,
    };
    if !is_allowed {
        return false;
    }
    // A removed node gets no answer any more. Its files stay, as those of every removed node.
    match to.filter(|to| *to != Deleting || state.nodes.contains_key(&node)) {
        Some(to) => {
            let reason = known.map_or(reason, |known| known.reason);
            replicas.insert(node, Replica { state: to, since: index, reason });
        }
        None => drop(replicas.remove(&node)),
    }
    true
}

pub fn change_assignments(
    state: &mut ClusterState,
    command: AssignmentCommand,
) -> Result<Option<Change>, Refusal> {
    let mut assignments = state.assignments.clone();
    let (node, shards, is_requested) = match command {
        AssignmentCommand::Set { shard, node, is_assigned } => {
            state.check_shard(shard)?;
            assignments.retain(|assignment| *assignment != Assignment { shard, node, is_requested: false });
            (node, Vec::from_iter(is_assigned.then_some(shard)), false)
        }
        AssignmentCommand::Request { node, shards } => {
            assignments.retain(|assignment| assignment.node != node || !assignment.is_requested);
            (node, shards, true)
        }
    };
    state.node(node).ok_or(Refusal::Unfit { node, reason: Unfit::Unknown })?;
    for shard in shards {
        state.check_shard(shard)?;
        let assignment = Assignment { shard, node, is_requested };
        if let Err(at) = assignments.binary_search(&assignment) {
            assignments.insert(at, assignment);
        }
    }
    if assignments.len() > ASSIGNMENTS_MAX {
        return Err(Refusal::AssignmentsFull);
    }
    debug_assert!(assignments.is_sorted_by(|less, more| less < more), "`assignments_of` bisects them");
    Ok((std::mem::replace(&mut state.assignments, assignments) != state.assignments)
        .then_some(Change::Placement))
}

/// Returns to a cluster in which every node holds every shard, once that is the case.
pub fn forget_complete_placement(state: &mut ClusterState) {
    if state.placements.rules.copies > 0 {
        return;
    }
    let holders: Vec<NodeId> = state.holders().collect();
    let is_complete = |replicas: &ShardReplicas| {
        replicas.len() == holders.len() && present(replicas).eq(holders.iter().copied())
    };
    if state.placements.shards.values().all(is_complete) {
        state.placements.shards = Arc::default();
    }
}

/// Checks that every shard keeps a copy if a node goes or loses its vote.
pub fn check_copies_without(state: &ClusterState, node: NodeId) -> Result<(), Refusal> {
    if state.placements.needs(node) { Err(Refusal::LastVoter) } else { Ok(()) }
}

/// Lets the replicas of a removed node leave their groups.
pub fn node_removed(state: &mut ClusterState, index: LogIndex, node: NodeId) {
    for replicas in state.placements.shards_mut().values_mut() {
        match replicas.get_mut(&node) {
            Some(replica) if replica.state == ReplicaState::Deleting => drop(replicas.remove(&node)),
            Some(replica) => (replica.state, replica.since) = (ReplicaState::Leaving, index),
            None => {}
        }
    }
    forget_complete_placement(state);
}

/// Follows a node that has returned with another incarnation. It fetches the segments of its replicas again.
pub fn node_returned(state: &mut ClusterState, index: LogIndex, node: NodeId) {
    for replicas in state.placements.shards_mut().values_mut() {
        match replicas.get_mut(&node) {
            Some(replica) if replica.state == ReplicaState::Deleting => drop(replicas.remove(&node)),
            Some(replica) if replica.state == ReplicaState::Present => {
                *replica = Replica { state: ReplicaState::Copying, since: index, reason: MoveReason::Rules };
            }
            Some(_) | None => {}
        }
    }
}

/// Follows a node whose role has changed. A node that never votes holds every shard and has no replicas here.
pub fn role_changed(state: &mut ClusterState, index: LogIndex, node: NodeId, from: Role, to: Role) {
    for replicas in state.placements.shards_mut().values_mut() {
        if to == Role::NonVoter {
            replicas.remove(&node);
        } else if from == Role::NonVoter {
            let replica = Replica { state: ReplicaState::Copying, since: index, reason: MoveReason::Rules };
            replicas.insert(node, replica);
        }
    }
}

/// Gives the node from which a lost cluster continues every shard. The other replicas may have segments that this
/// node lacks, so they stay and are completed.
pub fn begin_anew(state: &mut ClusterState, index: LogIndex, node: NodeId) {
    let begun = Replica { state: ReplicaState::Copying, since: index, reason: MoveReason::Rules };
    let nodes: Vec<NodeId> = state.nodes.keys().copied().collect();
    for replicas in state.placements.shards_mut().values_mut() {
        replicas.retain(|other, replica| replica.state.is_open() && nodes.contains(other));
        replicas.values_mut().for_each(|replica| *replica = begun);
        replicas.insert(node, begun);
    }
}

/// Leaves a recovered shard with one complete copy. Holders that answer complete theirs, and the others lose them.
pub fn shard_recovered(
    state: &mut ClusterState,
    index: LogIndex,
    shard: ShardId,
    source: NodeId,
    answering: &[NodeId],
) {
    let Some(replicas) = Arc::make_mut(&mut state.placements.shards).get_mut(&shard) else { return };
    let replica = |state| Replica { state, since: index, reason: MoveReason::Rules };
    replicas.retain(|node, _| state.nodes.contains_key(node));
    for (node, known) in replicas.iter_mut() {
        let stays = known.state.is_open() && answering.contains(node);
        *known = replica(if stays { ReplicaState::Copying } else { ReplicaState::Deleting });
    }
    replicas.insert(source, replica(ReplicaState::Present));
}
