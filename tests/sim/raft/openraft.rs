//! Orders of events that a release of openraft got wrong, or treats otherwise than Ringway needs. These scenes have to
//! pass with each new release (decision D5).

use ringway::raft::{CommandBytes, Group, GroupConfig, TransferError};
use ringway::status::ProblemKind;
use ringway::uring::Priority;
use ringway::{LogIndex, Nanos, NodeId};
use support::seeds::Seeds;

use crate::simulator::{Chance, Fault, OpKind, Rule, SimOptions};

use super::cluster::Cluster;
use super::secs;
use super::tape::Tape;

const MOMENT: Nanos = Nanos::from_millis(20);

/// Returns a group of three that takes a snapshot after 8 entries, with its leader and its two followers.
fn trio(seed: u64) -> (Cluster, [NodeId; 3]) {
    let mut options = SimOptions::default();
    options.net.retransmission = (Nanos::from_millis(1), Nanos::from_millis(5));
    options.net.kill_resets = Chance::NEVER;
    let mut cluster = Cluster::new(seed, options, 3);
    cluster.config = GroupConfig {
        snapshot_log_entries: 8,
        log_entries_kept: 1,
        append_entries: 2,
        log_file_bytes: 256 * 1024,
        ..GroupConfig::default()
    };
    cluster.bootstrap(3);
    cluster.converge(secs(5));
    cluster.sim.run_for(MOMENT);
    let leader = cluster.leader(secs(5));
    (cluster, [leader, NodeId(leader.0 % 3 + 1), NodeId((leader.0 + 1) % 3 + 1)])
}

/// Proposes commands all at once, and lets them travel for a moment.
fn burst(cluster: &mut Cluster, leader: NodeId, count: u8) {
    for number in 0..count {
        let group = cluster.group(leader);
        drop(cluster.running[&leader].core.spawn(Priority::Urgent, async move {
            let _any_outcome = group.propose(CommandBytes::copy_of(&[number; 30]), secs(5)).await;
        }));
    }
    cluster.sim.run_for(MOMENT);
}

/// Runs until the group has a snapshot after this index, and returns the snapshot's index.
fn snapshot_after(cluster: &mut Cluster, group: &Group<Tape>, index: LogIndex) -> LogIndex {
    let taken = || group.figures().snapshot.map_or(LogIndex(0), |(point, _)| point.index);
    cluster.sim.run_until(|| taken() > index, secs(5));
    cluster.sim.run_for(MOMENT);
    taken()
}

fn mend(cluster: &mut Cluster, node: NodeId) {
    cluster.sim.clear_faults(node);
    cluster.sim.thaw(node);
    cluster.converge(secs(20));
}

/// A follower acknowledges a snapshot, and that answer is slow. The follower returns from a backup, and a heartbeat
/// shows the loss. Then the answer arrives.
fn late_success(seed: u64) {
    let (mut cluster, [leader, follower, _]) = trio(seed);
    let leading = cluster.group(leader);
    cluster.kill(follower);
    let paths = cluster.sim.host(follower).disk.paths("/data");
    let read = |path: String| Some((cluster.sim.host(follower).disk.file(&path)?, path));
    let backup: Vec<_> = paths.into_iter().filter_map(read).collect();
    cluster.restart(follower);
    cluster.converge(secs(5));
    cluster.sim.run_for(MOMENT);
    cluster.kill(follower);
    burst(&mut cluster, leader, 12);
    snapshot_after(&mut cluster, &leading, LogIndex(0));
    // The leader gives up the entries that it has read for the follower.
    cluster.sim.run_for(Nanos::from_millis(300));
    cluster.restart(follower);
    let checks = cluster.checks.clone();
    cluster.sim.run_until(|| checks.borrow().installed > 0, secs(5));
    let latency = std::mem::replace(&mut cluster.sim.link(follower, leader).latency, secs(2));
    cluster.sim.run_for(Nanos::from_millis(5));
    cluster.sim.link(follower, leader).latency = latency;
    cluster.kill(follower);
    cluster.sim.run_for(MOMENT);
    cluster.sim.host(follower).disk.remove("/data/raft");
    cluster.sim.host(follower).disk.plant_dir("/data/raft");
    for (bytes, path) in &backup {
        cluster.sim.host(follower).disk.plant_file(path, bytes);
    }
    cluster.restart(follower);
    let (following, mut is_loss_known, mut found) = (cluster.group(follower), false, None);
    let counts_too_much = || {
        let (Some(counted), has) = (leading.figures().matched.remove(&follower), following.figures()) else {
            return false;
        };
        let has = has.last.index.max(has.watermarks.applied);
        is_loss_known |= counted == LogIndex(0);
        found = (is_loss_known && counted > has).then(|| format!("{counted} entries count, of {has}"));
        found.is_some()
    };
    let _either = cluster.sim.try_until(counts_too_much, secs(3));
    assert!(is_loss_known, "seed {seed}: a member that needs a snapshot gets heartbeats too");
    cluster.converge(secs(20));
    assert_eq!(found, None, "seed {seed}");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_success_from_before_a_loss_of_the_log_does_not_count_after_it() {
    Seeds::two_of(1..=20).into_iter().for_each(late_success);
}

/// Gives the follower entries that the leader neither commits nor counts. The third node gets the first of them, and
/// its answers wait. From now on only snapshots reach the follower.
fn append_unanswered(cluster: &mut Cluster, [leader, follower, third]: [NodeId; 3]) {
    cluster.sim.block(follower, leader);
    cluster.sim.block(third, leader);
    burst(cluster, leader, 7);
    cluster.sim.block(leader, third);
    burst(cluster, leader, 6);
    cluster.held.borrow_mut().insert(follower, Vec::new());
    cluster.sim.cut(leader, follower);
    cluster.sim.world().unblock(follower, leader);
}

/// Lets the leader commit the first entries of `append_unanswered`, and runs until the follower has been sent a
/// snapshot of them. Returns the snapshot's index.
fn send_first_snapshot(cluster: &mut Cluster, [leader, follower, third]: [NodeId; 3]) -> LogIndex {
    let (leading, following) = (cluster.group(leader), cluster.group(follower));
    cluster.sim.world().unblock(third, leader);
    let first = snapshot_after(cluster, &leading, LogIndex(0));
    cluster.sim.heal();
    cluster.sim.run_until(|| following.watermarks().committed >= first, secs(5));
    assert!(following.figures().last.index > first, "the snapshot ends inside of the log");
    first
}

/// While a restarted follower installs a snapshot, it gets a late copy of entries that it has, and a second snapshot.
fn second_snapshot(seed: u64) {
    let (mut cluster, nodes @ [leader, follower, _]) = trio(seed);
    let leading = cluster.group(leader);
    append_unanswered(&mut cluster, nodes);
    cluster.kill(follower);
    cluster.restart(follower);
    cluster.sim.run_for(Nanos::from_millis(120));
    cluster.sim.fault(follower, Rule::new(Fault::Hang).on(OpKind::Rename).path("snapshot"));
    let first = send_first_snapshot(&mut cluster, nodes);
    cluster.release(follower);
    burst(&mut cluster, leader, 8);
    snapshot_after(&mut cluster, &leading, first);
    assert!(cluster.group(follower).watermarks().applied < first, "the installation hangs");
    cluster.sim.cut(leader, follower);
    cluster.sim.run_for(Nanos::from_millis(500));
    let problems = leading.problems();
    mend(&mut cluster, follower);
    let [problem] = &problems[..] else { panic!("{problems:?}") };
    assert_eq!((problem.kind, problem.node), (ProblemKind::ReplicationRefused, Some(follower.0)));
    assert!(problem.message.ends_with("is still being installed"), "{problem}");
    assert_eq!(leading.problems(), []);
}

/// A pre-release applied the follower's entries ahead of the queued snapshot. It had forgotten their ids by then.
#[test]
fn no_entry_is_applied_ahead_of_a_snapshot_that_waits_for_another_one() {
    Seeds::two_of(1..=20).into_iter().for_each(second_snapshot);
}

/// A follower gets a snapshot that ends before the last entry that the same leader has sent it.
fn snapshot_inside(seed: u64) {
    let (mut cluster, nodes @ [_, follower, _]) = trio(seed);
    append_unanswered(&mut cluster, nodes);
    send_first_snapshot(&mut cluster, nodes);
    cluster.sim.run_for(MOMENT);
    cluster.release(follower);
    cluster.sim.run_for(secs(3));
    let figures = cluster.group(follower).figures();
    assert_eq!(figures.watermarks.applied, figures.last.index, "seed {seed}");
}

/// A pre-release set its progress back to the snapshot.
#[test]
fn the_entries_after_a_snapshot_that_ends_inside_of_the_log_are_applied() {
    Seeds::two_of(1..=20).into_iter().for_each(snapshot_inside);
}

/// A follower whose log hangs knows that its entries are committed. The leader sends it a snapshot of the same entries.
fn needless_snapshot(seed: u64) {
    let (mut cluster, [leader, follower, third]) = trio(seed);
    let (leading, following) = (cluster.group(leader), cluster.group(follower));
    let rule = Rule::new(Fault::Hang).on(OpKind::Write).on(OpKind::Sync).path("raft/log");
    cluster.sim.fault(follower, rule.times(u64::MAX));
    // With few commits, all entries fit the appends that may be in flight.
    cluster.sim.block(third, leader);
    burst(&mut cluster, leader, 7);
    cluster.sim.heal();
    let snapshot = snapshot_after(&mut cluster, &leading, LogIndex(0));
    cluster.sim.run_until(|| following.watermarks().committed >= snapshot, secs(1));
    cluster.sim.cut(leader, follower);
    cluster.sim.run_for(Nanos::from_millis(500));
    let counted = leading.figures().matched[&follower];
    mend(&mut cluster, follower);
    assert!(counted < snapshot, "seed {seed}: {counted} entries count before their flush");
}

#[test]
fn a_snapshot_that_is_not_needed_is_acknowledged_only_when_its_entries_are_durable() {
    Seeds::two_of(1..=20).into_iter().for_each(needless_snapshot);
}

/// The answers to a leader's last appends are slow, and the others go on under a new leader. The old one begins a read
/// barrier just before the answers arrive, one by one.
fn delayed_answers(seed: u64) {
    const DELAY: Nanos = Nanos::from_millis(1800);
    let (mut cluster, [leader, follower, third]) = trio(seed);
    let (deposed, others) = (cluster.group(leader), [follower, third]);
    let (before, arrival) = (deposed.watermarks(), cluster.sim.now().plus(DELAY));
    cluster.sim.link(follower, leader).latency = DELAY;
    cluster.sim.block(third, leader);
    (0..3).for_each(|_| burst(&mut cluster, leader, 1));
    others.into_iter().for_each(|node| cluster.sim.block(leader, node));
    let groups = others.map(|node| cluster.group(node));
    let has_left = |group: &Group<Tape>| group.watermarks().term > before.term;
    cluster.sim.run_until(|| groups.iter().all(has_left), DELAY);
    let acknowledged = cluster.propose(b"of the new leader");
    cluster.sim.run_for(arrival.since(cluster.sim.now()));
    let marks = deposed.watermarks();
    assert_eq!((marks.leader, marks.committed), (Some(leader), before.committed), "seed {seed}: no news yet");
    let (core, asked) = (cluster.running[&leader].core.clone(), deposed.clone());
    if let Ok(index) = cluster.sim.block_on(&core, async move { asked.read_barrier(secs(1)).await }) {
        assert!(index >= acknowledged, "seed {seed}: a barrier at {index} misses entry {acknowledged}");
    }
    assert!(deposed.watermarks().committed > before.committed, "seed {seed}: the answers have arrived");
}

/// The first answer committed an entry, so a pre-release sent an append without entries. It credited the last answer
/// to that append, and took it for a consent from after the barrier's start.
#[test]
fn a_delayed_answer_does_not_confirm_a_deposed_leader() {
    Seeds::two_of(1..=20).into_iter().for_each(delayed_answers);
}

/// openraft 0.10.2 answers heartbeats while entries wait, so a leader kept its quorum although nothing could commit.
#[test]
fn followers_whose_logs_hang_give_no_quorum_and_slow_ones_do() {
    for seed in Seeds::two_of(1..=20) {
        let (mut cluster, [leader, follower, third]) = trio(seed);
        let rule =
            || Rule::new(Fault::Hang).on(OpKind::Write).on(OpKind::Sync).path("raft/log").times(u64::MAX);
        [follower, third].into_iter().for_each(|node| _ = cluster.sim.fault(node, rule()));
        burst(&mut cluster, leader, 1);
        let mut silence_after = |time| {
            cluster.sim.run_for(time);
            let (group, core) = (cluster.group(leader), cluster.running[&leader].core.clone());
            cluster.sim.block_on(&core, async move { group.figures().quorum_answered })
        };
        assert!(
            silence_after(secs(1)).is_some_and(|silence| silence < Nanos::from_millis(200)),
            "seed {seed}"
        );
        assert!(silence_after(secs(3)).is_none_or(|silence| silence > secs(1)), "seed {seed}");
        cluster.sim.clear_faults(third);
        cluster.sim.thaw(third);
        mend(&mut cluster, follower);
    }
}

/// openraft 0.10.2 sends a member no heartbeat until the last one is answered or has failed.
#[test]
fn a_follower_whose_answers_are_slow_still_gets_heartbeats() {
    for seed in Seeds::two_of(1..=20) {
        let (mut cluster, [leader, follower, _]) = trio(seed);
        cluster.sim.link(follower, leader).latency = secs(5);
        for _ in 0..30 {
            cluster.sim.run_for(Nanos::from_millis(100));
            let (group, core) = (cluster.group(follower), cluster.running[&follower].core.clone());
            let heard = cluster.sim.block_on(&core, async move { group.live_leader() });
            assert_eq!(heard, Some(leader), "seed {seed}");
        }
    }
}

/// openraft 0.10.2 lets the leader stand again, which then named itself as the other leader.
#[test]
fn a_hand_over_to_a_dead_node_times_out() {
    let mut timed_out = 0;
    for seed in Seeds::recorded(1..=4) {
        let (mut cluster, [leader, follower, third]) = trio(seed);
        cluster.kill(follower);
        let (group, core) = (cluster.group(leader), cluster.running[&leader].core.clone());
        match cluster.sim.block_on(&core, async move { group.transfer_leader(follower, secs(5)).await }) {
            Err(TransferError::TimedOut { .. }) => timed_out += 1,
            other => assert_eq!(other, Err(TransferError::NotLeader { leader: Some(third) }), "seed {seed}"),
        }
        cluster.propose(b"the group goes on");
    }
    assert!(timed_out > 0, "the former leader has won an election");
}
