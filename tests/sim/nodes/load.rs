//! Nodes tell each other their load, so that the least loaded source can be chosen.

use ringway::{ChangeOptions, Durability, NodeId, ShardId};

use crate::simulator::SimOptions;

use super::cluster::Cluster;
use super::host::three;
use super::workload::content;
use super::{millis, secs};

const SHARD: ShardId = ShardId(0);

/// Returns the highest load that any node has heard of another one.
fn heard(cluster: &Cluster) -> u32 {
    let nodes = cluster.nodes();
    let pairs = nodes.iter().flat_map(|one| nodes.iter().map(move |other| (*one, *other)));
    let loads = pairs.filter_map(|(one, other)| cluster.shard(one, SHARD)?.replication.load_of(other));
    loads.max().unwrap_or_default()
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_serving_node_announces_its_load_and_the_end_of_it() {
    let mut cluster = Cluster::new(1, SimOptions::default(), three());
    cluster.working = false;
    assert!(cluster.until(secs(20), |cluster| cluster.is_founded()).expect("no checker minds"));
    cluster.go_on(millis(500)).expect("no checker minds");
    assert_eq!(heard(&cluster), 0);
    for source in [1, 2] {
        // At 8 bytes per microsecond the transfer takes seconds, and heartbeats pass meanwhile.
        cluster.sim.link(NodeId(source), NodeId(3)).rate = 8;
    }
    let files = vec![("large".to_owned(), content(1, 24 << 20).to_vec())];
    let options = ChangeOptions { durability: Durability::Landed(3), timeout: secs(20) };
    cluster.ask(NodeId(1), SHARD, files, options);
    let told = cluster.until(secs(10), |cluster| heard(cluster) > 0).expect("no checker minds");
    assert!(told, "nobody has heard of it");
    let done = cluster.until(secs(20), |cluster| cluster.ledger.tasks.is_empty() && heard(cluster) == 0);
    assert!(done.expect("no checker minds"), "a load of {} stays", heard(&cluster));
}
