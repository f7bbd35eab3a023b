//! Changes the rules of placement.
//!
//! A cluster that has never had rules gets its *first rules* from the leader's configuration, a moment after its
//! lift. An operator's change may come earlier. It is then made to the configured number of copies.

use std::cell::Cell;

use crate::base::ids::{LogIndex, Nanos};
use crate::node::control::question::{commit_as, commit_current};
use crate::node::state::control::Control;
use crate::node::state::gate;
use crate::raft::{CommandFormat, Group};
use crate::shard::replica::Attempt;
use crate::shard::types::duties::DutyError;
use crate::shard::types::placement::PlacementChange;
use crate::state::cluster::{ClusterState, CommandV6, PlacementRules};
use crate::uring::Core;

/// Log index of the latest change of the rules, in a cluster that has never had any.
const NEVER: LogIndex = LogIndex(0);

/// Commits the first rules with the configured number of copies, if they are due. Returns false if they still are,
/// because this node does not lead or the commit has failed. The lift implies that the shards' groups are founded.
pub(crate) async fn set_first_rules(group: &Group<ClusterState>, copies: u32) -> bool {
    let is_due = copies > 0 && {
        let machine = group.machine();
        let state = machine.borrow();
        state.is_lifted() && state.placements().rules().1 == NEVER
    };
    if !is_due {
        return true;
    }
    let rules = PlacementRules { copies, ..PlacementRules::default() };
    let command = CommandV6::SetRules { rules, seen: NEVER }.encode();
    let attempt = commit_as(group, CommandFormat::V6, &command).await;
    tracing::info!(copies, ?attempt, "the cluster gets its number of copies");
    matches!(attempt, Attempt::Applied(..))
}

/// Commits an operator's change of the rules.
pub(crate) async fn set_rules(
    control: &Control,
    change: PlacementChange,
    until: Nanos,
) -> Result<(), DutyError> {
    gate::pass(&control.group, until).await?;
    let unrecorded = CommandV6::SetRules { rules: PlacementRules::default(), seen: NEVER };
    let is_unrecorded = Cell::new(false);
    let asked = || {
        // The command that was sent decides. The first rules may be applied before its answer is read.
        let command = rules_command(control, change);
        is_unrecorded.set(command == unrecorded);
        command
    };
    commit_rules(control, &asked, until).await?;
    if change.copies.is_none() || !is_unrecorded.get() {
        return Ok(());
    }
    // "A copy on every node" equals the rules of a cluster without any, so the state has not recorded the choice. A
    // leader would replace it with its first rules. Two changes that cancel each other leave a record, and keep a time
    // that another operator sets meanwhile. After a crash between them, a silent node is replaced a second later.
    let usual = PlacementRules::default().replace_after;
    let rules = || control.group.state().placements().rules();
    let with =
        |replace_after_seconds| rules_command(control, PlacementChange { replace_after_seconds, ..change });
    commit_rules(control, &|| with((rules().1 == NEVER).then_some(usual + 1)), until).await?;
    commit_rules(control, &|| with((rules().0.replace_after == usual + 1).then_some(usual)), until).await?;
    // The caller's next report should not show the first of the two changes.
    let _committed_anyway = control.group.read_barrier(until.since(Core::current().now())).await;
    Ok(())
}

/// Returns the command that makes a change to the rules that this node knows.
pub(super) fn rules_command(control: &Control, change: PlacementChange) -> CommandV6 {
    let (rules, seen) = control.group.machine().borrow().placements().rules();
    let copies = if seen == NEVER { control.parts.first_copies } else { rules.copies };
    let rules = PlacementRules {
        copies: change.copies.unwrap_or(copies),
        moves: change.moves.unwrap_or(rules.moves),
        is_held: change.held.unwrap_or(rules.is_held),
        replace_after: change.replace_after_seconds.unwrap_or(rules.replace_after),
    };
    CommandV6::SetRules { rules, seen }
}

async fn commit_rules(
    control: &Control,
    make: &dyn Fn() -> CommandV6,
    until: Nanos,
) -> Result<(), DutyError> {
    commit_current(&control.group, &|| (CommandFormat::V6, make().encode()), until).await
}
