//! Small files whose content travels in the log. Their engine has not made them durable.

use ringway::limits::{INLINE_CHANGES_MAX, INLINE_UNSYNCED_MAX};
use ringway::uring::Errno;
use ringway::{Change, ChangeOptions, Durability, NewSegment, NodeId, ShardId};
use support::seeds::Seeds;

use crate::calls::ShortCalls;
use crate::simulator::{Fault, Loss, OpKind, Rule, SimOptions};

use super::checks::Found;
use super::cluster::Cluster;
use super::host::{ROOT, Shape, three};
use super::ledger::{file, root_of};
use super::placed::Placed;
use super::workload::content;
use super::{millis, secs, seeds};

const SHARD: ShardId = ShardId(0);

/// Registers a file that is not durable, and returns its content once it is committed. A length that is a multiple of
/// four leaves the file in the page cache. Another file is in the cache of the disk, so that only the log keeps it.
fn register(cluster: &mut Cluster, node: NodeId, path: &str, len: usize) -> Result<Vec<u8>, Found> {
    let bytes = content(len as u64, len).to_vec();
    cluster.seal_bytes(node, SHARD, path.to_owned(), &bytes, false);
    cluster.sim.host(node).disk.plant_unsynced_file(&file(SHARD, path), &bytes, !len.is_multiple_of(4));
    if !len.is_multiple_of(4) {
        // The engine's own name may have an empty file until the node has restored it (docs/guarantees.md).
        cluster.checks.borrow_mut().bytes.sealed(node, SHARD, path, root_of(&[]));
    }
    let engine = cluster.host(node).engine().expect("it runs").clone();
    let options = ChangeOptions { durability: Durability::Committed, timeout: secs(10) };
    let done = engine.shard(SHARD).expect("it exists").register(NewSegment::at(path), options);
    cluster.answer_of(done)?.expect("it is committed");
    Ok(bytes)
}

fn has(cluster: &Cluster, node: NodeId, path: &str, bytes: &[u8]) -> bool {
    let there = cluster.sim.host(node).disk.file(&file(SHARD, path));
    there.is_some_and(|there| there == bytes)
}

/// Each round cuts the power right after the answer, before anybody can have flushed the file.
fn dark(seed: u64, nodes: u64) -> Result<(), Found> {
    let mut placed = Placed::found(seed, Shape { nodes, shards: 1, snapshot_entries: 16, ..three() })?;
    let cluster = &mut placed.cluster;
    let mut files = Vec::new();
    for round in 0..24 {
        let (origin, path) = (NodeId(1 + (seed + round) % nodes), format!("small-{round}"));
        let bytes = register(cluster, origin, &path, 1 + 681 * round as usize)?;
        files.push((path, bytes));
        if round % 3 == 2 {
            for node in cluster.nodes() {
                cluster.power_cut_with(node, Loss::All, millis(10));
            }
            let runs = |cluster: &mut Cluster| cluster.hosts.iter().all(|host| host.engine().is_some());
            assert!(cluster.until(secs(20), runs)?, "all nodes come back");
            cluster.go_on(secs(2))?;
        }
    }
    cluster.settle()?;
    for (path, bytes) in &files {
        for node in cluster.nodes() {
            assert!(has(cluster, node, path, bytes), "{path} on {node}");
        }
    }
    Ok(())
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_small_files_outlive_a_power_cut_although_nobody_has_flushed_them() {
    seeds::campaign(Seeds::one_of(1..=6), |seed| dark(seed, 1));
    seeds::campaign(Seeds::one_of(1..=4), |seed| dark(seed, 3));
}

/// The power fails before the file and its names are durable, but after the log is. So the origin has a torn file, or
/// none. Its log has the content.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_small_file_that_a_power_cut_has_damaged_comes_from_the_log() {
    seeds::campaign(Seeds::two_of(1..=8), |seed| {
        let nodes = if seed % 2 == 0 { 1 } else { 3 };
        let mut placed = Placed::found(seed, Shape { nodes, shards: 1, ..three() })?;
        let cluster = &mut placed.cluster;
        let origin = NodeId(1 + seed % nodes);
        let bytes = register(cluster, origin, "torn", 3000)?;
        cluster.kill(origin, millis(50));
        cluster.checks.borrow_mut().bytes.sealed(origin, SHARD, "torn", root_of(&[]));
        {
            let mut host = cluster.sim.host(origin);
            match seed % 4 {
                0 | 1 => host.disk.tear(&file(SHARD, "torn")),
                _ => {
                    host.disk.remove(&file(SHARD, "torn"));
                    let pins = host.disk.paths(&format!("{ROOT}/shard-0000/.ringway/pins"));
                    pins.iter().for_each(|pin| host.disk.remove(pin));
                }
            }
        }
        let comes = |cluster: &mut Cluster| has(cluster, origin, "torn", &bytes);
        assert!(cluster.until(secs(30), comes)?, "the origin has its content again");
        cluster.settle()
    });
}

/// The origin and its disk are lost after the answer. The others have the content in their logs.
#[test]
fn a_small_file_outlives_the_disk_of_its_origin() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut placed = Placed::found(seed, Shape { nodes: 3, shards: 1, ..three() })?;
        let cluster = &mut placed.cluster;
        let origin = NodeId(1 + seed % 3);
        let bytes = register(cluster, origin, "only-here", 3000)?;
        cluster.kill(origin, secs(1000));
        let others: Vec<NodeId> = cluster.nodes().into_iter().filter(|node| *node != origin).collect();
        let have = |cluster: &mut Cluster| others.iter().all(|node| has(cluster, *node, "only-here", &bytes));
        assert!(cluster.until(secs(20), have)?, "the others have it without its origin");
        let served = others.iter().filter_map(|node| cluster.shard(*node, SHARD));
        assert_eq!(served.map(|shard| shard.stats().bytes_served.get()).sum::<u64>(), 0, "nobody sent it");
        Ok(())
    });
}

/// Snapshots follow each other faster than the files are flushed. The log must not give their entries up meanwhile, and
/// has to give them up afterwards.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_log_keeps_small_files_beyond_a_snapshot_until_they_are_durable() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut placed = Placed::found(seed, Shape { nodes: 1, snapshot_entries: 16, ..three() })?;
        let (cluster, node) = (&mut placed.cluster, NodeId(1));
        let figures = |cluster: &Cluster| cluster.shard(node, SHARD).expect("it runs").group().figures();
        let is_held_back = |cluster: &Cluster| {
            let first = cluster.shard(node, SHARD).expect("it runs").store().inventory.first_unsynced();
            first
                .zip(figures(cluster).snapshot)
                .is_some_and(|(first, (at, _))| first.index.0 + 4 < at.index.0)
        };
        let (mut files, mut seen) = (Vec::new(), 0);
        while seen < 3 {
            assert!(files.len() < 400, "no snapshot has a file that is not durable");
            let path = format!("before-{}", files.len());
            let bytes = register(cluster, node, &path, 1 + 2 * files.len())?;
            files.push((path, bytes));
            seen = if is_held_back(cluster) { seen + 1 } else { 0 };
        }
        let last = figures(cluster).last;
        cluster.power_cut_with(node, Loss::All, millis(10));
        cluster.go_on(secs(5))?;
        files.iter().for_each(|(path, bytes)| assert!(has(cluster, node, path, bytes), "{path}"));
        for number in 0..40 {
            register(cluster, node, &format!("after-{number}"), 2001 + 2 * number)?;
        }
        assert!(figures(cluster).purged >= last, "the log is cut again");
        cluster.settle()
    });
}

/// The log cannot be cut before a file that is not flushed yet.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_registrations_stay_within_a_limit_ahead_of_the_flushes_of_their_files() {
    seeds::campaign(Seeds::one_of(1..=1), |seed| {
        let mut placed = Placed::found(seed, Shape { nodes: 1, ..three() })?;
        let (cluster, node) = (&mut placed.cluster, NodeId(1));
        let slow = Rule::new(Fault::Slow(millis(100))).on(OpKind::Sync).path("pins").times(10_000);
        cluster.sim.fault(node, slow);
        let shard = cluster.host(node).engine().expect("it runs").shard(SHARD).expect("it exists");
        let (allowed, mut most) = ((INLINE_UNSYNCED_MAX / INLINE_CHANGES_MAX) as u64, 0);
        for batch in 0..allowed + 6 {
            let paths: Vec<String> = (0..INLINE_CHANGES_MAX).map(|at| format!("{batch}-{at}")).collect();
            for path in &paths {
                cluster.seal_bytes(node, SHARD, path.clone(), path.as_bytes(), false);
                cluster.sim.host(node).disk.plant_unsynced_file(&file(SHARD, path), path.as_bytes(), true);
            }
            let options = ChangeOptions { durability: Durability::Committed, timeout: secs(30) };
            let done = cluster.answer_of(shard.batch(paths.iter().map(Change::register), options))?;
            let index = done.expect("it is committed").index;
            let first = cluster.shard(node, SHARD).expect("it runs").store().inventory.first_unsynced();
            most = most.max(first.map_or(0, |first| index.0 + 1 - first.index.0));
        }
        assert!((allowed..=allowed + 2).contains(&most), "{most} entries waited for their flushes");
        Ok(())
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_overlapping_rounds_of_a_replica_outlast_a_failing_disk_and_a_power_cut() {
    seeds::campaign(Seeds::one_of(1..=6), |seed| {
        let options = SimOptions { spare_descriptors: 2048, ..SimOptions::default() };
        let cluster = &mut Cluster::new(seed, options, three());
        let (origin, replica) = (NodeId(1), NodeId(3));
        cluster.working = false;
        cluster.go_on(secs(10))?;
        cluster.sim.fault(replica, Rule::new(Fault::Slow(secs(10))).path("staging"));
        let shard = cluster.host(origin).engine().expect("it runs").shard(SHARD).expect("it exists");
        let paths = Vec::from_iter((0..1200).map(|number| format!("small-{number}")));
        for batch in paths.chunks(INLINE_CHANGES_MAX) {
            for path in batch {
                cluster.seal_bytes(origin, SHARD, path.clone(), path.as_bytes(), false);
            }
            let changes = batch.iter().map(Change::register);
            cluster.answer_of(shard.batch(changes, ChangeOptions::default()))?.expect("it is committed");
        }
        cluster
            .sim
            .fault(replica, Rule::new(Fault::Slow(millis(200))).on(OpKind::Sync).path("inventory").times(8));
        let overlap = |cluster: &mut Cluster| {
            cluster.sim.host(replica).disk.paths(&format!("{ROOT}/shard-0000/.ringway/staging")).len() > 600
        };
        assert!(cluster.until(secs(30), overlap)?, "no two rounds are staged together");
        let errno = if seed % 2 == 0 { Errno::IO } else { Errno::NO_SPACE };
        cluster.sim.fault(replica, Rule::new(Fault::Fail(errno)).path("staging").skip(seed * 90).times(20));
        let pause = cluster.sim.draw(800);
        cluster.go_on(millis(pause))?;
        if seed % 3 != 0 {
            cluster.power_cut(replica, millis(10));
        }
        cluster.settle()?;
        paths.iter().for_each(|path| assert!(has(cluster, replica, path, path.as_bytes()), "{path}"));
        Ok(())
    });
}
