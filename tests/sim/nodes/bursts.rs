//! Many registrations of small files at once. They share entries of the log, and their first link is their pin.

use std::collections::BTreeSet;

use ringway::limits::{FETCHES_BEHIND_MAX, FETCHES_MAX};
use ringway::uring::Errno;
use ringway::{Change, ChangeError, ChangeOptions, Committed, NewSegment, NodeId, Reply, ShardId};
use support::seeds::Seeds;

use crate::calls::ShortCalls;
use crate::simulator::{Fault, Loss, OpKind, Rule, SimOptions};

use super::checks::Found;
use super::cluster::Cluster;
use super::host::{Shape, three};
use super::ledger::{file, root_of};
use super::placed::Placed;
use super::{millis, secs, seeds};

const SHARD: ShardId = ShardId(0);

fn found(seed: u64) -> Result<(Placed, NodeId), Found> {
    Ok((Placed::found(seed, Shape { nodes: 3, shards: 1, ..three() })?, NodeId(1 + seed % 3)))
}

fn paths(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("burst/{number}")).collect()
}

/// Registers a file for each path, with the path as its content.
fn begin(cluster: &mut Cluster, node: NodeId, paths: &[String]) -> Vec<Reply<Committed, ChangeError>> {
    let shard = cluster.host(node).engine().expect("it runs").shard(SHARD).expect("it exists");
    let register = |path: &String| {
        cluster.seal_bytes(node, SHARD, path.clone(), path.as_bytes(), false);
        cluster.cache(node, SHARD, path);
        shard.register(NewSegment::at(path), ChangeOptions::default().within(secs(20)))
    };
    paths.iter().map(register).collect()
}

/// Checks that each node comes to hold the files.
fn until_held(cluster: &mut Cluster, paths: &[String]) -> Result<(), Found> {
    let holds = |cluster: &Cluster, node, path: &String| {
        let shard = cluster.shard(node, SHARD)?;
        let id = shard.group().machine().borrow().by_path(path)?.id;
        shard.store().is_held(id, root_of(path.as_bytes())).then_some(())
    };
    let has_all = |cluster: &mut Cluster| {
        cluster.nodes().into_iter().all(|node| paths.iter().all(|path| holds(cluster, node, path).is_some()))
    };
    assert!(cluster.until(secs(30), has_all)?, "all nodes hold all files");
    Ok(())
}

/// Registers 128 files on three nodes. Returns the number of their entries.
pub fn burst(seed: u64) -> Result<usize, Found> {
    let ((mut placed, node), paths, mut entries) = (found(seed)?, paths(128), BTreeSet::new());
    let cluster = &mut placed.cluster;
    for (path, reply) in paths.iter().zip(begin(cluster, node, &paths)) {
        let done = cluster.answer_of(reply)?.expect("it is committed");
        let machine = cluster.shard(node, SHARD).expect("it runs").group().machine();
        assert_eq!(done.segments, [machine.borrow().by_path(path).expect("it is listed").id]);
        entries.insert(done.index);
    }
    until_held(cluster, &paths).map(|()| entries.len())
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_calls_share_entries_and_each_gets_its_own_segment() {
    seeds::campaign(Seeds::two_of(1..=6), |seed| {
        burst(seed).map(|entries| assert!(entries <= 16, "{entries}"))
    });
}

#[test]
fn a_refused_call_does_not_fail_the_calls_in_its_entry() {
    seeds::campaign(Seeds::one_of(1..=6), |seed| {
        let ((mut placed, node), mut paths) = (found(seed)?, paths(20));
        let cluster = &mut placed.cluster;
        // The manifest has a folder under one of the paths, and the disk has it no more.
        let below = format!("{}/below", paths[10]);
        let first = begin(cluster, node, std::slice::from_ref(&below)).remove(0);
        cluster.answer_of(first)?.expect("it is committed");
        [&below, &paths[10]]
            .into_iter()
            .for_each(|path| cluster.sim.host(node).disk.remove(&file(SHARD, path)));
        for (at, reply) in begin(cluster, node, &paths).into_iter().enumerate() {
            let answer = cluster.answer_of(reply)?;
            assert_eq!(answer.is_err(), at == 10, "{at}: {answer:?}");
        }
        paths.remove(10);
        until_held(cluster, &paths)
    });
}

/// The engine deletes its files right after their answers, or while it still waits for a slow log.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_files_that_their_engine_deletes_stay_segments_and_get_no_name_again() {
    seeds::campaign(Seeds::two_of(1..=12), |seed| {
        let ((mut placed, node), paths) = (found(seed)?, paths(20));
        let (cluster, is_slow) = (&mut placed.cluster, seed % 2 == 0);
        cluster.sim.fault(node, Rule::new(Fault::Slow(millis(30))).on(OpKind::Link).times(20));
        for node in cluster.nodes().into_iter().filter(|_| is_slow) {
            cluster.sim.fault(node, Rule::new(Fault::Slow(millis(400))).on(OpKind::Sync).path("raft"));
        }
        let replies = begin(cluster, node, &paths);
        cluster.go_on(millis(if is_slow { 250 } else { 0 }))?;
        for (path, reply) in paths.iter().zip(replies) {
            if !is_slow {
                cluster.answer_of(reply)?.expect("it is committed");
            }
            cluster.sim.host(node).disk.remove(&file(SHARD, path));
        }
        until_held(cluster, &paths)?;
        assert!(paths.iter().all(|path| cluster.sim.host(node).disk.file(&file(SHARD, path)).is_none()));
        cluster.nodes().into_iter().for_each(|node| cluster.power_cut_with(node, Loss::All, millis(10)));
        cluster.go_on(secs(1))?;
        until_held(cluster, &paths)
    });
}

/// After a power cut, an engine may read its files before its node has restored anything from the log.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_files_that_their_engine_has_not_flushed_are_durable_with_their_answers() {
    seeds::campaign(Seeds::two_of(1..=6), |seed| {
        let ((mut placed, node), paths) = (found(seed)?, paths(20));
        let cluster = &mut placed.cluster;
        let replies = begin(cluster, node, &paths);
        for path in &paths {
            cluster.sim.host(node).disk.plant_unsynced_file(&file(SHARD, path), path.as_bytes(), false);
        }
        for reply in replies {
            cluster.answer_of(reply)?.expect("it is committed");
        }
        cluster.power_cut_with(node, Loss::All, secs(1));
        for path in &paths {
            assert_eq!(
                cluster.sim.host(node).disk.file(&file(SHARD, path)).as_deref(),
                Some(path.as_bytes())
            );
        }
        until_held(cluster, &paths)
    });
}

/// With spare descriptors, the files of a long batch are digested 256 at a time, and the larger ones take turns.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_wide_batch_in_new_folders_is_durable_with_its_answer_and_outlasts_a_full_replica() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let options = SimOptions { spare_descriptors: 2048, ..SimOptions::default() };
        let cluster = &mut Cluster::new(seed, options, three());
        // The usual bounds count the default number of spare descriptors. A shard takes up to 768.
        let bounds = std::mem::take(&mut cluster.checks.borrow_mut().bounds);
        cluster.checks.borrow_mut().bounds = bounds
            .gauge("fetches of a shard", FETCHES_MAX as u64 + 768)
            .gauge("fetches of a shard that are not live", FETCHES_BEHIND_MAX as u64 + 768);
        let (origin, replica) = (NodeId(1), NodeId(3));
        cluster.working = false;
        cluster.go_on(secs(10))?;
        let paths =
            Vec::from_iter((0..300).map(|number| format!("tree/{}/{}/{number}", number % 5, number % 40)));
        let content = |number: usize| {
            paths[number].repeat(if number.is_multiple_of(3) { 7000 } else { 1 }).into_bytes()
        };
        for (number, path) in paths.iter().enumerate() {
            cluster.seal_bytes(origin, SHARD, path.clone(), &content(number), false);
        }
        let full = Rule::new(Fault::Fail(Errno::NO_SPACE)).on(OpKind::MakeDir).skip(seed * 5).times(30);
        cluster.sim.fault(replica, full);
        let shard = cluster.host(origin).engine().expect("it runs").shard(SHARD).expect("it exists");
        let changes = paths.iter().map(Change::register);
        cluster
            .answer_of(shard.batch(changes, ChangeOptions::default().within(secs(60))))?
            .expect("it is committed");
        cluster.power_cut_with(origin, Loss::All, millis(10));
        cluster.go_on(secs(1))?;
        cluster.settle()?;
        for node in cluster.nodes() {
            for (number, path) in paths.iter().enumerate() {
                assert!(
                    cluster.sim.host(node).disk.file(&file(SHARD, path)) == Some(content(number)),
                    "{node}: {path}"
                );
            }
        }
        Ok(())
    });
}

/// A long batch links its files by their descriptors, and by their names where the kernel refuses that.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_files_of_a_long_batch_outlast_their_deletion_and_a_power_cut_also_if_first_links_fail() {
    seeds::campaign(Seeds::two_of(1..=6), |seed| {
        let ((mut placed, node), paths) = (found(seed)?, paths(80));
        let cluster = &mut placed.cluster;
        for path in &paths {
            cluster.seal_bytes(node, SHARD, path.clone(), path.as_bytes(), false);
        }
        let refused =
            cluster.sim.fault(node, Rule::new(Fault::Fail(Errno::NOT_FOUND)).on(OpKind::Link).skip(seed));
        let shard = cluster.host(node).engine().expect("it runs").shard(SHARD).expect("it exists");
        let changes = paths.iter().map(Change::register);
        cluster
            .answer_of(shard.batch(changes, ChangeOptions::default().within(secs(60))))?
            .expect("it is committed");
        assert_eq!(cluster.sim.hits(node, refused), 1);
        paths.iter().for_each(|path| cluster.sim.host(node).disk.remove(&file(SHARD, path)));
        cluster.nodes().into_iter().for_each(|node| cluster.power_cut_with(node, Loss::All, millis(10)));
        cluster.go_on(secs(1))?;
        until_held(cluster, &paths)
    });
}
