//! Tests that a large loss reaches the replicas, and that the cut before it is kept whole until somebody decides.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use serde_json::Value;

use super::cuts::{SECTION, commit, cut, found, hidden, pinned, steer, tree, until_same, with_sections};
use super::fleet::{Fleet, loopback};
use super::mass_deletion::problems_of;
use crate::disk::Disk;
use crate::processes::Place;
use support::binary::{chmod, content, errors, json, write};

/// Gives a directory a folder of three files, with a mode and a link.
fn fill(directory: &Path, folder: &str, bytes: usize) {
    (1..=3)
        .for_each(|seed| write(directory, &format!("{folder}/{seed}"), &content(seed + bytes as u64, bytes)));
    symlink("1", directory.join(folder).join("link")).expect("made");
    chmod(directory.join(folder), 0o750);
}

/// Takes a folder out of the first node's directory in one step, and waits for that cut.
fn lose(fleet: &Fleet, folder: &str) {
    let away = fleet.segments(1).with_file_name("away");
    fs::rename(fleet.segments(1).join(folder), &away)
        .and_then(|()| fs::remove_dir_all(away))
        .expect("removed");
    cut(fleet, 1);
}

/// Returns the first path of each kept cut that a node lists.
fn kept(fleet: &Fleet, node: u64) -> Vec<Value> {
    let listed = fleet.run(node, &["deletions", "list", "-o", "json"]);
    let cuts = listed.status.success().then(|| json(&listed)["cuts"].as_array().cloned()).flatten();
    cuts.unwrap_or_default().iter().map(|cut| cut["paths"][0].clone()).collect()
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
