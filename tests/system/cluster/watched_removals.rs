//! Tests the files that are removed from a watched directory, or overwritten there, while its node is stopped.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::SystemTime;

use super::attributes::{cluster, put};
use super::mass_deletion::{listed, old, problems, steer, watched};
use super::watched_changes::{named, register_elsewhere, two_watchers};
use crate::disk::Disk;
use crate::processes::{Place, has_segment, is_ready, reconfigure, run_at, segments, start, watcher_knows};
use support::binary::{Running, content, files, overwrite, write};
use support::wait::until;

const PLAIN: &str = "[register.0]\nquiet_seconds = 1\n";
const NAMES: [&str; 7] = ["a/0", "a/1", "a/2", "a/3", "a/4", "b/5", "c"];

fn bytes(name: &str) -> Vec<u8> {
    name.repeat(30_000 / name.len()).into_bytes()
}

/// Starts two nodes, of which the first has fetched all files and has then taken them over.
fn taken_over(root: &Path, section: &str) -> Vec<Running> {
    let mut nodes = cluster(root, &["", PLAIN]);
    until("the nodes are ready", || is_ready(root, 1) && is_ready(root, 2));
    NAMES.iter().for_each(|name| put(&segments(root, 2), name, &bytes(name), 0o644));
    until("node 1 has the files", || NAMES.iter().all(|name| has_segment(root, 1, name, &bytes(name))));
    for (node, section) in [(2, ""), (1, section)] {
        nodes[node as usize - 1].end(libc::SIGTERM);
        reconfigure(root, node, |text| text.replace(PLAIN, "") + section);
        nodes[node as usize - 1] = start(root, node);
    }
    until("node 1 has taken them over", || NAMES.iter().all(|name| watcher_knows(root, 1, name)));
    nodes
}

/// Kills the first node, changes its directory, and starts it again.
fn while_stopped(root: &Path, nodes: &mut [Running], change: impl FnOnce(&Path)) {
    nodes[0].kill();
    change(&segments(root, 1));
    nodes[0] = start(root, 1);
    let status = || support::binary::both_outputs(&run_at(root, 1, &["status"]));
    support::wait::until_or_tell("the node is ready", || is_ready(root, 1), status);
}

fn remove(directory: &Path, names: &[&str]) {
    names.iter().for_each(|name| fs::remove_file(directory.join(name)).expect("removed"));
}

/// The node had no link of the files that it had fetched, took their absence for a loss, and fetched them again.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_fetched_files_that_go_while_the_node_is_stopped_are_deleted_or_held() {
    let Place { root, .. } = &Place::new();
    let mut nodes = taken_over(root, PLAIN);
    let ours = segments(root, 1);
    while_stopped(root, &mut nodes, |ours| {
        remove(ours, &["a/0"]);
        fs::remove_dir_all(ours.join("b")).expect("removed");
    });
    until("the files are deleted", || {
        assert!(!ours.join("a/0").exists() && !ours.join("b").exists(), "a removed file is back");
        listed(root).len() == 5 && !segments(root, 2).join("b/5").exists()
    });

    while_stopped(root, &mut nodes, |ours| remove(ours, &NAMES[1..5]));
    until("the deletions are held", || steer(root, &["deletions", "list"])["files"] == 4);
    while_stopped(root, &mut nodes, |_| {});
    assert!(!ours.join("a/1").exists() && listed(root).len() == 5);
    assert_eq!(steer(root, &["deletions", "discard"])["files"], 4);
    assert!(NAMES[1..5].iter().all(|name| has_segment(root, 1, name, &bytes(name))));
    until("the problems end", || named(root).is_empty() && problems(root, "deletions_held").is_empty());
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_files_that_a_replaced_directory_lacks_come_back_and_are_named() {
    let Place { root, dir, .. } = &Place::new();
    let mut nodes = taken_over(root, &format!("{PLAIN}hold_deletions = false\n"));
    while_stopped(root, &mut nodes, |ours| {
        fs::rename(ours, dir.path().join("away")).expect("moved");
        write(ours, "new", b"x");
    });
    until("the files are named", || named(root) == NAMES);
    until("the new file is registered", || listed(root).contains(&"new".into()));
    assert!(NAMES.iter().all(|name| (1..=2).all(|node| has_segment(root, node, name, &bytes(name)))));
    steer(root, &["deletions", "discard"]);
    until("the problems end", || named(root).is_empty());
}

/// No other node had the file, so the node reported it as lost for good.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_file_of_another_disk_that_goes_while_the_node_is_stopped_is_deleted_unless_the_disk_has_gone() {
    let Place { root, dir, .. } = &Place::new();
    let mut nodes = watched(root, 1, "hold_deletions = false\n");
    let disk = dir.path().join("disk");
    ["kept", "removed"].iter().for_each(|name| write(&disk, name, &bytes(name)));
    let cold = segments(root, 1).join("cold");
    fs::create_dir(&cold).expect("made");
    let Some(mounted) = Disk::bind(&cold, &disk) else { return };
    until("the disk's files are registered", || watcher_knows(root, 1, "cold/removed"));
    nodes[0].end(libc::SIGTERM);
    remove(&cold, &["removed"]);
    nodes[0] = start(root, 1);
    until("the file is deleted", || is_ready(root, 1) && listed(root).len() == 7);

    nodes[0].end(libc::SIGTERM);
    drop(mounted);
    write(&segments(root, 1), "later", b"x");
    nodes[0] = start(root, 1);
    until("the node goes on", || watcher_knows(root, 1, "later"));
    until("the bare folder is named", || named(root).contains(&"cold".into()));
    assert!(listed(root).contains(&"cold/kept".into()));
}

/// The file came back, and nothing told that the removal had been undone.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_file_of_another_watcher_is_named_if_it_was_removed_or_overwritten_while_the_node_was_stopped() {
    let Place { root, .. } = &Place::new();
    let mut nodes = two_watchers(root);
    register_elsewhere(root, &["overwritten", "removed", "sound"].map(|name| (name, &b"first"[..])));
    while_stopped(root, &mut nodes, |ours| {
        remove(ours, &["removed"]);
        overwrite(&ours.join("overwritten"), 0, b"other");
    });
    until("the files are named", || {
        let mut named = named(root);
        named.sort();
        named == ["overwritten", "removed"]
    });
    assert!((1..=2).all(|node| has_segment(root, node, "removed", b"first")));
    steer(root, &["delete", "--yes", "removed"]);
    until("the problem ends", || named(root) == ["overwritten"]);
}

/// The file stayed on the replicas and away from the watcher, and the cluster was healthy.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_file_that_goes_together_with_the_record_of_the_watcher_is_named() {
    let Place { root, .. } = &Place::new();
    let mut nodes = watched(root, 2, "");
    while_stopped(root, &mut nodes, |ours| {
        remove(&root.join("node-1"), &["registered-0000.json"]);
        remove(ours, &[&old(0)]);
    });
    until("the file is named", || named(root) == [old(0)]);
    steer(root, &["deletions", "discard"]);
    until("the file is back", || {
        has_segment(root, 1, &old(0), &content(0, 30_000)) && named(root).is_empty()
    });
}

/// The start gave the record of the later version to the earlier one, up to which it had replayed the log. The node
/// then did not know the later version's pin, reported the file as lost, and stayed unready.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_file_that_was_registered_again_just_before_a_kill_comes_back_from_its_pin() {
    let Place { root, .. } = &Place::new();
    let mut nodes = watched(root, 2, "");
    // The watcher has registered the imported files once more.
    let status = || support::binary::printed(&run_at(root, 1, &["status"]));
    until("node 2 has these versions", || status().contains("complete on 2 of 2 nodes"));
    let inventory = segments(root, 1).with_file_name(".ringway").join("inventory");
    until("node 1 has recorded them", || {
        let records = fs::read(&inventory).expect("there");
        records.windows(old(0).len()).filter(|bytes| *bytes == old(0).as_bytes()).count() >= 2
    });
    let inode = || fs::metadata(segments(root, 1).join(old(0))).ok().map(|found| found.ino());
    let pinned = inode();
    nodes.iter_mut().for_each(Running::kill);
    remove(&root.join("node-1"), &["registered-0000.json"]);
    (1..=2).for_each(|node| remove(&segments(root, node), &[&old(0)]));
    let pins = segments(root, 2).with_file_name(".ringway").join("pins");
    fs::remove_dir_all(&pins).and_then(|()| fs::create_dir(&pins)).expect("emptied");
    let _nodes = [start(root, 1), start(root, 2)];
    until("the nodes are ready", || is_ready(root, 1) && is_ready(root, 2));
    until("the file is named", || named(root) == [old(0)]);
    steer(root, &["deletions", "discard"]);
    until("the file is back", || (1..=2).all(|node| has_segment(root, node, &old(0), &content(0, 30_000))));
    assert_eq!(inode(), pinned, "the file is a copy");
}

/// After `cp -p` or `tar -x`, the node put the old content back, and the user's into the quarantine.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_write_under_the_old_size_and_time_is_found_at_the_start_and_stays_until_an_operator_decides() {
    let Place { root, dir, .. } = &Place::new();
    let mut nodes = watched(root, 2, "");
    let numbers = [0, 2];
    let is_old = |number: u64| has_segment(root, 2, &old(number), &content(number, 30_000));
    until("node 2 has the files", || numbers.into_iter().all(is_old));
    steer(root, &["delete", &old(1), "--yes"]);
    let other = content(9, 30_000);
    while_stopped(root, &mut nodes, |ours| {
        overwrite(&ours.join(old(0)), 0, &other);
        let new = dir.path().join("new");
        let time = fs::metadata(ours.join(old(2))).and_then(|found| found.modified()).expect("there");
        fs::write(&new, &other).and_then(|()| File::open(&new)?.set_modified(time)).expect("written");
        fs::rename(new, ours.join(old(2))).expect("moved");
    });
    for _ in 0..2 {
        until("problems name the files", || {
            let asked = problems(root, "file_changed");
            numbers.iter().all(|number| asked.iter().any(|one| one["path"] == old(*number)))
        });
        until("the node's own copies are sound", || run_at(root, 1, &["scrub"]).status.success());
        assert!(
            numbers.into_iter().all(|number| is_old(number) && has_segment(root, 1, &old(number), &other))
        );
        while_stopped(root, &mut nodes, |_| {});
    }
    assert!(!listed(root).contains(&old(1)), "a path that was deleted on purpose is registered again");

    steer(root, &["repair", &old(0), "--update"]);
    File::open(segments(root, 1).join(old(2)))
        .and_then(|file| file.set_modified(SystemTime::now()))
        .expect("touched");
    until("the files are replicated", || {
        numbers.iter().all(|number| has_segment(root, 2, &old(*number), &other))
    });
    until("the problems end", || problems(root, "file_changed").is_empty() && named(root).is_empty());
}

/// The restore replaced the only copy of a file that the watcher had not registered yet.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_restore_moves_a_file_that_is_not_registered_to_the_quarantine() {
    let Place { root, .. } = &Place::new();
    let _nodes = cluster(root, &["[register.0]\nquiet_seconds = 3600\n"]);
    until("the node is ready", || is_ready(root, 1));
    let ours = segments(root, 1);
    write(&ours, "table", b"registered");
    steer(root, &["register", "table"]);
    steer(root, &["delete", "--yes", "table"]);
    remove(&ours, &["table"]);
    write(&ours, "table", b"the only copy");
    let done = steer(root, &["trash", "restore", "table", "--overwrite"]);
    assert!(has_segment(root, 1, "table", b"registered"));
    assert!(quarantine(root).contains(&b"the only copy".to_vec()));
    assert_eq!(done["shards"][0]["quarantined"][0], "table", "{done}");
}

fn quarantine(root: &Path) -> Vec<Vec<u8>> {
    files(&segments(root, 1).with_file_name(".ringway").join("quarantine")).into_values().collect()
}
