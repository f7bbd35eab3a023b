//! Asks the voters of the cluster for their time, and reports a clock that differs.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use super::question::Question;
use crate::base::clocks::Clocks;
use crate::base::ids::{Nanos, NodeId, UnixNanos};
use crate::base::limits::CLOCK_TOLERANCE;
use crate::base::problems::{Problem, ProblemKind, ProblemReporter};
use crate::raft::{Group, GroupRole};
use crate::state::cluster::ClusterState;
use crate::uring::{Core, Priority, timeout};

/// Interval between two questions to a voter.
const INTERVAL: Nanos = Nanos::from_secs(2);
/// Interval while answers are lacking for an agreed time. It is shorter than an election, whose winner needs the time.
const RETRY: Nanos = Nanos::from_millis(100);
/// Time-out of an answer.
const ANSWER_TIMEOUT: Nanos = Nanos::from_secs(1);

/// Keeps the node's readings current until the group stops.
pub(super) async fn compare_clocks(group: Group<ClusterState>, clocks: Clocks, reporter: ProblemReporter) {
    let core = Core::current();
    let asked = Rc::<RefCell<BTreeSet<NodeId>>>::default();
    let voters = || Vec::from_iter(BTreeSet::from_iter(group.voter_sets().into_iter().flatten()));
    // A member of the last release does not know the question.
    let look = || (voters(), group.machine().borrow().has_new_formats());
    while group.watermarks().role != GroupRole::Stopped {
        let seen = look();
        let (voters, may_ask) = &seen;
        clocks.set_voters(voters.clone(), core.clocks());
        reporter.set(Vec::from_iter(clock_problem(&clocks)));
        for voter in voters.iter().copied().filter(|voter| *may_ask && *voter != group.node()) {
            if asked.borrow_mut().insert(voter) {
                let group = group.clone();
                let clocks = clocks.clone();
                let asked = Rc::clone(&asked);
                drop(core.spawn(Priority::Urgent, async move {
                    ask(&group, &clocks, voter).await;
                    asked.borrow_mut().remove(&voter);
                }));
            }
        }
        let pause = if *may_ask && !clocks.is_decided(core.clocks()) { RETRY } else { INTERVAL };
        let _either = timeout(pause, group.changed().until(|| (look() != seen).then_some(()))).await;
    }
}

/// Returns the answer to `Question::Time`.
pub(super) fn own_time() -> Vec<u8> {
    Core::current().wall().0.to_le_bytes().to_vec()
}

/// Notes the time of a voter. One that does not answer has a problem of its own.
async fn ask(group: &Group<ClusterState>, clocks: &Clocks, voter: NodeId) {
    let Some(member) = group.agreed_members().remove(&voter) else { return };
    let asked = Core::current().clocks().steady;
    let answer = group.ask((voter, &member), Question::Time.encode(), ANSWER_TIMEOUT).await;
    if let Some(told) = answer.ok().and_then(|bytes| bytes.first_chunk().copied()) {
        clocks.note(voter, UnixNanos(u64::from_le_bytes(told)), asked, Core::current().clocks());
    }
}

fn clock_problem(clocks: &Clocks) -> Option<Problem> {
    let now = Core::current().clocks();
    let what = match clocks.agreed(now) {
        Some(agreed) if agreed.time.0.abs_diff(now.wall.0) <= CLOCK_TOLERANCE.0 => return None,
        Some(agreed) => return Some(differing_clock(now.wall, agreed.time)),
        None if clocks.has_heard_majority() => {
            "no majority of the members' clocks agrees, so nothing expires"
        }
        None => return None,
    };
    Some(Problem::new(ProblemKind::ClockDiffers, what, "set the clocks, as by NTP"))
}

/// Returns the problem of a clock that is not at the right time.
fn differing_clock(clock: UnixNanos, right: UnixNanos) -> Problem {
    let seconds = clock.0.abs_diff(right.0) / Nanos::SECOND.0;
    let (unit, name) = match seconds {
        0..5400 => (60, "minute"),
        5400..129_600 => (3600, "hour"),
        129_600.. => (86_400, "day"),
    };
    let count = (seconds + unit / 2) / unit;
    let time = format!("{count} {name}{}", if count == 1 { "" } else { "s" });
    let way = if clock > right { "ahead of" } else { "behind" };
    let what = format!("the clock is about {time} {way} that of other members");
    Problem::new(
        ProblemKind::ClockDiffers,
        what,
        "set the clock, as by NTP; certificates and tokens end by it",
    )
}
