//! Times of objects, on hosts whose clocks differ, before a shard's switch. `clocks` has the time after it.

use ringway::{Batch, NodeId};
use support::chance::Chance;
use support::seeds::Seeds;

use crate::simulator::SimOptions;

use super::checks::Found;
use super::cluster::Cluster;
use super::host::{Shape, three};
use super::object_reads::handle;
use super::{secs, seeds};

const SECOND: u64 = 1_000_000_000;

/// Puts a key, and returns the time of that version.
fn put(cluster: &mut Cluster, node: u64, key: &str) -> Result<u64, Found> {
    let shard = handle(cluster, NodeId(node));
    cluster.answer_of(shard.put(key, "bytes"))?.expect("a majority runs");
    Ok(cluster.answer_of(shard.get(key))?.expect("it exists").info().sealed_at.0)
}

/// Regression test: an overwrite at a node with a slow clock moved `Last-Modified` back, and readers got 304.
#[test]
fn below_level_20_the_time_of_a_key_goes_on_at_slow_clocks_and_a_broken_clock_spoils_no_other_key() {
    seeds::campaign(Seeds::one_of(1..=16), |seed| {
        let mut chance = Chance(seed);
        let mut cluster = Cluster::new(seed, SimOptions::default(), Shape { is_old: true, ..three() });
        cluster.working = false;
        cluster.go_on(secs(5))?;
        for node in [2, 3] {
            cluster.sim.host(NodeId(node)).wall = -(SECOND as i64) * (5 + chance.below(800) as i64);
        }
        put(&mut cluster, 1, "first")?;
        let mut last = put(&mut cluster, 1, "key")?;
        // The checkers take a second deletion of a path for a repetition.
        let deleted_at = chance.below(12);
        for step in 0..12 {
            let pause = chance.one_of(&[0, 2]);
            let node = chance.one_of(&[1, 2, 3]);
            if step == deleted_at {
                cluster
                    .answer_of(handle(&cluster, NodeId(node)).commit(Batch::new().delete("key")))?
                    .expect("a majority runs");
            }
            cluster.go_on(secs(pause))?;
            let time = put(&mut cluster, node, "key")?;
            assert!(
                time >= last + pause * SECOND / 2,
                "node {node} has moved the time from {last} to {time}"
            );
            last = time;
        }
        cluster.sim.host(NodeId(1)).wall = 86_400 * SECOND as i64;
        let broken = put(&mut cluster, 1, "key")?;
        cluster.go_on(secs(1))?;
        assert_eq!(put(&mut cluster, 2, "key")?, broken + SECOND);
        assert!(put(&mut cluster, 2, "other")? < last + 60 * SECOND);
        Ok(())
    });
}
