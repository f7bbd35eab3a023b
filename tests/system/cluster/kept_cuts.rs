//! Tests that a large loss reaches the replicas, and that the cut before it is kept whole until somebody decides.

use std::fs;
use std::os::unix::fs::{MetadataExt, symlink};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use super::cuts::{
    SECTION, Tree, commit, cut, found, hidden, pinned, steer, tree, until_same, with_sections,
};
use super::fleet::{Fleet, loopback};
use super::mass_deletion::problems_of;
use crate::disk::Disk;
use crate::processes::Place;
use support::binary::{
    chmod, content, errors, exited, files, json, program, refused, succeeded, utf8, write,
};

/// Gives a directory a folder of three files, with a mode and a link.
pub(super) fn fill(directory: &Path, folder: &str, bytes: usize) {
    (1..=3)
        .for_each(|seed| write(directory, &format!("{folder}/{seed}"), &content(seed + bytes as u64, bytes)));
    symlink("1", directory.join(folder).join("link")).expect("made");
    chmod(directory.join(folder), 0o750);
}

/// Takes a folder out of the first node's directory in one step, and waits for that cut.
pub(super) fn lose(fleet: &Fleet, folder: &str) {
    let away = fleet.segments(1).with_file_name("away");
    fs::rename(fleet.segments(1).join(folder), &away)
        .and_then(|()| fs::remove_dir_all(away))
        .expect("removed");
    cut(fleet, 1);
}

/// Returns the first path of each kept cut that a node lists.
pub(super) fn kept(fleet: &Fleet, node: u64) -> Vec<Value> {
    let listed = fleet.run(node, &["deletions", "list", "-o", "json"]);
    let cuts = listed.status.success().then(|| json(&listed)["cuts"].as_array().cloned()).flatten();
    cuts.unwrap_or_default().iter().map(|cut| cut["paths"][0].clone()).collect()
}

/// Starts one node that keeps a cut with small files and then large ones. Returns the tree of that cut too.
fn with_kept_cut(root: &Path) -> (Fleet, Tree) {
    let fleet = found(Fleet::new(root, &loopback(1)), SECTION);
    fill(&fleet.segments(1), "first", 1000);
    fill(&fleet.segments(1), "old", 300_000);
    commit(&fleet, 1, "1");
    let whole = tree(&fleet.segments(1)).expect("nothing changes it");
    lose(&fleet, "old");
    fleet.wait("the cut is kept", |_| kept(&fleet, 1) == ["old/1"]);
    (fleet, whole)
}

/// Asserts that each file under a final name has its whole content, and that the large files are missing.
#[track_caller]
fn has_only_the_small_files(copy: &Path, whole: &Tree) {
    let mut found = tree(copy).expect("nothing changes it");
    found.retain(|path, _| {
        !path.starts_with(".ringway") && copy.join(path).symlink_metadata().expect("there").is_file()
    });
    for (path, file) in &found {
        assert!(*file == whole[path], "{path} has {} of {} bytes", file.3.len(), whole[path].3.len());
    }
    assert_eq!(Vec::from_iter(found.keys()), ["HEAD", "first/1", "first/2", "first/3"]);
}

/// The copy once wrote straight to the final names. A kill left a truncated file under its real name, and a repetition
/// refused the directory.
#[test]
fn a_killed_copy_of_a_kept_cut_leaves_no_part_of_a_file_and_a_repetition_resumes_it() {
    let Place { root, dir, .. } = &Place::new();
    let (fleet, whole) = with_kept_cut(root);
    let copy = dir.path().join("new/copy");
    let discard = ["deletions", "discard", "--to", utf8(&copy)];
    // The kernel kills the command in the middle of the first large file.
    let mut limited = Command::new("sh");
    limited.args(["-c", "ulimit -c 0; ulimit -f 100; exec \"$@\"", "sh"]).arg(program()).args(discard);
    limited.arg("--endpoint").arg(fleet.admin[0].to_string()).arg("--secret-file").arg(&fleet.secret);
    assert_eq!(limited.output().expect("a shell").status.signal(), Some(libc::SIGXFSZ));
    has_only_the_small_files(&copy, &whole);

    let first = fs::read(copy.join("first/1")).expect("there");
    let longer = [&first[..], b"+"].concat();
    let foreign: [(&str, &[u8]); 6] = [
        ("notes", b"mine"),
        (".ringway/notes", b"mine"),
        ("first/link", b"no link"),
        ("first/1", &content(9, first.len())),
        ("first/1", &longer),
        // A file that ended where a chunk begins made the comparison panic.
        ("first/1", b""),
    ];
    for (path, bytes) in foreign {
        write(&copy, path, bytes);
        let before = files(&copy);
        refused(&fleet.run(1, &discard), 2, &format!("it is not empty, and {path:?} is not from a copy"));
        assert!(files(&copy) == before, "{path}");
        fs::remove_file(copy.join(path)).expect("removed");
    }

    let running = fs::File::open(&copy).expect("there");
    running.lock().expect("nobody has it");
    refused(&fleet.run(1, &discard), 1, "another process uses it");
    drop(running);

    // An engine's directory that has lost files has a part of the cut too.
    let engine = dir.path().join("engine");
    write(&engine, "first/1", &first);
    refused(&fleet.run(1, &["deletions", "discard", "--to", utf8(&engine)]), 2, "it is not empty");

    // The second name keeps a new file from getting the same inode.
    let witness = dir.path().join("witness");
    fs::hard_link(copy.join("first/2"), &witness).expect("linked");
    for _ in 0..2 {
        assert_eq!(fleet.told(1, &discard)["files"], 7);
        assert!(tree(&copy).as_ref() == Some(&whole));
    }
    assert_eq!(witness.metadata().expect("there").nlink(), 2, "a file that has landed is not written again");
    assert_eq!(kept(&fleet, 1), ["old/1"]);
}

#[test]
fn a_copy_of_a_kept_cut_that_fills_the_disk_is_resumed_when_there_is_room() {
    let Place { root, dir, .. } = &Place::new();
    let small = dir.path().join("small");
    let Some(_disk) = Disk::in_memory(&small, 2048, 1000) else { return };
    let (fleet, whole) = with_kept_cut(root);
    let copy = small.join("copy");
    let discard = ["deletions", "discard", "--to", utf8(&copy)];
    write(&small, "filler", &vec![1; 1900 << 10]);
    exited(&fleet.run(1, &discard), 5);
    has_only_the_small_files(&copy, &whole);
    fs::remove_file(small.join("filler")).expect("removed");
    succeeded(&fleet.run(1, &discard));
    assert!(tree(&copy) == Some(whole));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_replicas_follow_a_large_loss_and_the_next_writer_brings_the_kept_cut_back() {
    let Place { root, dir, .. } = &Place::new();
    let mut fleet = pinned(with_sections(root, SECTION));
    fill(&fleet.segments(1), "old", 100_000);
    commit(&fleet, 1, "1");
    let whole = tree(&fleet.segments(1));
    lose(&fleet, "old");
    until_same(&fleet, 1);
    assert_eq!((kept(&fleet, 1), kept(&fleet, 2)), (vec!["old/1".into()], vec!["old/1".into()]));
    fleet.wait("a replica names the writer", |_| {
        errors(&fleet.run(2, &["cuts", "wait"])).contains("ask node 1")
    });
    let cuts = &fleet.status(1).expect("it runs")["cuts"][0];
    assert_eq!((&cuts["kept_cuts"], &cuts["kept_bytes"]), (&1.into(), &300_000.into()));
    assert_eq!(problems_of(root, 1, "deletions_held"), [Value::Null; 0]);
    let copy = dir.path().join("copy");
    steer(&fleet, 3, &["deletions", "discard", "--to", copy.to_str().expect("utf-8")]);
    assert!(tree(&copy) == whole);

    steer(&fleet, 1, &["cluster", "hand-over", "writer", "--shard", "0", "--to", "2"]);
    cut(&fleet, 2);
    fleet.kill(1);
    fleet.retry("the files return", 2, &["deletions", "discard"]);
    assert!(tree(&fleet.segments(2)) == whole);
    fleet.start(1);
    until_same(&fleet, 2);
    assert_eq!(kept(&fleet, 2), [Value::Null; 0]);
    assert_eq!(hidden(&fleet, "old%2F1~").len(), 1, "the file is not sent again");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_markers_do_not_return_beside_later_ones_and_a_confirmation_frees_the_space() {
    let Place { root, .. } = &Place::new();
    let fleet = pinned(with_sections(root, SECTION));
    let ours = fleet.segments(1);
    fill(&ours, "old", 100_000);
    write(&ours, "log/1", b"names the old files");
    cut(&fleet, 1);
    fleet.while_frozen(1, || {
        ["old", "log"].iter().for_each(|path| fs::remove_dir_all(ours.join(path)).expect("removed"))
    });
    cut(&fleet, 1);
    commit(&fleet, 1, "2");
    let refused = fleet.run(1, &["deletions", "discard"]);
    assert!(!refused.status.success() && errors(&refused).contains("--to DIR"), "{}", errors(&refused));
    assert!(ours.join("old/3").exists() && !ours.join("log/1").exists());
    assert_eq!(kept(&fleet, 1), ["log/1"]);

    // Without its markers the directory gives no cut. A confirmation would delete its files, and not the kept ones.
    fs::remove_file(ours.join("HEAD")).expect("removed");
    let listed = || json(&fleet.run(1, &["deletions", "list", "-o", "json"]));
    fleet.wait("the lost marker is listed", |_| listed()["paths"] == serde_json::json!(["HEAD"]));
    steer(&fleet, 1, &["deletions", "confirm", "--yes", "--cut", &listed()["cuts"][0]["cut"].to_string()]);
    assert_eq!(json(&fleet.run(1, &["deletions", "discard", "-o", "json"]))["files"], 1);
    fleet.wait("the piece is deleted", |_| hidden(&fleet, "log%2F1~").is_empty());
    until_same(&fleet, 1);
    assert_eq!(hidden(&fleet, "old%2F3~").len(), 1);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_three_largest_losses_are_kept_and_so_is_the_beginning_of_a_slow_removal() {
    let Place { root, .. } = &Place::new();
    let fleet = pinned(with_sections(root, SECTION));
    let ours = fleet.segments(1);
    for (folder, bytes) in [("a", 4000), ("b", 1000), ("c", 3000), ("d", 2000)] {
        fill(&ours, folder, bytes);
        cut(&fleet, 1);
        lose(&fleet, folder);
    }
    fleet.wait("three stay", |_| kept(&fleet, 1) == ["a/1", "c/1", "d/1"]);
    steer(&fleet, 1, &["deletions", "confirm", "--yes"]);

    (10..40).for_each(|seed| write(&ours, &format!("slow/{seed}"), &content(seed, 1000)));
    cut(&fleet, 1);
    let whole = tree(&ours);
    for seed in 10..30 {
        fs::remove_file(ours.join(format!("slow/{seed}"))).expect("removed");
        cut(&fleet, 1);
    }
    fleet.wait("the first cut is kept", |_| kept(&fleet, 1).first() == Some(&"slow/10".into()));
    steer(&fleet, 1, &["deletions", "discard"]);
    assert!(tree(&ours) == whole);
    fleet.wait("no cut is kept", |_| kept(&fleet, 1).is_empty());
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_deletion_frees_a_disk_without_a_free_block_and_the_kept_cut_gives_way() {
    let Place { root, .. } = &Place::new();
    fs::create_dir_all(root.join("node-1/shard-0000")).expect("made");
    let Some(disk) = Disk::in_memory(&root.join("node-1/shard-0000"), 96 << 10, 10_000) else { return };
    let fleet = Fleet::new(root, &loopback(3));
    fleet.use_default_trash(1);
    let mut fleet = pinned(found(fleet, SECTION));
    let ours = fleet.segments(1);
    fill(&ours, "old", 4 << 20);
    commit(&fleet, 1, "1");
    fleet.wait("the ballast is there", |_| ours.with_file_name(".ringway/cuts/ballast/15").exists());
    disk.fill_to_the_last_block();
    fs::remove_dir_all(ours.join("old")).expect("removed");
    fleet.wait("the space is free", |_| disk.free_mib() >= 8);
    assert!(fleet.log(1).contains("a kept cut is given up early"));
    commit(&fleet, 1, "2");
    until_same(&fleet, 1);
    fleet.stop(1);
}
