//! Tests changes of the membership and of roles during writes.

use std::thread;

use ringway::admin::members::{MemberError, MemberRole};
use ringway::status::{GroupId, MemberStatus};
use ringway::testing::TestCluster;
use ringway::{Durability, Engine, NewSegment, NodeId, Shard};

use crate::calls::ShortCalls;
use crate::nodes::{patient, register, seal};
use support::background::Background;
use support::wait::{PATIENCE, until};

/// Returns a member as a node sees it.
pub fn member(engine: &Engine, node: u64) -> Option<MemberStatus> {
    engine.admin().members().wait().expect("it runs").into_iter().find(|member| member.node == node)
}

/// Whether a node sees a member vote in every group.
pub fn votes_everywhere(engine: &Engine, node: u64, groups: usize) -> bool {
    member(engine, node).is_some_and(|member| {
        member.seats.len() == groups && member.seats.iter().all(|seat| seat.voter) && member.role == "voter"
    })
}

pub fn holds(shard: &Shard, count: usize) -> bool {
    let page = shard.segments(None, 1000).wait().expect("it runs").segments;
    page.len() == count && page.iter().all(|segment| segment.here)
}

pub fn add(nodes: &TestCluster, by: usize, node: usize, role: MemberRole) -> Result<(), MemberError> {
    nodes.engine(by).admin().add_member(NodeId(node as u64), nodes.address(node), role, PATIENCE).wait()
}

/// Thread that registers files until it is stopped. Every registration has to be committed. It returns their number.
fn keep_registering(shard: Shard) -> Background<usize> {
    Background::start(move |goes_on| {
        let mut count = 0;
        while goes_on() {
            register(&shard, &format!("written/{count}"), &[7; 10_000]);
            count += 1;
        }
        count
    })
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_fourth_node_joins_while_the_cluster_is_written_to_and_votes_when_it_has_everything() {
    let mut nodes = TestCluster::with(3, |builder| builder.shards(2)).and_spares(1);
    for index in 0..20 {
        register(&nodes.shard(1), &format!("before/{index}"), &vec![index; 200_000]);
    }
    let writer = keep_registering(nodes.shard(2));
    nodes.open(4);
    assert_eq!(add(&nodes, 3, 4, MemberRole::Voter), Ok(()));
    assert_eq!(add(&nodes, 2, 4, MemberRole::Voter), Ok(()), "it is one already, or comes");
    until("node 4 votes", || (1..=4).all(|node| votes_everywhere(nodes.engine(node), 4, 3)));
    let written = writer.end();
    assert!(written > 0);
    until("node 4 has everything", || holds(&nodes.shard(4), 20 + written));
    until("node 4 is ready", || nodes.engine(4).status().wait().expect("it runs").ready);
    let all = patient(Durability::Landed(4));
    seal(&nodes.shard(4), "by-four", b"its own");
    let done = nodes.shard(4).register(NewSegment::at("by-four"), all).wait().expect("committed");
    assert_eq!((done.landed, done.replicas, done.reached), (4, 4, true));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_leader_that_is_removed_hands_over_and_may_come_again() {
    let mut nodes = TestCluster::new(4);
    until("leaders", || nodes.engine(1).status().wait().expect("it runs").ready);
    let leader = nodes.leader();
    let other = leader % 4 + 1;
    register(&nodes.shard(leader), "before", b"before");
    let writer = keep_registering(nodes.shard(other));
    let gone = nodes.engine(leader).admin().remove_member(NodeId(leader as u64), PATIENCE).wait();
    assert_eq!(gone, Ok(()), "asked of itself");
    until("it is no member", || member(nodes.engine(other), leader as u64).is_none());
    until("it hears of it", || {
        let status = nodes.engine(leader).status().wait().expect("it runs");
        !status.ready && status.not_ready.iter().any(|why| why.contains("removed this node"))
    });
    assert_ne!(nodes.leader(), leader, "a member leads");
    register(&nodes.shard(other), "without", b"without");
    assert_eq!(
        nodes.engine(other).admin().remove_member(NodeId(leader as u64), PATIENCE).wait(),
        Ok(()),
        "once more"
    );
    assert_eq!(add(&nodes, other, leader, MemberRole::Voter), Ok(()));
    until("it votes again", || votes_everywhere(nodes.engine(other), leader as u64, 2));
    let written = writer.end();
    until("it has what was written without it", || holds(&nodes.shard(leader), 2 + written));
    nodes.stop(leader);
    nodes.open(leader);
    until("it starts as the member that it is", || nodes.engine(leader).status().wait().expect("runs").ready);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_non_voter_has_everything_and_never_votes_until_it_is_promoted() {
    let mut nodes = TestCluster::new(1).and_spares(1);
    nodes.open(2);
    assert_eq!(add(&nodes, 1, 2, MemberRole::NonVoter), Ok(()));
    register(&nodes.shard(1), "file", b"content");
    until("it has the file", || holds(&nodes.shard(2), 1));
    let seats = |voter| {
        let seats = member(nodes.engine(1), 2).map(|member| member.seats).unwrap_or_default();
        seats.len() == 2 && seats.iter().all(|seat| seat.voter == voter)
    };
    until("it is in both groups", || seats(false));
    // This is ten times the interval at which the cluster checks members that may vote.
    thread::sleep(std::time::Duration::from_millis(2500));
    assert!(seats(false));
    assert_eq!(member(nodes.engine(2), 2).map(|member| member.role), Some("non_voter".to_owned()));
    let role = |role| nodes.engine(2).admin().set_member_role(NodeId(2), role, PATIENCE).wait();
    assert_eq!(role(MemberRole::Voter), Ok(()));
    until("it votes", || seats(true));
    assert_eq!(role(MemberRole::NonVoter), Ok(()));
    until("it votes no more", || seats(false));
    register(&nodes.shard(2), "by-two", b"content");
    until("both have it", || holds(&nodes.shard(1), 2) && holds(&nodes.shard(2), 2));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_impossible_member_change_is_refused_with_its_reason() {
    let mut nodes = TestCluster::new(1).and_spares(2);
    let one = nodes.engine(1);
    let short = std::time::Duration::from_secs(2);
    let unreachable = one.admin().add_member(NodeId(3), nodes.address(3), MemberRole::Voter, short).wait();
    assert!(matches!(unreachable, Err(MemberError::Unreachable { node: NodeId(3), .. })), "{unreachable:?}");
    assert_eq!(one.admin().remove_member(NodeId(1), PATIENCE).wait(), Err(MemberError::LastVoter));
    let node = NodeId(9);
    let unknown = one.admin().set_member_role(node, MemberRole::NonVoter, PATIENCE).wait();
    assert_eq!(unknown, Err(MemberError::Unknown { node }));
    let demoted = one.admin().set_member_role(NodeId(1), MemberRole::NonVoter, PATIENCE).wait();
    assert_eq!(demoted, Err(MemberError::LastVoter));
    let address = nodes.address(1).to_string();
    let elsewhere = one.admin().add_member(NodeId(1), nodes.address(2), MemberRole::Voter, PATIENCE).wait();
    assert_eq!(elsewhere, Err(MemberError::OtherAddress { node: NodeId(1), address }));
    nodes.open(2);
    let taken =
        nodes.engine(1).admin().add_member(NodeId(2), nodes.address(1), MemberRole::Voter, short).wait();
    assert!(matches!(taken, Err(MemberError::Unreachable { .. } | MemberError::Refused { .. })), "{taken:?}");
    let alone =
        nodes.engine(2).admin().add_member(NodeId(3), nodes.address(3), MemberRole::Voter, short).wait();
    assert_eq!(alone, Err(MemberError::NotFounded));
}

/// Node 3 does not know node 4, and only node 4 as the leader would tell it. So the other nodes have to send the list
/// of members.
#[test]
fn a_node_that_was_away_when_the_leader_joined_learns_of_it_from_the_others() {
    let mut nodes = TestCluster::new(3).and_spares(1);
    register(&nodes.shard(1), "before", b"before");
    until("node 3 has it", || holds(&nodes.shard(3), 1));
    nodes.stop(3);
    nodes.open(4);
    assert_eq!(add(&nodes, 1, 4, MemberRole::Voter), Ok(()));
    until("node 4 votes", || votes_everywhere(nodes.engine(1), 4, 2));
    for group in [0, 1].map(GroupId) {
        until("node 4 leads", || {
            let leads = |engine: &Engine| {
                let status = engine.status().wait().expect("it runs");
                status.groups.iter().any(|of| of.group == group.0 && of.role == "leader")
            };
            for node in [1, 2] {
                if leads(nodes.engine(node)) {
                    let _tried_again = nodes.engine(node).admin().transfer_leader(group, NodeId(4)).wait();
                }
            }
            leads(nodes.engine(4))
        });
    }
    nodes.open(3);
    until("node 3 is ready", || nodes.engine(3).status().wait().expect("it runs").ready);
    register(&nodes.shard(4), "after", b"after");
    until("node 3 has it", || holds(&nodes.shard(3), 2));
}
