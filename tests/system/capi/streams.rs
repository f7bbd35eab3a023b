//! Tests the streams of the C interface.

use std::ffi::CStr;
use std::fs;
use std::ptr::{null, null_mut};

use ringway::capi::RingwayResult::{ConditionFailed, Invalid, Ok as Done, Refused};
use ringway::capi::*;
use ringway::testing::TestCluster;

use super::calls::{ALL, MILLIS, described, last_error, opened};
use support::wait::{PATIENCE, until};

const MIB: usize = 1 << 20;
const QUORUM: i32 = RingwayDurability::Quorum as i32;

fn stream(engine: *const RingwayEngine, millis: u64) -> *mut RingwayStream {
    let mut stream = null_mut();
    assert_eq!(unsafe { ringway_stream_new(engine, 0, millis, &mut stream) }, Done);
    stream
}

fn write(stream: *mut RingwayStream, bytes: &[u8]) -> RingwayResult {
    unsafe { ringway_stream_write(stream, bytes.as_ptr().cast(), bytes.len()) }
}

fn batch(path: &CStr, stream: *const RingwayStream, condition: RingwayCondition) -> *mut RingwayBatch {
    let mut batch = null_mut();
    assert_eq!(unsafe { ringway_batch_new(&mut batch) }, Done);
    assert_eq!(unsafe { ringway_batch_put(batch, path.as_ptr(), stream, condition as i32, null()) }, Done);
    batch
}

fn two_nodes() -> (TestCluster, *mut RingwayEngine) {
    let mut nodes = TestCluster::unfounded(2, 1);
    nodes.open(2);
    let engine = opened(described(&nodes, 2));
    (nodes, engine)
}

#[test]
fn a_stream_reaches_the_peer_early_and_its_batch_happens_once() {
    let (nodes, engine) = two_nodes();
    let peer = nodes.shard(2).within(PATIENCE);
    let apply =
        |batch, durability| unsafe { ringway_apply(engine, 0, batch, durability, MILLIS, null_mut()) };
    let read =
        |path: &str| peer.get(path).wait().ok().map(|object| object.read(..).wait().expect("it exists"));
    peer.put("old", "merged away").wait().expect("both nodes run");
    let content = Vec::from_iter((0..MIB + 77).map(|at| (at % 251) as u8));
    let table = stream(engine, MILLIS);
    assert!(content.chunks(1000).all(|rows| write(table, rows) == Done));
    let short = stream(engine, MILLIS);
    assert_eq!(unsafe { ringway_stream_write(short, null(), 1) }, Invalid);
    assert_eq!(write(short, b"rest"), Refused, "the file lacks a byte");
    unsafe { ringway_stream_free(short) };
    assert_eq!(unsafe { ringway_stream_new(engine, 0, MILLIS, null_mut()) }, Invalid);
    until("the peer has the first MiB", || {
        let drafts = fs::read_dir(peer.directory().with_file_name(".ringway/drafts"));
        let mut drafts = drafts.into_iter().flatten().filter_map(|entry| fs::read(entry.ok()?.path()).ok());
        drafts.any(|draft| draft.starts_with(&content[..MIB]))
    });

    let [taken, mixed, good] =
        [c"old", c"table", c"table"].map(|path| batch(path, table, RingwayCondition::Absent));
    assert_eq!((apply(taken, QUORUM), write(table, b"late")), (ConditionFailed, Refused));
    unsafe { ringway_stream_free(table) };
    assert_eq!(unsafe { ringway_batch_register(mixed, c"file".as_ptr()) }, Done);
    assert_eq!(apply(mixed, QUORUM), Invalid);
    assert_eq!(unsafe { ringway_batch_delete(good, c"old".as_ptr(), c"compaction".as_ptr()) }, Done);
    assert_eq!(apply(good, ALL), Done, "{}", last_error());
    assert!(read("table") == Some(content) && read("old").is_none());
    peer.put("table", "later").wait().expect("both nodes run");
    assert_eq!((apply(good, QUORUM), read("table")), (Done, Some(b"later".to_vec())));
    for batch in [taken, mixed, good] {
        unsafe { ringway_batch_free(batch) };
    }
    unsafe { ringway_shut_down(engine) };
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_failed_write_asks_for_no_repetition_and_its_stream_is_not_put() {
    let (mut nodes, engine) = two_nodes();
    nodes.stop(2);
    let table = stream(engine, 300);
    assert_eq!([write(table, &vec![7; 12 * MIB]), write(table, b"more")], [RingwayResult::Failed, Refused]);
    nodes.open(2);
    let batch = batch(c"table", table, RingwayCondition::None);
    assert_eq!(unsafe { ringway_apply(engine, 0, batch, QUORUM, MILLIS, null_mut()) }, Refused);
    assert!(last_error().contains("a write of the stream has failed"), "{}", last_error());
    unsafe { ringway_batch_free(batch) };
    unsafe { ringway_stream_free(table) };
    unsafe { ringway_shut_down(engine) };
}
