//! Commits the assignments of an operator, and keeps the assignments that this node has requested equal to its
//! configuration.

use crate::base::ids::{Nanos, NodeId, ShardId};
use crate::base::problems::{Problem, ProblemKind};
use crate::node::control::question::propose_v11;
use crate::node::state::control::Control;
use crate::node::state::gate;
use crate::raft::Group;
use crate::shard::types::duties::DutyError;
use crate::state::cluster::{AssignmentCommand, ClusterState, CommandV11, Outcome, Refusal};
use crate::uring::{Core, sleep};

/// Time-out of a request's commit, and of the wait until this node has applied an assignment.
const COMMIT_TIMEOUT: Nanos = Nanos::from_secs(2);
/// Pause after a request.
const RETRY: Nanos = Nanos::from_secs(1);

/// Sets or removes an operator's assignment.
pub(crate) async fn set_assignment(
    control: &Control,
    shard: ShardId,
    node: NodeId,
    is_assigned: bool,
    until: Nanos,
) -> Result<(), DutyError> {
    gate::pass(&control.group, until).await?;
    commit(&control.group, AssignmentCommand::Set { shard, node, is_assigned }, until).await
}

/// Requests and withdraws this node's assignments until the node stops.
pub(crate) async fn request_assignments(control: &Control) {
    let group = &control.group;
    let own = group.node();
    let reporter = control.parts.problems.reporter();
    let configured = &control.parts.assigned;
    let problem = |shard: &ShardId, why: &str, remedy: &str| {
        let message = format!("this node asks to keep the shard, and {why}");
        Problem::new(ProblemKind::PinWaits, message, remedy).in_shard(*shard)
    };
    while !control.is_stopping.get() {
        let applied = group.machine().borrow().applied();
        let (shards, is_due, waiting) = {
            let machine = group.machine();
            let state = machine.borrow();
            let is_unknown =
                |shard: &&ShardId| state.cluster().is_some() && shard.0 as usize >= state.shards().count();
            let unknown = configured.iter().filter(is_unknown);
            let waiting = Vec::from_iter(
                unknown.map(|shard| problem(shard, "it does not exist", "correct the number")),
            );
            let shards: Vec<ShardId> = state.shards().filter(|shard| configured.contains(shard)).collect();
            let requested = state
                .assignments()
                .iter()
                .filter(|assignment| assignment.node == own && assignment.is_requested);
            let differs = !requested.map(|assignment| assignment.shard).eq(shards.iter().copied());
            (shards, differs && state.is_lifted() && state.node(own).is_some(), waiting)
        };
        if !is_due {
            reporter.set(waiting);
            group.changed().until(|| (group.machine().borrow().applied() != applied).then_some(())).await;
            continue;
        }
        let command = AssignmentCommand::Request { node: own, shards };
        let until = Core::current().now().plus(COMMIT_TIMEOUT);
        if let Err(error) = Box::pin(commit(group, command, until)).await {
            let why = format!("the request has failed: {error}");
            reporter
                .set(configured.iter().map(|shard| problem(shard, &why, "the node asks again by itself")));
        }
        sleep(RETRY).await;
    }
}

/// Commits a change of the assignments, and waits a moment until this node has applied it.
async fn commit(
    group: &Group<ClusterState>,
    command: AssignmentCommand,
    until: Nanos,
) -> Result<(), DutyError> {
    match propose_v11(group, &CommandV11::Assignments(command), until).await? {
        Outcome::Applied | Outcome::Unchanged => {
            let _committed_anyway = group.read_barrier(COMMIT_TIMEOUT).await;
            Ok(())
        }
        Outcome::Refused(Refusal::Unfit { node, .. }) => Err(DutyError::Unknown { node }),
        Outcome::Refused(Refusal::ShardCount { shards }) => {
            Err(refused(&format!("there is no shard {shards}")))
        }
        Outcome::Refused(why) => Err(refused(&why.to_string())),
    }
}

fn refused(why: &str) -> DutyError {
    DutyError::Refused { why: why.to_owned() }
}
