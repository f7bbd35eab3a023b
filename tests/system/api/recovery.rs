//! Growing files in the commands for stopped roots. `recover` once ignored them, and cut a survivor's longer copy.

use std::fs;

use ringway::admin::offline::{RecoverRequest, Recovery, adopt, recover_secured, rejoin};
use ringway::testing::TestCluster;
use ringway::{NodeId, ShardId, block_on};

use crate::nodes::{Appender, access};
use support::binary::{copy_tree, files};
use support::wait::{PATIENCE, until};

/// Runs the recovery on a node, with the roots of others.
#[track_caller]
fn recovered(nodes: &TestCluster, node: usize, roots: &[usize], confirmed: bool) -> Recovery {
    let mut request = RecoverRequest::new(nodes.config(node));
    (request.roots, request.confirmed) = (roots.iter().map(|other| nodes.root(*other)).collect(), confirmed);
    recover_secured(request, access()).expect("the majority is gone")
}

/// Returns each growing file of a report: its path, the bytes that are taken over, and the lengths of further copies.
fn told(report: &Recovery) -> Vec<(&str, Option<u64>, Vec<u64>)> {
    let files = report.growing.iter();
    files
        .map(|file| (&*file.path, file.bytes, file.further.iter().map(|copy| copy.bytes).collect()))
        .collect()
}

/// Returns stopped nodes. Node 1 has missed an append to `wal`, and the whole file `later`. Node 2 has written both.
fn parted() -> TestCluster {
    let mut nodes = TestCluster::new(3);
    let mut wal = Appender::with(&nodes.shard(2), "wal", b"all;");
    wal.tail.wait_durable(3, PATIENCE).wait().expect("they run");
    nodes.shard(1).admin().sync(PATIENCE).wait().expect("it has the opening");
    nodes.stop(1);
    wal.append(b"two;");
    Appender::with(&nodes.shard(2), "later", b"later;");
    drop(wal);
    [2, 3].into_iter().for_each(|node| nodes.stop(node));
    nodes
}

/// Waits until a node's copy has these bytes, without a writer.
#[track_caller]
fn has(nodes: &TestCluster, node: usize, path: &str, bytes: &[u8]) {
    until("the node has the file", || {
        let found = block_on(nodes.shard(node).follow_tail(path).next(PATIENCE / 100));
        found.is_ok_and(|found| found.bytes == bytes)
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_survivor_with_more_appends_joins_only_when_asked_and_keeps_them() {
    let mut nodes = parted();
    let done = recovered(&nodes, 1, &[], true);
    assert_eq!(told(&done), [("wal", Some(4), vec![])]);
    nodes.open(1);
    Appender::with(&nodes.shard(1), "wal", b"new;");
    for node in [2, 3] {
        let refused = nodes.builder(node).open().expect_err("it has more").to_string();
        assert!(refused.contains("`ringway recover --config FILE` lists them"), "{refused}");
        let listed = recovered(&nodes, node, &[], false);
        assert_eq!(told(&listed), [("later", None, vec![6]), ("wal", Some(4), vec![8])]);
        assert_eq!(listed.only_here, [(ShardId(0), Some(vec!["later".to_owned(), "wal".to_owned()]))]);
        assert_eq!(recovered(&nodes, node, &[], true).growing, listed.growing);
        nodes.open(node);
        has(&nodes, node, "wal", b"all;new;");
        let kept = files(&nodes.root(node).join("shard-0000/.ringway/quarantine"));
        assert!([&b"all;two;"[..], b"later;"].iter().all(|bytes| kept.values().any(|file| file == bytes)));
        until("the node reports them", || {
            nodes.engine(node).problems().iter().any(|one| one.path.as_deref() == Some("later"))
        });
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_furthest_copy_is_taken_over_from_a_root_whose_log_is_lost() {
    let mut nodes = parted();
    let log = nodes.root(3).join("shard-0000/raft");
    fs::rename(&log, log.with_extension("away")).expect("renamed");
    let before = files(&nodes.root(1).join("shard-0000/.ringway/tails"));
    let listed = recovered(&nodes, 1, &[3], false);
    assert_eq!(told(&listed), [("later", Some(6), vec![]), ("wal", Some(8), vec![])]);
    assert_eq!((&listed.groups[1].root, &listed.growing[1].root), (&nodes.root(1), &Some(nodes.root(3))));
    assert!(files(&nodes.root(1).join("shard-0000/.ringway/tails")) == before);
    assert_eq!(recovered(&nodes, 1, &[3], true).growing, listed.growing);
    // Node 2 cannot reach the recovered node at its start, and learns of the recovery while it runs.
    let left_behind = nodes.open(2).left_behind();
    nodes.open(1);
    has(&nodes, 1, "later", b"later;");
    left_behind.wait().expect("it runs");
    nodes.stop(2);
    nodes.open(2);
    has(&nodes, 2, "later", b"later;");
    Appender::with(&nodes.shard(2), "wal", b"new;");
    has(&nodes, 1, "wal", b"all;two;new;");
}

#[test]
fn a_recovery_names_the_appends_of_a_running_member_and_of_a_root_without_its_segments() {
    let mut nodes = parted();
    fs::remove_dir_all(nodes.root(2).join("shard-0000/segments")).expect("removed");
    let listed = recovered(&nodes, 1, &[2], false);
    assert_eq!(told(&listed), [("later", Some(0), vec![6]), ("wal", Some(4), vec![8])]);
    // Without its log of the shard, node 3 makes no majority with node 1.
    rejoin(nodes.config(3), vec![ShardId(0).group()]).expect("set aside");
    nodes.open(3);
    let listed = recovered(&nodes, 1, &[], false);
    assert_eq!(told(&listed), [("later", None, vec![6]), ("wal", Some(4), vec![8])]);
    assert_eq!(listed.growing[1].further[0].node, Some(NodeId(3)));
}

/// A root that is copied while its node runs may have a record of other bytes than its file has.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_adopted_root_fetches_its_growing_files_again() {
    let mut nodes = TestCluster::new(3);
    Appender::with(&nodes.shard(1), "wal", &[7; 20_000])
        .tail
        .wait_durable(3, PATIENCE)
        .wait()
        .expect("they run");
    nodes.stop(3);
    let (root, copy) = (nodes.root(3), nodes.root(3).with_extension("copy"));
    fs::rename(&root, &copy).expect("renamed");
    copy_tree(&copy, &root);
    let tails = root.join("shard-0000/.ringway/tails");
    let data = files(&tails).into_keys().find(|name| name.contains(".data")).expect("a copy");
    fs::write(tails.join(data), [0; 20_000]).expect("written");
    let done = adopt(nodes.config(3)).expect("it is a copy");
    assert!(done.aside.iter().any(|path| path.ends_with("tails.aside-1")), "{done:?}");
    nodes.open(3);
    has(&nodes, 3, "wal", &[7; 20_000]);
}
