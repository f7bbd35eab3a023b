//! Tests each reason for which a checkpoint is refused. The engine is thawed, no file is left, and nothing is
//! registered.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use ringway::admin::checkpoint::{ActiveFile, ActiveFiles, CaptureMode, CheckpointError, Frozen};
use ringway::testing::TestCluster;
use ringway::{ChangeError, ChangeOptions, Durability};

use super::engine::{Engine, LEASE, ask, endless, nothing_left, within};
use crate::nodes::{patient, register, seal};
use support::wait::until;

#[track_caller]
fn refused(nodes: &TestCluster, frozen: Frozen) -> CheckpointError {
    let engine = Engine::new(move || Ok(frozen.clone()));
    let error = within(&nodes.shard(1), &engine, LEASE);
    assert_eq!((engine.calls().frozen, engine.calls().thawed), (1, 1), "{error}");
    error
}

#[test]
fn invalid_or_duplicate_paths_are_refused() {
    let nodes = TestCluster::new(1);
    let file = nodes.root(1).join("active");
    fs::write(&file, b"active").expect("written");
    let named = |paths: &[&str]| -> Vec<ActiveFile> {
        paths.iter().map(|path| ActiveFile::new(&file, *path, CaptureMode::Link)).collect()
    };
    let path_of = |frozen| {
        let error = refused(&nodes, frozen);
        let CheckpointError::Path { path, .. } = error else { panic!("{error:?}") };
        path
    };
    for bad in ["", "/etc/passwd", "../out", "a/../../out", ".ringway/lock", "a//b"] {
        assert_eq!(path_of(named(&["good", bad]).into()), bad);
        assert_eq!(path_of(Frozen { files: named(&["good"]), deleted: vec![bad.to_owned()] }), bad);
    }
    assert_eq!(path_of(named(&["a", "b", "a"]).into()), "a");
    assert_eq!(path_of(Frozen { files: named(&["a"]), deleted: vec!["a".to_owned()] }), "a");
    assert_eq!(path_of(named(&["new\nline"]).into()), "new\\nline");
    assert!(matches!(refused(&nodes, Frozen::default()), CheckpointError::Count { count: 0, .. }));
    let many: Vec<String> = (0..10_001).map(|number| format!("{number}")).collect();
    let many = Frozen { files: Vec::new(), deleted: many };
    assert_eq!(refused(&nodes, many), CheckpointError::Count { count: 10_001, most: 10_000 });
    nothing_left(&nodes, 1);
}

#[test]
fn files_that_cannot_be_captured_are_refused_by_name() {
    let nodes = TestCluster::new(1);
    let dir = nodes.root(1).join("engine");
    fs::create_dir(&dir).expect("made");
    fs::write(dir.join("file"), b"four").expect("written");
    symlink("file", dir.join("symlink")).expect("made");
    fs::create_dir(dir.join("folder")).expect("made");
    assert!(Command::new("mkfifo").arg(dir.join("fifo")).status().expect("it runs").success());
    let (_memory, elsewhere) = endless();
    let copy = CaptureMode::Copy { bytes: 1 };
    for (file, how, expected) in [
        (dir.join("missing"), CaptureMode::Link, "No such file"),
        (dir.join("missing"), copy, "No such file"),
        (dir.join("symlink"), CaptureMode::Link, "it is a symbolic link"),
        (dir.join("symlink"), copy, "it is a symbolic link"),
        (dir.join("fifo"), CaptureMode::Link, "it is not a regular file"),
        (dir.join("fifo"), copy, "it is not a regular file"),
        (dir.join("folder"), CaptureMode::Link, "Operation not permitted"),
        (dir.join("folder"), copy, "it is not a regular file"),
        (dir.join("file"), CaptureMode::Copy { bytes: 5 }, "it has 4 bytes, fewer than the 5 told"),
        (elsewhere.file, CaptureMode::Link, "ask for a copy"),
    ] {
        let good = ActiveFile::new(dir.join("file"), "good", CaptureMode::Link);
        let bad = ActiveFile::new(&file, "bad", how);
        let error = refused(&nodes, vec![good, bad].into());
        let CheckpointError::File { path, why } = error else { panic!("{}: {error:?}", file.display()) };
        assert_eq!(Path::new(&path), file);
        assert!(why.contains(expected), "{}: {why}", file.display());
    }
    nothing_left(&nodes, 1);
}

#[test]
fn a_file_of_the_engine_under_the_path_is_not_replaced() {
    let nodes = TestCluster::new(1);
    let shard = nodes.shard(1);
    let file = nodes.root(1).join("active");
    fs::write(&file, b"active").expect("written");
    register(&shard, "registered", b"registered");
    seal(&shard, "unknown", b"unknown");
    fs::create_dir(shard.directory().join("folder")).expect("made");
    symlink("unknown", shard.directory().join("symlink")).expect("made");
    for path in ["registered", "unknown", "folder", "symlink"] {
        let good = ActiveFile::new(&file, "good", CaptureMode::Copy { bytes: 6 });
        let bad = ActiveFile::new(&file, path, CaptureMode::Copy { bytes: 6 });
        let error = refused(&nodes, vec![good, bad].into());
        let CheckpointError::File { path: named, why } = error else { panic!("{path}: {error:?}") };
        assert_eq!((named.as_str(), why.contains("is not Ringway's")), (path, true), "{why}");
    }
    for path in ["registered", "unknown"] {
        assert_eq!(fs::read(shard.directory().join(path)).expect("it stays"), path.as_bytes());
    }
    let page = shard.segments(None, 10).wait().expect("a page").segments;
    assert_eq!(page.len(), 1, "nothing but what was registered: {page:?}");
    assert!(!shard.directory().join("good").exists());
}

#[test]
fn a_disk_that_takes_no_copy_is_an_error_of_its_own() {
    let nodes = TestCluster::new(1);
    let file = nodes.root(1).join("active");
    fs::write(&file, b"active").expect("written");
    let private = nodes.shard(1).directory().parent().expect("below its shard").join(".ringway");
    fs::remove_dir(private.join("checkpoints")).expect("empty");
    let active = ActiveFile::new(&file, "active", CaptureMode::Copy { bytes: 6 });
    let error = refused(&nodes, vec![active].into());
    let CheckpointError::Disk { why } = error else { panic!("{error:?}") };
    assert!(why.contains("No such file"), "{why}");
}

#[test]
fn there_is_one_checkpoint_of_a_shard_at_a_time() {
    let nodes = TestCluster::with(1, |builder| builder.shards(2));
    let (_memory, active) = endless();
    let first = Engine::of(vec![active]);
    let under_way = ask(&nodes.shard(1), &first);
    first.until("frozen", |calls| calls.frozen == 1);
    let second = Engine::of(Vec::new());
    assert_eq!(within(&nodes.shard(1), &second, LEASE), CheckpointError::Busy);
    assert_eq!(second.calls().frozen, 0, "it was not even asked to hold still");
    let other = nodes.engine(1).shard(ringway::ShardId(1)).expect("there are two");
    assert!(matches!(within(&other, &second, LEASE), CheckpointError::Count { .. }), "of another shard");
    drop(under_way);
    first.until("thawed", |calls| calls.thawed == 1);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_without_a_quorum_nothing_is_registered_and_a_stopped_node_freezes_no_engine() {
    let mut nodes = TestCluster::new(3);
    let file = nodes.root(1).join("active");
    fs::write(&file, b"active").expect("written");
    nodes.leader();
    (2..=3).for_each(|node| nodes.stop(node));
    // A node that still knows a leader would send the batch, whose outcome is then unknown.
    until("node 1 knows no leader", || {
        nodes.engine(1).status().wait().expect("it runs").groups.iter().all(|group| group.leader.is_none())
    });
    let engine = Engine::of(vec![ActiveFile::new(&file, "active", CaptureMode::Copy { bytes: 6 })]);
    let shard = nodes.shard(1);
    let asked = |durability: ChangeOptions| {
        let hooks = Arc::clone(&engine) as Arc<dyn ActiveFiles>;
        shard.admin().checkpoint(hooks, LEASE, durability).wait()
    };
    let refused =
        asked(ChangeOptions::default().within(Duration::from_millis(700))).expect_err("nobody leads");
    assert!(matches!(refused, CheckpointError::Change(ChangeError::NoLeader { .. })), "{refused:?}");
    assert!(refused.is_retryable());
    assert_eq!(engine.calls().thawed, 1);
    nothing_left(&nodes, 1);
    (2..=3).for_each(|node| drop(nodes.open(node).clone()));
    nodes.leader();
    let done = asked(patient(Durability::Landed(3))).expect("the same again");
    assert_eq!(done.committed.landed, 3);
    nodes.stop(1);
    assert_eq!(asked(patient(Durability::Committed)), Err(CheckpointError::Stopped));
    assert_eq!(engine.calls().frozen, 2);
}
