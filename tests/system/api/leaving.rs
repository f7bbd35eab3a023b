//! Tests the file of a deleted segment, which stays for its grace time and while readers have it pinned.

use std::fs;
use std::time::{Duration, Instant};

use ringway::admin::config::{ConfigError, NodeConfig, TransferConfig};
use ringway::testing::TestCluster;
use ringway::{Durability, LocateError, Nanos, SegmentRef};

use crate::calls::ShortCalls;
use crate::nodes::{patient, register};
use support::wait::{PATIENCE, until};

const GRACE: Duration = Duration::from_millis(1500);

fn nodes() -> TestCluster {
    let mut nodes = TestCluster::unfounded(2, 1);
    for node in 1..=2 {
        let config = nodes.config(node);
        let transfer = TransferConfig { delete_grace: GRACE.into(), ..config.transfer };
        nodes.open_as(node, |builder| builder.config(NodeConfig { transfer, ..config }));
    }
    nodes.found();
    nodes
}

fn at(path: &str) -> SegmentRef {
    SegmentRef::Path(path.to_owned())
}

#[test]
fn a_deleted_file_stays_for_its_grace_time_and_as_long_as_a_reader_has_it_pinned() {
    let mut nodes = nodes();
    for path in ["pinned", "free"] {
        let done = register(&nodes.shard(1), path, path.as_bytes());
        assert!(nodes.shard(2).wait_installed(done.index, PATIENCE).wait().is_ok());
    }
    let replica = nodes.shard(2);
    let leaving = |nodes: &TestCluster| nodes.engine(2).status().wait().expect("it runs").shards[0].leaving;
    let (first, second) =
        (pollster::block_on(replica.pin_file(at("pinned"))), replica.pin_file(at("pinned")));
    let (first, second) = (first.expect("it stands here"), pollster::block_on(second).expect("twice"));
    assert_eq!((first.bytes, fs::read(&first.file).expect("by its name")), (6, b"pinned".to_vec()));
    let free = replica.directory().join("free");
    let asked = Instant::now();
    for path in ["pinned", "free"] {
        let deleted = nodes.shard(1).delete(path, "compacted", patient(Durability::Landed(2))).wait();
        assert!(deleted.is_ok(), "{deleted:?}");
    }
    until("both are deleted there", || replica.segments(None, 1).wait().expect("a page").segments.is_empty());
    until("both are leaving", || leaving(&nodes) == 2 || asked.elapsed() >= GRACE);
    assert!(matches!(pollster::block_on(replica.pin_file(at("free"))), Err(LocateError::NotFound)));
    until("the free one goes", || !free.exists());
    assert!(asked.elapsed() >= GRACE, "after {:?}", asked.elapsed());
    drop(first);
    std::thread::sleep(Duration::from_millis(300));
    until("one is leaving", || leaving(&nodes) == 1);
    assert!(second.file.exists(), "another reader has it");
    let file = second.file.clone();
    drop(second);
    until("it goes with its last reader", || !file.exists() && leaving(&nodes) == 0);

    // A restart drops all pins and completes pending deletions.
    let done = register(&nodes.shard(1), "late", b"late");
    assert!(replica.wait_installed(done.index, PATIENCE).wait().is_ok());
    let held = pollster::block_on(replica.pin_file(at("late"))).expect("it stands here");
    assert!(nodes.shard(1).delete("late", "compacted", patient(Durability::Committed)).wait().is_ok());
    until("node 2 has applied it", || leaving(&nodes) == 1);
    nodes.stop(2);
    assert!(held.file.exists());
    nodes.open(2);
    until("it goes", || !held.file.exists());
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_path_that_is_written_anew_within_the_grace_time_of_its_deletion_keeps_the_new_content() {
    let nodes = nodes();
    register(&nodes.shard(1), "path", b"before");
    let deleted = nodes.shard(1).delete("path", "rewritten", patient(Durability::Landed(2))).wait();
    assert!(deleted.is_ok(), "{deleted:?}");
    let done = register(&nodes.shard(1), "path", b"behind");
    assert!(nodes.shard(2).wait_installed(done.index, PATIENCE).wait().is_ok());
    std::thread::sleep(GRACE + Duration::from_millis(500));
    for node in 1..=2 {
        until("nothing is leaving", || {
            nodes.engine(node).status().wait().expect("it runs").shards[0].leaving == 0
        });
        let file = nodes.shard(node).directory().join("path");
        assert_eq!(fs::read(file).expect("it stands"), b"behind", "node {node}");
    }
}

/// Files that another node had compacted away stayed at their origin for ever.
#[test]
fn an_origin_removes_its_file_if_it_is_told_to_and_only_the_one_that_was_registered() {
    let mut nodes = TestCluster::unfounded(2, 1);
    nodes.open_as(1, |builder| builder.remove_deleted_files(true));
    nodes.open(2);
    assert_eq!(nodes.engine(1).admin().bootstrap_within(PATIENCE).wait(), Ok(()));
    for path in ["old", "other"] {
        let done = register(&nodes.shard(1), path, path.as_bytes());
        assert!(nodes.shard(2).wait_installed(done.index, PATIENCE).wait().is_ok());
    }
    let kept = register(&nodes.shard(2), "kept", b"kept");
    assert!(nodes.shard(1).wait_installed(kept.index, PATIENCE).wait().is_ok());
    let file = |node: usize, path: &str| nodes.shard(node).directory().join(path);
    fs::write(file(1, "new"), "the engine's next").expect("written");
    fs::rename(file(1, "new"), file(1, "other")).expect("renamed");
    for path in ["old", "other", "kept"] {
        let deleted = nodes.shard(2).delete(path, "compacted", patient(Durability::Committed)).wait();
        assert!(deleted.is_ok(), "{deleted:?}");
    }
    until("it goes at its origin", || !file(1, "old").exists());
    until("and from the replicas", || !file(2, "old").exists() && !file(1, "kept").exists());
    assert_eq!(fs::read(file(1, "other")).expect("it stays"), b"the engine's next");
    assert!(file(2, "kept").exists(), "node 2 was not told to");
}

#[test]
fn a_grace_time_of_more_than_an_hour_is_refused() {
    let config = TestCluster::unfounded(1, 1).config(1);
    let transfer = TransferConfig { delete_grace: Nanos::from_secs(3601), ..config.transfer };
    let refused = NodeConfig { transfer, ..config }.check();
    assert!(
        matches!(refused, Err(ConfigError::OutOfBounds { name: "delete_grace_millis", .. })),
        "{refused:?}"
    );
}
