//! Work of the leader of the cluster group: it finds the members that do not answer, and commits the changes of
//! replicas that are due.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::change::set_first_rules;
use crate::base::ids::{Nanos, NodeId};
use crate::node::control::question::commit_as;
use crate::node::state::core_parts::CoreParts;
use crate::node::state::placing_board::PlacingBoard;
use crate::raft::{CommandFormat, Group, GroupRole};
use crate::state::cluster::{ClusterState, CommandV6, Conditions};
use crate::uring::{Core, sleep};

/// Interval between two looks at the replicas.
const LOOK_INTERVAL: Nanos = Nanos::from_millis(250);
/// Largest number of changes in one log entry.
const CHANGES_MAX: usize = 512;
/// Silence after which a voter of the cluster group is replaced if the rules replace no copies.
const REPLACE_VOTER_AFTER: Nanos = Nanos::from_secs(600);
/// Time for which a new leader waits for the first answers of all members.
const GATHERS_FOR: Nanos = Nanos::from_secs(1);

/// Plans and commits changes of replicas while this node leads, until the group stops.
pub(crate) async fn lead_placement(
    group: Group<ClusterState>,
    parts: Rc<CoreParts>,
    board: Rc<PlacingBoard>,
) {
    let mut begun = None;
    loop {
        sleep(LOOK_INTERVAL).await;
        if group.watermarks().role == GroupRole::Leader {
            set_first_rules(&group, parts.first_copies).await;
        }
        match group.watermarks().role {
            GroupRole::Stopped => return,
            GroupRole::Leader if group.machine().borrow().placements().is_in_use() => {}
            GroupRole::Learner | GroupRole::Follower | GroupRole::Candidate | GroupRole::Leader => {
                begun = None;
                continue;
            }
        }
        let begun = *begun.get_or_insert(Core::current().now());
        let Some(silent) = silent(&group, begun, parts.health_rules.unhealthy_after) else { continue };
        let away = away(&group, begun, false).into_iter().collect();
        let surveyed = board.surveyed();
        // Before the first survey, a node with a full disk would look like the best target.
        let is_early = surveyed.is_none();
        let conditions = Conditions { away, silent, ..surveyed.unwrap_or_default() };
        board.set_conditions(conditions.clone());
        if is_early {
            continue;
        }
        let mut due = board.plan(&group.machine().borrow(), &conditions).changes.clone();
        board.defer_balance(&conditions, &mut due);
        board.defer_leaving(&group.machine().borrow(), &conditions, &mut due);
        for changes in due.chunks(CHANGES_MAX) {
            for change in changes {
                let shard = change.shard;
                let node = change.node;
                let reason = change.reason;
                tracing::info!(%shard, %node, %reason, to = ?change.to, "a replica is to change");
            }
            let command = CommandV6::Change { changes: changes.to_vec() }.encode();
            let attempt = commit_as(&group, CommandFormat::V6, &command).await;
            tracing::debug!(?attempt, "changes of replicas were proposed");
        }
    }
}

/// Returns the members that have not answered this leader for the time that the rules allow. `begun` is when it was
/// elected: silence counts anew for each leader. With `votes`, members that only lose their vote count too.
pub(crate) fn away(group: &Group<ClusterState>, begun: Nanos, votes: bool) -> BTreeSet<NodeId> {
    let seconds = group.machine().borrow().placements().rules().0.replace_after;
    let limit = match seconds {
        0 if votes => REPLACE_VOTER_AFTER,
        0 => return BTreeSet::new(),
        seconds => Nanos::from_secs(u64::from(seconds)),
    };
    let now = Core::current().now();
    let is_away = |last: Option<Nanos>| now.since(last.map_or(begun, |last| last.max(begun))) >= limit;
    let answered = group.answered().unwrap_or_default().into_iter();
    answered.filter(|(_, last)| is_away(*last)).map(|(node, _)| node).collect()
}

/// Returns the nodes that have never answered this leader, or not for this time. Returns `None` if this node does not
/// lead, or was elected too recently to know.
fn silent(group: &Group<ClusterState>, begun: Nanos, limit: Nanos) -> Option<Vec<NodeId>> {
    let answered = group.answered()?;
    let now = Core::current().now();
    let is_silent = |node: &NodeId| {
        *node != group.node()
            && answered.get(node).copied().flatten().is_none_or(|last| now.since(last) >= limit)
    };
    let machine = group.machine();
    let silent: Vec<NodeId> = machine.borrow().nodes().map(|node| node.record.id).filter(is_silent).collect();
    (silent.is_empty() || now.since(begun) >= GATHERS_FOR).then_some(silent)
}
