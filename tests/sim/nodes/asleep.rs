//! Groups that sleep: they cost no message, wake for every change, and have another leader as soon as theirs is lost.

use ringway::status::ProblemKind;
use ringway::{ChangeError, ChangeOptions, Durability, NewSegment, NodeId, ShardId};
use support::seeds::Seeds;

use super::checks::Found;
use super::cluster::Cluster;
use super::host::{Shape, three};
use super::placed::Placed;
use super::returning::empty_for;
use super::workload::content;
use super::{millis, secs, seeds};
use crate::calls::ShortCalls;

/// Time in which the others have to elect a leader after a loss, as for groups that are awake.
const ELECTED_MILLIS: u64 = 2800;

/// Returns whether all groups of the shards sleep on every node that runs.
fn all_sleep(cluster: &Cluster) -> bool {
    let running = cluster.hosts.iter().filter(|host| host.engine().is_some());
    running.map(|host| host.node).all(|node| {
        cluster
            .shards()
            .into_iter()
            .all(|shard| cluster.shard(node, shard).is_some_and(|shard| shard.group().is_asleep()))
    })
}

fn terms(cluster: &Cluster) -> Vec<u64> {
    let term =
        |shard| cluster.shard(cluster.nodes()[0], shard).map(|shard| shard.group().watermarks().term.0);
    cluster.shards().into_iter().filter_map(term).collect()
}

#[track_caller]
fn sleep(cluster: &mut Cluster, why: &str) -> Result<(), Found> {
    let asleep = cluster.until(secs(20), |cluster| all_sleep(cluster))?;
    assert!(asleep, "the groups sleep {why}");
    Ok(())
}

/// Registers a file, and returns the time until it was committed.
fn register(cluster: &mut Cluster, node: NodeId, shard: ShardId, path: &str) -> Result<u64, Found> {
    cluster.seal_bytes(node, shard, path.to_owned(), &content(7, 3000), false);
    let engine = cluster.host(node).engine().expect("it runs").clone();
    let options = ChangeOptions { durability: Durability::Committed, timeout: secs(10) };
    let begun = cluster.sim.now();
    let done = engine.shard(shard).expect("it exists").register(NewSegment::at(path), options);
    cluster.answer_of(done)?.expect("it is committed");
    Ok(cluster.sim.now().since(begun).0 / millis(1).0)
}

fn run(seed: u64) -> Result<(), Found> {
    let shape = Shape { nodes: 3, shards: 3, cores: 1 + (seed % 2) as u16, ..three() };
    let mut placed = Placed::found(seed, shape)?;
    assert!(placed.until(secs(60), |placed| placed.are_even(&[1, 2, 3]))?, "the leaders are spread once");
    let cluster = &mut placed.cluster;
    sleep(cluster, "when nothing happens")?;
    let before = terms(cluster);
    cluster.go_on(secs(60))?;
    assert!(all_sleep(cluster), "nothing wakes them");
    assert_eq!(terms(cluster), before, "each keeps its leader");

    // A change wakes its group only, and is hardly slower than another one.
    let shard = ShardId(1);
    for node in cluster.nodes() {
        let millis = register(cluster, node, shard, &format!("from-{node}"))?;
        assert!(millis < 400, "the first change took {millis} ms");
        sleep(cluster, "after a change")?;
    }
    assert_eq!(terms(cluster), before, "a change elects nobody");

    // A leader is lost while its groups sleep.
    let leader = cluster.leader_of(shard.group()).expect("there is one");
    let begun = cluster.sim.now();
    cluster.kill(leader, secs(15));
    let is_replaced = |cluster: &mut Cluster| {
        let led = |shard: ShardId| cluster.leader_of(shard.group()).is_some_and(|now| now != leader);
        cluster.shards().into_iter().all(led)
    };
    assert!(cluster.until(secs(10), is_replaced)?, "the others elect leaders");
    let millis = cluster.sim.now().since(begun).0 / millis(1).0;
    assert!(millis < ELECTED_MILLIS, "the election took {millis} ms");
    sleep(cluster, "without the lost node")?;
    register(cluster, cluster.nodes()[usize::from(leader == NodeId(1))], shard, "meanwhile")?;
    assert!(cluster.until(secs(30), |cluster| cluster.host(leader).engine().is_some())?);
    let has_all = |cluster: &mut Cluster| {
        let applied = |node| cluster.shard(node, shard).map(|shard| shard.group().watermarks().applied);
        let all: Vec<_> = cluster.nodes().into_iter().map(applied).collect();
        all.iter().all(|one| one.is_some() && *one == all[0])
    };
    assert!(cluster.until(secs(20), has_all)?, "the node that returns has everything");
    sleep(cluster, "with the node that has returned")
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_idle_groups_sleep_and_wake_for_changes_and_losses() {
    seeds::campaign(Seeds::one_of(1..=2), run);
}

/// A leader that is cut off while it sleeps still takes itself for the leader. It must not answer for the manifest.
#[test]
fn a_sleeping_leader_that_was_replaced_confirms_nothing() {
    seeds::campaign(Seeds::one_of(1..=2), |seed| {
        let mut placed = Placed::found(seed, Shape { nodes: 3, shards: 1, ..three() })?;
        let cluster = &mut placed.cluster;
        sleep(cluster, "when nothing happens")?;
        let shard = ShardId(0);
        let old = cluster.leader_of(shard.group()).expect("there is one");
        let others: Vec<NodeId> = cluster.nodes().into_iter().filter(|node| *node != old).collect();
        cluster.sim.partition(&[old], &others);
        let engine = cluster.host(old).engine().expect("it runs").clone();
        // The old leader is asked before it can have noticed, and again when the others have gone on.
        for wait in [0, 5] {
            cluster.go_on(secs(wait))?;
            if wait > 0 {
                register(cluster, others[0], shard, "later")?;
            }
            let paths = vec!["later".to_owned()];
            let asked = engine.shard(shard).expect("it exists").are_registered(paths, secs(2));
            let answer = cluster.answer_of(asked)?;
            assert!(matches!(answer, Err(ChangeError::NoLeader { .. })), "{answer:?}");
        }
        cluster.sim.heal();
        sleep(cluster, "after the partition")
    });
}

/// The signs of a node with a new disk counted for the quorum, so the leader tried to send the group to sleep again and
/// again. Each waking counted as contact.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_leader_without_a_majority_reports_that_although_an_emptied_voter_runs() {
    seeds::campaign(Seeds::two_of(1..=4), |seed| {
        let mut placed = Placed::found(seed, Shape { nodes: 5, shards: 1, ..three() })?;
        placed.change(|rules| rules.copies = Some(3))?;
        placed.settle(3)?;
        let (cluster, shard) = (&mut placed.cluster, ShardId(0));
        let leader = cluster.leader_of(shard.group()).expect("there is one");
        let others: Vec<NodeId> = cluster.holders(shard).into_iter().filter(|node| *node != leader).collect();
        cluster.kill(others[0], secs(60));
        empty_for(cluster, others[1], millis(100));
        cluster.go_on(secs(8))?;
        let is_silent = |cluster: &mut Cluster| {
            let problems = cluster.host(leader).engine().expect("it runs").problems();
            !problems.iter().any(|one| (one.kind, one.shard) == (ProblemKind::NoLeader, Some(shard.0)))
        };
        assert!(!cluster.until(secs(20), is_silent)?, "seed {seed}");
        Ok(())
    });
}

/// A new holder drops announcements until it knows the members, and its own ones kept the holder from repeating them.
/// So it did not learn that it can fetch a file which its engine had replaced, and the move took over a minute.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_origin_that_returns_to_an_idle_shard_fetches_the_file_that_it_has_replaced() {
    seeds::campaign(Seeds::one_of(7..=10), |seed| {
        let mut placed = Placed::found(seed, Shape { nodes: 3, shards: 1, ..three() })?;
        let (shard, options) =
            (ShardId(0), ChangeOptions { durability: Durability::Committed, timeout: secs(10) });
        for node in placed.cluster.nodes() {
            let path = format!("from-{node}");
            placed.cluster.seal_bytes(node, shard, path.clone(), &content(node.0, 30_000), false);
            let engine = placed.cluster.host(node).engine().expect("it runs").clone();
            let done = engine.shard(shard).expect("it exists").register(NewSegment::at(path), options);
            placed.cluster.answer_of(done)?.expect("it is committed");
        }
        placed.change(|change| change.copies = Some(1))?;
        let holders = placed.settle(1)?.remove(&0).expect("it is placed");
        placed.cluster.go_on(secs(10))?;
        for node in placed.cluster.nodes().into_iter().filter(|node| !holders.contains(&node.0)) {
            placed.cluster.seal_bytes(node, shard, format!("from-{node}"), &content(9, 30_000), true);
        }
        let begun = placed.cluster.sim.now();
        placed.change(|change| change.copies = Some(2))?;
        placed.settle(2)?;
        let took = placed.cluster.sim.now().since(begun);
        assert!(took < secs(15), "the move took {took:?}");
        Ok(())
    });
}
