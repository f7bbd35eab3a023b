//! Lets other nodes take the copies of a node that is about to be removed or stopped.

use super::survey::{Findings, SIGN_TIMEOUT, Survey};
use crate::base::broken::{self, Broken};
use crate::base::ids::{LogIndex, Nanos, NodeId};
use crate::base::problems::{Action, Tools, advice};
use crate::node::control::duties::change::change_duties;
use crate::node::control::duties::report::report_cluster;
use crate::node::state::control::Control;
use crate::raft::Group;
use crate::shard::types::copies::{CopyReport, RemovalOptions};
use crate::shard::types::duties::{DutyChange, DutyError};
use crate::shard::types::members::MemberError;
use crate::shard::{CopyQuestion, Departure};
use crate::state::cluster::{ClusterState, Command, Node, Outcome, Refusal, Role};
use crate::uring::{Core, deadline, sleep};

/// Pause before a node or a leader that does not answer is asked again.
const RETRY: Nanos = Nanos::from_millis(250);
/// Time after which the removal of a dead node is refused if a shard has no majority without it.
const MAJORITY_PATIENCE: Nanos = Nanos::from_secs(5);

/// Waits until a node can be removed without leaving a file with too few good copies. Returns the files that are lost,
/// and with `accept_loss` those that the removal puts at risk.
///
/// A node that does not answer may only be restarting, or be cut off from this one. It may take changes meanwhile, so
/// it is asked again until the cluster takes it for dead.
pub(crate) async fn vacate(
    control: &Control,
    leaving: NodeId,
    options: RemovalOptions,
    until: Nanos,
) -> Result<CopyReport, MemberError> {
    let end = options.wait.map_or(until, |wait| until.min(Core::current().now().plus(wait)));
    loop {
        let (mut report, is_silent) = Box::pin(ask_shards(control, leaving, options, until)).await?;
        let is_doubted = is_silent && !options.accept_loss;
        if !is_doubted || Box::pin(is_dead(control, leaving)).await {
            return Ok(report);
        }
        if Core::current().now() >= end {
            report.waits.push(format!("node {leaving} does not answer, and does not count as dead yet"));
            report.at_risk = std::mem::take(&mut report.lost);
            report.more_at_risk = std::mem::take(&mut report.more_lost);
            return Err(MemberError::CopiesNeeded { report: Box::new(report), answers: false });
        }
    }
}

/// Returns whether the cluster's leader takes a member for dead.
async fn is_dead(control: &Control, member: NodeId) -> bool {
    let report = report_cluster(control).await;
    report.members.iter().any(|one| one.node == member.0 && one.state == "dead")
}

/// Asks the shards until they can do without a node. Also returns whether the node was judged as one that is silent.
async fn ask_shards(
    control: &Control,
    leaving: NodeId,
    options: RemovalOptions,
    until: Nanos,
) -> Result<(CopyReport, bool), MemberError> {
    let group = &control.group;
    catch_up(control, until).await?;
    if group.machine().borrow().node(leaving).is_none() || broken::is(Broken::CopiesUnasked) {
        return Ok((CopyReport { node: leaving.0, exact: true, ..CopyReport::default() }, false));
    }
    let is_alive = options.expect_answer || answers(control, leaving).await;
    let moving = || if is_alive { group.machine().borrow().copies_to_move(leaving) } else { 0 };
    let tools = control.parts.problems.tools();
    check(&group.machine().borrow(), leaving, moving() > 0 && !options.accept_loss, tools)?;
    if is_alive && !options.accept_loss {
        check_sections(&group.machine().borrow(), leaving)?;
        Box::pin(check_writers(control, leaving)).await?;
    }
    let writing = || if is_alive { group.machine().borrow().cut_by(leaving).count() } else { 0 };
    let mut question = CopyQuestion::new(leaving, if is_alive { Departure::Leave } else { Departure::Dead });
    question.accepts_loss = options.accept_loss;
    if is_alive {
        depart(control, leaving, until).await?;
        // Of two removals that overlap, the later one has to know of the earlier one.
        catch_up(control, until).await?;
        question.also_going = going(group);
    }
    let begun = Core::current().now();
    let wait = if options.accept_loss { Some(Nanos(0)) } else { options.wait };
    let end = wait.map_or(until, |wait| until.min(begun.plus(wait)));
    let _either = deadline(end, group.changed().until(|| (moving() + writing() == 0).then_some(()))).await;
    let is_hopeless = |findings: &Findings| !is_alive && findings.values().any(|one| one.lacks_majority());
    let gives_up = |findings: &Findings| match is_hopeless(findings) && !options.accept_loss {
        true => Core::current().now() >= until.min(begun.plus(MAJORITY_PATIENCE)),
        false => Core::current().now() >= end,
    };
    let survey = Survey { control, question };
    let findings = survey.run(gives_up).await?;
    let is_hopeless = is_hopeless(&findings);
    let mut report = CopyReport { moving: moving() as u64, ..survey.report(findings) };
    if writing() > 0 {
        report.waits.push(format!("node {leaving} has to commit a last cut, and hand its writer lease over"));
    }
    match report.is_safe() || options.accept_loss {
        true => Ok((report, !is_alive)),
        false if is_hopeless => Err(MemberError::MajorityNeeded(Box::new(report))),
        false => Err(MemberError::CopiesNeeded { report: Box::new(report), answers: is_alive }),
    }
}

/// Returns the nodes that are about to be removed, and those that were removed and may still be members of a group.
fn going(group: &Group<ClusterState>) -> Vec<NodeId> {
    let members = group.agreed_members();
    let machine = group.machine();
    let state = machine.borrow();
    members.into_keys().filter(|id| state.node(*id).is_none()).chain(state.departing()).collect()
}

/// Waits until every file of this node has a good copy on a node that is not drained. Returns the last report.
pub(crate) async fn wait_for_copies(control: &Control, until: Nanos) -> Result<CopyReport, MemberError> {
    let group = &control.group;
    let own = control.parts.config.node;
    let mut question = CopyQuestion::new(own, Departure::Drain);
    question.also_going = {
        let machine = group.machine();
        let state = machine.borrow();
        let drained =
            state.nodes().map(|node| node.record.id).filter(|id| state.duties().plan(*id).0.is_drained);
        // If all nodes are drained, the whole cluster is about to stop.
        drained.filter(|_| takers(&state, own) > 0).collect()
    };
    let survey = Survey { control, question };
    let findings = survey.run(|_| Core::current().now() >= until).await?;
    Ok(survey.report(findings))
}

/// Waits until this node has applied everything that the cluster had agreed on.
pub(crate) async fn catch_up(control: &Control, until: Nanos) -> Result<(), MemberError> {
    let group = &control.group;
    loop {
        let is_removed = {
            let machine = group.machine();
            let state = machine.borrow();
            state.cluster().ok_or(MemberError::NotFounded)?;
            state.node(control.parts.config.node).is_none()
        };
        if group.read_barrier(SIGN_TIMEOUT).await.is_ok() {
            return Ok(());
        }
        if control.is_stopping.get() {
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
async fn answers(control: &Control, member: NodeId) -> bool {
    let group = &control.group;
    if member == control.parts.config.node {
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
fn check(state: &ClusterState, leaving: NodeId, moves: bool, tools: Tools) -> Result<(), MemberError> {
    let rules = state.placements().rules().0;
    let others = takers(state, leaving);
    if moves && rules.is_held {
        let why = advice!("the node has copies of shards, and moves are held; run {}", Action::ResumeMoves);
        return Err(MemberError::Refused { why: why.text(tools) });
    }
    let copies = rules.copies as usize;
    if moves && others < copies {
        let why = advice!(
            "each shard has {copies} copies, and {others} nodes would be left for them; add a node first, or lower \
             the number with {}",
            Action::SetCopies(others.max(1) as u32)
        );
        return Err(MemberError::Refused { why: why.text(tools) });
    }
    let mut tried = state.clone();
    let next = LogIndex(state.applied().0 + 1);
    let removal = Command::RemoveNode { node: leaving, seen: state.nodes_changed() };
    let is_last = tried.apply(next, &removal.encode()).outcome == Outcome::Refused(Refusal::LastVoter);
    let departing: Vec<NodeId> = state.departing().chain([leaving]).collect();
    let stays = |node: &Node| node.record.role != Role::NonVoter && !departing.contains(&node.record.id);
    if (is_last && !moves) || !state.nodes().any(stays) { Err(MemberError::LastVoter) } else { Ok(()) }
}

/// Checks that each directory that the node writes has another node with a section.
fn check_sections(state: &ClusterState, leaving: NodeId) -> Result<(), MemberError> {
    let Some(shard) = state.cut_by(leaving).find(|shard| state.sections(*shard) == [leaving]) else {
        return Ok(());
    };
    let why = format!(
        "the node writes shard {shard}, and no other node has a section for it; give another node the section, or \
         start this one without it"
    );
    Err(MemberError::Refused { why })
}

/// Checks that no engine on the node appends to a growing file. It could not seal the file once the removal has begun.
async fn check_writers(control: &Control, leaving: NodeId) -> Result<(), MemberError> {
    if control.group.machine().borrow().departing().any(|id| id == leaving) {
        return Ok(());
    }
    let survey = Survey { control, question: CopyQuestion::new(leaving, Departure::Leave) };
    let report = survey.report(survey.run(|_| true).await?);
    let mut written = report.at_risk.iter().filter(|file| file.written);
    let Some(first) = written.next() else { return Ok(()) };
    let more = match written.count() {
        0 => String::new(),
        more => format!(", and to {more} more"),
    };
    let why = format!("{first}{more}; close or seal such files first, or accept the loss (`--accept-loss`)");
    Err(MemberError::Refused { why })
}

/// Notes in the cluster that the node is about to be removed. It hands its leases and shards over, and then takes no
/// more changes.
async fn depart(control: &Control, leaving: NodeId, until: Nanos) -> Result<(), MemberError> {
    if control.group.machine().borrow().departing().any(|id| id == leaving) {
        return Ok(());
    }
    let planned = change_duties(control, DutyChange::Depart(leaving), until.since(Core::current().now()));
    Box::pin(planned).await.map_err(member_error)
}

/// Returns the number of other nodes that may take copies.
fn takers(state: &ClusterState, leaving: NodeId) -> usize {
    let may_take = |id: &NodeId| *id != leaving && !state.duties().plan(*id).0.is_drained;
    let voting = state.nodes().filter(|node| node.record.role != Role::NonVoter);
    voting.map(|node| node.record.id).filter(may_take).count()
}

pub(crate) fn member_error(error: DutyError) -> MemberError {
    match error {
        DutyError::NotFounded => MemberError::NotFounded,
        DutyError::NoLeader { last } => MemberError::NoLeader { last },
        DutyError::OutcomeUnknown | DutyError::HandOverWaits => MemberError::OutcomeUnknown,
        DutyError::Stopped => MemberError::Stopped,
        DutyError::Busy => MemberError::Busy,
        DutyError::Unknown { node } => MemberError::Unknown { node },
        DutyError::LevelTooLow | DutyError::NoSuccessor | DutyError::Refused { .. } => {
            MemberError::Refused { why: error.to_string() }
        }
    }
}
