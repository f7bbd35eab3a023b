//! Updates by a node whose engine has not sealed the version before.

use ringway::broken::Broken;
use ringway::uring::Errno;
use ringway::{ChangeOptions, Durability, NodeId, ShardId};
use support::seeds::Seeds;

use crate::simulator::{Fault, OpKind, Rule, SimOptions};

use super::broken::{found_by, leader_first};
use super::checks::Found;
use super::cluster::Cluster;
use super::host::{Shape, three};
use super::ledger::{Task, Wish};
use super::seeds;
use super::workload::content;
use super::{millis, secs};

const SHARD: ShardId = ShardId(0);
const PATH: &str = "a";

fn options_for(durability: Durability) -> ChangeOptions {
    ChangeOptions { durability, timeout: secs(20) }
}

/// Returns a cluster in which all three nodes hold every segment, and every engine has a session.
fn founded(seed: u64) -> Result<Cluster, Found> {
    let shape = Shape { anyone_updates: true, ..three() };
    let mut cluster = Cluster::new(seed, SimOptions::default(), shape);
    cluster.working = false;
    cluster.until(secs(20), |cluster| cluster.is_founded())?;
    cluster.go_on(millis(500))?;
    for node in cluster.nodes() {
        let files = vec![(format!("first-{node}"), b"a segment".to_vec())];
        cluster.ask(node, SHARD, files, options_for(Durability::Landed(3)));
    }
    cluster.until(secs(20), |cluster| cluster.ledger.tasks.is_empty())?;
    Ok(cluster)
}

fn begin(cluster: &mut Cluster, node: NodeId, wish: Wish) {
    let (wishes, options) = (vec![wish], options_for(Durability::Committed));
    cluster.ledger.tasks.push(Task { node, shard: SHARD, wishes, options, reply: None, attempts: 0 });
}

fn versions(cluster: &Cluster) -> usize {
    let checks = cluster.checks.borrow();
    checks.log.values().flatten().filter(|fact| fact.path == PATH).count()
}

/// Ends a node when its update is committed. The node returns with a log that does not know of the commit yet.
fn restarted(seed: u64) -> Result<(), Found> {
    let mut cluster = founded(seed)?;
    let (one, other) = (NodeId(1 + seed % 3), NodeId(1 + (seed + 1) % 3));
    let files = vec![(PATH.to_owned(), content(seed, 5000).to_vec())];
    cluster.ask(one, SHARD, files, options_for(Durability::Landed(3)));
    cluster.until(secs(20), |cluster| cluster.ledger.tasks.is_empty())?;
    let wish = cluster.seal_over(other, SHARD, PATH.to_owned());
    begin(&mut cluster, other, wish);
    cluster.until(secs(20), |cluster| versions(cluster) == 2)?;
    match seed % 2 {
        0 => cluster.kill(other, millis(40 * (seed % 10))),
        _ => cluster.power_cut(other, millis(40 * (seed % 10))),
    }
    cluster.settle()?;
    assert_eq!(cluster.ledger.handed_over, 1, "seed {seed}");
    Ok(())
}

/// Regression test for two bugs:
/// - Campaign seed 2, since engines update segments that other nodes sealed: after a restart the engine's new file was
///   moved aside as a bad copy of the version before. The new version was held by its pin, but nothing ever existed
///   under its final name.
/// - Seed 3 of this scene: a pin had its name but no record yet. The start released the pin, which was the only copy.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_proposed_file_keeps_its_name_after_a_restart() {
    seeds::campaign(Seeds::one_of(1..=24), restarted);
}

/// Two nodes update a path. The version that is committed first lands where the other node's engine has already put its
/// own.
fn overtaken(seed: u64) -> Result<(), Found> {
    let mut cluster = founded(seed)?;
    let [leader, one, other] = leader_first(&cluster);
    let files = vec![(PATH.to_owned(), content(seed, 5000).to_vec())];
    cluster.ask(one, SHARD, files, options_for(Durability::Landed(3)));
    cluster.until(secs(20), |cluster| cluster.ledger.tasks.is_empty())?;
    cluster.sim.partition(&[other], &[leader, one]);
    let wish = cluster.seal_over(other, SHARD, PATH.to_owned());
    begin(&mut cluster, other, wish);
    cluster.go_on(millis(30))?;
    let wish = cluster.seal_bytes(one, SHARD, PATH.to_owned(), &content(seed + 1000, 6000), true);
    begin(&mut cluster, one, wish);
    cluster.until(secs(20), |cluster| versions(cluster) == 2)?;
    // The node hears of the other version soon, and of the commit of its own version late.
    cluster.sim.link(other, leader).latency = millis(60);
    cluster.sim.heal();
    cluster.settle()
}

/// A version may land under a name that already has a newer one. The newest version has to get its name back.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_newest_version_takes_its_name_back_from_one_that_landed_there_late() {
    seeds::campaign(Seeds::one_of(1..=8), overtaken);
    found_by("never_older", Broken::NameLeft, 6, overtaken);
}

/// A version lands on a node and is superseded before the node's shard is told of the landing.
fn superseded_untold(seed: u64) -> Result<(), Found> {
    let mut cluster = founded(seed)?;
    let [_, one, other] = leader_first(&cluster);
    // The versions are fetched, and do not travel in the log.
    cluster.ledger.bytes_min = 17_000;
    let files = vec![(PATH.to_owned(), content(seed, 17_000).to_vec())];
    cluster.ask(one, SHARD, files, options_for(Durability::Landed(3)));
    cluster.until(secs(20), |cluster| cluster.ledger.tasks.is_empty())?;
    // The removal of the first version is still unfinished when the second one is held. Without a pin, that removal is
    // a part of the landing.
    let no_pins = Rule::new(Fault::Fail(Errno::IO)).on(OpKind::Link).path("/pins/");
    cluster.sim.fault(other, no_pins.times(u64::MAX));
    let slow = Rule::new(Fault::Slow(millis(800))).on(OpKind::Unlink).path("digests");
    let slow = cluster.sim.fault(other, slow);
    for number in [2, 3] {
        let wish = cluster.seal_over(one, SHARD, PATH.to_owned());
        begin(&mut cluster, one, wish);
        cluster.until(secs(20), |cluster| versions(cluster) == number)?;
        if number == 2 {
            cluster.until(secs(20), |cluster| cluster.sim.hits(other, slow) == 1)?;
            assert_eq!(
                cluster.shard(other, SHARD).expect("it runs").replication.transfers(0).in_flight,
                1,
                "seed {seed}"
            );
        }
    }
    cluster.settle()
}

/// Regression test for campaign seed 193: the segment counted as missing forever, and the installed index stayed below
/// it.
#[test]
fn a_segment_superseded_before_its_landing_was_reported_does_not_count_as_missing() {
    seeds::campaign(Seeds::one_of(1..=4), superseded_untold);
}
