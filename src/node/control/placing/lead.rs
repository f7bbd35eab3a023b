//! Work of the leader of the cluster group: it commits the changes of replicas that are due.

use std::sync::Arc;

use super::away::{away, silent};
use crate::cluster::{ClusterState, CommandV6, Conditions, Level, PlacementRules};
use crate::ids::{LogIndex, Nanos};
use crate::node::control::question::commit_as;
use crate::node::state::duty_board::DutyBoard;
use crate::raft::{CommandFormat, Group, GroupRole};
use crate::uring::{Core, sleep};

/// Interval between two looks at the replicas.
const LOOK_INTERVAL: Nanos = Nanos::from_millis(250);
/// Largest number of changes in one log entry.
const CHANGES_MAX: usize = 512;

/// Gives a cluster the configured number of copies, unless somebody has ever set one. The level of placement implies
/// that the shards' groups are founded.
async fn set_first_rules(group: &Group<ClusterState>, copies: u32) {
    let is_due = copies > 0 && group.watermarks().role == GroupRole::Leader && {
        let machine = group.machine();
        let state = machine.borrow();
        state.level() >= Level::PLACEMENT && state.placements().rules().1 == LogIndex(0)
    };
    if is_due {
        let rules = PlacementRules { copies, ..PlacementRules::default() };
        let command = CommandV6::SetRules { rules, seen: LogIndex(0) }.encode();
        let attempt = commit_as(group, (CommandFormat::V6, &command)).await;
        tracing::info!(copies, ?attempt, "the cluster gets its number of copies");
    }
}

/// Plans and commits changes of replicas while this node leads, until the group stops.
pub(crate) async fn lead_placement(group: Group<ClusterState>, board: Arc<DutyBoard>) {
    let mut begun = None;
    loop {
        sleep(LOOK_INTERVAL).await;
        set_first_rules(&group, board.first_copies()).await;
        match group.watermarks().role {
            GroupRole::Stopped => return,
            GroupRole::Leader if group.machine().borrow().placements().is_in_use() => {}
            GroupRole::Learner | GroupRole::Follower | GroupRole::Candidate | GroupRole::Leader => {
                begun = None;
                continue;
            }
        }
        let begun = *begun.get_or_insert(Core::current().now());
        let Some(silent) = silent(&group, begun, board.health_rules().unhealthy_after) else { continue };
        let away = away(&group, begun, false).into_iter().collect();
        let surveyed = board.placing.surveyed();
        // Before the first survey, a node with a full disk would look like the best target.
        let is_early = surveyed.is_none() && group.machine().borrow().level() >= Level::SHARDS;
        let conditions = Conditions { away, silent, ..surveyed.unwrap_or_default() };
        board.placing.set_conditions(conditions.clone());
        if is_early {
            continue;
        }
        let mut due = board.placing.plan(&group.machine().borrow(), &conditions).changes.clone();
        board.defer_leaving(&group.machine().borrow(), &conditions, &mut due);
        for changes in due.chunks(CHANGES_MAX) {
            for change in changes {
                let (shard, node, reason) = (change.shard, change.node, change.reason);
                tracing::info!(%shard, %node, %reason, to = ?change.to, "a replica is to change");
            }
            let command = CommandV6::Change { changes: changes.to_vec() }.encode();
            let attempt = commit_as(&group, (CommandFormat::V6, &command)).await;
            tracing::debug!(?attempt, "changes of replicas were proposed");
        }
    }
}
