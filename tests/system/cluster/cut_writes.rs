//! Tests that a cut takes a write which leaves the size and the time of a file as they were.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::time::SystemTime;

use super::cuts::{SECTION, commit, cut, pinned, set_aside, until_same, with_sections};
use super::fleet::Fleet;
use super::mass_deletion::problems_of;
use crate::processes::{Place, has_segment};
use support::binary::{chmod, content, overwrite, write};

const BYTES: usize = 100_000;

/// Starts nodes whose cut has these files.
fn with_files(root: &Path, paths: &[&str]) -> Fleet {
    let fleet = pinned(with_sections(root, SECTION));
    paths.iter().for_each(|path| write(&fleet.segments(1), path, &content(0, BYTES)));
    commit(&fleet, 1, "1");
    until_same(&fleet, 1);
    fleet
}

/// Replaces a file by another inode with the same size and time.
fn rename_over(path: &Path, bytes: &[u8]) {
    let new = path.with_extension("tmp");
    let time = fs::metadata(path).and_then(|old| old.modified());
    fs::write(&new, bytes).expect("written");
    File::open(&new).and_then(|file| file.set_modified(time?)).expect("dated");
    fs::rename(new, path).expect("renamed");
}

/// Checks that the next cut has this content under each path, and that a scrub leaves it to the writer.
#[track_caller]
fn is_taken(fleet: &Fleet, paths: &[&str], bytes: &[u8]) {
    cut(fleet, 1);
    fleet.run(1, &["scrub"]);
    cut(fleet, 1);
    assert!(paths.iter().all(|path| has_segment(&fleet.root, 1, path, bytes)), "the writer was set back");
    until_same(fleet, 1);
    assert!(set_aside(fleet, 1).is_empty());
}

/// Checks that a file with these bytes stays, that a problem asks about it, and that no cut takes it.
#[track_caller]
pub(super) fn is_disputed(fleet: &Fleet, path: &str, bytes: &[u8]) {
    fleet.wait("the node answers", |fleet| fleet.status(1).is_some());
    fleet.wait("the node asks", |_| {
        problems_of(&fleet.root, 1, "file_changed").iter().any(|one| one["path"] == path)
    });
    fleet.run(1, &["scrub"]);
    assert!(!fleet.run(1, &["cuts", "wait", "--timeout", "1"]).status.success());
    assert!(has_segment(&fleet.root, 1, path, bytes), "{path} is set back");
    assert!(!has_segment(&fleet.root, 2, path, bytes), "{path} has spread");
}

/// Gives a file of the writer the content that a replica has, as the problem advises.
pub(super) fn copy_back(fleet: &Fleet, path: &str) {
    fs::write(fleet.segments(1).join(path), fs::read(fleet.segments(2).join(path)).expect("there"))
        .expect("written");
}

/// The node saw the write with a new time. When the old time came back, so did the node's note of the old content.
#[test]
fn a_reported_write_is_in_the_next_cut_although_the_old_time_comes_back() {
    let Place { root, .. } = &Place::new();
    let paths = ["slowly", "renamed", "1.wal", "2.wal"];
    let fleet = with_files(root, &paths);
    let new = content(1, BYTES);
    let ours = fleet.segments(1);
    let file = File::options().write(true).open(ours.join("slowly")).expect("there");
    let time = file.metadata().and_then(|old| old.modified()).expect("it has one");
    file.write_all_at(&new, 0).expect("written");
    // The look for this marker sees the new time. Its cut leaves the open file out, which is newer.
    write(&ours, "log/1", b"1");
    File::open(ours.join("log/1")).and_then(|marker| marker.set_modified(time)).expect("dated");
    fleet.wait("the marker has landed", |fleet| fleet.segments(2).join("log/1").exists());
    file.set_modified(time).expect("dated");
    drop(file);
    fleet.while_frozen(1, || {
        rename_over(&ours.join("renamed"), &new);
        overwrite(&ours.join("1.wal"), 0, &new);
        overwrite(&ours.join("2.wal"), 0, &new);
        chmod(ours.join("2.wal"), 0o640);
    });
    is_taken(&fleet, &paths, &new);
}

/// A link or a `chown` changes the inode as a write does, so rot counted as a write and reached every node. Later,
/// a user's write counted as rot, and the node undid it.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_other_bytes_that_an_overflow_or_a_stop_has_hidden_stay_until_an_operator_decides() {
    let Place { root, .. } = &Place::new();
    let mut fleet = with_files(root, &["data", "rotten"]);
    let ours = fleet.segments(1);
    write(&ours, "HEAD.tmp", &content(0, BYTES));
    fs::rename(ours.join("HEAD.tmp"), ours.join("HEAD")).expect("renamed");
    cut(&fleet, 1);
    until_same(&fleet, 1);
    let length = fs::read_to_string("/proc/sys/fs/inotify/max_queued_events").expect("readable");
    fleet.while_frozen(1, || {
        let files = ["odd-a.tmp", "odd-b.tmp"].map(|name| File::create(ours.join(name)).expect("made"));
        for _ in 0..length.trim().parse::<u32>().expect("a number").div_ceil(2) {
            files.iter().for_each(|file| file.set_len(0).expect("cut"));
        }
        overwrite(&ours.join("HEAD"), 0, &content(1, BYTES));
    });
    is_disputed(&fleet, "HEAD", &content(1, BYTES));
    copy_back(&fleet, "HEAD");
    is_taken(&fleet, &["HEAD"], &content(0, BYTES));

    fleet.kill(1);
    overwrite(&ours.join("data"), 0, &content(2, BYTES));
    fleet.start(1);
    is_disputed(&fleet, "data", &content(2, BYTES));
    fleet.kill(1);
    fleet.start(1);
    is_disputed(&fleet, "data", &content(2, BYTES));
    File::open(ours.join("data")).and_then(|file| file.set_modified(SystemTime::now())).expect("touched");
    is_taken(&fleet, &["data"], &content(2, BYTES));

    fleet.stop(1);
    overwrite(&ours.join("rotten"), 0, &content(3, BYTES));
    chmod(ours.join("rotten"), 0o751);
    fleet.start(1);
    is_disputed(&fleet, "rotten", &content(3, BYTES));
    copy_back(&fleet, "rotten");
    is_taken(&fleet, &["rotten"], &content(0, BYTES));
    assert_eq!(fs::metadata(ours.join("rotten")).expect("there").mode() & 0o777, 0o751);
}

/// The node replaced a rotten log under an engine that it did not know of, which went on writing to the former inode.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_log_with_unreported_bytes_keeps_its_inode_and_is_a_problem() {
    let Place { root, .. } = &Place::new();
    let mut fleet = with_files(root, &["1.wal"]);
    let log = fleet.segments(1).join("1.wal");
    let inode = || fs::metadata(&log).expect("there").ino();
    let before = inode();
    fleet.stop(1);
    overwrite(&log, 0, &content(1, BYTES));
    fleet.start(1);
    is_disputed(&fleet, "1.wal", &content(1, BYTES));
    assert_eq!(inode(), before);
    fs::copy(fleet.segments(2).join("1.wal"), &log).expect("copied");
    is_taken(&fleet, &["1.wal"], &content(0, BYTES));
}

/// A start forgot the reported writes that were in no cut yet, and took them for rot.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_reported_write_outlasts_a_restart_before_its_cut() {
    let Place { root, .. } = &Place::new();
    let paths = ["data", "renamed", "log/1"];
    let mut fleet = with_files(root, &paths);
    let new = content(1, BYTES);
    let ours = fleet.segments(1);
    // A list comes after a look, and an empty marker keeps the writes out of the cuts.
    let gives_no_cut = |fleet: &Fleet| {
        fleet.wait("the node has looked", |fleet| {
            fleet.told(1, &["deletions", "list"])["gives_no_cut"] == true
        });
    };
    write(&ours, "HEAD", b"");
    gives_no_cut(&fleet);
    overwrite(&ours.join("data"), 0, &new);
    overwrite(&ours.join("log/1"), 0, &new);
    rename_over(&ours.join("renamed"), &new);
    gives_no_cut(&fleet);
    fleet.kill(1);
    write(&ours, "HEAD", b"2");
    fleet.start(1);
    is_taken(&fleet, &paths, &new);

    // Such a write of a former writer goes to the quarantine like any other.
    fleet.retry_line(1, "cluster hand-over writer --shard 0 --to 2");
    overwrite(&ours.join("data"), 0, &content(2, BYTES));
    fleet.wait("the node names it", |_| !problems_of(root, 1, "not_registered").is_empty());
    commit(&fleet, 2, "3");
    until_same(&fleet, 2);
    assert!(set_aside(&fleet, 1).remove("data") == Some(content(2, BYTES)));
}
