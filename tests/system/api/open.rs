//! Checks that an opened segment always has the verified content, whatever happens to its name.

use std::fs;
use std::io::Read;

use ringway::internal::WaitError;
use ringway::testing::TestCluster;
use ringway::{Durability, LocateError, LogIndex, NewSegment, Segment, SegmentId, SegmentRef, block_on};

use crate::calls::ShortCalls;
use crate::nodes::{patient, register, seal, seal_in};
use support::wait::{PATIENCE, until};

fn content(mut segment: Segment) -> String {
    let mut text = String::new();
    segment.file.read_to_string(&mut text).expect("readable");
    assert_eq!(segment.bytes, text.len() as u64);
    text
}

fn at(path: &str) -> SegmentRef {
    SegmentRef::Path(path.to_owned())
}

#[test]
fn a_segment_opens_by_path_and_by_id_on_every_node() {
    let nodes = TestCluster::new(3);
    let done = register(&nodes.shard(2), "deep/er/a", b"hello");
    for node in 1..=3 {
        let shard = nodes.shard(node);
        shard.wait_installed(done.index, PATIENCE).wait().expect("it lands");
        for which in [at("deep/er/a"), SegmentRef::Id(done.segments[0])] {
            let segment = block_on(shard.open_file(which)).expect("it is here");
            assert_eq!((segment.id, segment.path.as_str()), (done.segments[0], "deep/er/a"));
            assert_eq!(content(segment), "hello");
        }
    }
}

#[test]
fn an_open_segment_outlives_its_update_and_its_delete() {
    let nodes = TestCluster::new(3);
    let (origin, replica) = (nodes.shard(1), nodes.shard(3));
    let first = register(&origin, "a", b"first");
    replica.wait_installed(first.index, PATIENCE).wait().expect("it lands");
    let reader = block_on(replica.open_file(at("a"))).expect("it is here");
    seal(&origin, "a", b"second");
    let second =
        origin.update(NewSegment::at("a"), patient(Durability::Landed(3))).wait().expect("committed");
    assert!(second.reached);
    let newer = block_on(replica.open_file(at("a"))).expect("it is here");
    assert_eq!(newer.id, second.segments[0]);
    origin.delete("a", "done", patient(Durability::Committed)).wait().expect("committed");
    until("the replica removes its copy", || !replica.directory().join("a").exists());
    assert_eq!((content(reader), content(newer)), ("first".to_owned(), "second".to_owned()));
    assert_eq!(block_on(replica.open_file(at("a"))).expect_err("deleted"), LocateError::NotFound);
    let old = SegmentRef::Id(first.segments[0]);
    assert_eq!(block_on(replica.open_file(old)).expect_err("superseded"), LocateError::NotFound);
    let never = SegmentRef::Id(SegmentId { index: LogIndex(9999), ordinal: 3 });
    assert_eq!(block_on(replica.open_file(never)).expect_err("there was none"), LocateError::NotFound);
}

/// An engine writes new content under a name before it registers the update. It also deletes files that the manifest
/// still has.
#[test]
fn the_origin_opens_what_was_registered_and_not_what_the_name_has_become() {
    let nodes = TestCluster::new(1);
    let shard = nodes.shard(1);
    for path in ["replaced", "deleted"] {
        let done = register(&shard, path, b"registered");
        shard.wait_installed(done.index, PATIENCE).wait().expect("it is pinned");
    }
    seal(&shard, "replaced", b"not yet registered");
    fs::remove_file(shard.directory().join("deleted")).expect("it is the engine's own");
    for path in ["replaced", "deleted"] {
        assert_eq!(content(block_on(shard.open_file(at(path))).expect("pinned")), "registered");
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_replicas_file_that_somebody_has_changed_is_not_opened_as_the_segment_and_is_repaired() {
    let nodes = TestCluster::new(3);
    let done = register(&nodes.shard(1), "a", b"verified");
    let replica = nodes.shard(2);
    replica.wait_installed(done.index, PATIENCE).wait().expect("it lands");
    seal_in(replica.directory(), "a", b"tampered");
    let error = replica.open_file("a").wait().expect_err("not what was verified");
    assert!(matches!(&error, LocateError::NotHere { .. }), "{error}");
    assert_eq!(content(replica.open_within("a", PATIENCE).wait().expect("it is fetched")), "verified");
}

/// Regression test: the open waited until another process wrote to the FIFO.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_fifo_under_a_replicas_name_blocks_no_reader() {
    let nodes = TestCluster::new(3);
    let done = register(&nodes.shard(1), "a", b"verified");
    let replica = nodes.shard(2);
    replica.wait_installed(done.index, PATIENCE).wait().expect("it lands");
    let name = replica.directory().join("a");
    fs::remove_file(&name).expect("there");
    let made = std::process::Command::new("mkfifo").arg(&name).status().expect("coreutils");
    assert!(made.success());
    let error = replica.open_file("a").wait().expect_err("not what was verified");
    assert!(matches!(&error, LocateError::NotHere { .. }), "{error}");
    assert_eq!(content(replica.open_within("a", PATIENCE).wait().expect("it is fetched")), "verified");
}

#[test]
fn a_segment_that_has_not_landed_says_when_to_ask_again() {
    let nodes = TestCluster::new(3);
    let replica = nodes.shard(2);
    // A folder with an unknown file occupies the name on this node only, so the segment cannot land. An empty folder
    // would be removed.
    fs::create_dir_all(replica.directory().join("a")).expect("made");
    fs::write(replica.directory().join("a/stranger"), b"nobody knows it").expect("written");
    let done = register(&nodes.shard(1), "a", b"content");
    let applied = || replica.segments(None, 1).wait().expect("a page").segments.len() == 1;
    until("the entry reaches the replica", applied);
    let error = block_on(replica.open_file(at("a"))).expect_err("not here");
    assert!(matches!(error, LocateError::NotHere { retry_after_millis: 1.. }), "{error:?}");
    let short = std::time::Duration::from_millis(50);
    let late = replica.wait_installed(done.index, short).wait().expect_err("not here");
    assert!(matches!(late, WaitError::TimedOut { installed } if installed < done.index), "{late:?}");
}
