//! Tests full disks: Ringway reports them at once, loses nothing, and continues when there is space.

use std::fs;
use std::path::Path;
use std::thread;

use ringway::admin::copy::PullError;
use serde_json::Value;

use crate::bad_input::tools::{Logged, cluster, pulled};
use crate::disk::Disk;
use crate::processes::{Place, admin, finish, run_at, same_on_every_node, status_or_null, up};
use crate::pull::rig::Rig;
use support::binary::{content, errors, files, pull, refused, reported, ringway, same, succeeded, write};
use support::wait::until_or_tell;

const MIB: usize = 1 << 20;

/// Creates `count` files of 2 MiB.
fn fill(dir: &Path, count: u64) {
    for index in 0..count {
        write(dir, &format!("dir {}/{index}", index % 3), &content(index, 2 * MIB));
    }
}

/// Checks that every file under a final name is complete. Returns their number.
fn only_whole(source: &Path, dest: &Path) -> usize {
    let (expected, found) = (files(source), files(dest));
    let ours: Vec<_> = found.iter().filter(|(path, _)| path.starts_with("dir ")).collect();
    for (path, bytes) in &ours {
        assert!(expected.get(*path) == Some(*bytes), "{path} has its final name and is not whole");
    }
    ours.len()
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_pull_onto_a_full_disk_ends_at_once_with_5_and_goes_on_when_there_is_space() {
    let rig = Rig::new();
    let Some(disk) = Disk::mount(&rig.dest, 96) else { return };
    fill(&rig.source, 20);
    let (_serve, address) = rig.serve();
    let again = |more: &[&str]| finish(&mut rig.command(address, more));
    disk.fill_but(16);

    refused(&again(&[]), 5, "the disk is full");
    assert_eq!(pulled(address, &rig.dest, &rig.secret), Err(PullError::DiskFull));

    let whole = only_whole(&rig.source, &rig.dest);
    assert!(whole < 20, "it did not fit");
    disk.make_room();
    let report = reported(&again(&[]));
    assert!(report["bytes_reused"].as_u64() >= Some((whole * 2 * MIB) as u64), "{report}");
    fs::remove_dir(rig.dest.join("lost+found")).expect("ext4's own");
    same(&rig.source, &rig.dest);

    // On this disk there is not even space for Ringway's own state.
    let empty = rig.dir.path().join("empty");
    let Some(disk) = Disk::mount(&empty, 8) else { return };
    disk.fill_to_the_last_block();
    refused(&finish(&mut pull(address, &empty, &rig.secret, &[])), 5, "full");
    assert_eq!(pulled(address, &empty, &rig.secret), Err(PullError::DiskFull));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_pull_that_waits_for_space_says_so_and_ends_when_there_is_space() {
    let rig = Rig::new();
    let Some(disk) = Disk::mount(&rig.dest, 96) else { return };
    fill(&rig.source, 20);
    let (_serve, address) = rig.serve();
    disk.fill_but(16);
    let command = rig.command(address, &["--wait-for-space"]);
    let mut waiting = Logged::start(command, &rig.dir.path().join("log"));
    waiting.says("the disk is full; waiting for room");
    only_whole(&rig.source, &rig.dest);
    disk.make_room();
    assert_eq!(waiting.running.wait().code(), Some(0), "{}", waiting.log());
    fs::remove_dir(rig.dest.join("lost+found")).expect("ext4's own");
    same(&rig.source, &rig.dest);
}

#[track_caller]
fn synced(cluster: &mut Logged) {
    let report: Value = serde_json::from_str(&cluster.running.first_line()).expect("a report");
    assert_eq!(report["synced"], true, "{report}");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_whose_disk_fills_pauses_says_so_and_catches_up_when_there_is_space() {
    let Place { source, root, .. } = &Place::new();
    let Some(disk) = Disk::mount(&root.join("node-3"), 160) else { return };
    fill(source, 24);
    // The space is enough for two logs and some of the segments.
    disk.fill_but(60);
    let mut cluster = cluster(root, source, &[]);
    cluster.says("the disk is full; fetching resumes when there is room");
    let status = || status_or_null(root, 3);
    let paused = || status()["shards"][0]["paused"].as_str().is_some_and(|why| why.contains("full"));
    until_or_tell("status names the pause", paused, || status().to_string());
    assert_eq!(status()["ready"], false);
    let takes_part = || ["follower", "leader"].iter().any(|role| status()["groups"][1]["role"] == *role);
    until_or_tell("its log goes on", takes_part, || status().to_string());
    disk.make_room();
    synced(&mut cluster);
    assert!(status()["shards"][0]["paused"].is_null(), "{}", status());
    cluster.stop();
    same_on_every_node(root, 3, 1, source);
}

#[test]
fn a_node_without_space_for_a_whole_file_of_its_log_takes_part_and_fetches_when_there_is_space() {
    let Place { source, root, .. } = &Place::new();
    let Some(disk) = Disk::mount(&root.join("node-3"), 160) else { return };
    fill(source, 4);
    // The space is less than one file of a log.
    disk.fill_but(10);
    let mut cluster = cluster(root, source, &[]);
    let config = root.join("node-3/node.toml");
    until_or_tell("it is configured", || config.is_file(), || cluster.log());
    let status = || status_or_null(root, 3);
    let seen = || format!("{} {}", status(), cluster.log());
    until_or_tell("status names the pause", || status()["shards"][0]["paused"].is_string(), seen);
    assert!(!waits_for_room(&status()) && disk.free_mib() >= 2, "{}", seen());
    disk.make_room();
    synced(&mut cluster);
    until_or_tell("it is ready", || status()["ready"] == true, || status().to_string());
    cluster.stop();
    same_on_every_node(root, 3, 1, source);
}

fn waits_for_room(status: &Value) -> bool {
    status["not_ready"].to_string().contains("its log goes on when there is room")
}

/// Deletes paths that do not exist. That adds an entry of about a MiB to the log.
fn large_entry(root: &Path, number: usize) -> std::process::Output {
    let (endpoint, secret) = (admin(root, 1), root.join("secret"));
    let deep = "d".repeat(200);
    let path = |place: usize| format!("{}{number}-{place}", format!("{deep}/").repeat(19));
    let paths: Vec<String> = (0..270).map(path).collect();
    let mut command = ringway();
    command.args(["delete", "--yes", "--endpoint", &endpoint, "--secret-file"]).arg(secret).args(&paths);
    finish(&mut command)
}

/// Number of entries that fill a file of a log and the ballast.
const LARGE_ENTRIES: usize = 20;

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_log_that_has_used_up_the_ballast_says_so_at_once_and_goes_on_when_there_is_space() {
    let Place { source, root, .. } = &Place::new();
    let Some(disk) = Disk::in_memory(&root.join("node-3"), 64 << 10, 10_000) else { return };
    write(source, "first", b"of them");
    let mut cluster = cluster(root, source, &[]);
    synced(&mut cluster);
    let group = |node: u64| status_or_null(root, node)["groups"][1].clone();
    if group(1)["leader"] == 3 {
        succeeded(&run_at(root, 3, &["transfer-leader", "--group", "1", "--to", "1"]));
    }
    let seen = || format!("{} {}", status_or_null(root, 3), cluster.log());
    disk.while_full(|| {
        for number in 0..LARGE_ENTRIES {
            let done = large_entry(root, number);
            assert!(done.status.success(), "two of three are enough: {}", errors(&done));
        }
        until_or_tell("status names the log", || waits_for_room(&status_or_null(root, 3)), seen);
        assert!(cluster.log().contains("the disk is full; the log waits for room"), "{}", cluster.log());
        assert!(large_entry(root, LARGE_ENTRIES).status.success(), "the others go on");
        assert!(waits_for_room(&status_or_null(root, 3)), "{}", status_or_null(root, 3));
    });
    disk.make_room();
    let applied = |node: u64| group(node)["applied"].as_u64();
    let whole = || status_or_null(root, 3)["ready"] == true && applied(3) == applied(1);
    until_or_tell("it has all", whole, seen);
    assert!(cluster.log().contains("there is room again; the log goes on"), "{}", cluster.log());
    cluster.stop();
    succeeded(&up(root, &[]));
    same_on_every_node(root, 3, 1, source);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_alone_with_a_full_disk_keeps_callers_waiting_and_answers_when_there_is_space() {
    let Place { source, root, .. } = &Place::new();
    let Some(disk) = Disk::in_memory(&root.join("node-1"), 64 << 10, 10_000) else { return };
    write(source, "first", b"of them");
    let mut cluster = cluster(root, source, &["--nodes", "1"]);
    synced(&mut cluster);
    thread::scope(|scope| {
        let seen = || format!("{} {}", status_or_null(root, 1), cluster.log());
        let asking = disk.while_full(|| {
            let asking = scope.spawn(|| (0..LARGE_ENTRIES).map(|number| large_entry(root, number)).collect());
            until_or_tell("status names the log", || waits_for_room(&status_or_null(root, 1)), seen);
            asking
        });
        disk.make_room();
        let answered: Vec<_> = asking.join().expect("it has asked");
        for done in answered {
            succeeded(&done);
        }
    });
    assert!(!waits_for_room(&status_or_null(root, 1)), "{}", status_or_null(root, 1));
    cluster.stop();
    same_on_every_node(root, 1, 1, source);
}
