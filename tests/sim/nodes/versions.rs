//! Updates with versions: both sides of a partition change the same file.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Mutex;

use ringway::admin::repair::{VERSION_LABEL, VersionOrder, VersionVector};
use ringway::{ChangeOptions, Durability, Engine, NewSegment, NodeId, ShardId};
use support::seeds::Seeds;

use crate::simulator::SimOptions;

use super::checks::Found;
use super::cluster::{Cluster, poll_call};
use super::host::three;
use super::workload::content;
use super::{secs, seeds};

const SHARD: ShardId = ShardId(0);
const PATH: &str = "state";

fn seal(cluster: &mut Cluster, node: NodeId, number: u64) {
    cluster.seal_bytes(node, SHARD, PATH.to_owned(), &content(number, 3000), false);
}

/// Returns the versions that the nodes know of the path.
fn known(cluster: &Cluster) -> BTreeSet<Option<String>> {
    let version = |node| {
        let machine = cluster.shard(node, SHARD)?.group().machine();
        let state = machine.borrow();
        state.by_path(PATH)?.label(VERSION_LABEL).map(ToOwned::to_owned)
    };
    cluster.nodes().into_iter().map(version).collect()
}

fn run(seed: u64) -> Result<(), Found> {
    let mut cluster = Cluster::new(seed, SimOptions::default(), three());
    cluster.working = false;
    cluster.until(secs(20), |cluster| cluster.is_founded())?;
    cluster.go_on(secs(5))?;
    let (one, two) = (NodeId(2), NodeId(1));
    let options = ChangeOptions { durability: Durability::Committed, timeout: secs(30) };
    let engine =
        |cluster: &Cluster, node| -> Engine { cluster.host(node).engine().expect("it runs").clone() };
    let shard = |cluster: &Cluster, node| engine(cluster, node).shard(SHARD).expect("it exists");
    let first = VersionVector::default().changed_by(two);
    seal(&mut cluster, one, 1);
    let (at_one, at_two) = (shard(&cluster, one), shard(&cluster, two));
    let mut begun = pin!(at_one.admin().update_merged(NewSegment::at(PATH), &first, options, |_| None));
    let done = cluster.answer_of(begun.as_mut())?;
    assert_eq!(done.expect("committed").order, VersionOrder::Newer);

    // Node 2 is alone with its change. The other side goes on from the same version.
    cluster.sim.partition(&[one], &[two, NodeId(3)]);
    cluster.go_on(secs(3))?;
    seal(&mut cluster, one, 2);
    seal(&mut cluster, two, 3);
    let (mine, theirs) = (first.clone().changed_by(one), first.clone().changed_by(two));
    let seen = Mutex::new(Vec::new());
    let merge = |other: &ringway::admin::repair::VersionedUpdate| {
        seen.lock().expect("sound").push((other.order, other.other.clone()));
        Some(NewSegment::at(PATH))
    };
    let short = ChangeOptions { timeout: secs(5), ..options };
    let mut alone = pin!(at_one.admin().update_merged(NewSegment::at(PATH), &mine, short, |_| None));
    let mut together = pin!(at_two.admin().update_merged(NewSegment::at(PATH), &theirs, options, |_| None));
    let (mut of_one, mut of_two) = (None, None);
    cluster.until(secs(30), |_| {
        of_one = of_one.take().or_else(|| poll_call(alone.as_mut()));
        of_two = of_two.take().or_else(|| poll_call(together.as_mut()));
        of_one.is_some() && of_two.is_some()
    })?;
    assert!(of_one.expect("answered").is_err(), "no leader takes the change of a node that is alone");
    assert_eq!(of_two.expect("answered").expect("committed").order, VersionOrder::Newer);
    cluster.sim.heal();
    cluster.go_on(secs(3))?;
    // The content of the other side has come, and the engine writes a file with both.
    seal(&mut cluster, one, 4);
    let mut again = pin!(at_one.admin().update_merged(NewSegment::at(PATH), &mine, options, merge));
    let merged = cluster.answer_of(again.as_mut())?.expect("committed");
    assert_eq!((merged.order, merged.committed.is_some()), (VersionOrder::Newer, true));
    let both = mine.clone().merged(&theirs);
    let all_know = |cluster: &mut Cluster| known(cluster) == BTreeSet::from([Some(both.to_string())]);
    assert!(cluster.until(secs(20), all_know)?, "every node has the merged version: {:?}", known(&cluster));
    // A late update of an older version changes nothing.
    let mut late = pin!(at_two.admin().update_merged(NewSegment::at(PATH), &first, options, |_| None));
    let done = cluster.answer_of(late.as_mut())?.expect("no error");
    assert_eq!((done.order, done.committed), (VersionOrder::Stale, None));
    let seen = seen.lock().expect("sound");
    assert_eq!(*seen, [(VersionOrder::Concurrent, theirs.clone())], "the engine is asked once");
    Ok(())
}

#[test]
fn both_sides_of_a_partition_update_a_file_and_every_node_gets_the_merged_one() {
    seeds::campaign(Seeds::one_of(1..=2), run);
}
