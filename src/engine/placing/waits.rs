//! Problems of the placement: shards whose copies are not where the rules want them, and a removal that has begun.

use crate::cluster::Wait;
use crate::problems::{Problem, ProblemKind};
use crate::raft::GroupRole;

use super::report::silent;
use crate::engine::node::core_node::CoreNode;

/// Returns the shards that wait for a move. Only the cluster group's leader has these problems.
pub(in crate::engine) fn placement_problems(node: &CoreNode) -> Vec<Problem> {
    let leads = node.cluster.as_ref().filter(|seat| seat.group().watermarks().role == GroupRole::Leader);
    let Some(seat) = leads else { return Vec::new() };
    let machine = seat.group().machine();
    let state = machine.borrow();
    if !state.placements().is_in_use() {
        return Vec::new();
    }
    let away = silent(node, state.placements().rules().0.replace_after);
    let waits = state.plan_moves(&away).waits.into_iter().map(|(shard, wait)| {
        let remedy = match wait {
            Wait::Held => "let the moves go on with `ringway cluster replicas --hold false`",
            Wait::NoNode => "add a node, or lower the number of copies with `ringway cluster replicas`",
            Wait::Turn | Wait::Away(_) | Wait::Copying(_) | Wait::Leaving(_) | Wait::Deleting(_) => {
                "`ringway cluster shards` shows the moves, and `ringway cluster` the problems of their nodes"
            }
        };
        let what = format!("the copies are not where the rules want them: {wait}");
        Problem::new(ProblemKind::PlacementWaits, what, remedy).in_shard(shard)
    });
    waits.collect()
}

/// Returns the problem of a node whose removal has begun. It lasts until that is completed or cancelled.
pub(in crate::engine) fn removal_problem(node: &CoreNode) -> Option<Problem> {
    node.admission.placement()?.departing.contains_key(&node.parts.config.node).then(|| {
        let message = "the removal of this node has begun; it takes no changes of the shards that it gives up";
        let remedy = "`ringway cluster leave` completes the removal, and shows what it waits for; `ringway drain \
                      --undo` cancels it";
        Problem::new(ProblemKind::BeingRemoved, message, remedy)
    })
}
