//! Changes the rules of placement.

use crate::cluster::{ClusterState, CommandV6, Level, Outcome, PlacementRules, Refusal};
use crate::ids::{LogIndex, Nanos};
use crate::node::control::cluster_rpc::NoOutcome;
use crate::node::control::level::reach_level;
use crate::node::control::question::propose_v6;
use crate::node::state::control::Control;
use crate::raft::Group;
use crate::types::duties::DutyError;
use crate::types::placement::PlacementChange;
use crate::uring::deadline;

pub(crate) fn changed(rules: PlacementRules, change: PlacementChange) -> PlacementRules {
    PlacementRules {
        copies: change.copies.unwrap_or(rules.copies),
        moves: change.moves.unwrap_or(rules.moves),
        is_held: change.held.unwrap_or(rules.is_held),
        replace_after: change.replace_after_seconds.unwrap_or(rules.replace_after),
    }
}

pub(crate) async fn set_rules(
    control: &Control,
    change: PlacementChange,
    until: Nanos,
) -> Result<(), DutyError> {
    reach_level(control, Level::PLACEMENT, until).await?;
    let group = &control.group;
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
