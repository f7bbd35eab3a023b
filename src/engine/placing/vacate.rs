//! Lets other nodes take the copies of a node that is about to be removed.

use std::collections::BTreeSet;

use crate::cluster::{ClusterState, ReplicaState, Role};
use crate::ids::{Nanos, NodeId};
use crate::uring::{Core, deadline};

use crate::engine::duties::{change_duties, check_member};
use crate::engine::node::core_node::CoreNode;
use crate::engine::types::duties::{DutyChange, DutyError, PlanChange};
use crate::engine::types::members::MemberError;

/// Time in which a node has to answer. The copies of a node that does not answer are lost already.
const CHECK_TIMEOUT: Nanos = Nanos::from_secs(2);

/// Waits until no shard has a copy on a node any more, so that its removal leaves no shard with fewer copies than
/// planned. Returns at once if every node holds every shard, or if the node does not answer.
pub(in crate::engine) async fn vacate(
    node: &CoreNode,
    leaving: NodeId,
    until: Nanos,
) -> Result<(), MemberError> {
    let Some(seat) = &node.cluster else { return Err(MemberError::Stopped) };
    let group = seat.group();
    let held = || copies_on(&group.machine().borrow(), leaving);
    if held() == 0 || !check_member(node, leaving, CHECK_TIMEOUT).await {
        return Ok(());
    }
    let (rules, others) = {
        let machine = group.machine();
        let state = machine.borrow();
        (state.placements().rules().0, takers(&state, leaving).len())
    };
    if rules.is_held {
        let why =
            "the node has copies of shards, and moves are held; run `ringway cluster replicas --hold false`";
        return Err(MemberError::Refused { why: why.to_owned() });
    }
    let copies = rules.copies as usize;
    if others < copies {
        let why = format!(
            "each shard has {copies} copies, and {others} nodes would be left for them; add a node first, or lower \
             the number with `ringway cluster replicas`"
        );
        return Err(MemberError::Refused { why });
    }
    for change in [PlanChange::Drained(true), PlanChange::Priority(0)] {
        let planned =
            change_duties(node, DutyChange::Plan(leaving, change), until.since(Core::current().now()));
        Box::pin(planned).await.map_err(member_error)?;
    }
    let is_vacated = || (held() == 0).then_some(());
    let vacated = deadline(until, group.changed().until(is_vacated)).await;
    vacated.map_err(|_| MemberError::HoldsShards { node: leaving, shards: held() })
}

/// Returns the number of shards with a copy on the node that counts.
fn copies_on(state: &ClusterState, node: NodeId) -> usize {
    if state.placements().rules().0.copies == 0 {
        return 0;
    }
    let counts = |state: ReplicaState| matches!(state, ReplicaState::Copying | ReplicaState::Present);
    let shards = state.placements().shards().values();
    shards.filter(|replicas| replicas.get(&node).is_some_and(|replica| counts(replica.state))).count()
}

/// Returns the other nodes that may take copies.
fn takers(state: &ClusterState, leaving: NodeId) -> BTreeSet<NodeId> {
    let may_take = |id: &NodeId| *id != leaving && !state.duties().plan(*id).0.is_drained;
    let voting = state.nodes().filter(|node| node.record.role != Role::NonVoter);
    voting.map(|node| node.record.id).filter(may_take).collect()
}

fn member_error(error: DutyError) -> MemberError {
    match error {
        DutyError::NotFounded => MemberError::NotFounded,
        DutyError::NoLeader { last } => MemberError::NoLeader { last },
        DutyError::OutcomeUnknown => MemberError::OutcomeUnknown,
        DutyError::Stopped => MemberError::Stopped,
        DutyError::Busy => MemberError::Busy,
        DutyError::Unknown { node } => MemberError::Unknown { node },
        DutyError::LevelTooLow | DutyError::NoSuccessor | DutyError::Refused { .. } => {
            MemberError::Refused { why: error.to_string() }
        }
    }
}
