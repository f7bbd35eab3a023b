//! Faults of a group's log that last are problems of the group, until they end.

use ringway::status::{Problem, ProblemKind};
use ringway::uring::Errno;
use ringway::{Nanos, NodeId};

use crate::simulator::{Fault, OpKind, Rule, SimOptions};

use super::cluster::Cluster;
use super::secs;

const ONE: NodeId = NodeId(1);

/// Returns the kinds of a node's present problems.
pub fn kinds(cluster: &Cluster, node: NodeId) -> Vec<ProblemKind> {
    problems(cluster, node)().iter().map(|problem| problem.kind).collect()
}

/// Returns a function that gives a node's present problems. These depend on the time of the node's core.
fn problems(cluster: &Cluster, node: NodeId) -> impl Fn() -> Vec<Problem> + use<> {
    let group = cluster.group(node);
    let core = cluster.running[&node].core.clone();
    move || core.enter(|| group.problems())
}

/// Runs until a node has a problem, and returns the kinds of its problems.
fn next_kinds(cluster: &mut Cluster, node: NodeId) -> Vec<ProblemKind> {
    let problems = problems(cluster, node);
    cluster.sim.run_until(|| !problems().is_empty(), secs(10));
    kinds(cluster, node)
}

#[test]
fn a_log_that_a_failed_flush_has_stopped_is_a_problem_and_one_that_was_shut_down_is_none() {
    let mut cluster = Cluster::bootstrapped(1, SimOptions::default(), 1);
    assert_eq!(kinds(&cluster, ONE), []);
    let (group, core) = (cluster.group(ONE), cluster.running[&ONE].core.clone());
    cluster.sim.block_on(&core, async move { group.shut_down().await }).expect("closed");
    assert_eq!(kinds(&cluster, ONE), []);
    let mut cluster = Cluster::bootstrapped(1, SimOptions::default(), 1);
    cluster.sim.fault(ONE, Rule::new(Fault::Fail(Errno::IO)).on(OpKind::Write).on(OpKind::Sync).path("log"));
    cluster.client(ONE, Nanos::from_millis(5), 100);
    assert_eq!(next_kinds(&mut cluster, ONE), [ProblemKind::GroupStopped]);
    let problem = cluster.group(ONE).problems().remove(0);
    assert!(problem.shard == Some(0) && problem.message.contains(&Errno::IO.to_string()), "{problem}");
}

#[test]
fn a_log_that_waits_for_space_is_a_problem_until_there_is_space() {
    let mut cluster = Cluster::new(1, SimOptions::default(), 1);
    cluster.config.log_file_bytes = 256 * 1024;
    cluster.bootstrap(1);
    cluster
        .sim
        .fault(ONE, Rule::new(Fault::Fail(Errno::NO_SPACE)).on(OpKind::Open).path("log.new").times(u64::MAX));
    cluster.client(ONE, Nanos::from_millis(50), 60_000);
    assert_eq!(next_kinds(&mut cluster, ONE), [ProblemKind::LogFull]);
    cluster.sim.clear_faults(ONE);
    let group = cluster.group(ONE);
    cluster.sim.run_until(|| group.problems().is_empty(), secs(5));
}

/// Regression test: idle connections took all descriptors, and the log stopped for good when it needed its next file.
#[test]
fn a_log_that_lacks_descriptors_or_memory_is_a_problem_and_then_goes_on_without_a_loss() {
    for (errno, kind, path) in [
        (Errno::TOO_MANY_FILES, OpKind::Open, "log.new"),
        (Errno(libc::ENFILE), OpKind::Open, "log-mark"),
        (Errno::NO_MEMORY, OpKind::Write, "log"),
        (Errno::NO_MEMORY, OpKind::Truncate, "log"),
        (Errno::NO_MEMORY, OpKind::Rename, "log"),
    ] {
        println!("{kind:?} of {path}");
        let mut cluster = Cluster::new(1, SimOptions::default(), 1);
        cluster.config.log_file_bytes = 256 * 1024;
        cluster.bootstrap(1);
        cluster.sim.fault(ONE, Rule::new(Fault::Fail(errno)).on(kind).path(path).times(u64::MAX));
        cluster.client(ONE, Nanos::from_millis(200), 60_000);
        assert_eq!(next_kinds(&mut cluster, ONE), [ProblemKind::LogFull]);
        let problems = problems(&cluster, ONE);
        assert!(problems()[0].message.contains(&errno.to_string()));
        cluster.sim.clear_faults(ONE);
        cluster.sim.run_until(move || problems().is_empty(), secs(5));
        cluster.propose(b"afterwards");
        let applied = cluster.group(ONE).machine().borrow().commands().len();
        cluster.power_cut(ONE);
        cluster.restart(ONE);
        cluster.propose(b"after the power cut");
        assert!(cluster.group(ONE).machine().borrow().commands().len() > applied);
    }
}

/// Regression test: the group waited for openraft, which waited for the log, which waited for space.
#[test]
fn a_group_whose_log_waits_for_space_shuts_down() {
    let mut cluster = Cluster::new(1, SimOptions::default(), 1);
    cluster.config.log_file_bytes = 256 * 1024;
    cluster.bootstrap(1);
    let rule = Rule::new(Fault::Fail(Errno::NO_SPACE)).on(OpKind::Open).path("log.new");
    cluster.sim.fault(ONE, rule.times(u64::MAX));
    cluster.client(ONE, Nanos::from_millis(50), 60_000);
    assert_eq!(next_kinds(&mut cluster, ONE), [ProblemKind::LogFull]);
    let (group, core) = (cluster.group(ONE), cluster.running[&ONE].core.clone());
    let ended = async move { ringway::uring::timeout(secs(5), group.shut_down()).await.is_ok() };
    assert!(cluster.sim.block_on(&core, ended));
}

#[test]
fn a_lost_log_is_a_problem_until_the_new_one_has_caught_up() {
    let mut cluster = Cluster::bootstrapped(1, SimOptions::default(), 3);
    cluster.converge(secs(5));
    let leader = cluster.leader(secs(5));
    let follower = NodeId(leader.0 % 3 + 1);
    cluster.kill(follower);
    cluster.sim.run_for(Nanos::from_millis(20));
    cluster.sim.host(follower).disk.remove("/data/raft");
    cluster.restart(follower);
    assert_eq!(kinds(&cluster, follower), [ProblemKind::LogBehind]);
    let (group, core) = (cluster.group(leader), cluster.running[&leader].core.clone());
    cluster.sim.run_for(Nanos::from_millis(300));
    cluster.sim.block_on(&core, async move { group.readmit(follower, secs(5)).await }).expect("admitted");
    cluster.converge(secs(10));
    assert_eq!(kinds(&cluster, follower), []);
}
