//! Raises the cluster's level (D21): asks the members what their builds can do, has them promise a higher level, and
//! commits it.

use super::cluster_rpc::NoOutcome;
use crate::base::ids::{Nanos, NodeId};
use crate::node::state::admission::OLDER_VERSION;
use crate::node::state::control::Control;
use crate::node::state::level_keeper::{ANSWER_TIMEOUT, Survey};
use crate::raft::{CallError, Group, Member, MemberLevel};
use crate::shard::types::members::{LevelError, LowMember};
use crate::state::cluster::{ClusterState, CommandV2, Level, Outcome, Refusal};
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
        match commit_level(control, level, &due, until).await {
            Ok(_) => return Ok(level.0),
            Err(None) if Core::current().now() < until => sleep(RETRY).await,
            Err(None | Some(NoOutcome::Unknown)) => return Err(LevelError::OutcomeUnknown),
            Err(Some(NoOutcome::NoLeader { last })) => return Err(LevelError::NoLeader { last }),
            Err(Some(NoOutcome::Stopped)) => return Err(LevelError::Stopped),
        }
    }
}

/// Has the leader commit a level. Returns whether the level has risen by this entry. The error is `None` if the members
/// have changed since the survey.
pub(crate) async fn commit_level(
    control: &Control,
    level: Level,
    due: &Survey,
    until: Nanos,
) -> Result<bool, Option<NoOutcome>> {
    let command = CommandV2::RaiseLevel { level: level.0, seen: due.seen };
    match super::cluster_rpc::propose_v2(control, command, until).await? {
        Outcome::Applied => Ok(true),
        Outcome::Unchanged => Ok(false),
        Outcome::Refused(Refusal::Stale { .. }) => Err(None),
        Outcome::Refused(_) => Err(Some(NoOutcome::Unknown)),
    }
}

/// Checks that a node with a root that the cluster does not know can take part at the cluster's level, and has it
/// promise that level. The handshake does not tell the last release from the ones before it.
pub(super) async fn check_newcomer(
    group: &Group<ClusterState>,
    node: NodeId,
    member: &Member,
) -> Result<(), Unfit> {
    let ask = async |promise| {
        let answer = group.level_of(node, member, promise, ANSWER_TIMEOUT).await;
        answer.map_err(Unfit::Unanswered)
    };
    let level = group.machine().borrow().level();
    match ask(Level::FIRST).await? {
        MemberLevel { supported, .. } if supported >= level => ask(level).await.map(drop),
        MemberLevel { obstacle, .. } => Err(obstacle.map_or(Unfit::Older, Unfit::Hindered)),
    }
}

/// Reason for which a node has not promised the cluster's level.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unfit {
    #[error("it {OLDER_VERSION}")]
    Older,
    #[error("{0}")]
    Hindered(String),
    #[error("{0}")]
    Unanswered(CallError),
}
