//! Answers the requests about placement: changes of the rules, reports, and the progress of moves.

use std::rc::Rc;

use super::leaders::tell_chosen;
use super::pins::set_pin;
use super::progress::commit_progress;
use super::question::answer;
use super::report::report;
use super::vacate::wait_for_copies;
use crate::cluster::{ClusterState, CommandV6, Level, Outcome, PlacementRules, Refusal};
use crate::ids::{LogIndex, Nanos};
use crate::node::control::cluster_group::ClusterSeat;
use crate::node::control::cluster_rpc::NoOutcome;
use crate::node::control::level::reach_level;
use crate::node::control::membership::change_members::remove_member;
use crate::node::control::question::propose_v6;
use crate::node::state::core_node::CoreNode;
use crate::node::state::request::PlacementRequest;
use crate::raft::Group;
use crate::types::duties::DutyError;
use crate::types::placement::PlacementChange;
use crate::uring::{Core, deadline};

/// Answers a request about placement on the core of the cluster group.
pub(crate) async fn answer_placement(node: Rc<CoreNode>, request: PlacementRequest) {
    let Some(seat) = &node.cluster else { return };
    match request {
        PlacementRequest::Change(change, within, replier) => {
            let until = Core::current().now().plus(within);
            replier.answer(Box::pin(set_rules(seat, change, until)).await);
        }
        PlacementRequest::Report(change, replier) => replier.answer(Ok(report(&node, change))),
        PlacementRequest::Pin(pin, is_pinned, within, replier) => {
            let until = Core::current().now().plus(within);
            replier.answer(Box::pin(set_pin(seat, pin, is_pinned, until)).await);
        }
        PlacementRequest::Question(question, replier) => {
            replier.answer(Box::pin(answer(&node, question)).await)
        }
        PlacementRequest::Chosen(shard, leader) => {
            Box::pin(tell_chosen(&node, seat.group(), shard, leader)).await
        }
        PlacementRequest::WaitForCopies(within, replier) => {
            replier.answer(Box::pin(wait_for_copies(&node, Core::current().now().plus(within))).await);
        }
        PlacementRequest::Remove(leaving, options, within, replier) => {
            replier.answer(Box::pin(remove_member(&node, (leaving, options), within)).await);
        }
        PlacementRequest::Progress(changes) => commit_progress(seat.group(), changes).await,
    }
}

pub(crate) fn changed(rules: PlacementRules, change: PlacementChange) -> PlacementRules {
    PlacementRules {
        copies: change.copies.unwrap_or(rules.copies),
        moves: change.moves.unwrap_or(rules.moves),
        is_held: change.held.unwrap_or(rules.is_held),
        replace_after: change.replace_after_seconds.unwrap_or(rules.replace_after),
    }
}

async fn set_rules(seat: &ClusterSeat, change: PlacementChange, until: Nanos) -> Result<(), DutyError> {
    reach_level(seat, Level::PLACEMENT, until).await?;
    let group = seat.group();
    loop {
        let (rules, seen) = group.machine().borrow().placements().rules();
        let command = CommandV6::SetRules { rules: changed(rules, change), seen };
        return match propose_v6(group, &command, until).await {
            Ok(Outcome::Applied | Outcome::Unchanged) => Ok(()),
            Ok(Outcome::Refused(Refusal::Stale { changed })) => {
                applied(group, changed, until).await?;
                continue;
            }
            Ok(Outcome::Refused(why)) => Err(DutyError::Refused { why: why.to_string() }),
            Err(none) => Err(no_outcome(none)),
        };
    }
}

pub(super) fn no_outcome(none: NoOutcome) -> DutyError {
    match none {
        NoOutcome::NoLeader { last } => DutyError::NoLeader { last },
        NoOutcome::Unknown => DutyError::OutcomeUnknown,
        NoOutcome::Stopped => DutyError::Stopped,
    }
}

async fn applied(group: &Group<ClusterState>, index: LogIndex, until: Nanos) -> Result<(), DutyError> {
    let is_applied = || (group.machine().borrow().applied() >= index).then_some(());
    deadline(until, group.changed().until(is_applied)).await.map_err(|_| DutyError::OutcomeUnknown)
}
