//! One call starts a node: it founds the cluster or finds it.

use std::thread;
use std::time::Duration;

use ringway::admin::members::{BootstrapError, MemberError, MemberRole};
use ringway::admin::offline::{RecoverRequest, recover_secured};
use ringway::status::ProblemKind;
use ringway::testing::TestCluster;
use ringway::{Batch, Condition, Engine, NodeId, OpenError, ShardId};
use support::wait::{PATIENCE, until};

use crate::nodes::access;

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
    recover_secured(request, access()).expect("recovered");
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
    let alone = cluster.builder(2).config(alone);
    alone.clone().start().expect("it founds a cluster").shut_down();
    let member = alone.never_found().start().expect("it finds its cluster");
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

/// A cluster grew from one node. With an empty root, the unchanged program of that node founded a second cluster, and
/// acknowledged puts that the first one never got.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_cluster_grows_from_one_node_only_if_that_node_founds_no_second_one() {
    let mut cluster = TestCluster::unfounded(1, 1).and_spares(2);
    let read = |engine: &Engine| engine.shard(ShardId(0)).expect("it exists").within(PATIENCE).get("before");
    let add = |cluster: &TestCluster, engine: &Engine, node| {
        engine
            .admin()
            .add_member(NodeId(node as u64), cluster.address(node), MemberRole::Voter, PATIENCE)
            .wait()
    };
    let first = cluster.builder(1).start().expect("it founds alone");
    first.shard(ShardId(0)).expect("it exists").put("before", "1").wait().expect("committed");
    cluster.open(2);
    let refused = add(&cluster, &first, 2).expect_err("the builder would found again");
    assert!(refused == MemberError::FoundsAlone && refused.to_string().contains("never_found"), "{refused}");
    read(&first).wait().expect("the node goes on alone");
    first.shut_down();

    let first = cluster.builder(1).never_found().start().expect("it finds its cluster");
    cluster.open(3);
    for node in [2, 3] {
        add(&cluster, &first, node).expect("added");
    }
    cluster.wait_ready();
    first.shut_down();
    [2, 3].into_iter().for_each(|node| cluster.stop(node));
    let refused = cluster.builder(1).start().expect_err("the cluster has other members");
    assert!(matches!(refused, OpenError::FoundsAlone) && refused.to_string().contains("never_found"));
    assert!(matches!(cluster.builder(1).open(), Err(OpenError::FoundsAlone)));

    cluster.wipe(1);
    let emptied = cluster.builder(1).never_found().open().expect("it opens");
    assert!(why_not_ready(&emptied).contains("never_found"));
    let founded = emptied.admin().bootstrap_within(MOMENT).wait();
    assert!(matches!(founded, Err(BootstrapError::NotAllowed { .. })), "{founded:?}");
    [2, 3].into_iter().for_each(|node| cluster.restart(node));
    emptied.ready(PATIENCE).wait().expect("its cluster calls it");
    read(&emptied).wait().expect("it has the old file");
    emptied.shut_down();

    // A builder without the setting is told so when the cluster calls its empty root.
    cluster.wipe(1);
    let emptied = cluster.builder(1).open().expect("it opens");
    until("it is a problem", || emptied.problems().iter().any(|one| one.message.contains("never_found")));
    assert!(matches!(emptied.ready(PATIENCE).wait(), Err(OpenError::FoundsAlone)));
}

/// A single node that restarted with further members stayed alone in silence, and acknowledged puts with one copy.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_members_that_only_the_builder_names_are_a_problem_until_they_are_added() {
    let mut cluster = TestCluster::new(1).and_spares(1);
    let address = cluster.address(2);
    cluster.stop(1);
    let first = cluster.open_as(1, |builder| builder.member(NodeId(2), address)).clone();
    let told = || first.problems().into_iter().find(|one| one.kind == ProblemKind::MemberNotAdded);
    let problem = support::wait::until_some("it is a problem", told);
    assert_eq!(problem.severity, ringway::status::Severity::Degraded);
    assert!(problem.remedy.contains(&format!("add_member` for node 2 at {address}")), "{problem}");
    cluster.open(2);
    first.admin().add_member(NodeId(2), address, MemberRole::Voter, PATIENCE).wait().expect("added");
    until("the problem ends", || told().is_none());
}
