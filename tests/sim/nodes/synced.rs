//! No write is refused while a node is synchronized.

use ringway::{NodeId, ShardId};
use support::seeds::Seeds;

use crate::simulator::SimOptions;

use super::cluster::Cluster;
use super::host::{poll, three};
use super::returning::empty;
use super::{secs, seeds};

const SHARD: ShardId = ShardId(0);

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_while_a_node_comes_back_and_is_synced_no_write_is_refused() {
    seeds::campaign(Seeds::one_of(1..=6), |seed| {
        let mut cluster = Cluster::new(seed, SimOptions::default(), three());
        cluster.until(secs(20), |cluster| cluster.is_founded())?;
        cluster.go_on(secs(3))?;
        // Segments that exist only on the emptied node would be lost, so all nodes hold everything first.
        cluster.settle()?;
        cluster.working = true;
        let leader = cluster.leader_of(SHARD.group()).expect("somebody leads");
        let others: Vec<NodeId> = cluster.nodes().into_iter().filter(|node| *node != leader).collect();
        let late = others[usize::from(seed % 4 < 2)];
        // In half of the seeds the node keeps its disk, in the others it returns with an empty one.
        if seed.is_multiple_of(2) {
            empty(&mut cluster, late);
        } else {
            cluster.kill(late, secs(2));
        }
        // The requests of the node's engine are lost with it.
        cluster.ledger.tasks.retain(|task| task.node != late);
        cluster.go_on(secs(3))?;
        assert!(cluster.until(secs(20), |cluster| cluster.host(late).engine().is_some())?, "it is back");
        let engine = cluster.host(late).engine().expect("it runs").clone();
        let shard = engine.shard(SHARD).expect("it is there");
        // The node's own first writes may time out until it knows the leader.
        let refused_elsewhere = |cluster: &Cluster| {
            let mut refused = cluster.ledger.refused.clone();
            refused.retain(|(node, _), _| *node != late);
            refused
        };
        let (refused, acknowledged) = (refused_elsewhere(&cluster), cluster.ledger.acknowledged);
        for _ in 0..3 {
            let mut reply = shard.admin().sync(secs(60));
            let done = cluster.until(secs(60), |_| match poll(&mut reply) {
                None => false,
                Some(synced) => {
                    synced.map(drop).map_or_else(|error| panic!("seed {seed}: {error}"), |()| true)
                }
            })?;
            assert!(done, "seed {seed}: it is up to date");
            cluster.go_on(secs(1))?;
        }
        assert_eq!(refused_elsewhere(&cluster), refused, "seed {seed}");
        assert!(cluster.ledger.acknowledged > acknowledged + 10, "seed {seed}: writes go on");
        cluster.settle()
    });
}
