//! The short barrier of a follower: its cost, and the cases in which it would not be safe.

use ringway::broken::Broken;
use ringway::{LogIndex, Nanos, NodeId};
use support::seeds::Seeds;

use crate::nodes::broken::with;
use crate::simulator::SimOptions;

use super::cluster::Cluster;
use super::secs;

fn quick_barrier(cluster: &mut Cluster, node: NodeId) -> Option<LogIndex> {
    let group = cluster.group(node);
    let core = cluster.running[&node].core.clone();
    cluster.sim.block_on(&core, async move { group.quick_barrier(secs(1)).await.ok() })
}

#[test]
fn a_follower_of_three_voters_passes_its_barrier_in_one_round_trip() {
    const ONE_WAY: Nanos = Nanos::from_millis(10);
    for seed in Seeds::all_of(1..=3) {
        let mut cluster = Cluster::bootstrapped(seed, SimOptions::default(), 3);
        let index = cluster.propose(b"before");
        let follower = NodeId(cluster.leader(secs(5)).0 % 3 + 1);
        assert!(quick_barrier(&mut cluster, follower) >= Some(index), "the first call opens a stream");
        for (from, to) in (1..=3).flat_map(|from| (1..=3).map(move |to| (from, to))) {
            cluster.sim.link(NodeId(from), NodeId(to)).latency = ONE_WAY;
        }
        let began = cluster.sim.now();
        assert!(quick_barrier(&mut cluster, follower) >= Some(index));
        let took = cluster.sim.now().since(began);
        assert!(took.0 < 3 * ONE_WAY.0, "seed {seed}: {took}");
    }
}

/// Cuts the leader and one member off, until the others have acknowledged an entry. Returns whether that member then
/// passes a barrier without the entry.
fn misses_a_write(seed: u64, voters: u64, is_learner: bool) -> bool {
    let mut cluster = Cluster::bootstrapped(seed, SimOptions::default(), voters);
    cluster.converge(secs(10));
    let leader = cluster.leader(secs(5));
    let mut asker = NodeId(leader.0 % voters + 1);
    if is_learner {
        asker = cluster.sim.node(voters + 1);
        cluster.start(asker);
        let group = cluster.group(leader);
        let core = cluster.running[&leader].core.clone();
        let member = cluster.member(asker);
        let adding = async move { group.add_learner(asker, member, secs(5)).await };
        cluster.sim.block_on(&core, adding).expect("added");
    }
    cluster.converge(secs(10));
    let others = Vec::from_iter((1..=voters).map(NodeId).filter(|node| ![leader, asker].contains(node)));
    cluster.sim.partition(&[leader, asker], &others);
    cluster.sim.run_for(secs(3));
    let successor = cluster.leading().filter(|node| others.contains(node)).expect("the majority elects one");
    let group = cluster.group(successor);
    let core = cluster.running[&successor].core.clone();
    let first_entry = cluster.sim.block_on(&core, async move { group.read_barrier(secs(5)).await });
    let first_entry = first_entry.expect("it has a quorum");
    quick_barrier(&mut cluster, asker).is_some_and(|index| index < first_entry)
}

#[test]
fn a_learner_and_one_of_five_voters_are_no_majority_with_their_leader() {
    for seed in Seeds::one_of(1..=4) {
        for (voters, is_learner) in [(5, false), (3, true)] {
            assert!(!misses_a_write(seed, voters, is_learner), "seed {seed}, {voters} voters");
            let is_found = with(Broken::BarrierAlwaysShort, || misses_a_write(seed, voters, is_learner));
            assert!(is_found, "seed {seed}, {voters} voters: the fault is not found");
        }
    }
}

#[test]
fn no_barrier_during_hand_overs_misses_an_acknowledged_entry() {
    for seed in Seeds::one_of(1..=8) {
        let mut cluster = Cluster::bootstrapped(seed, SimOptions::default(), 3);
        let mut passed = 0;
        for round in 0..6_u8 {
            let leader = cluster.leader(secs(5));
            let successor = NodeId(leader.0 % 3 + 1);
            let third = NodeId(successor.0 % 3 + 1);
            // The third node hears of the hand-over late, and asks the former leader.
            cluster.sim.partition(&[third], &[successor]);
            let group = cluster.group(leader);
            let core = cluster.running[&leader].core.clone();
            let _may_fail =
                cluster.sim.block_on(&core, async move { group.transfer_leader(successor, secs(2)).await });
            let index = cluster.propose(&[round; 50]);
            assert!(quick_barrier(&mut cluster, third).is_none_or(|due| due >= index), "seed {seed}");
            cluster.sim.heal();
            cluster.converge(secs(20));
            passed += usize::from(quick_barrier(&mut cluster, third).is_some_and(|due| due > index));
        }
        assert!(passed > 0, "seed {seed}: no barrier has passed");
    }
}
