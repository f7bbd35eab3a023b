//! Removal of members while another member has lost its log.

use ringway::admin::members::{MemberError, MemberRole, RemovalOptions};
use ringway::broken::Broken;
use ringway::{NodeId, ShardId};
use support::seeds::Seeds;

use crate::simulator::{Loss, SimOptions};

use super::broken::found_by;
use super::checks::Found;
use super::cluster::Cluster;
use super::host::{Shape, three};
use super::losses::Losses;
use super::seeds;
use super::{millis, secs};

const SHARD: ShardId = ShardId(0);

/// Returns a cluster in which all nodes vote.
fn assembled(seed: u64, nodes: u64) -> Result<Cluster, Found> {
    let mut cluster = Cluster::new(seed, SimOptions::default(), Shape { nodes, ..three() });
    cluster.working = false;
    cluster.until(secs(20), |cluster| cluster.is_founded())?;
    cluster.until(secs(20), |cluster| cluster.is_assembled())?;
    Ok(cluster)
}

/// Removes a node without waiting for a majority of the other holders, so that only the groups' own rules apply.
fn remove(cluster: &Cluster, asked: NodeId, leaver: NodeId) {
    let mut options = RemovalOptions::default();
    options.accept_loss = true;
    drop(cluster.host(asked).engine().expect("it runs").admin().remove_member_with(leaver, options, secs(5)));
}

/// Checks that within 20 seconds the shard's group has a leader and has completed the removal of `leaver`.
fn goes_on(cluster: &mut Cluster, leaver: NodeId) -> Result<(), Found> {
    let has_left = |cluster: &mut Cluster| {
        let leader = cluster.leader_of(SHARD.group());
        let view = leader.and_then(|leader| cluster.view(leader, SHARD.group()));
        view.is_some_and(|view| view.sets.len() == 1 && !view.sets[0].contains(&leaver))
    };
    match cluster.until(secs(20), has_left)? {
        true => Ok(()),
        false => Err(Found { checker: "takes_writes", what: cluster.unsettled() }),
    }
}

/// One of three nodes loses its disk, and a healthy one is removed. The two remaining nodes would include the empty
/// one.
fn beside_an_emptied_one(seed: u64) -> Result<(), Found> {
    let mut cluster = assembled(seed, 3)?;
    let leader = cluster.leader_of(SHARD.group()).expect("all vote");
    let others: Vec<NodeId> = cluster.nodes().into_iter().filter(|node| *node != leader).collect();
    let (lost, leaver) = (others[0], others[1]);
    cluster.until(secs(5), |cluster| Losses::default().empty(cluster, lost).is_some())?;
    remove(&cluster, leader, leaver);
    goes_on(&mut cluster, leaver)
}

/// One of four nodes has lost its log of the shard. The shard's leader is away for longer than a removed node stays. A
/// third node is removed, although the shard still needs its vote once.
fn while_the_leader_is_away(seed: u64) -> Result<(), Found> {
    let mut cluster = assembled(seed, 4)?;
    let leader = cluster.leader_of(SHARD.group()).expect("all vote");
    let others: Vec<NodeId> = cluster.nodes().into_iter().filter(|node| *node != leader).collect();
    let (lost, leaver, asked) = (others[0], others[1], others[2]);
    cluster.power_cut_with(leader, Loss::Nothing, secs(12));
    cluster.power_cut_with(lost, Loss::Nothing, millis(50));
    cluster.sim.host(lost).disk.remove("/data/node/shard-0000/raft");
    cluster.checks.borrow_mut().leaders.emptied(lost);
    cluster.until(secs(5), |cluster| cluster.leader_of(ringway::status::GroupId::CLUSTER).is_some())?;
    remove(&cluster, asked, leaver);
    cluster.go_on(secs(12))?;
    goes_on(&mut cluster, leaver)
}

/// A healthy member is removed only when the remaining members have a majority of their own that answers.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_healthy_member_is_removed_once_those_that_stay_are_a_majority_by_themselves() {
    seeds::campaign(Seeds::one_of(1..=4), beside_an_emptied_one);
    found_by("takes_writes", Broken::ChangeUnanswered, 1, beside_an_emptied_one);
}

/// A removed member stays connected until no group needs its vote.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_removed_member_stays_until_no_group_needs_its_vote() {
    seeds::campaign(Seeds::one_of(1..=4), while_the_leader_is_away);
    found_by("takes_writes", Broken::VoterDismissed, 1, while_the_leader_is_away);
}

/// A node that had missed a removal found the member in its own state, and answered that it was added.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_is_cut_off_confirms_no_change_of_the_members() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let mut cluster = assembled(seed, 5)?;
        let [one, gone, stale] = [1, 4, 5].map(NodeId);
        let engine = |cluster: &Cluster, node| cluster.host(node).engine().expect("it runs").clone();
        let (address, others) = (cluster.config(gone).listen, [1, 2, 3, 4].map(NodeId));
        cluster.sim.partition(&[stale], &others);
        cluster.go_on(secs(5))?;
        cluster
            .answer_of(engine(&cluster, one).admin().remove_member(gone, secs(15)))?
            .expect("a majority runs");
        let add = |cluster: &Cluster| {
            engine(cluster, stale).admin().add_member(gone, address, MemberRole::Voter, secs(10))
        };
        let answer = cluster.answer_of(add(&cluster))?;
        assert!(matches!(answer, Err(MemberError::NoLeader { .. })), "{answer:?}");
        cluster.sim.heal();
        assert_eq!(cluster.answer_of(add(&cluster))?, Ok(()));
        assert!(cluster.state().is_some_and(|state| state.borrow().node(gone).is_some()));
        Ok(())
    });
}
