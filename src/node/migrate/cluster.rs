//! Commits the level of a cluster that is new, or below the level of the last release.

use std::rc::Rc;

use crate::base::ids::{Nanos, NodeId};
use crate::base::problems::{Problem, ProblemKind};
use crate::node::control::level::commit_level;
use crate::node::state::control::Control;
use crate::node::state::level_keeper::{ANSWER_TIMEOUT, Answers, Survey};
use crate::raft::{GroupRole, MemberLevel};
use crate::state::cluster::Level;
use crate::uring::{Core, sleep, timeout};

/// Pause of the leader between two attempts.
const RETRY: Nanos = Nanos::from_millis(50);
/// Pause of any other node, and after an attempt that a member has held back.
const PAUSE: Nanos = Nanos::from_secs(1);

/// Works on the lift until the cluster has it. The leader begins at once. The other nodes try too, because the leader
/// may be unable to open a shard, and then does not know whether that shard is founded.
pub(crate) async fn lift_cluster(control: Rc<Control>) {
    let group = &control.group;
    let role = || group.watermarks().role;
    let is_done = || role() == GroupRole::Stopped || group.machine().borrow().is_lifted();
    let is_founded = || group.machine().borrow().cluster().is_some();
    group.changed().until(|| (is_done() || is_founded()).then_some(())).await;
    let reporter = control.parts.problems.reporter();
    loop {
        let is_due = || (is_done() || role() == GroupRole::Leader).then_some(());
        let _either = timeout(PAUSE, group.changed().until(is_due)).await;
        // A node that has just started knows an earlier level, until a leader tells it what is committed.
        let is_current = !is_done() && group.read_barrier(ANSWER_TIMEOUT).await.is_ok();
        if is_done() {
            return;
        }
        let obstacle = if is_current { attempt(&control).await } else { None };
        let pause = if obstacle.is_none() { RETRY } else { PAUSE };
        reporter.set(obstacle);
        sleep(pause).await;
    }
}

/// Proposes the level once. Returns what stands in the way.
async fn attempt(control: &Control) -> Option<Problem> {
    let problem = |why: &str, remedy: &str| {
        let what =
            format!("this node takes no changes while the cluster is below level {}: {why}", Level::PREVIOUS);
        Problem::new(ProblemKind::NotLifted, what, remedy)
    };
    let group = &control.group;
    let Some(due) = Survey::of(group, &control.admission) else {
        // The first node founds them within a moment.
        let has_unopened =
            control.parts.problems.list().iter().any(|one| one.kind == ProblemKind::ShardUnopened);
        let waits = problem("not all shards are founded", "see the problem `shard_unopened`");
        return has_unopened.then_some(waits);
    };
    let level = match choose(control, &due).await {
        Ok(level) => level,
        Err(why) => return Some(problem(&why, "")),
    };
    // An older leader would commit any level, and an older follower would apply it.
    control.admission.demand_protocol(level.protocol());
    control.transport.disconnect_unless(|info| control.admission.keeps(&info.peer));
    let until = Core::current().now().plus(ANSWER_TIMEOUT);
    if commit_level(control, level, &due, until).await == Ok(true) {
        tracing::info!(from = %due.agreed, %level, "the cluster is lifted");
    }
    None
}

/// Returns the level to commit, once this node has promised it.
///
/// A node that has promised this build's level goes on without the older builds, and so does one that meets such a
/// node. Any other node asks all members first, and leaves only those out that do not answer.
async fn choose(control: &Control, due: &Survey) -> Result<Level, String> {
    let keeper = &control.levels;
    let own = keeper.supported;
    if keeper.promised() == own && own == Level::BUILD {
        return Ok(own);
    }
    let answers = keeper.ask(&control.group, due, Level::FIRST).await;
    if answers.values().flatten().any(|member| member.promised == Level::BUILD) && own == Level::BUILD {
        // A root that keeps its plain links cannot promise this, and has that as a problem of its own.
        let _promised_again_when_applied = keeper.promise(own).await;
        return Ok(own);
    }
    if let Some(node) = older(&answers, Level::PREVIOUS) {
        return Err(format!(
            "node {node} runs an older version; stop all nodes, and start them with this version"
        ));
    }
    let held = match keeper.prepare(&control.group, due).await {
        Ok(level) => return Ok(level),
        Err(held) => held.to_string(),
    };
    if older(&answers, own).is_some() || 2 * answers.values().flatten().count() <= answers.len() {
        return Err(held);
    }
    keeper.promise(own).await.map(|_| own)
}

/// Returns a member that has answered, and cannot promise this level.
fn older(answers: &Answers, level: Level) -> Option<NodeId> {
    let is_older =
        |answer: &Result<_, _>| matches!(answer, Ok(MemberLevel { supported, .. }) if *supported < level);
    answers.iter().find(|(_, answer)| is_older(answer)).map(|(node, _)| *node)
}
