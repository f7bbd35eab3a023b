//! Work of the leader of the cluster group: it commits the changes of replicas that are due.

use std::rc::Rc;

use super::away::{away, silent};
use super::change::set_first_rules;
use crate::cluster::{ClusterState, CommandV6, Conditions, Level};
use crate::ids::Nanos;
use crate::node::control::question::commit_as;
use crate::node::state::core_parts::CoreParts;
use crate::node::state::placing_board::PlacingBoard;
use crate::raft::{CommandFormat, Group, GroupRole};
use crate::uring::{Core, sleep};

/// Interval between two looks at the replicas.
const LOOK_INTERVAL: Nanos = Nanos::from_millis(250);
/// Largest number of changes in one log entry.
const CHANGES_MAX: usize = 512;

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
        let is_early = surveyed.is_none() && group.machine().borrow().level() >= Level::SHARDS;
        let conditions = Conditions { away, silent, ..surveyed.unwrap_or_default() };
        board.set_conditions(conditions.clone());
        if is_early {
            continue;
        }
        let mut due = board.plan(&group.machine().borrow(), &conditions).changes.clone();
        board.defer_leaving(&group.machine().borrow(), &conditions, &mut due);
        for changes in due.chunks(CHANGES_MAX) {
            for change in changes {
                let (shard, node, reason) = (change.shard, change.node, change.reason);
                tracing::info!(%shard, %node, %reason, to = ?change.to, "a replica is to change");
            }
            let command = CommandV6::Change { changes: changes.to_vec() }.encode();
            let attempt = commit_as(&group, CommandFormat::V6, &command).await;
            tracing::debug!(?attempt, "changes of replicas were proposed");
        }
    }
}
