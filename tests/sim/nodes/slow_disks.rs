//! Clusters with the default times on disks whose flush takes up to half a second.
//!
//! A vote had 150 ms, with the voter's flush, and the next election began before the last one could end. From 170 ms
//! on, no group had a leader.

use ringway::broken::{self, Broken};
use ringway::status::GroupId;
use ringway::{NodeId, ShardId};
use support::seeds::Seeds;

use crate::simulator::SimOptions;

use super::checks::Found;
use super::cluster::Cluster;
use super::host::{Shape, three};
use super::leases::Leases;
use super::{millis, secs, seeds};

const SHARD: ShardId = ShardId(0);

/// Returns a cluster that takes writes. The seed decides the number of nodes and the speed of each disk.
fn founded(seed: u64, shape: Shape) -> Result<Leases, Found> {
    let nodes = if seed.is_multiple_of(3) { 5 } else { 3 };
    let mut cluster = Cluster::new(seed, SimOptions::default(), Shape { nodes, ..shape });
    cluster.working = false;
    for node in cluster.nodes() {
        let (least, most) = match seed % 4 {
            1 => (500, 510),
            2 => (1, 600),
            3 if cluster.sim.draw(3) == 0 => (1, 2),
            3 => (500, 510),
            _ => (80 + seed * 23 % 400, 90 + seed * 23 % 400),
        };
        cluster.sim.host(node).disk.options.sync_time = (millis(least), millis(most));
    }
    if !cluster.until(secs(90), |cluster| cluster.is_founded())? {
        return Err(Found { checker: "founded", what: format!("the founding is {}", cluster.founding()) });
    }
    println!("seed {seed}: founded at {}", cluster.sim.now());
    Leases::of(cluster)
}

fn leader(leases: &Leases, group: GroupId) -> NodeId {
    leases.cluster.leader_of(group).expect("the group has a leader")
}

/// Checks that the leaders, the term and the lease stay while the primary writes, and that no write fails.
fn stays(leases: &mut Leases) -> Result<(), Found> {
    let look = |leases: &Leases| {
        let shard = leases.cluster.shard(leader(leases, SHARD.group()), SHARD).expect("it runs");
        (leader(leases, GroupId::CLUSTER), shard.group().watermarks().term, leases.primaries())
    };
    leases.work(secs(8))?;
    leases.refused.clear();
    let before = look(leases);
    for _ in 0..150 {
        leases.work(millis(100))?;
        assert_eq!(look(leases), before);
    }
    assert!(leases.refused.is_empty(), "{:?}", leases.refused);
    Ok(())
}

fn failovers(seed: u64) -> Result<(), Found> {
    let mut leases = founded(seed, three())?;
    stays(&mut leases)?;
    let killed = leader(&leases, SHARD.group());
    leases.cluster.kill(killed, secs(20));
    let took = leases.takes_writes(secs(20), "the leader was killed")?;
    println!("seed {seed}: writes resume after {took}");
    leases.cluster.nodes().into_iter().for_each(|node| leases.cluster.power_cut(node, millis(100)));
    leases.takes_writes(secs(60), "the power is back").map(drop)
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_leaders_on_slow_disks_are_elected_stay_and_are_replaced() {
    seeds::campaign(Seeds::two_of(1..=24), failovers);
}

/// A new file of the log takes several flushes in series, on all nodes at about the same time. Heartbeats waited
/// for them, and each one wrote the mark of the log once more.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_leader_stays_while_slow_disks_begin_new_log_files() {
    seeds::campaign(Seeds::two_of(1..=12), |seed| {
        stays(&mut founded(seed, Shape { log_file_bytes: 64 << 10, ..three() })?)
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_elections_that_do_not_wait_for_slow_disks_are_found() {
    broken::set(Some(Broken::SlowVotesIgnored));
    let (_, found) = support::seeds::search("SlowVotesIgnored", 1, 1..=24, |seed| failovers(seed).err());
    broken::set(None);
    println!("{}", found.what);
}

/// The successor had 200 ms to flush its log, and then the former leader was elected again.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_leader_on_slow_disks_hands_its_group_over() {
    seeds::campaign(Seeds::two_of(1..=12), |seed| {
        let mut leases = founded(seed, three())?;
        leases.work(secs(3))?;
        let from = leader(&leases, SHARD.group());
        let to = NodeId(from.0 % 3 + 1);
        let shard = leases.cluster.shard(from, SHARD).expect("it runs");
        let core = leases.cluster.sim.core(from, 0);
        let transfer = async move { shard.group().transfer_leader(to, secs(5)).await };
        leases.cluster.sim.block_on(&core, transfer).expect("the successor leads");
        leases.takes_writes(secs(10), "the hand-over").map(drop)
    });
}
