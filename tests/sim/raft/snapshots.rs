//! Tests of snapshots: written while proposals continue, loaded after a restart, and sent to a follower whose next
//! entries are purged from the log.

use ringway::raft::GroupConfig;
use ringway::status::ProblemKind;
use ringway::uring::Errno;
use ringway::{LogIndex, Nanos, NodeId};
use support::seeds::Seeds;

use crate::simulator::{Fault, OpKind, Rule, SimOptions};

use super::cluster::Cluster;
use super::problems::kinds;
use super::secs;

const SMALL: GroupConfig = GroupConfig {
    log_file_bytes: ringway::limits::LOG_FILE_BYTES,
    append_entries: ringway::limits::APPEND_ENTRIES_MAX,
    heartbeat: Nanos::from_millis(100),
    election_min: Nanos::from_millis(200),
    election_max: Nanos::from_millis(400),
    snapshot_log_bytes: 1 << 30,
    snapshot_log_entries: 40,
    log_entries_kept: 5,
};

fn small(seed: u64, count: u64) -> Cluster {
    let mut cluster = Cluster::new(seed, SimOptions::default(), count);
    cluster.config = SMALL;
    cluster.bootstrap(count);
    cluster
}

/// After a snapshot the log purges the entries that the snapshot covers. A restart begins from the snapshot.
#[test]
fn the_log_is_purged_after_a_snapshot_and_a_restart_begins_there() {
    for seed in Seeds::two_of(1..=6) {
        let mut cluster = small(seed, 1);
        let one = NodeId(1);
        for n in 0..150_u8 {
            cluster.propose(&[n; 90]);
        }
        let figures = cluster.group(one).figures();
        let (snapshot, _) = figures.snapshot.expect("the policy has taken one");
        assert!(snapshot.index >= LogIndex(40) && figures.purged.index >= LogIndex(30), "{figures:?}");
        match seed % 2 {
            0 => cluster.kill(one),
            _ => cluster.power_cut(one),
        }
        cluster.restart(one);
        cluster.converge(secs(10));
        assert!(cluster.group(one).machine().borrow().commands().len() > 150);
    }
}

/// A start went on in a file that had only its head, and wrote no vote there. The purge removed the older file.
#[test]
fn the_vote_outlives_a_purge_after_a_full_disk_has_left_a_file_without_a_batch() {
    let mut cluster = small(1, 3);
    cluster.converge(secs(5));
    let follower = NodeId(cluster.leader(secs(5)).0 % 3 + 1);
    let term = cluster.group(follower).watermarks().term;
    // Only the head of the next file is written.
    let full = || Rule::new(Fault::Fail(Errno::NO_SPACE)).on(OpKind::Write).path("log");
    cluster.sim.fault(follower, full().times(1));
    cluster.sim.fault(follower, full().skip(1).times(u64::MAX));
    cluster.propose(b"refused");
    let group = cluster.group(follower);
    cluster.sim.run_until(move || group.figures().log.waits_for_room, secs(5));
    cluster.kill(follower);
    cluster.sim.clear_faults(follower);
    cluster.restart(follower);
    for n in 0..150_u8 {
        cluster.propose(&[n; 90]);
    }
    cluster.converge(secs(10));
    assert!(cluster.group(follower).figures().purged.index >= LogIndex(30));
    (1..=3).for_each(|node| cluster.kill(NodeId(node)));
    cluster.restart(follower);
    cluster.sim.run_for(Nanos::from_millis(50));
    assert!(cluster.group(follower).watermarks().term >= term);
}

/// A follower stopped for good if it had no descriptor to list its older snapshots, or no memory to name the new one.
#[test]
fn a_follower_that_lacks_descriptors_or_memory_installs_a_snapshot_in_the_end() {
    for (errno, kind) in [(Errno::TOO_MANY_FILES, OpKind::List), (Errno::NO_MEMORY, OpKind::Rename)] {
        let mut cluster = small(1, 3);
        let late = NodeId(cluster.leader(secs(5)).0 % 3 + 1);
        cluster.kill(late);
        for n in 0..60_u8 {
            cluster.propose(&[n; 90]);
        }
        cluster.restart(late);
        let rule = cluster.sim.fault(late, Rule::new(Fault::Fail(errno)).on(kind).times(u64::MAX));
        cluster.sim.run_for(secs(3));
        assert!(
            cluster.sim.hits(late, rule) > 0 && !kinds(&cluster, late).contains(&ProblemKind::GroupStopped)
        );
        cluster.sim.clear_faults(late);
        cluster.converge(secs(10));
        assert!(cluster.checks.borrow().installed >= 1);
    }
}

/// A follower needs entries that the leader's log has purged. It gets the snapshot and then the entries after it.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_follower_that_is_behind_the_log_gets_the_snapshot_and_then_the_rest() {
    for seed in Seeds::two_of(1..=8) {
        let mut cluster = small(seed, 3);
        let leader = cluster.leader(secs(5));
        let late = NodeId(leader.0 % 3 + 1);
        cluster.kill(late);
        for n in 0..200_u8 {
            cluster.propose(&[n; 400]);
        }
        cluster.restart(late);
        if seed % 3 == 0 {
            // Cuts the power during the transfer.
            cluster.sim.run_for(Nanos::from_millis(150 + seed * 20));
            cluster.power_cut(late);
            cluster.restart(late);
        }
        cluster.converge(secs(30));
        assert!(cluster.checks.borrow().installed >= 1, "it came by snapshot");
        let machine = cluster.group(late).machine();
        assert!(machine.borrow().commands().len() > 200);
    }
}

#[test]
fn a_snapshot_that_cannot_be_written_ends_nothing_and_is_tried_again() {
    let mut cluster = small(3, 1);
    let one = NodeId(1);
    let rule = Rule::new(Fault::Fail(Errno::NO_SPACE)).on(OpKind::Write).path("snapshot").times(3);
    let fault = cluster.sim.fault(one, rule);
    for n in 0..120_u8 {
        cluster.propose(&[n; 90]);
    }
    let group = cluster.group(one);
    cluster.sim.run_until(|| group.figures().snapshot.is_some(), secs(60));
    assert_eq!((cluster.sim.hits(one, fault), group.figures().snapshots_failed), (3, 3));
    cluster.converge(secs(5));
}

/// Regression test: the partial snapshot stayed until the next attempt, and occupied the space that other writes waited
/// for.
#[test]
fn a_snapshot_that_fails_on_a_full_disk_leaves_no_file() {
    let mut cluster = small(4, 1);
    let one = NodeId(1);
    let full = Rule::new(Fault::Fail(Errno::NO_SPACE)).on(OpKind::Write).path("snapshot");
    cluster.sim.fault(one, full.skip(1).times(u64::MAX));
    for n in 0..60_u8 {
        cluster.propose(&[n; 90]);
    }
    let group = cluster.group(one);
    cluster.sim.run_until(|| group.figures().snapshots_failed > 0, secs(60));
    cluster.sim.run_for(Nanos::from_millis(100));
    let left = cluster.sim.host(one).disk.paths("/data");
    let left: Vec<_> = left.into_iter().filter(|path| path.contains("snapshot")).collect();
    assert_eq!(left, [""; 0]);
    assert_eq!(kinds(&cluster, one), [ProblemKind::SnapshotFailing]);
    cluster.sim.clear_faults(one);
    cluster.sim.run_until(|| group.figures().snapshot.is_some(), secs(60));
    cluster.converge(secs(5));
    assert_eq!(kinds(&cluster, one), []);
}
