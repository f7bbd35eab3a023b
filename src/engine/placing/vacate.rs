//! Lets other nodes take the copies of a node that is about to be removed or stopped.

use crate::broken::{self, Broken};
use crate::cluster::{ClusterState, Command, Level, Node, Outcome, Refusal, Role};
use crate::ids::{LogIndex, Nanos, NodeId};
use crate::raft::Group;
use crate::shard::{CopyQuestion, Departure};
use crate::uring::{Core, deadline, sleep};

use super::survey::{Findings, SIGN_TIMEOUT, Survey};
use crate::engine::duties::change_duties;
use crate::engine::node::core_node::CoreNode;
use crate::engine::types::copies::{CopyReport, RemovalOptions};
use crate::engine::types::duties::{DutyChange, DutyError, PlanChange};
use crate::engine::types::members::MemberError;

/// Pause before a node or a leader that does not answer is asked again.
const RETRY: Nanos = Nanos::from_millis(250);
/// Time after which the removal of a dead node is refused if a shard has no majority without it.
const MAJORITY_PATIENCE: Nanos = Nanos::from_secs(5);

/// Waits until a node can be removed without leaving a file with too few good copies. Returns the files that are lost,
/// and with `accept_loss` those that the removal puts at risk.
pub(in crate::engine) async fn vacate(
    node: &CoreNode,
    (leaving, options): (NodeId, RemovalOptions),
    until: Nanos,
) -> Result<CopyReport, MemberError> {
    let Some(seat) = &node.cluster else { return Err(MemberError::Stopped) };
    let group = seat.group();
    catch_up(node, group, until).await?;
    if group.machine().borrow().node(leaving).is_none() || broken::is(Broken::CopiesUnasked) {
        return Ok(CopyReport { node: leaving.0, exact: true, ..CopyReport::default() });
    }
    let is_alive = options.expect_answer || answers(node, group, leaving).await;
    let moving = || if is_alive { group.machine().borrow().copies_to_move(leaving) } else { 0 };
    check(&group.machine().borrow(), leaving, moving() > 0 && !options.accept_loss)?;
    let mut question = CopyQuestion::new(leaving, if is_alive { Departure::Leave } else { Departure::Dead });
    question.accepts_loss = options.accept_loss;
    if is_alive {
        depart(node, group, leaving, until).await?;
        question.also_going = group.machine().borrow().departing().collect();
    }
    let begun = Core::current().now();
    let wait = if options.accept_loss { Some(Nanos(0)) } else { options.wait };
    let end = wait.map_or(until, |wait| until.min(begun.plus(wait)));
    let _either = deadline(end, group.changed().until(|| (moving() == 0).then_some(()))).await;
    let is_hopeless = |findings: &Findings| !is_alive && findings.values().any(|one| one.lacks_majority());
    let gives_up = |findings: &Findings| match is_hopeless(findings) && !options.accept_loss {
        true => Core::current().now() >= until.min(begun.plus(MAJORITY_PATIENCE)),
        false => Core::current().now() >= end,
    };
    let survey = Survey { node, group, question };
    let findings = survey.run(gives_up).await?;
    let is_hopeless = is_hopeless(&findings);
    let report = CopyReport { moving: moving() as u64, ..survey.report(findings) };
    match report.is_safe() || options.accept_loss {
        true => Ok(report),
        false if is_hopeless => Err(MemberError::MajorityNeeded(Box::new(report))),
        false => Err(MemberError::CopiesNeeded { report: Box::new(report), answers: is_alive }),
    }
}

/// Waits until every file of this node has a good copy on a node that is not drained. Returns the last report.
pub(super) async fn wait_for_copies(node: &CoreNode, until: Nanos) -> Result<CopyReport, MemberError> {
    let Some(seat) = &node.cluster else { return Err(MemberError::Stopped) };
    let (group, own) = (seat.group(), node.parts.config.node);
    let mut question = CopyQuestion::new(own, Departure::Drain);
    question.also_going = {
        let machine = group.machine();
        let state = machine.borrow();
        let drained =
            state.nodes().map(|node| node.record.id).filter(|id| state.duties().plan(*id).0.is_drained);
        // If all nodes are drained, the whole cluster is about to stop.
        drained.filter(|_| takers(&state, own) > 0).collect()
    };
    let survey = Survey { node, group, question };
    let findings = survey.run(|_| Core::current().now() >= until).await?;
    Ok(survey.report(findings))
}

/// Waits until this node has applied everything that the cluster had agreed on.
async fn catch_up(node: &CoreNode, group: &Group<ClusterState>, until: Nanos) -> Result<(), MemberError> {
    loop {
        let is_removed = {
            let machine = group.machine();
            let state = machine.borrow();
            state.cluster().ok_or(MemberError::NotFounded)?;
            state.node(node.parts.config.node).is_none()
        };
        if group.read_barrier(SIGN_TIMEOUT).await.is_ok() {
            return Ok(());
        }
        if node.is_stopping() {
            return Err(MemberError::Stopped);
        }
        // No leader answers a node that was removed. It knows enough to repeat its own removal.
        if is_removed {
            return Ok(());
        }
        if Core::current().now() >= until {
            return Err(MemberError::NoLeader { last: group.leader() });
        }
        sleep(RETRY).await;
    }
}

/// Returns whether a member gives a sign of life within `SIGN_TIMEOUT`.
async fn answers(node: &CoreNode, group: &Group<ClusterState>, member: NodeId) -> bool {
    if member == node.parts.config.node {
        return true;
    }
    let end = Core::current().now().plus(SIGN_TIMEOUT);
    while Core::current().now() < end {
        if let Some(known) = group.agreed_members().remove(&member)
            && group.answers((member, &known), SIGN_TIMEOUT).await
        {
            return true;
        }
        sleep(RETRY).await;
    }
    false
}

/// Checks that the removal can succeed, before the node stops taking changes. `moves` says whether its shards move to
/// other nodes first.
fn check(state: &ClusterState, leaving: NodeId, moves: bool) -> Result<(), MemberError> {
    let (rules, others) = (state.placements().rules().0, takers(state, leaving));
    if moves && rules.is_held {
        let why =
            "the node has copies of shards, and moves are held; run `ringway cluster replicas --hold false`";
        return Err(MemberError::Refused { why: why.to_owned() });
    }
    let copies = rules.copies as usize;
    if moves && others < copies {
        let why = format!(
            "each shard has {copies} copies, and {others} nodes would be left for them; add a node first, or lower \
             the number with `ringway cluster replicas`"
        );
        return Err(MemberError::Refused { why });
    }
    let (mut tried, next) = (state.clone(), LogIndex(state.applied().0 + 1));
    let removal = Command::RemoveNode { node: leaving, seen: state.nodes_changed() };
    let is_last = tried.apply(next, &removal.encode()).outcome == Outcome::Refused(Refusal::LastVoter);
    let departing: Vec<NodeId> = state.departing().chain([leaving]).collect();
    let stays = |node: &Node| node.record.role != Role::NonVoter && !departing.contains(&node.record.id);
    if (is_last && !moves) || !state.nodes().any(stays) { Err(MemberError::LastVoter) } else { Ok(()) }
}

/// Notes in the cluster that the node is about to be removed. It hands its leases and shards over, and then takes no
/// more changes.
async fn depart(
    node: &CoreNode,
    group: &Group<ClusterState>,
    leaving: NodeId,
    until: Nanos,
) -> Result<(), MemberError> {
    let (level, moves, is_noted) = {
        let machine = group.machine();
        let state = machine.borrow();
        (state.level(), state.copies_to_move(leaving) > 0, state.departing().any(|id| id == leaving))
    };
    let mut changes = Vec::new();
    changes.extend((level >= Level::DUTIES && !is_noted).then_some(DutyChange::Depart(leaving)));
    // A leader of an older build moves the shards of a drained node only if its priority is 0.
    changes.extend(
        (moves && level < Level::HOLDINGS).then_some(DutyChange::Plan(leaving, PlanChange::Priority(0))),
    );
    for change in changes {
        let planned = change_duties(node, change, until.since(Core::current().now()));
        Box::pin(planned).await.map_err(member_error)?;
    }
    Ok(())
}

/// Returns the number of other nodes that may take copies.
fn takers(state: &ClusterState, leaving: NodeId) -> usize {
    let may_take = |id: &NodeId| *id != leaving && !state.duties().plan(*id).0.is_drained;
    let voting = state.nodes().filter(|node| node.record.role != Role::NonVoter);
    voting.map(|node| node.record.id).filter(may_take).count()
}

pub(in crate::engine) fn member_error(error: DutyError) -> MemberError {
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
