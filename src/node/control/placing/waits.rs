//! Problems of the placement: shards whose copies are not where the rules want them, and a removal that has begun.

use super::report::conditions;
use crate::base::ids::{NodeId, ShardId};
use crate::base::problems::{Problem, ProblemKind};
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
            let remedy = format!(
                "start the shard's nodes; if a majority of them is lost for good, run `ringway cluster recover \
                 --shard {shard}`"
            );
            return Problem::new(ProblemKind::NoMajority, wait.to_string(), remedy).in_shard(shard);
        }
        Wait::Held => "let the moves go on with `ringway cluster replicas --hold false`",
        Wait::NoNode => &format!(
            "add a node, or lower the number of copies with `ringway cluster replicas {}`",
            state.replicas(shard).filter(|node| node.record.role != Role::NonVoter).count().max(1)
        ),
        Wait::Away(node) => {
            &format!("start that node; if it is gone for good, run `ringway members remove --node {node}`")
        }
        Wait::Stalled(..) => {
            "`ringway cluster` shows the problems of that node; the move goes on when they end"
        }
        Wait::Turn | Wait::Copying(_) | Wait::Spare(_) | Wait::Leaving(_) | Wait::Deleting(_) => {
            "`ringway cluster shards` shows the moves, and `ringway cluster` the problems of their nodes"
        }
    };
    let what = format!("the copies are not where the rules want them: {wait}");
    Problem::new(ProblemKind::PlacementWaits, what, remedy).in_shard(shard)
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
            &format!("raise the number of copies with `ringway cluster replicas {more}`")
        }
        AssignmentObstacle::Replaced | AssignmentObstacle::Silent => "start the node",
        AssignmentObstacle::DiskFull => "free some space on the node",
        AssignmentObstacle::Drained => "complete the node's removal, or run `ringway drain --undo` there",
        AssignmentObstacle::Excluded => "change the node's plan",
        AssignmentObstacle::SharesZone => {
            &format!("correct the zones, as with `ringway cluster plan --node {node} --zone ZONE`")
        }
    };
    let remedy = format!(
        "{remedy}, or remove the pin: `ringway cluster unpin --shard N --node {node}`, or the node's `[register.N]`"
    );
    Problem::new(ProblemKind::PinWaits, obstacle.to_string(), remedy).in_shard(shard).of_node(node)
}

/// Returns the problem of a node whose removal has begun. It lasts until that is completed or cancelled.
pub(crate) fn removal_problem(control: &Control) -> Option<Problem> {
    control.admission.placement()?.departing.contains_key(&control.parts.config.node).then(|| {
        let message = "the removal of this node has begun; it takes no changes of the shards that it gives up";
        let remedy = "`ringway cluster leave` completes the removal, and shows what it waits for; `ringway drain \
                      --undo` cancels it";
        Problem::new(ProblemKind::BeingRemoved, message, remedy)
    })
}
