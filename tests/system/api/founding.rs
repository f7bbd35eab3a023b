//! Tests the founding of a cluster whose members get their addresses late.

use ringway::config::UNKNOWN_HOST;
use ringway::ids::NodeId;
use ringway::testing::TestCluster;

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
    let founded = nodes.engine(1).bootstrap_within(PATIENCE);
    nodes.engine(1).suggest_address(NodeId(3), ports::address());
    nodes.engine(1).suggest_address(NodeId(2), nodes.address(2));
    nodes.open(3);
    assert_eq!(founded.wait(), Ok(()));
    let status = |node| nodes.engine(node).status().wait().expect("it runs");
    until("all are ready", || (1..=3).all(|node| status(node).ready));
    let agreed: Vec<_> = status(2).members.into_iter().map(|member| member.address).collect();
    assert_eq!(agreed, [1, 2, 3].map(|node| nodes.address(node).to_string()));
}
