//! Tests the founding of a cluster whose members get their addresses late, and a second founding.

use std::fs;

use ringway::NodeId;
use ringway::admin::config::UNKNOWN_HOST;
use ringway::admin::offline::{RecoverError, RecoverRequest, recover_secured};
use ringway::status::ProblemKind;
use ringway::testing::TestCluster;

use crate::nodes::access;
use support::binary::copy_tree;
use support::ports;
use support::wait::{PATIENCE, until};

/// Regression test: the first pod in Kubernetes started before the names of the others resolved. Its founding ignored
/// the addresses that the names got later, and the node ended after a minute.
#[test]
fn a_founder_reaches_members_at_suggested_addresses_and_a_wrong_one_does_no_harm() {
    let mut nodes = TestCluster::unfounded(3, 1);
    let unknown = (UNKNOWN_HOST, 7400).into();
    nodes.open_as(1, |builder| builder.member(NodeId(2), unknown));
    nodes.open_as(2, |builder| builder.member(NodeId(1), unknown).member(NodeId(3), unknown));
    let founded = nodes.engine(1).admin().bootstrap_within(PATIENCE);
    nodes.engine(1).admin().suggest_address(NodeId(3), ports::address());
    nodes.engine(1).admin().suggest_address(NodeId(2), nodes.address(2));
    nodes.open(3);
    assert_eq!(founded.wait(), Ok(()));
    let status = |node| nodes.engine(node).status().wait().expect("it runs");
    until("all are ready", || (1..=3).all(|node| status(node).ready));
    let agreed: Vec<_> = status(2).members.into_iter().map(|member| member.address).collect();
    assert_eq!(agreed, [1, 2, 3].map(|node| nodes.address(node).to_string()));
}

/// Regression test: a host of the cluster before a restore was recovered, and the restored cluster joined it.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_another_founding_is_neither_the_past_nor_the_successor_of_a_recovery() {
    let (mut nodes, aside) = (TestCluster::new(3), tempfile::tempdir().expect("made"));
    let is_named =
        |nodes: &TestCluster| (1..=3).all(|node| nodes.engine(node).admin().founding().wait() != Ok(None));
    until("the founding has its id", || is_named(&nodes));
    (1..=3).for_each(|node| nodes.stop(node));
    let (old, copy) = (aside.path().join("old"), aside.path().join("copy"));
    fs::rename(nodes.root(3), &old).expect("moved");
    (1..=3).for_each(|node| nodes.wipe(node));
    (1..=3).for_each(|node| nodes.restart(node));
    nodes.found();
    until("the second founding has its id", || is_named(&nodes));
    nodes.shard(1).within(PATIENCE).put("new", "of the second founding").wait().expect("committed");
    nodes.stop(3);
    copy_tree(&nodes.root(3), &copy);
    nodes.wipe(3);
    fs::rename(&old, nodes.root(3)).expect("moved");
    nodes.restart(3);
    let tells = |nodes: &TestCluster, node| {
        let problems = nodes.engine(node).problems();
        problems
            .iter()
            .any(|one| one.kind == ProblemKind::OtherGeneration && one.message.contains("another founding"))
    };
    until("the old node has noted the other founding", || nodes.root(3).join("other-founding").exists());
    until("the old node tells that", || tells(&nodes, 3));
    (1..=3).for_each(|node| nodes.stop(node));

    let mut request = RecoverRequest::new(nodes.config(3));
    request.confirmed = true;
    let run = |request: &RecoverRequest| recover_secured(request.clone(), access());
    assert!(matches!(run(&request), Err(RecoverError::OtherFounding { .. })));
    (request.accept_loss, request.roots) = (true, vec![copy]);
    assert!(matches!(run(&request), Err(RecoverError::OtherFounding { .. })));
    request.roots.clear();
    run(&request).expect("the operator insists");
    (1..=3).for_each(|node| nodes.restart(node));
    until("the second founding names the recovered node", || tells(&nodes, 1) && tells(&nodes, 2));
    nodes.shard(2).within(PATIENCE).get("new").wait().expect("the second founding goes on");
}
