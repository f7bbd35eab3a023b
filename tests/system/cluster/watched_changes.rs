//! Tests the changes of a watched directory that its sizes and times do not show, or that are no engine's work. Each
//! one is replicated, or is a problem with its path.

use std::fs::{self, File};
use std::os::fd::AsRawFd;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, UNIX_EPOCH};

use crate::disk::Disk;
use crate::processes::{Place, add_config, config, has_segment, is_ready, segments, start};
use support::binary::{Running, content, overwrite, ringway, write};
use support::wait::until;

use super::mass_deletion::{listed, old, problems, steer, watched};

/// Returns the paths that the first node names as not registered.
pub(super) fn named(root: &Path) -> Vec<String> {
    let all = problems(root, "not_registered");
    all.iter().map(|one| one["path"].as_str().unwrap_or_default().to_owned()).collect()
}

/// Registers files at the second node, and waits until the first node's watcher has seen them.
pub(super) fn register_elsewhere(root: &Path, files: &[(&str, &[u8])]) {
    files.iter().for_each(|(path, bytes)| write(&segments(root, 2), path, bytes));
    until("node 1 has the files", || files.iter().all(|(path, bytes)| has_segment(root, 1, path, bytes)));
    write(&segments(root, 1), "later", b"x");
    until("node 1 has looked", || has_segment(root, 2, "later", b"x"));
}

/// Starts two nodes that both watch their directories.
pub(super) fn two_watchers(root: &Path) -> Vec<Running> {
    let mut nodes = watched(root, 2, "");
    nodes[1].kill();
    add_config(root, 2, "\n[register.0]\nquiet_seconds = 1\n");
    nodes[1] = start(root, 2);
    nodes
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_new_content_under_the_old_size_and_time_is_replicated() {
    let Place { root, .. } = &Place::new();
    let (_nodes, ours) = (watched(root, 2, ""), segments(root, 1));
    write(&ours, "small", b"first");
    until("the small file is replicated", || has_segment(root, 2, "small", b"first"));
    overwrite(&ours.join("small"), 0, b"other");
    overwrite(&ours.join(old(0)), 0, &content(9, 30_000));
    until("both are replicated", || {
        has_segment(root, 2, "small", b"other") && has_segment(root, 2, &old(0), &content(9, 30_000))
    });
}

/// Such a file counted as changed at each attempt, so it was never registered, and no problem named it.
#[test]
fn a_file_from_before_1970_is_replicated() {
    let Place { root, dir, .. } = &Place::new();
    let (_nodes, ours) = (watched(root, 2, ""), segments(root, 1));
    let files = [("small", content(7, 10)), ("large", content(8, 100_000))];
    for (name, bytes) in &files {
        write(dir.path(), name, bytes);
        let time = UNIX_EPOCH - Duration::from_millis(86_400_250);
        File::open(dir.path().join(name)).and_then(|file| file.set_modified(time)).expect("dated");
        fs::rename(dir.path().join(name), ours.join(name)).expect("moved");
    }
    until("both are replicated", || files.iter().all(|(name, bytes)| has_segment(root, 2, name, bytes)));
}

/// Every node deleted the files of a folder whose disk was unmounted, and took those below the disk for new content.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_folder_that_loses_its_disk_or_is_covered_by_one_changes_nothing_on_other_nodes() {
    let Place { root, dir, .. } = &Place::new();
    let (mut nodes, ours) = (watched(root, 2, "hold_deletions = false\n"), segments(root, 1));
    let disk = dir.path().join("disk");
    let Some(cover) = Disk::in_memory(&ours.join("level-0"), 1024, 100) else { return };
    until("the covered folder is named", || named(root) == ["level-0"]);
    nodes[0].kill();
    nodes[0] = start(root, 1);
    until("it is named after a restart too", || is_ready(root, 1) && named(root) == ["level-0"]);
    assert_eq!(listed(root).len(), 6);
    drop(cover);
    until("the problem ends", || named(root).is_empty());

    // A bind mount has the device of its surroundings.
    fs::create_dir(ours.join("cold")).expect("made");
    let below = File::open(ours.join("cold")).expect("there");
    ["same-name", "only-on-the-disk"].iter().for_each(|name| write(&disk, name, b"on the disk"));
    let mount = || Disk::bind(&ours.join("cold"), &disk).expect("another mount has succeeded");
    let mounted = mount();
    let below = format!("/proc/self/fd/{}", below.as_raw_fd());
    fs::write(Path::new(&below).join("same-name"), b"below the disk").expect("written");
    let is_kept =
        || ["cold/same-name", "cold/only-on-the-disk"].map(|path| has_segment(root, 2, path, b"on the disk"));
    until("the disk's files are replicated", || is_kept() == [true; 2]);
    let paths = listed(root);
    drop(mounted);
    until("the bare folder is named", || named(root) == ["cold"]);
    write(&ours, "other", b"x");
    until("another file is replicated", || has_segment(root, 2, "other", b"x"));
    assert_eq!((is_kept(), listed(root).len()), ([true; 2], paths.len() + 1));

    let _mounted = mount();
    fs::remove_file(ours.join("cold/only-on-the-disk")).expect("removed");
    until("a deletion on the disk is replicated", || !listed(root).contains(&"cold/only-on-the-disk".into()));
    until("the problem ends", || named(root).is_empty());
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_record_of_the_mount_points_that_cannot_be_written_is_a_problem_until_it_is() {
    let Place { root, .. } = &Place::new();
    let (mut nodes, record) = (watched(root, 1, ""), root.join("node-1/registered-0000.mounts"));
    nodes[0].kill();
    fs::remove_file(&record).and_then(|()| fs::create_dir(&record)).expect("replaced");
    nodes[0] = start(root, 1);
    until("the record is named", || is_ready(root, 1) && problems(root, "record_unwritable").len() == 1);
    fs::remove_dir(&record).expect("removed");
    until("the record is written", || record.is_file() && problems(root, "record_unwritable").is_empty());
}

/// An engine that went on at another node replaced and removed the first writer's files in silence.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_each_change_of_a_file_of_another_node_is_a_problem_until_it_is_undone() {
    let Place { root, dir, .. } = &Place::new();
    let (_nodes, ours) = (two_watchers(root), segments(root, 1));
    let names = ["deleted", "overwritten", "removed", "replaced", "restored", "touched", "undone", "updated"];
    register_elsewhere(root, &names.map(|name| (name, &b"first"[..])));
    let replace = |by: &str| fs::rename(dir.path().join(by), ours.join("undone")).expect("moved");
    fs::hard_link(ours.join("undone"), dir.path().join("fetched")).expect("linked");
    write(dir.path(), "new", b"other");
    replace("new");
    ["replaced", "updated"].iter().for_each(|name| write(&ours, name, b"other"));
    overwrite(&ours.join("overwritten"), 0, b"other");
    overwrite(&ours.join("touched"), 0, b"first");
    fs::remove_file(segments(root, 2).join("deleted")).expect("removed");
    ["removed", "restored"].iter().for_each(|name| fs::remove_file(ours.join(name)).expect("removed"));
    until("the other node's deletion has come", || !listed(root).contains(&"deleted".into()));
    until("the changes are named", || {
        let mut named = named(root);
        named.sort();
        named == ["overwritten", "removed", "replaced", "restored", "undone", "updated"]
    });
    assert!(names[1..].iter().all(|name| has_segment(root, 2, name, b"first")));
    assert!(has_segment(root, 1, "replaced", b"other"), "the engine's file stays");

    replace("fetched");
    overwrite(&ours.join("overwritten"), 0, b"first");
    steer(root, &["repair", "replaced", "--restore"]);
    steer(root, &["repair", "updated", "--update"]);
    steer(root, &["delete", "--yes", "removed"]);
    steer(root, &["deletions", "discard"]);
    until("the problems end", || named(root).is_empty());
    assert!(["replaced", "restored"].iter().all(|name| has_segment(root, 1, name, b"first")));
    assert!(!listed(root).contains(&"removed".into()));
    until("the update is replicated", || has_segment(root, 2, "updated", b"other"));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_idle_directory_is_seldom_read_and_a_change_without_a_notification_still_comes() {
    let Place { root, dir, .. } = &Place::new();
    let (mut nodes, ours) = (watched(root, 2, "exclude = [\"LOG\"]\n"), segments(root, 1));
    nodes[0].kill();
    let (log, mut command) = (dir.path().join("log"), ringway());
    command.arg("node").arg("--config").arg(config(root, 1)).env("RUST_LOG", "ringway::daemon=debug");
    command.stderr(File::create(&log).expect("made"));
    nodes[0] = Running::start(command);
    write(&ours, "linked", b"first");
    until("the file is replicated", || has_segment(root, 2, "linked", b"first"));
    let walks = || fs::read_to_string(&log).expect("there").matches("reads the directory").count();
    // The mounts of other tests cause walks too.
    until("three seconds pass without a walk, although an excluded file changes", || {
        let before = walks();
        write(&ours, "LOG", b"x");
        sleep(Duration::from_secs(3));
        before > 0 && walks() == before
    });
    // The kernel notifies only the folder of the name that was opened.
    fs::hard_link(ours.join("linked"), dir.path().join("second-name")).expect("linked");
    write(dir.path(), "second-name", b"through another name");
    until("the change is replicated", || has_segment(root, 2, "linked", b"through another name"));
}
