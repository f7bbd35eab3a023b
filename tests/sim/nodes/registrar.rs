//! The registrar beside a restart, and on a node that is behind its leader.

use ringway::admin::duties::{LeaseKind, LeaseMode, LeaseRule};
use ringway::admin::members::{MemberRole, PlacementChange};
use ringway::broken::Broken;
use ringway::status::{ProblemKind, UnixNanos};
use ringway::{Change, ChangeError, ChangeOptions, Engine, NewSegment, NodeId, Shard, ShardId};
use support::seeds::Seeds;

use crate::calls::ShortCalls;
use crate::simulator::{SimOptions, Wall};

use super::broken::{found_by, leader_first, with};
use super::checks::Found;
use super::cluster::Cluster;
use super::host::{Shape, poll, three};
use super::ledger::file;
use super::returning::empty_for;
use super::seeds;
use super::workload::content;
use super::{millis, secs};

const SHARD: ShardId = ShardId(0);

pub(super) fn handle(cluster: &Cluster, node: NodeId) -> Shard {
    cluster.host(node).engine().expect("it is up").shard(SHARD).expect("there is one")
}

pub(super) fn founded(seed: u64, shape: Shape) -> Result<Cluster, Found> {
    let mut cluster = Cluster::new(seed, SimOptions::default(), shape);
    cluster.working = false;
    cluster.until(secs(20), |cluster| cluster.is_founded())?;
    cluster.go_on(millis(500)).map(|()| cluster)
}

/// A drain ended when the leader had answered. The manifest of a node that was behind did not show the change yet.
fn drained(seed: u64) -> Result<(), Found> {
    let mut cluster = founded(seed, three())?;
    let [leader, node, _] = leader_first(&cluster);
    let shard = handle(&cluster, node);
    for path in ["opens the session", "a"] {
        cluster.seal_bytes(node, SHARD, path.to_owned(), &content(seed, 3000), false);
        cluster.answer_of(shard.enqueue(Change::register(path)))?.expect("it is queued");
        let mut drain = shard.admin().drain(secs(20));
        let mut left = None;
        cluster.until(millis(200), |_| {
            left = poll(&mut drain);
            left.is_some()
        })?;
        if left.is_none() {
            cluster.sim.heal();
            left = Some(cluster.answer_of(drain)?);
        }
        assert_eq!(left, Some(Ok(0)));
        let page = cluster.answer_of(shard.segments(None, 9))?.expect("it runs");
        if page.segments.iter().all(|segment| segment.path != path) {
            return Err(Found { checker: "drained", what: format!("node {node} does not list {path:?}") });
        }
        // Answers still come on the connection that the node has dialled. Entries wait until the wall is gone.
        cluster.sim.set_wall(leader, node, Wall::Drops);
    }
    Ok(())
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_after_a_drain_the_node_lists_what_it_had_queued() {
    seeds::campaign(Seeds::all_of(1..=4), drained);
    for seed in 1..=4 {
        let found = with(Broken::DrainEarly, || drained(seed)).expect_err("the node is behind");
        assert_eq!(found.checker, "drained", "{}", found.what);
    }
}

/// Ends a node after its queued change is registered and before the node has recorded this. Another node deletes the
/// path meanwhile, but the file still exists on the first node.
fn deleted_meanwhile(seed: u64) -> Result<(), Found> {
    ends_after_its_change(seed, founded(seed, three())?, NodeId(1 + seed % 3), |_| Ok(()))
}

fn ends_after_its_change(
    seed: u64,
    mut cluster: Cluster,
    node: NodeId,
    meanwhile: impl FnOnce(&mut Cluster) -> Result<(), Found>,
) -> Result<(), Found> {
    let other = NodeId(1 + node.0 % 3);
    cluster.seal_bytes(node, SHARD, "a".to_owned(), &content(seed, 3000), false);
    let _ticket = handle(&cluster, node).enqueue(Change::register("a"));
    let came = |cluster: &mut Cluster| cluster.checks.borrow().log.values().flatten().any(|f| f.path == "a");
    assert!(cluster.until(secs(20), came)?, "seed {seed}");
    match seed % 2 {
        0 => cluster.kill(node, secs(4)),
        _ => cluster.power_cut(node, secs(4)),
    }
    let is_gone = |cluster: &Cluster| {
        cluster.shard(other, SHARD).is_some_and(|shard| shard.group().machine().borrow().is_empty())
    };
    for _ in 0..10 {
        let engine = cluster.host(other).engine().expect("it is up");
        let mut reply = engine.shard(SHARD).expect("one").delete("a", "compacted", ChangeOptions::default());
        cluster.until(secs(10), |_| poll(&mut reply).is_some())?;
        if is_gone(&cluster) {
            break;
        }
    }
    meanwhile(&mut cluster)?;
    let is_empty = |shard: ringway::shard::Shard| shard.registrar().status(UnixNanos(0)).depth == 0;
    assert!(cluster.until(secs(60), |cluster| cluster.shard(node, SHARD).is_some_and(is_empty))?);
    cluster.go_on(secs(2))?;
    assert!(is_gone(&cluster), "seed {seed}");
    cluster.sim.host(node).disk.remove(&file(SHARD, "a"));
    cluster.settle()
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_file_that_was_registered_and_deleted_while_its_node_was_down_does_not_come_back() {
    seeds::campaign(Seeds::one_of(1..=6), deleted_meanwhile);
}

/// The leader retired the session of the node that had left. The node proposed its change again when it was back.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_change_is_not_repeated_by_a_node_that_was_removed_and_added_meanwhile() {
    seeds::campaign(Seeds::two_of(1..=6), |seed| {
        let cluster = founded(seed, three())?;
        let leader = cluster.leader_of(SHARD.group()).expect("there is one");
        let node = NodeId(1 + leader.0 % 3);
        ends_after_its_change(seed, cluster, node, |cluster| {
            let engine = cluster.host(leader).engine().expect("it is up").clone();
            cluster.answer_of(engine.admin().remove_member(node, secs(38)))?.expect("a majority runs");
            cluster.go_on(millis(500))?;
            let address = cluster.config(node).listen;
            let added = engine.admin().add_member(node, address, MemberRole::Voter, secs(30));
            cluster.answer_of(added)?.expect("the node returns");
            Ok(())
        })
    });
}

fn compactor(cluster: &Cluster) -> Option<NodeId> {
    cluster.nodes().into_iter().find(|node| handle(cluster, *node).admin().compactor().is_some())
}

/// Founds a cluster with the compactor lease alone. Returns it with the holder.
fn with_compactor(seed: u64, shape: Shape) -> Result<(Cluster, NodeId), Found> {
    let mut cluster = founded(seed, shape)?;
    let rule = LeaseRule { mode: LeaseMode::Automatic, ..LeaseRule::default() };
    let engine = cluster.host(NodeId(1)).engine().expect("it is up").clone();
    cluster
        .answer_of(engine.admin().set_lease(LeaseKind::Compactor, rule, secs(5)))?
        .expect("the lease is on");
    assert!(cluster.until(secs(20), |cluster| compactor(cluster).is_some())?);
    let node = compactor(&cluster).expect("a node compacts");
    Ok((cluster, node))
}

/// The lease left the node while it was down, which ended its session. The node proposed its change again.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_change_is_not_repeated_by_a_node_that_has_lost_the_compactor_lease_meanwhile() {
    seeds::campaign(Seeds::all_of(1..=4), |seed| {
        let (cluster, node) = with_compactor(seed, three())?;
        ends_after_its_change(seed, cluster, node, |_| Ok(()))
    });
}

/// The node got the end of its session in a snapshot, which has no outcomes. It guessed that its change was not
/// applied, and registered a file again that had been deleted since.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_change_whose_outcome_is_lost_is_named_and_not_repeated() {
    seeds::campaign(Seeds::two_of(1..=4), |seed| {
        let (cluster, node) = with_compactor(seed, Shape { snapshot_entries: 16, ..three() })?;
        ends_after_its_change(seed, cluster, node, |cluster| {
            cluster.kill(node, secs(3600));
            cluster.go_on(secs(15))?;
            let other = handle(cluster, NodeId(1 + node.0 % 3));
            for _ in 0..40 {
                let entry = other.delete("absent", "fills the log", ChangeOptions::default());
                cluster.answer_of(entry)?.expect("a majority runs");
            }
            cluster.kill(node, millis(50));
            let is_named = |cluster: &mut Cluster| {
                let problems = cluster.host(node).engine().map(Engine::problems).unwrap_or_default();
                problems.iter().any(|one| {
                    one.kind == ProblemKind::ChangeDropped && one.message.contains("may have been applied")
                })
            };
            assert!(cluster.until(secs(30), is_named)?, "seed {seed}");
            Ok(())
        })
    });
}

/// The node had no session that the fence could end. Without a writer lease it got a new one.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_compaction_that_waits_while_its_node_loses_the_lease_is_refused() {
    seeds::campaign(Seeds::two_of(1..=4), |seed| {
        let (mut cluster, node) = with_compactor(seed, three())?;
        let others: Vec<NodeId> = cluster.nodes().into_iter().filter(|other| *other != node).collect();
        cluster.sim.partition(&[node], &others);
        cluster.seal_bytes(node, SHARD, "a".to_owned(), &content(seed, 3000), false);
        let (output, options) = (vec![NewSegment::at("a")], ChangeOptions::default().within(secs(30)));
        let compaction = handle(&cluster, node).compact("job", output, Vec::new(), options);
        assert!(cluster.until(secs(20), |cluster| compactor(cluster).is_some_and(|next| next != node))?);
        cluster.sim.heal();
        let answer = cluster.answer_of(compaction)?;
        assert!(matches!(answer, Err(ChangeError::NotHolder { .. })), "{answer:?}");
        Ok(())
    });
}

/// This registrar takes proposals of an earlier process for ones that never happened, and proposes them again.
#[test]
fn the_checker_applied_once_finds_a_registrar_that_repeats_a_change_with_an_unknown_outcome() {
    found_by("applied_once", Broken::AskedAgain, 1, deleted_meanwhile);
}

/// The node did not know yet that other nodes hold the shard. Only members may propose, so its queue waited for ever.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_change_that_a_node_queues_after_the_loss_of_its_disk_is_registered_although_it_holds_no_copy() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut cluster = founded(seed, Shape { nodes: 4, ..three() })?;
        let mut change = PlacementChange::default();
        change.copies = Some(3);
        let engine = cluster.host(NodeId(1)).engine().expect("it is up").clone();
        cluster.answer_of(engine.admin().set_placement(change, secs(20)))?.expect("it is committed");
        let idle = |cluster: &Cluster| {
            cluster.nodes().into_iter().find(|node| cluster.shard(*node, SHARD).is_none())
        };
        assert!(cluster.until(secs(30), |cluster| idle(cluster).is_some())?);
        cluster.go_on(secs(2))?;
        let node = idle(&cluster).expect("a node has no copy");
        let others: Vec<NodeId> = cluster.nodes().into_iter().filter(|other| *other != node).collect();
        cluster.sim.partition(&[node], &others);
        empty_for(&mut cluster, node, millis(100));
        assert!(cluster.until(secs(10), |cluster| cluster.shard(node, SHARD).is_some())?);
        cluster.seal_bytes(node, SHARD, "a".to_owned(), &content(seed, 30_000), false);
        cluster.answer_of(handle(&cluster, node).enqueue(Change::register("a")))?.expect("it is queued");
        cluster.sim.heal();
        let has_file =
            |cluster: &Cluster, node| cluster.sim.host(node).disk.file(&file(SHARD, "a")).is_some();
        let is_done = |cluster: &mut Cluster| {
            let holders = cluster.holders(SHARD);
            holders.len() == 3 && holders.into_iter().all(|holder| has_file(cluster, holder))
        };
        assert!(cluster.until(secs(60), is_done)?, "seed {seed}");
        Ok(())
    });
}
