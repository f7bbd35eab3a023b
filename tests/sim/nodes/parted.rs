//! Nodes whose state machines have parted: each one names the others whose manifest differs from its own.

use ringway::broken::Broken;
use ringway::manifest::ManifestMark;
use ringway::{NodeId, ShardId};
use support::seeds::search;

use crate::simulator::SimOptions;

use super::broken::{SEEDS, with};
use super::cluster::Cluster;
use super::host::three;
use super::secs;

/// Time within which nodes have compared their manifests.
const COMPARED: u64 = 130;

impl Cluster {
    fn mark(&self, node: NodeId) -> Option<ManifestMark> {
        let machine = self.shard(node, ShardId(0))?.group().machine();
        Some(machine.borrow().mark())
    }

    /// Returns the nodes that a node names, and those whose manifest differs from its own.
    fn named_and_different(&self, node: NodeId) -> [Vec<NodeId>; 2] {
        let named = self.shard(node, ShardId(0)).into_iter().flat_map(|shard| shard.health.parted());
        let others = self.nodes().into_iter().filter(|other| *other != node);
        let differ = others.filter(|other| self.mark(*other) != self.mark(node));
        [named.map(|parted| parted.node).collect(), differ.collect()]
    }
}

/// Runs a cluster whose replicas may skip commands for a while. Returns whether the manifests differ afterwards. Each
/// node has to name the others that differ from it.
fn part(seed: u64, broken: Option<Broken>) -> bool {
    let mut cluster = Cluster::new(seed, SimOptions::default(), three());
    cluster.working = false;
    cluster.until(secs(20), |cluster| cluster.is_founded()).expect("sound so far");
    cluster.go_on(secs(5)).expect("sound so far");
    cluster.working = true;
    // The checkers of the campaign find this fault too. The run goes on all the same.
    let _found = match broken {
        Some(broken) => with(broken, || cluster.go_on(secs(2))),
        None => cluster.go_on(secs(2)),
    };
    cluster.working = false;
    for _ in 0..COMPARED {
        let _found = cluster.go_on(secs(1));
    }
    let nodes = cluster.nodes();
    let first = cluster.mark(nodes[0]);
    let is_parted = nodes.iter().any(|node| cluster.mark(*node) != first);
    for node in nodes {
        let [named, different] = cluster.named_and_different(node);
        assert_eq!(named, different, "seed {seed}: {node} names the first ones");
    }
    is_parted
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_nodes_whose_manifests_differ_name_each_other() {
    assert!(!part(1, None), "the manifests of a sound product are the same");
    search("CommandPassed", 2, 1..=SEEDS, |seed| part(seed, Some(Broken::CommandPassed)).then_some(()));
}
