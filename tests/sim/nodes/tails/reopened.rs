//! A log is opened while its earlier writer still rotates.

use ringway::{Log, LogError, LogOptions, Nanos, NodeId, ShardId};
use support::seeds::Seeds;

use crate::nodes::checks::Found;
use crate::nodes::cluster::Cluster;
use crate::nodes::host::{Shape, three};
use crate::nodes::{millis, secs, seeds};
use crate::simulator::{Fault, Rule, SimOptions};

use super::found;

/// Number of a rotation's durable steps in the folder of the growing files that the seeds stall.
const STEPS: u64 = 32;

/// Returns a seed for each step. In the first ones, the seal gives the file its name.
fn steps() -> Seeds {
    Seeds::two_of(23..23 + STEPS)
}

fn done<T>(
    cluster: &mut Cluster,
    name: &str,
    call: impl Future<Output = Result<T, LogError>>,
) -> Result<T, Found> {
    cluster.answer_of(call)?.map_err(|error| found("later_writer", format!("{name} fails: {error:?}")))
}

fn open(cluster: &mut Cluster, node: NodeId) -> Result<Log, Found> {
    let shard = cluster.host(node).engine().expect("it runs").shard(ShardId(0)).expect("one");
    let options = LogOptions::default().within(secs(20)).calls_within(secs(3600));
    done(cluster, "the opening", shard.open_log("log", options))
}

/// Opens the log on the last node while a step of node 1's rotation stalls. The seed chooses the step. The opener's
/// own promise takes `delay`.
fn open_amid_rotation(seed: u64, nodes: u64, stall: Nanos, delay: Nanos) -> Result<(), Found> {
    let cluster = &mut Cluster::new(seed, SimOptions::default(), Shape { nodes, ..three() });
    cluster.working = false;
    cluster.until(secs(20), |cluster| cluster.is_founded())?;
    cluster.go_on(secs(1))?;
    let earlier = open(cluster, NodeId(1))?;
    done(cluster, "the first append", earlier.append(b"earlier"))?;
    let slow = |time| Rule::new(Fault::Slow(time)).on_durable_steps().path("tails");
    cluster.sim.fault(NodeId(1), slow(stall).skip(seed % STEPS));
    let _rotation = earlier.rotate();
    cluster.go_on(millis(100))?;
    cluster.sim.fault(NodeId(nodes), slow(delay));
    let later = open(cluster, NodeId(nodes))?;
    for _ in 0..2 {
        done(cluster, "an append", later.append(b"later"))?;
        cluster.go_on(stall)?;
    }
    let start = done(cluster, "the rotation", later.rotate())?;
    done(cluster, "the trim", later.trim(start))?;
    assert!(cluster.answer_of(earlier.append(b"late"))?.is_err(), "the earlier writer has ended");
    Ok(())
}

/// A writer with a seal under way opened its file again as soon as it saw a later opening. That opening ended it, but
/// its promise of the next epoch still ended the later writer. So `open_log` failed with `Superseded`.
#[test]
fn a_seal_does_not_end_a_later_writer_on_its_node() {
    seeds::campaign(steps(), |seed| {
        [millis(300), secs(5)].into_iter().try_for_each(|stall| open_amid_rotation(seed, 1, stall, millis(0)))
    });
}

/// A sealing writer took its file back from another node that had not asked for its promises yet.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_seal_does_not_end_a_later_writer_on_another_node() {
    seeds::campaign(steps(), |seed| open_amid_rotation(seed, 3, millis(200), millis(50)));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_slow_opening_begins_anew_if_the_earlier_writer_has_gone_on() {
    seeds::campaign(steps(), |seed| open_amid_rotation(seed, 3, secs(5), secs(4)));
}
