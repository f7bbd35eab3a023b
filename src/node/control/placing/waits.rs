//! Problems of the placement: shards whose copies are not where the rules want them, and a removal that has begun.

use super::report::conditions;
use crate::base::ids::{NodeId, ShardId};
use crate::base::problems::{Action, Problem, ProblemKind, advice};
use crate::node::state::control::Control;
use crate::raft::GroupRole;
use crate::state::cluster::{AssignmentObstacle, ClusterState, Role, Wait};

/// Returns the shards that wait and the assignments that are not obeyed. Only the cluster group's leader has these
/// problems.
pub(crate) fn placement_problems(control: &Control) -> Vec<Problem> {
    if control.group.watermarks().role != GroupRole::Leader {
        return Vec::new();
    }
    let machine = control.group.machine();
    let state = machine.borrow();
    if !state.placements().is_in_use() {
        return Vec::new();
    }
    let plan = control.placing.plan(&state, &conditions(control, &state));
    let waits = plan.waits.iter().map(|(shard, wait)| wait_problem(*shard, wait, &state));
    waits
        .chain(
            plan.targets
                .obstacles
                .iter()
                .map(|&(shard, node, obstacle)| assignment_problem(shard, node, obstacle, &state)),
        )
        .collect()
}

fn wait_problem(shard: ShardId, wait: &Wait, state: &ClusterState) -> Problem {
    let remedy = match wait {
        Wait::NoMajority(_) => {
            let remedy = advice!(
                "start the shard's nodes; if a majority of them is lost for good, run {}",
                Action::RecoverShard(shard)
            );
            return Problem::advising(ProblemKind::NoMajority, wait.to_string(), remedy).in_shard(shard);
        }
        Wait::Held => advice!("let the moves go on with {}", Action::ResumeMoves),
        Wait::NoNode => {
            let voters = state.replicas(shard).filter(|node| node.record.role != Role::NonVoter).count();
            let lower = Action::SetCopies(voters.max(1) as u32);
            advice!("add a node, or lower the number of copies with {}", lower)
        }
        Wait::Away(node) => {
            advice!("start that node; if it is gone for good, run {}", Action::RemoveMember(*node))
        }
        Wait::Stalled(..) => {
            advice!("{} shows the problems of that node; the move goes on when they end", Action::ShowCluster)
        }
        Wait::Turn | Wait::Copying(_) | Wait::Spare(_) | Wait::Leaving(_) | Wait::Deleting(_) => advice!(
            "{} shows the moves, and {} the problems of their nodes",
            Action::ShowShards,
            Action::ShowCluster
        ),
    };
    let what = format!("the copies are not where the rules want them: {wait}");
    Problem::advising(ProblemKind::PlacementWaits, what, remedy).in_shard(shard)
}

fn assignment_problem(
    shard: ShardId,
    node: NodeId,
    obstacle: AssignmentObstacle,
    state: &ClusterState,
) -> Problem {
    let more = state.placements().rules().0.copies.saturating_add(1);
    let remedy = match obstacle {
        AssignmentObstacle::TooMany => {
            advice!("raise the number of copies with {}", Action::SetCopies(more))
        }
        AssignmentObstacle::Replaced | AssignmentObstacle::Silent => "start the node".into(),
        AssignmentObstacle::DiskFull => "free some space on the node".into(),
        AssignmentObstacle::Drained => {
            advice!("complete the node's removal, or run {} there", Action::UndoDrain)
        }
        AssignmentObstacle::Excluded => "change the node's plan".into(),
        AssignmentObstacle::SharesZone => {
            advice!("correct the zones, as with {}", Action::SetZone(node, "ZONE"))
        }
    };
    let remedy = advice!(
        "{}, or remove the pin: {}, or the node's `[register.N]`",
        remedy,
        Action::Unpin(shard, node)
    );
    Problem::advising(ProblemKind::PinWaits, obstacle.to_string(), remedy).in_shard(shard).of_node(node)
}

/// Returns the problem of a node whose removal has begun. It lasts until that is completed or cancelled.
pub(crate) fn removal_problem(control: &Control) -> Option<Problem> {
    control.admission.placement()?.departing.contains_key(&control.parts.config.node).then(|| {
        let message =
            "the removal of this node has begun; it takes no changes of the shards that it gives up";
        let remedy = advice!(
            "{} completes the removal, and shows what it waits for; {} cancels it",
            Action::Leave,
            Action::UndoDrain
        );
        Problem::advising(ProblemKind::BeingRemoved, message, remedy)
    })
}
