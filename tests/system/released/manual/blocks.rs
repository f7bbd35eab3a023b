//! Calls the functions that the guide and rustdoc show, on three nodes, and checks what they leave behind.

use std::cell::RefCell;
use std::fs;
use std::io::Write;
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use ringway::admin::repair::VersionVector;
use ringway::testing::TestCluster;
use ringway::{ChangeError, LogOptions, LogPosition, NodeId, Shard, block_on};

use super::frozen::{embedding, rustdoc};
use support::wait::{PATIENCE, until, with_enough_time};

#[track_caller]
fn read(shard: &Shard, path: &str) -> Vec<u8> {
    shard.get(path).wait().expect("it is listed").read(..).wait().expect("a copy is there")
}

/// Runs a reader that ends only by an error, for some time.
fn run_for(time: Duration, reader: impl Future<Output: std::fmt::Debug>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
    runtime.block_on(async { tokio::time::timeout(time, reader).await }).expect_err("the reader goes on");
}

#[test]
fn files_are_put_read_compacted_and_followed() {
    let cluster = TestCluster::new(3);
    let [one, two, three] = [1, 2, 3].map(|node| cluster.shard(node));
    let mut cursor = three.events_now().wait().expect("it runs");

    embedding::put_a_file::flush(&one, &[vec![1; 100], vec![2; 48]]).expect("put");
    assert_eq!(read(&two, "CURRENT"), b"tables/17.sst");
    assert_eq!(block_on(embedding::get_and_list::footers(&two)).expect("read"), [[2; 48]]);
    block_on(rustdoc::upload::write(&two, vec![vec![3; 10], vec![4; 20]])).expect("uploaded");
    assert_eq!(read(&three, "tables/17.sst"), [&[3; 10][..], &[4; 20]].concat());

    let old = one.list("tables/").all().wait().expect("listed");
    let compact = |job| {
        let mut merged = one.create().wait().expect("created");
        merged.write_all(b"merged").expect("written");
        embedding::change_several_files::compacted(&one, job, merged, &old)
    };
    compact("first").expect("the tables are there");
    assert!(matches!(compact("second"), Err(ChangeError::ConditionFailed { .. })));
    assert_eq!(block_on(embedding::get_and_list::footers(&three)).expect("read"), [b"merged"]);

    rustdoc::commit::publish(&one).expect("the path is free");
    assert!(matches!(rustdoc::commit::publish(&two), Err(ChangeError::ConditionFailed { .. })));
    assert_eq!(block_on(rustdoc::repeat::swap(&two)).expect("swapped"), b"17");
    one.put("000017.sst", vec![5; 100]).wait().expect("put");
    assert_eq!(block_on(rustdoc::get::footer(&three)).expect("read"), [5; 48]);
    embedding::read_one_version::read_all(&three).expect("each file opens");
    rustdoc::scrub::scrub(&three).expect("scrubbed");

    with_enough_time("the consumer has all events", Duration::from_millis(50), |time| {
        run_for(time, embedding::follow_the_changes::follow(&three, &mut cursor));
        (cursor == three.events_now().wait().expect("it runs")).then_some(())
    });
}

#[test]
fn files_of_the_engine_are_queued_merged_and_captured() {
    let cluster = TestCluster::new(3);
    let [one, two] = [1, 2].map(|node| cluster.shard(node));
    for name in ["flushed", "versioned", "active"] {
        fs::write(one.directory().join(name), name).expect("written");
    }
    embedding::register_files::flushed(&one, "flushed").expect("queued");
    until("the queued file arrives", || two.get("flushed").wait().is_ok());
    assert_eq!(read(&two, "flushed"), b"flushed");

    let version = VersionVector::default().changed_by(NodeId(1));
    block_on(rustdoc::update_merged::changed(&one, "versioned", version)).expect("registered");
    assert_eq!(read(&two, "versioned"), b"versioned");

    let (file, bytes) = (one.directory().join("active"), Mutex::new(3));
    let log = rustdoc::active_files::Log { file, bytes, frozen: Mutex::new(false), thawed: Condvar::new() };
    let log = Arc::new(log);
    // The function only prints its errors, and a busy machine may exceed its lease.
    until("a checkpoint is registered", || {
        rustdoc::active_files::checkpoint(&one, Arc::clone(&log));
        two.get("log").wait().is_ok()
    });
    assert_eq!(read(&two, "log"), b"act");
}

#[test]
fn logs_and_tails_are_written_replayed_and_followed() {
    let cluster = TestCluster::new(3);
    let [one, two, three] = [1, 2, 3].map(|node| cluster.shard(node));
    let log = one.open_log("wal", LogOptions::default().within(PATIENCE)).wait().expect("opened");
    let end = log.append(b"first").wait().expect("appended");

    let followed = with_enough_time("the reader has a record", Duration::from_millis(50), |time| {
        let found = RefCell::new(None);
        let apply = |bytes: &[u8], position| *found.borrow_mut() = Some((bytes.to_vec(), position));
        run_for(time, embedding::keep_a_log::follow(&three, LogPosition::START, apply));
        found.into_inner()
    });
    assert_eq!(followed, (b"first".to_vec(), end));
    let replayed = RefCell::new(Vec::new());
    let apply = |bytes: &[u8]| replayed.borrow_mut().push(bytes.to_vec());
    embedding::keep_a_log::write(&two, LogPosition::START, apply).expect("it takes the log over");
    assert_eq!(replayed.into_inner(), [b"first"]);
    rustdoc::open_log::write(&three).expect("it takes the log over");

    rustdoc::open_tail::append(&one).expect("sealed");
    let mut copy = Vec::new();
    rustdoc::follow_tail::read(&two, &mut copy).expect("it ends at the seal");
    assert_eq!(copy, b"record");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_tests_of_an_embedder_pass_and_a_member_is_removed() {
    embedding::test_your_engine::main();
    rustdoc::test_cluster::main().expect("it passes");

    let cluster = TestCluster::new(4);
    rustdoc::admin::operate(cluster.engine(1), &cluster.shard(1)).expect("node 4 is a member");
}
