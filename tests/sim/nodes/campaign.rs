//! Campaigns run a cluster with many seeds. Each seed gives the cluster another shape, workload and sequence of faults.

use std::cell::Cell;

use ringway::config::{Rates, WorkShares};
use ringway::limits::{APPEND_ENTRIES_MAX, LOG_FILE_BYTES};
use ringway::segment::Sabotage;
use support::seeds::Seeds;

use crate::simulator::{Sim, SimOptions, twice};

use super::checks::Found;
use super::cluster::Cluster;
use super::faults::Storm;
use super::host::Shape;
use super::seeds;
use super::{millis, secs};

/// Number of seeds in the long tier, over all campaigns together.
const SEEDS: u64 = 120;
/// Number of campaigns. Each one is a test of its own, so that they run in parallel.
const PARTS: u64 = 4;

pub fn three() -> Shape {
    Shape {
        nodes: 3,
        shards: 1,
        cores: 1,
        snapshot_entries: 1000,
        sabotage: Sabotage::None,
        anyone_updates: false,
        churn: false,
        rates: Rates::default(),
        grows: false,
        log_file_bytes: LOG_FILE_BYTES,
        append_entries: APPEND_ENTRIES_MAX,
        is_old: false,
        has_duties: false,
        has_placement: false,
    }
}

/// Returns the shape of a seed's cluster.
pub fn shape(seed: u64) -> Shape {
    let sim = Sim::new(seed ^ 0x5eed, SimOptions::default());
    Shape {
        nodes: if sim.draw(10) < 7 { 3 } else { 5 },
        shards: 1 + sim.draw(2) as u32,
        cores: 1 + u16::from(sim.draw(4) == 0),
        snapshot_entries: [16, 30, 1000][sim.draw(3) as usize],
        sabotage: Sabotage::None,
        anyone_updates: true,
        churn: false,
        rates: if sim.draw(4) == 0 { drawn_rates(&sim) } else { Rates::default() },
        grows: false,
        log_file_bytes: LOG_FILE_BYTES,
        append_entries: APPEND_ENTRIES_MAX,
        is_old: false,
        has_duties: false,
        has_placement: false,
    }
}

/// Returns some of the limits, in bytes per second.
fn drawn_rates(sim: &Sim) -> Rates {
    let drawn = || (sim.draw(2) == 0).then(|| (4 + sim.draw(28)) << 20);
    let (receive, serve) = (drawn(), drawn());
    let (shard_receive, shard_serve) = (drawn(), drawn());
    Rates { receive, serve, shard_receive, shard_serve, shares: WorkShares::default() }
}

/// Runs one seed: a workload, a series of faults, and the final checks. Returns the digest of the run.
///
/// # Errors
/// The violation that a checker found.
pub fn run(seed: u64, cluster: &mut Cluster) -> Result<u64, Found> {
    if !seed.is_multiple_of(8) {
        cluster.until(secs(20), |cluster| cluster.is_founded())?;
        let calm = millis(cluster.sim.draw(600));
        cluster.go_on(calm)?;
    }
    let faults = 2 + cluster.sim.draw(9);
    Storm::new(cluster).rage(cluster, faults)?;
    cluster.settle()?;
    if seed.is_multiple_of(3) {
        cluster.all_over_again()?;
    }
    Ok(cluster.digest())
}

/// Runs one campaign's seeds.
fn campaign(part: u64) {
    let (totals, followed, versions) = (Cell::new((0, 0)), Cell::new([0; 3]), Cell::new(0));
    let repaired = Cell::new(0);
    let ran = seeds::campaign(Seeds::one_of(1..=SEEDS).part(part, PARTS), |seed| {
        let begun = std::time::Instant::now();
        let mut cluster = Cluster::new(seed, SimOptions::default(), shape(seed));
        // Readers make a run slower, so only one part of the campaign has them.
        cluster.checks.borrow_mut().reads_versions = part == 0;
        let ended = run(seed, &mut cluster);
        let (acknowledged, installed) = totals.get();
        totals
            .set((acknowledged + cluster.ledger.acknowledged, installed + cluster.checks.borrow().installed));
        versions.set(versions.get() + cluster.checks.borrow().versions_read);
        repaired.set(repaired.get() + cluster.ledger.repaired);
        for follower in cluster.checks.borrow().followers.values() {
            let [heard, walks, crossed] = followed.get();
            followed.set([heard + follower.heard, walks + follower.walks, crossed + follower.crossed]);
        }
        if std::env::var_os("TELL").is_some() {
            let (shape, struck) = (cluster.shape, &cluster.ledger.struck);
            let told = (cluster.ledger.acknowledged, begun.elapsed(), cluster.sim.now(), shape, struck);
            eprintln!("seed {seed}: {told:?} {:?}", cluster.ledger.refused);
        }
        ended.map(drop)
    });
    let (acknowledged, installed) = totals.get();
    eprintln!("of these: {acknowledged} batches acknowledged, {installed} snapshots installed");
    let [heard, walks, crossed] = followed.get();
    eprintln!(
        "{heard} events heard, {walks} walks through a manifest, {crossed} restarts passed without one"
    );
    eprintln!("{} damaged segments repaired", repaired.get());
    if !ran.is_complete {
        return;
    }
    assert!(repaired.get() > 0 || acknowledged == 0, "no damaged segment was repaired");
    assert!(part > 0 || versions.get() > 0, "no complete version was read");
    assert!(crossed > 0 || acknowledged == 0, "no consumer went on behind a restart");
}

#[test]
fn clusters_of_nodes_lose_nothing_and_come_to_hold_the_same_first_quarter() {
    campaign(0);
}

#[test]
fn clusters_of_nodes_lose_nothing_and_come_to_hold_the_same_second_quarter() {
    campaign(1);
}

#[test]
fn clusters_of_nodes_lose_nothing_and_come_to_hold_the_same_third_quarter() {
    campaign(2);
}

#[test]
fn clusters_of_nodes_lose_nothing_and_come_to_hold_the_same_last_quarter() {
    campaign(3);
}

#[test]
fn three_nodes_without_faults_come_to_hold_the_same() {
    for seed in Seeds::one_of(1..=3) {
        let mut cluster = Cluster::new(seed, SimOptions::default(), three());
        let done = cluster.go_on(secs(2)).and_then(|()| cluster.settle());
        done.unwrap_or_else(|found| panic!("seed {seed}: {}: {}", found.checker, found.what));
        assert!(cluster.ledger.acknowledged > 10, "{:?}", cluster.ledger.refused);
    }
}

#[test]
fn the_same_seed_gives_the_same_run_of_a_cluster() {
    for seed in Seeds::one_of([2, 5, 9]) {
        twice(seed, |seed| {
            let mut cluster = Cluster::new(seed, SimOptions::default(), shape(seed));
            // A failing seed must be reproducible, too.
            let _judged_by_the_campaign = run(seed, &mut cluster);
            cluster.digest()
        });
    }
}
