//! Nodes that return with an empty disk. Such a node is not the old voter, and votes again only when it has everything.

use ringway::admin::members::MemberRole;
use ringway::raft::{GroupRole, MemberState};
use ringway::shard::Shard;
use ringway::status::{GroupId, Incarnation};
use ringway::uring::Errno;
use ringway::{ChangeOptions, Durability, Nanos, NodeId, ShardId};
use support::seeds::Seeds;

use crate::simulator::disk::Disk;
use crate::simulator::{Fault, OpKind, Rule, SimOptions};

use super::cluster::Cluster;
use super::host::{PORT, Shape, three};
use super::workload::content;
use super::{millis, secs};

const SHARD: ShardId = ShardId(0);

fn register(cluster: &mut Cluster, node: NodeId, name: &str, seed: u64) {
    let options = ChangeOptions { durability: Durability::Committed, timeout: secs(20) };
    cluster.ask(node, SHARD, vec![(name.to_owned(), content(seed, 9000).to_vec())], options);
    let told = cluster.until(secs(40), |cluster| cluster.ledger.tasks.is_empty());
    assert!(told.expect("no checker minds"), "{name} is registered");
}

/// Cuts a node's power and replaces its disk with an empty one.
pub fn empty(cluster: &mut Cluster, lost: NodeId) {
    empty_for(cluster, lost, millis(500));
}

/// Does the same as `empty`, with the time for which the node is down.
pub fn empty_for(cluster: &mut Cluster, lost: NodeId, rest: Nanos) {
    cluster.power_cut(lost, rest);
    cluster.sim.host(lost).disk = Disk::new(&SimOptions::default().disk);
    cluster.sim.host(lost).disk.plant_dir("/data");
    cluster.checks.borrow_mut().leaders.emptied(lost);
}

/// Returns whether a node votes in the shard's group, and its incarnation, as another node knows them; `None` if it is
/// no member.
fn membership(cluster: &Cluster, knows: NodeId, of: NodeId) -> Option<(bool, Incarnation)> {
    let members = cluster.shard(knows, SHARD)?.group().members();
    let member = members.iter().find(|member| member.node == of)?;
    Some((member.voter, member.member.incarnation))
}

/// A node with an emptied disk joins as a learner first and votes later. It does not found a second group.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_with_an_emptied_disk_learns_then_votes_and_founds_nothing() {
    for seed in Seeds::one_of(1..=4) {
        let mut cluster = Cluster::new(seed, SimOptions::default(), three());
        cluster.working = false;
        assert!(cluster.until(secs(20), |cluster| cluster.is_founded()).expect("no checker minds"));
        // With the first seed the node is node 1, which founded the shards' groups.
        let lost = NodeId(1 + (seed - 1) % 3);
        let origin = NodeId(1 + lost.0 % 3);
        register(&mut cluster, origin, "before", seed);
        assert!(cluster.go_on(secs(3)).is_ok());
        empty(&mut cluster, lost);
        register(&mut cluster, origin, "meanwhile", seed + 10);
        let votes = |cluster: &Cluster, node: NodeId| {
            let role = cluster.shard(node, SHARD)?.group().watermarks().role;
            let (voter, life) = membership(cluster, node, lost)?;
            Some((voter && (node != lost || role != GroupRole::Learner), life))
        };
        let was = votes(&cluster, origin).expect("a member").1;
        let back = cluster.until(secs(60), |cluster| {
            let own = membership(cluster, lost, lost).filter(|(votes, life)| *votes && *life != was);
            let others = (1..=3).map(NodeId).filter(|node| *node != lost);
            let is_agreed = others.into_iter().any(|knows| membership(cluster, knows, lost) == own);
            assert!(own.is_none() || is_agreed, "seed {seed}: node {lost} has founded a second group");
            let nodes = [lost, origin];
            nodes.iter().all(|node| votes(cluster, *node).is_some_and(|(votes, life)| votes && life != was))
        });
        assert!(back.expect("no checker minds"), "seed {seed}: node {lost} votes again");
        register(&mut cluster, lost, "after", seed + 20);
        cluster.settle().unwrap_or_else(|found| panic!("seed {seed}: {}: {}", found.checker, found.what));
    }
}

/// Cuts the power of a leader while it gives a node its vote back. The next leader has to complete the change.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_promotion_that_a_lost_leader_left_half_done_is_completed_by_the_next() {
    let mut halves = 0;
    let seeds = Seeds::one_of(1..=6);
    for seed in &seeds {
        let mut cluster = Cluster::new(seed, SimOptions::default(), three());
        cluster.working = false;
        assert!(cluster.until(secs(20), |cluster| cluster.is_founded()).expect("no checker minds"));
        let (lost, origin) = (NodeId(3), NodeId(1));
        register(&mut cluster, origin, "before", seed);
        empty(&mut cluster, lost);
        let mut was_cut = false;
        let votes = cluster.until(secs(90), |cluster| {
            if let Some(leader) = leader_of_half(cluster, lost).filter(|_| !was_cut) {
                cluster.power_cut(leader, millis(500));
                (was_cut, halves) = (true, halves + 1);
            }
            let voters = |shard: Shard| shard.group().voters().len();
            was_cut
                && cluster.nodes().into_iter().all(|node| cluster.shard(node, SHARD).map(voters) == Some(3))
        });
        assert!(votes.expect("no checker minds") || !was_cut, "seed {seed}: node {lost} votes again");
        cluster.settle().unwrap_or_else(|found| panic!("seed {seed}: {}: {}", found.checker, found.what));
    }
    if seeds.is_complete() {
        assert!(halves > 0, "no leader was lost in between");
    }
}

/// Returns the leader of the shard's group while a change of voters that gives `lost` its vote is half done. A follower
/// has to know of the change.
fn leader_of_half(cluster: &Cluster, lost: NodeId) -> Option<NodeId> {
    let groups = cluster.nodes().into_iter().filter_map(|node| cluster.shard(node, SHARD));
    let half = groups.filter(|shard| shard.group().is_changing()).find(|shard| {
        let gets_it = |member: &MemberState| member.node == lost && member.voter;
        shard.group().members().iter().any(gets_it) && !shard.group().voters().contains_key(&lost)
    })?;
    half.group().watermarks().leader.filter(|leader| *leader != lost)
}

/// A voter promises that committed segments exist on a majority, including their bytes.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_cannot_land_what_it_lacks_stays_a_learner_until_it_can() {
    for seed in Seeds::one_of(1..=2) {
        let mut cluster = Cluster::new(seed, SimOptions::default(), three());
        cluster.working = false;
        assert!(cluster.until(secs(20), |cluster| cluster.is_founded()).expect("no checker minds"));
        let (lost, origin) = (NodeId(seed), NodeId(1 + seed));
        register(&mut cluster, origin, "before", seed);
        assert!(cluster.go_on(secs(3)).is_ok());
        let was = membership(&cluster, origin, lost).expect("a member").1;
        empty(&mut cluster, lost);
        let refuses = Rule::new(Fault::Fail(Errno::IO)).on(OpKind::Write).path("staging").times(u64::MAX);
        let refuses = cluster.sim.fault(lost, refuses);
        let learns = cluster.until(secs(30), |cluster| {
            membership(cluster, origin, lost).is_some_and(|(_, life)| life != was)
                && cluster.sim.hits(lost, refuses) > 0
        });
        assert!(learns.expect("no checker minds"), "seed {seed}: node {lost} is a member in its new life");
        assert!(cluster.go_on(secs(10)).is_ok());
        assert!(
            matches!(membership(&cluster, origin, lost), Some((false, life)) if life != was),
            "seed {seed}"
        );
        cluster.sim.clear_faults(lost);
        let votes = cluster
            .until(secs(90), |cluster| membership(cluster, origin, lost).is_some_and(|(votes, _)| votes));
        assert!(votes.expect("no checker minds"), "seed {seed}: node {lost} has all and votes");
        cluster.settle().unwrap_or_else(|found| panic!("seed {seed}: {}: {}", found.checker, found.what));
    }
}

/// A group of two voters stops if either of them fails, so the group must never have two.
#[test]
fn a_group_of_one_grows_to_three_in_one_change() {
    for seed in Seeds::one_of(1..=4) {
        let mut cluster = Cluster::new(seed, SimOptions::default(), Shape { grows: true, ..three() });
        cluster.working = false;
        assert!(cluster.until(secs(20), |cluster| cluster.is_founded()).expect("no checker minds"));
        for node in [2, 3].map(NodeId) {
            let address = cluster.sim.address(node, PORT);
            let engine = cluster.host(NodeId(1)).engine().expect("it runs");
            let reply = engine.admin().add_member(node, address, MemberRole::Voter, secs(10));
            cluster.churning.wait_for(reply);
            assert!(cluster.until(secs(10), |cluster| cluster.churning.is_idle()).expect("no checker minds"));
        }
        let grown = cluster.until(secs(20), |cluster| {
            let groups = cluster.groups();
            let views = groups.into_iter().filter_map(|group| cluster.view(NodeId(1), group));
            let sets: Vec<_> = views.flat_map(|view| view.sets).collect();
            assert!(sets.iter().all(|set| set.len() != 2), "seed {seed}: {sets:?}");
            sets.iter().all(|set| set.len() == 3)
        });
        assert!(grown.expect("no checker minds"), "seed {seed}");
    }
}

#[test]
fn an_emptied_node_votes_in_the_cluster_group_within_a_second_of_its_start() {
    for seed in Seeds::one_of(1..=4) {
        let mut cluster = Cluster::new(seed, SimOptions::default(), three());
        cluster.working = false;
        assert!(cluster.until(secs(20), |cluster| cluster.is_founded()).expect("no checker minds"));
        assert!(cluster.go_on(secs(1)).is_ok());
        let lost = NodeId(1 + seed % 3);
        empty(&mut cluster, lost);
        let is_up = |cluster: &mut Cluster| cluster.host(lost).engine().is_some();
        assert!(cluster.until(secs(5), is_up).expect("no checker minds"));
        let begun = cluster.sim.now();
        let votes = |cluster: &mut Cluster| {
            let view = cluster.view(lost, GroupId::CLUSTER);
            view.is_some_and(|view| {
                view.role != GroupRole::Learner && view.sets.iter().all(|set| set.len() == 3)
            })
        };
        assert!(cluster.until(secs(20), votes).expect("no checker minds"), "seed {seed}");
        let took = cluster.sim.now().since(begun);
        assert!(took < secs(1), "seed {seed}: {took}");
    }
}
