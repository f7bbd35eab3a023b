//! Tests that a watched directory holds a mass deletion back, and names everything that it does not register.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::time::{Duration, SystemTime};

use serde_json::Value;

use crate::processes::{
    Place, add_config, has_segment, import_one_shard, is_ready, run_at, segments, start, status_of, up,
    watcher_knows,
};
use support::binary::{Running, content, reported, write};
use support::wait::until;

/// Creates a cluster whose first node watches the directory of its only shard.
pub(super) fn watched(root: &Path, nodes: u64, more: &str) -> Vec<Running> {
    let source = root.with_extension("import");
    // A file that is newer than the deleted ones would count as the result of their compaction.
    let now = SystemTime::now();
    for number in 0..6 {
        write(&source, &old(number), &content(number, 30_000));
        fs::File::open(source.join(old(number))).and_then(|file| file.set_modified(now)).expect("dated");
    }
    let (count, source) = (nodes.to_string(), source.to_str().expect("utf-8"));
    assert!(up(root, &["--nodes", &count, "--shards", "1", "--import", source]).status.success());
    add_config(root, 1, &format!("\n[register.0]\nquiet_seconds = 1\n{more}"));
    let running = (1..=nodes).map(|node| start(root, node)).collect();
    until("the node knows its files", || watcher_knows(root, 1, &old(5)));
    running
}

pub(super) fn old(number: u64) -> String {
    format!("level-{}/old-{number}", number % 2)
}

pub(super) fn steer(root: &Path, command: &[&str]) -> Value {
    reported(&run_at(root, 1, &[command, &["-o", "json"]].concat()))
}

pub(super) fn listed(root: &Path) -> Vec<String> {
    let page = steer(root, &["segments"]);
    let paths = page["segments"].as_array().expect("a list").iter().filter_map(|one| one["path"].as_str());
    paths.filter(|path| !path.starts_with(".ringway-cuts/")).map(str::to_owned).collect()
}

/// Returns the first node's problems of one kind.
pub(super) fn problems(root: &Path, kind: &str) -> Vec<Value> {
    problems_of(root, 1, kind)
}

pub(super) fn problems_of(root: &Path, node: u64, kind: &str) -> Vec<Value> {
    let status = status_of(root, node);
    status["problems"].as_array().expect("a list").iter().filter(|one| one["kind"] == kind).cloned().collect()
}

fn held(root: &Path) -> Value {
    steer(root, &["deletions", "list"])["files"].clone()
}

fn has_old_files(root: &Path, node: u64) -> bool {
    (0..6).all(|number| has_segment(root, node, &old(number), &content(number, 30_000)))
}

/// After `rm -r`, one new file made every node delete all files.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_removed_directory_is_held_through_writes_and_a_restart_and_one_command_brings_it_back() {
    let Place { root, .. } = &Place::new();
    let (mut nodes, ours) = (watched(root, 3, ""), segments(root, 1));
    fs::remove_dir_all(&ours).expect("removed");
    until("the deletions are held", || held(root) == 6 && problems(root, "deletions_held").len() == 1);
    write(&ours, "larger-than-all", &content(9, 400_000));
    until("a new file is replicated", || segments(root, 2).join("larger-than-all").exists());
    nodes[0].kill();
    nodes[0] = start(root, 1);
    write(&ours, "after-the-restart", b"new");
    until("another one too", || segments(root, 3).join("after-the-restart").exists());
    assert_eq!((held(root), listed(root).len()), (6.into(), 8));
    assert_eq!(steer(root, &["deletions", "discard"])["files"], 6);
    assert!((1..=3).all(|node| has_old_files(root, node)));
    until("the hold has ended", || problems(root, "deletions_held").is_empty());

    fs::remove_dir_all(&ours).expect("removed");
    assert_eq!(steer(root, &["deletions", "discard"])["files"], 8, "the directory is made again");
    assert!(has_old_files(root, 1));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_removal_in_several_rounds_is_held_until_it_is_confirmed() {
    let Place { root, .. } = &Place::new();
    let (_nodes, ours) = (watched(root, 1, ""), segments(root, 1));
    // Neither round takes more than half of what it finds.
    for number in [5, 4, 3] {
        fs::remove_file(ours.join(old(number))).expect("removed");
    }
    until("half of the files are deleted", || listed(root).len() == 3);
    fs::rename(ours.join(old(2)), root.join("aside")).expect("moved");
    until("the next one is held", || held(root) == 1);
    fs::rename(root.join("aside"), ours.join(old(2))).expect("moved");
    until("the hold ends by itself", || problems(root, "deletions_held").is_empty() && held(root) == 0);
    fs::remove_dir_all(ours.join("level-0")).expect("removed");
    until("a folder is held", || held(root) == 2);
    assert_eq!(steer(root, &["deletions", "confirm", "--yes"])["files"], 2);
    assert_eq!(listed(root), [old(1)]);
}

/// A large log that was never quiet once let any removal pass as a compaction.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_old_file_that_is_never_sealed_is_no_result_of_a_compaction() {
    let Place { root, .. } = &Place::new();
    let (mut nodes, ours) = (watched(root, 1, ""), segments(root, 1));
    nodes[0].kill();
    write(&ours, "wal", &content(9, 400_000));
    let later = SystemTime::now() + Duration::from_secs(3600);
    fs::File::open(ours.join("wal")).and_then(|file| file.set_modified(later)).expect("dated");
    nodes[0] = start(root, 1);
    until("the node has seen it", || problems(root, "not_registered").iter().any(|one| one["path"] == "wal"));
    (0..6).for_each(|number| fs::remove_file(ours.join(old(number))).expect("removed"));
    until("the deletions are held", || held(root) == 6);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_compaction_of_all_files_is_not_held_even_if_its_result_is_registered_first() {
    let Place { root, .. } = &Place::new();
    let (_nodes, ours) = (watched(root, 1, ""), segments(root, 1));
    write(&ours, "merged", &content(7, 120_000));
    until("the merged file is registered", || listed(root).len() == 7);
    (0..6).for_each(|number| fs::remove_file(ours.join(old(number))).expect("removed"));
    until("its sources are deleted", || listed(root) == ["merged"]);
    write(&ours, "merged-again", &content(8, 70_000));
    fs::remove_file(ours.join("merged")).expect("removed");
    until("the next compaction passes too", || listed(root) == ["merged-again"]);
}

#[test]
fn without_the_hold_only_an_empty_directory_waits() {
    let Place { root, .. } = &Place::new();
    let (_nodes, ours) = (watched(root, 1, "hold_deletions = false\n"), segments(root, 1));
    ["level-0", "level-1"].iter().for_each(|folder| fs::remove_dir_all(ours.join(folder)).expect("removed"));
    until("the empty directory waits", || held(root) == 6);
    write(&ours, "new", b"x");
    until("a new file ends the wait", || listed(root) == ["new"]);
}

/// Links and refused names were left out in silence, and a file that became a folder stopped all registrations.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_file_that_is_left_out_is_named_and_delays_no_other_file() {
    let Place { root, .. } = &Place::new();
    let (_nodes, ours) = (watched(root, 1, "exclude = [\"known-link\"]\n"), segments(root, 1));
    ["link", "known-link"].iter().for_each(|name| symlink("../outside", ours.join(name)).expect("made"));
    write(&ours, "new\nline", b"x");
    fs::remove_file(ours.join(old(0))).expect("removed");
    write(&ours, &format!("{}/inner", old(0)), &content(7, 30_000));
    until("the folder replaces the file", || listed(root).contains(&format!("{}/inner", old(0))));
    let named = || problems(root, "not_registered").iter().map(|one| one["path"].clone()).collect::<Vec<_>>();
    until("both are named", || named() == ["link", "new\\nline"]);
    ["link", "new\nline"].iter().for_each(|name| fs::remove_file(ours.join(name)).expect("removed"));
    until("the problems end", || named().is_empty());
}

/// The watcher's thread ended when its shard moved away, and a node without the lease said nothing in its status.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_watcher_without_its_shard_or_the_lease_says_so_and_goes_on_afterwards() {
    let Place { root, source, .. } = &Place::new();
    (0..6).for_each(|number| write(source, &old(number), &content(number, 30_000)));
    import_one_shard(root, source);
    add_config(root, 3, "\n[register.0]\nquiet_seconds = 1\n");
    let (_nodes, ours) = ([1, 2, 3].map(|node| start(root, node)), segments(root, 3));
    let told = || problems_of(root, 3, "not_registered");
    let says = |text: &str| told().iter().any(|one| one["remedy"].to_string().contains(text));
    let is_through = |name: &str| segments(root, 2).join(name).exists() && told().is_empty();
    until("node 1 is ready", || is_ready(root, 1));
    steer(root, &["cluster", "plan", "--node", "3", "--priority", "0"]);
    steer(root, &["cluster", "lease", "writer", "--mode", "manual"]);
    write(&ours, "without-lease", b"x");
    until("the lease is named", || says("writer lease"));
    steer(root, &["cluster", "lease", "writer", "--mode", "off"]);
    until("the file is registered", || is_through("without-lease"));

    // An operator's pins come before the one that node 3 requests.
    for node in ["1", "2"] {
        steer(root, &["cluster", "pin", "--shard", "0", "--node", node]);
    }
    steer(root, &["cluster", "replicas", "2", "--yes"]);
    until("the shard is named", || says("holds the shard") && !ours.join(old(0)).exists());
    write(&ours, "without-shard", b"x");
    steer(root, &["cluster", "replicas", "3", "--yes"]);
    until("the file is registered", || is_through("without-shard") && has_old_files(root, 3));
}
