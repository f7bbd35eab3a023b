//! One call starts a node: it founds the cluster or finds it.

use std::thread;
use std::time::Duration;

use ringway::admin::members::MemberRole;
use ringway::engine::{RecoverRequest, recover};
use ringway::testing::TestCluster;
use ringway::{Batch, Condition, Engine, NodeId, OpenError, ShardId};
use support::wait::{PATIENCE, until};

/// Time-out of a call that cannot succeed.
const MOMENT: Duration = Duration::from_millis(200);

/// Starts nodes at the same time. Each one uses the newest level at once.
fn start<const N: usize>(cluster: &TestCluster, nodes: [usize; N], folder: &str) -> [Engine; N] {
    let threads = nodes.map(|node| {
        let (builder, path) = (cluster.builder(node), format!("{folder}/{node}"));
        thread::spawn(move || {
            let engine = builder.start().expect("it starts");
            let level = engine.admin().level().wait().expect("it runs");
            assert_eq!(level.level, level.supported);
            let batch = Batch::new().put(&path, "content").require(Condition::not_registered(&path));
            engine.shard(ShardId(1)).expect("it exists").commit(batch).wait().expect("committed");
            engine
        })
    });
    threads.map(|thread| thread.join().expect("no panic"))
}

fn why_not_ready(engine: &Engine) -> String {
    match engine.ready(MOMENT).wait() {
        Err(OpenError::NotReady { why }) => why,
        other => panic!("{other:?}"),
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_same_call_founds_a_cluster_and_finds_it_again_with_a_majority_or_an_empty_disk() {
    let cluster = TestCluster::unfounded(3, 2);
    drop(start(&cluster, [3, 2, 1], "first"));
    assert!(why_not_ready(&cluster.builder(1).open().expect("it opens")).contains("has no leader"));
    let _majority = start(&cluster, [2, 3], "second");
    std::fs::remove_dir_all(cluster.root(1)).expect("removed");
    let [emptied] = start(&cluster, [1], "third");
    assert_eq!(emptied.shard(ShardId(1)).expect("it exists").list("").all().wait().expect("listed").len(), 6);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_one_call_joins_a_cluster_that_was_recovered_meanwhile() {
    let cluster = TestCluster::unfounded(2, 2);
    drop(start(&cluster, [1, 2], "first"));
    let mut request = RecoverRequest::new(cluster.config(1));
    request.confirmed = true;
    recover(request, TestCluster::SECRET).expect("recovered");
    let (_survivor, [joined]) = (start(&cluster, [1], "second"), start(&cluster, [2], "third"));
    assert_eq!(joined.shard(ShardId(1)).expect("it exists").list("").all().wait().expect("listed").len(), 4);
}

#[test]
fn a_node_says_which_members_it_waits_for() {
    let mut cluster = TestCluster::unfounded(3, 1);
    assert!(why_not_ready(cluster.open(3)).contains("start all first members"));
    assert!(why_not_ready(cluster.open(1)).contains("node 2 does not answer"));
    cluster.open(2);
    cluster.engine(1).ready(PATIENCE).wait().expect("the call may be repeated");
}

#[test]
fn a_new_node_with_the_lowest_id_waits_until_it_is_added() {
    let mut cluster = TestCluster::unfounded(2, 1);
    let mut alone = cluster.config(2);
    alone.members.remove(&NodeId(1));
    let member = cluster.builder(2).config(alone).start().expect("it founds a cluster");
    let ready = cluster.open(1).ready(PATIENCE);
    until("the node knows that a cluster exists", || {
        why_not_ready(cluster.engine(1)).contains("add this node")
    });
    member
        .admin()
        .add_member(NodeId(1), cluster.address(1), MemberRole::Voter, PATIENCE)
        .wait()
        .expect("added");
    ready.wait().expect("it has found the cluster");
}
