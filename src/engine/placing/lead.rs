//! Work of the leader of the cluster group: it commits the changes of replicas that are due.

use std::sync::Arc;

use crate::cluster::{ClusterState, CommandV6, Level, PlacementRules};
use crate::ids::{LogIndex, Nanos};
use crate::raft::{CommandFormat, Group, GroupRole};
use crate::uring::{Core, sleep};

use super::away::away;
use crate::engine::duties::{DutyBoard, commit_as};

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
pub(in crate::engine) async fn lead_placement(group: Group<ClusterState>, board: Arc<DutyBoard>) {
    let (mut begun, mut settled) = (None, None);
    loop {
        sleep(LOOK_INTERVAL).await;
        set_first_rules(&group, board.first_copies()).await;
        match group.watermarks().role {
            GroupRole::Stopped => return,
            GroupRole::Leader if group.machine().borrow().placements().is_in_use() => {}
            GroupRole::Learner | GroupRole::Follower | GroupRole::Candidate | GroupRole::Leader => {
                (begun, settled) = (None, None);
                continue;
            }
        }
        let away = away(&group, *begun.get_or_insert(Core::current().now()), false);
        let seen = (group.machine().borrow().applied(), away);
        if settled.as_ref() == Some(&seen) {
            continue;
        }
        let mut plan = group.machine().borrow().plan_moves(&seen.1);
        board.defer_leaving(&group.machine().borrow(), &mut plan.changes);
        if plan.changes.is_empty() {
            settled = Some(seen);
            continue;
        }
        for changes in plan.changes.chunks(CHANGES_MAX) {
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
