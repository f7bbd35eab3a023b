//! Reasons why no node can use a lease, for the report on the cluster and for the problems.

use super::hold::unfenced;
use super::offers::choice;
use super::sections::untold_sections;
use crate::base::ids::{NodeId, ShardId};
use crate::base::problems::{Action, Advice, Problem, ProblemKind, advice};
use crate::node::state::duty_keeper::DutyKeeper;
use crate::raft::GroupRole;
use crate::state::cluster::{
    ClusterState, Health, LeaseId, LeaseKind, LeaseMode, NoWriter, Offers, ReplicaState, WriterChoice,
    WriterSigns,
};

/// Returns the remedy for a lease that no node may hold, with one node as the example.
fn plan(node: NodeId) -> Advice {
    advice!("let a node hold it, as with {}", Action::AllowLeases(node))
}

/// Returns the shards' leases that are on and may differ from the cluster's in holder or in use.
pub(super) fn shown_leases(state: &ClusterState) -> Vec<(LeaseId, ShardId)> {
    let is_shown =
        |id: &LeaseId| state.lease(*id).is_on() && (state.is_separate(*id) || state.placements().is_in_use());
    let all = LeaseKind::ALL.into_iter().flat_map(|kind| state.shard_leases(kind));
    all.filter(is_shown).filter_map(|id| Some((id, id.shard?))).collect()
}

/// Returns why no node can use a shard's lease, and what helps. `answers` tells whether a node answers.
pub(super) fn vacancy(
    state: &ClusterState,
    id: LeaseId,
    shard: ShardId,
    offers: &Offers,
    answers: &dyn Fn(NodeId) -> bool,
) -> Option<(String, Advice)> {
    let has_copy =
        |node| matches!(state.copy(node, shard), Some(ReplicaState::Copying | ReplicaState::Present));
    let state_of_holder = match state.holder(id) {
        Some(holder) if has_copy(holder) && answers(holder) => return None,
        Some(holder) if has_copy(holder) => format!("node {holder} holds the lease and does not answer"),
        Some(holder) => format!("node {holder} holds the lease and has no copy of the shard"),
        None => "no node holds the lease".to_owned(),
    };
    if state.cut_shard(id).is_some()
        && let Err(why) = (WriterChoice { state, shard, offers, signs: WriterSigns::default() }).best()
    {
        return Some((format!("{state_of_holder}; {why}"), why.remedy(shard)));
    }
    let fit: Vec<NodeId> = state
        .replicas(shard)
        .map(|node| node.record.id)
        .filter(|node| state.unfit(*node, id).is_none())
        .collect();
    let to = fit.iter().copied().find(|node| answers(*node));
    let example = to.or(state.replicas(shard).map(|node| node.record.id).next()).unwrap_or(NodeId(1));
    let lease = &id.kind.to_string();
    let hand_over = Action::HandOver { lease, shard: state.is_separate(id).then_some(shard), to: example };
    let (more, remedy) = if fit.is_empty() {
        ("; no node with a complete copy may hold it", plan(example))
    } else if to.is_none() {
        ("; no node that may hold it answers", "start the nodes that hold the shard".into())
    } else if state.lease(id).rule.mode == LeaseMode::Manual {
        ("; the lease is manual", advice!("run {}", hand_over))
    } else {
        let remedy = "the leader grants the lease to a node that has opened the shard; see the problems of its holders";
        ("", remedy.into())
    };
    Some((state_of_holder + more, remedy))
}

/// Returns the problem of a shard with sections whose writer should change, and does not.
fn waiting_hand_over(choice: &WriterChoice<'_>) -> Option<Problem> {
    let WriterChoice { state, shard, .. } = *choice;
    let id = LeaseId::writer(shard);
    let (why, remedy) = match (state.holder(id), state.next_writer(shard)) {
        (_, Some(to)) if state.successor(id).is_none() => {
            (format!("node {to} has no complete copy yet"), advice!("see {}", Action::ShowShards))
        }
        (Some(holder), Some(to)) => (
            format!("node {holder} has to stop its engine and commit a last cut, before node {to} follows"),
            format!(
                "see the engine and the problems of node {holder}; a hand-over to that node ends the wait"
            )
            .into(),
        ),
        (Some(holder), None) if choice.has_to_go(holder) => {
            let why = choice.best().err()?;
            (format!("node {holder} has to give the lease up; {why}"), why.remedy(shard))
        }
        (None, _) | (_, None) => return None,
    };
    let what = format!("the hand-over of the writer lease waits: {why}");
    Some(Problem::advising(ProblemKind::HandOverWaits, what, remedy).in_shard(shard))
}

/// Returns the leases that no node can use. The leader of the cluster group judges those of the shards, and each
/// holder tells of the fences that it waits for.
pub(crate) fn vacancies(keeper: &DutyKeeper) -> Vec<Problem> {
    let machine = keeper.group.machine();
    let state = machine.borrow();
    let mut problems = untold_sections(keeper);
    let is_vacant =
        |kind: &&LeaseKind| state.duties().lease(**kind).is_on() && state.holder(**kind).is_none();
    let vacant: Vec<_> = LeaseKind::ALL.iter().filter(is_vacant).map(ToString::to_string).collect();
    if !vacant.is_empty() {
        let what = format!("no node holds the {} lease", vacant.join(" and the "));
        problems.push(Problem::advising(ProblemKind::LeaseVacant, what, plan(keeper.group.node())));
    }
    let mut add = |kind: LeaseKind, shard, why: &str, remedy: Advice| {
        let what = format!("the shard has no {kind}: {why}");
        problems.push(Problem::advising(ProblemKind::LeaseVacant, what, remedy).in_shard(shard));
    };
    // A shard has one problem of a kind, and the last one counts. That should be the writer's.
    for id in unfenced(keeper).into_iter().rev() {
        let is_here = |shard: &ShardId| state.copy(keeper.group.node(), *shard).is_some();
        if let Some(shard) = id.shard.filter(is_here) {
            let why = "this node has the lease, and the shard has not learnt of that here yet";
            add(
                id.kind,
                shard,
                why,
                "the shard must be open here and have a majority; see its other problems".into(),
            );
        }
    }
    if keeper.group.watermarks().role == GroupRole::Leader {
        let verdicts = keeper.verdicts.borrow();
        let offers = keeper.offers.borrow();
        let answers = |node: NodeId| {
            !verdicts.iter().any(|one| one.node == node.0 && one.health > Health::Healthy as u8)
        };
        for (id, shard) in shown_leases(&state).into_iter().rev() {
            // Nothing waits for the lease of a directory that no engine has used yet.
            let is_unused = || {
                state.cut_shard(id).is_some()
                    && choice(keeper, &state, shard, &offers).best() == Err(NoWriter::Unused)
            };
            if let Some((why, remedy)) = vacancy(&state, id, shard, &offers, &answers)
                && !is_unused()
            {
                add(id.kind, shard, &why, remedy);
            }
        }
        problems.extend(
            state.cut_shards().filter_map(|shard| waiting_hand_over(&choice(keeper, &state, shard, &offers))),
        );
    }
    problems
}
