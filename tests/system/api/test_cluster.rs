//! Tests that the faults of `TestCluster` are what their documentation says.

use std::fs;
use std::time::Duration;

use ringway::LocateError;
use ringway::admin::config::CoreConfig;
use ringway::testing::TestCluster;

use crate::nodes::{FETCHED_BYTES, register};
use support::wait::{NEVER, PATIENCE};

#[test]
fn a_leader_that_is_cut_off_is_replaced_learns_nothing_and_refuses_current_reads() {
    let cluster = TestCluster::new(3);
    let leader = cluster.leader();
    let (alone, other) = (cluster.shard(leader), cluster.shard(leader % 3 + 1));
    register(&alone, "before", b"1");
    cluster.cut_off(leader);
    register(&other, "after", b"2");

    let hasty = alone.within(Duration::from_millis(50));
    assert_eq!(hasty.get("after").wait().err(), Some(LocateError::NoLeader));
    assert_eq!(hasty.list("").all().wait(), Err(LocateError::NoLeader));
    assert!(hasty.current_view().wait().is_err());
    assert_eq!(alone.stale().get("after").wait().err(), Some(LocateError::NotFound));
    assert_eq!(alone.stale().list("").all().wait().expect("no leader is needed").len(), 1);

    let waiting = alone.within(PATIENCE).get("after");
    cluster.heal();
    assert_eq!(waiting.wait().expect("current").read(..).wait().expect("read"), b"2");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_nodes_return_after_a_crash_and_with_an_empty_disk_inside_a_tokio_test() {
    tokio::runtime::Builder::new_current_thread().build().expect("a runtime").block_on(async {
        let cores = CoreConfig { count: 2, pin: false, slab_buffers: 4 };
        let mut cluster = TestCluster::with(3, |builder| builder.cores(cores));
        let content = vec![7; FETCHED_BYTES];
        register(&cluster.shard(1), "file", &content);
        let before = cluster.engine(3).status().await.expect("it runs").incarnation;

        cluster.cut_off(3);
        let waiting = cluster.shard(3).within(NEVER).get("file");
        cluster.wipe(3);
        assert_eq!(waiting.await.err(), Some(LocateError::Stopped));
        cluster.heal();
        cluster.restart(3);
        cluster.wait_ready();
        assert_ne!(cluster.engine(3).status().await.expect("it runs").incarnation, before);
        assert_eq!(fs::read(cluster.shard(3).directory().join("file")).expect("fetched"), content);

        // Node 3 votes again, so two nodes are a majority.
        cluster.crash(1);
        register(&cluster.shard(3), "later", b"later");
        cluster.restart(1);
        cluster.shard(1).within(PATIENCE).get("later").await.expect("it catches up");
    });
}

/// The remedies named commands, although a node of a builder has no admin endpoint.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_has_lost_the_others_advises_calls_of_the_library() {
    let mut cluster = TestCluster::new(3);
    cluster.crash(2);
    cluster.crash(3);
    let node = cluster.engine(1);
    let calls = ["`EngineAdmin::remove_member` for node 2", "`EngineAdmin::recover_shard` for shard 0"];
    let problems = support::wait::until_some("the node advises both calls", || {
        let lines = ringway::status::Problem::lines(&node.problems()).join("\n");
        calls.iter().all(|call| lines.contains(call)).then_some(lines)
    });
    let warnings = ringway::block_on(node.admin().warnings()).expect("the node runs").join("\n");
    assert!(warnings.contains(calls[1]), "{warnings}");
    for command in ["`ringway cluster", "`ringway members"] {
        assert!(!problems.contains(command) && !warnings.contains(command), "{problems}\n{warnings}");
    }
}
