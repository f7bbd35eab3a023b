//! Nodes with several cores. Free cores fetch parts of a large segment, whatever happens to the node meanwhile.

use ringway::limits::CHUNK_BYTES;
use ringway::stats::TransferStats;
use ringway::transport::Class;
use ringway::{ChangeOptions, Durability, Nanos, NodeId, ShardId};
use support::seeds::Seeds;

use crate::simulator::{Loss, SimOptions};

use super::checks::Found;
use super::cluster::Cluster;
use super::host::{Shape, three};
use super::ledger::{Task, Wish};
use super::workload::content;
use super::{millis, secs};

const SHARD: ShardId = ShardId(0);
const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);
const BYTES: usize = 81 * CHUNK_BYTES - 1000;

fn sound<T>(seed: u64, done: Result<T, Found>) -> T {
    done.unwrap_or_else(|found| panic!("seed {seed}: {}: {}", found.checker, found.what))
}

/// Returns a cluster of two idle nodes with three cores each. The first node has registered a large file.
fn two(seed: u64) -> Cluster {
    let shape = Shape { nodes: 2, cores: 3, ..three() };
    let mut cluster = Cluster::new(seed, SimOptions::default(), shape);
    cluster.working = false;
    let founded = cluster.until(secs(20), |cluster| cluster.is_founded());
    assert!(sound(seed, founded), "seed {seed}");
    let options = ChangeOptions { durability: Durability::Committed, timeout: secs(20) };
    cluster.ask(ONE, SHARD, vec![("large".to_owned(), content(seed, BYTES).to_vec())], options);
    cluster
}

fn stat(cluster: &Cluster, look: impl Fn(&TransferStats) -> u64) -> u64 {
    cluster.shard(TWO, SHARD).map_or(0, |shard| look(shard.stats()))
}

fn holds(cluster: &mut Cluster) -> bool {
    cluster.shard(TWO, SHARD).is_some_and(|shard| shard.store().inventory.held().count() == 1)
}

/// Runs until other cores have fetched this many chunks.
fn brought(seed: u64, cluster: &mut Cluster, chunks: u64) {
    let has = |cluster: &mut Cluster| stat(cluster, |stats| stats.chunks_lent.get()) >= chunks;
    assert!(sound(seed, cluster.until(secs(30), has)), "seed {seed}");
    assert!(!holds(cluster), "seed {seed}: it is in the middle");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_free_cores_of_a_node_fetch_their_part_and_every_chunk_comes_once() {
    for seed in Seeds::one_of(1..=2) {
        let mut cluster = two(seed);
        assert!(sound(seed, cluster.until(secs(60), holds)), "seed {seed}");
        let lent = stat(&cluster, |stats| stats.bytes_lent.get());
        println!("seed {seed}: {lent} of {BYTES} bytes came through other cores");
        assert!(lent > BYTES as u64 / 4, "seed {seed}: {lent}");
        assert_eq!(stat(&cluster, |stats| stats.bytes_fetched.get()), BYTES as u64, "seed {seed}");
        assert_eq!(stat(&cluster, |stats| stats.landed.get()), 1);
        sound(seed, cluster.settle());
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_fails_while_its_cores_help_ends_with_the_right_bytes() {
    for seed in Seeds::one_of(1..=4) {
        let mut cluster = two(seed);
        brought(seed, &mut cluster, 3 * seed);
        if seed.is_multiple_of(2) {
            cluster.kill(TWO, millis(50));
        } else {
            cluster.power_cut_with(TWO, Loss::All, millis(50));
        }
        sound(seed, cluster.settle());
        // A segment that several cores have written has to survive a power cut.
        cluster.power_cut_with(TWO, Loss::All, millis(50));
        sound(seed, cluster.settle());
        assert_eq!(stat(&cluster, |stats| stats.bytes_fetched.get()), 0, "seed {seed}: it is believed");
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_new_version_takes_the_place_of_one_that_several_cores_fetch() {
    for seed in Seeds::one_of(1..=2) {
        let mut cluster = two(seed);
        brought(seed, &mut cluster, 8);
        let bytes = content(seed + 100, 3 * CHUNK_BYTES);
        let wishes = vec![cluster.seal_bytes(ONE, SHARD, "large".to_owned(), &bytes, true)];
        assert!(matches!(wishes[0], Wish::Put { update: true, .. }));
        let options = ChangeOptions { durability: Durability::Landed(2), timeout: Nanos::from_secs(20) };
        cluster.ledger.tasks.push(Task {
            node: ONE,
            shard: SHARD,
            wishes,
            options,
            reply: None,
            attempts: 0,
        });
        sound(seed, cluster.settle());
        assert_eq!(
            stat(&cluster, |stats| stats.landed.get()),
            1,
            "seed {seed}: the first version never landed"
        );
    }
}

/// A core kept a connection for each core that it had helped. Eight cores used up the 64 that a peer accepted.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_core_keeps_one_connection_for_all_cores_that_it_helps() {
    let shape = Shape { nodes: 2, cores: 4, shards: 4, ..three() };
    let mut cluster = Cluster::new(1, SimOptions::default(), shape);
    cluster.working = false;
    assert!(sound(1, cluster.until(secs(20), |cluster| cluster.is_founded())));
    for id in cluster.shards() {
        let options = ChangeOptions { durability: Durability::Committed, timeout: secs(20) };
        let file = ("large".to_owned(), content(id.0.into(), 24 * CHUNK_BYTES).to_vec());
        cluster.ask(ONE, id, vec![file], options);
        let shard = cluster.shard(TWO, id).expect("it runs");
        assert!(sound(1, cluster.until(secs(10), |_| shard.store().inventory.held().count() == 1)));
        assert!(shard.stats().bytes_lent.get() > 0);
    }
    for probe in cluster.host(TWO).probes.borrow().iter() {
        let all = probe.transport().expect("it runs").connections();
        let bulk = all.iter().filter(|one| one.peer.dialled && one.class == Class::Bulk);
        assert_eq!(bulk.count(), 2, "one for its own shard, and one for the others");
    }
}

/// A node accepted 64 connections of a peer, so the shards of further cores had no leader. Nine cores and eight share
/// their groups in 72 pairs, as 72 cores on each side do.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_every_pair_of_cores_gets_its_connection() {
    let mut cluster =
        Cluster::new(1, SimOptions::default(), Shape { nodes: 2, cores: 9, shards: 71, ..three() });
    cluster.working = false;
    cluster.hosts[1].step(
        &mut cluster.sim,
        &Shape { nodes: 2, cores: 8, shards: 71, ..three() },
        &cluster.checks,
    );
    assert!(sound(1, cluster.until(secs(20), |cluster| cluster.is_founded())));
    let is_led =
        |cluster: &mut Cluster| cluster.shards().iter().all(|id| cluster.leader_of(id.group()).is_some());
    assert!(sound(1, cluster.until(secs(5), is_led)));
    let probes = cluster.host(TWO).probes.borrow();
    let all = probes.iter().flat_map(|probe| probe.transport().expect("it runs").connections());
    assert_eq!(all.filter(|one| !one.peer.dialled && one.class == Class::Control).count(), 72);
}
