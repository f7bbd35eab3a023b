//! Raises the cluster's level (D21): asks the members what their builds can do, has them promise a higher level, and
//! commits it.

use super::cluster_rpc::NoOutcome;
use crate::base::ids::{Nanos, NodeId};
use crate::base::limits::FOUNDED_WITHIN;
use crate::node::state::control::Control;
use crate::node::state::level_keeper::{ANSWER_TIMEOUT, Survey};
use crate::raft::{GroupRole, Member, MemberLevel};
use crate::shard::types::duties::DutyError;
use crate::shard::types::members::{LevelError, LowMember};
use crate::state::cluster::{CommandV2, Level, Outcome, Refusal};
use crate::uring::{Core, sleep};

/// Pause before a change of the members is looked at again.
const RETRY: Nanos = Nanos::from_millis(50);

/// Raises the cluster's level to the highest one that every member supports, and returns it.
pub(crate) async fn raise_level(control: &Control, within: Nanos) -> Result<u32, LevelError> {
    let until = Core::current().now().plus(within);
    let group = &control.group;
    let keeper = &control.levels;
    loop {
        let Some(due) = Survey::of(group, &control.admission) else {
            let is_founded = group.machine().borrow().cluster().is_some();
            if !is_founded || Core::current().now() >= until {
                return Err(LevelError::NotFounded);
            }
            // A node that has just started does not know the shards' voters yet.
            sleep(RETRY).await;
            continue;
        };
        if due.agreed >= keeper.supported {
            return Ok(due.agreed.0);
        }
        let level = match keeper.prepare(group, &due).await {
            Ok(level) => level,
            Err(held) if held.is_old || Core::current().now() >= until => {
                let low = held.by.into_iter().map(|(node, why)| LowMember { node: node.0, why });
                return Err(LevelError::HeldBack { by: low.collect() });
            }
            Err(_) => {
                sleep(RETRY).await;
                continue;
            }
        };
        let command = CommandV2::RaiseLevel { level: level.0, seen: due.seen };
        match super::cluster_rpc::propose_v2(control, command, until).await {
            Ok(Outcome::Refused(Refusal::Stale { .. })) if Core::current().now() < until => {
                sleep(RETRY).await;
            }
            Ok(Outcome::Applied | Outcome::Unchanged) => return Ok(level.0),
            Ok(Outcome::Refused(_)) | Err(NoOutcome::Unknown) => return Err(LevelError::OutcomeUnknown),
            Err(NoOutcome::NoLeader { last }) => return Err(LevelError::NoLeader { last }),
            Err(NoOutcome::Stopped) => return Err(LevelError::Stopped),
        }
    }
}

/// Checks that the cluster has a level. Waits for the level of a cluster that was just founded.
pub(crate) async fn reach_level(control: &Control, level: Level, until: Nanos) -> Result<(), DutyError> {
    let group = &control.group;
    let now = || Core::current().now();
    let known = || group.machine().borrow().level();
    if group.members().is_empty() {
        return Err(DutyError::NotFounded);
    }
    // A node that has just started knows an earlier level, until a leader tells it what is committed.
    while known() < level && group.read_barrier(ANSWER_TIMEOUT).await.is_err() {
        if group.watermarks().role == GroupRole::Stopped {
            return Err(DutyError::Stopped);
        }
        if now() >= until {
            return Err(DutyError::NoLeader { last: group.leader() });
        }
        sleep(RETRY).await;
    }
    // Only the founder knows that the level is being raised.
    let soon = now().plus(FOUNDED_WITHIN);
    while known() == Level::FIRST && now() < until && (control.levels.is_raising.get() || now() < soon) {
        sleep(RETRY).await;
    }
    group.machine().borrow().cluster().ok_or(DutyError::NotFounded)?;
    if known() >= level { Ok(()) } else { Err(DutyError::LevelTooLow) }
}

/// Checks that a node that is about to join can take part at the cluster's level, and has it promise that level.
pub(super) async fn check_newcomer(control: &Control, node: NodeId, member: &Member) -> Result<(), String> {
    let level = control.group.machine().borrow().level();
    if level == Level::FIRST {
        return Ok(());
    }
    match control.group.level_of(node, member, level, ANSWER_TIMEOUT).await {
        Ok(MemberLevel { supported, obstacle, .. }) if supported < level => {
            Err(obstacle.unwrap_or_else(|| {
                format!("its build has level {supported} and the cluster {level}; upgrade it first")
            }))
        }
        Ok(_) => Ok(()),
        Err(error) => Err(error.to_string()),
    }
}
