//! Sources that compact segments away while other nodes fetch them. One batch replaces the segments of a level in the
//! manifest with the merged one. Their files are removed at once, even in the middle of a chunk.

use std::cell::Cell;

use ringway::broken::Broken;
use ringway::{ChangeOptions, Durability, Nanos, NodeId, ShardId};
use support::seeds::Seeds;

use crate::simulator::SimOptions;

use super::broken::found_by;
use super::checks::Found;
use super::cluster::Cluster;
use super::host::three;
use super::ledger::{Known, Task, Wish};
use super::workload::content;
use super::{millis, secs, seeds};

const SHARD: ShardId = ShardId(0);
/// Number of seeds in the long tier.
const SEEDS: u64 = 40;
const LEVELS: u64 = 8;
const OPTIONS: ChangeOptions =
    ChangeOptions { durability: Durability::Committed, timeout: Nanos::from_secs(20) };

impl Cluster {
    /// Returns the number of segments that are being fetched or queued, over all nodes.
    fn fetching(&self) -> u64 {
        let shards = self.nodes().into_iter().filter_map(|node| self.shard(node, SHARD));
        shards.map(|shard| shard.replication.transfers(0)).map(|now| now.in_flight + now.queued).sum()
    }

    /// Registers a level of one to four segments with up to 2 MiB each. Returns their paths.
    fn level(&mut self, node: NodeId, round: u64) -> Vec<String> {
        let count = 1 + self.sim.draw(4);
        let files: Vec<_> = (0..count)
            .map(|index| {
                let len = 1 + self.sim.draw(2 << 20) as usize;
                (format!("n{node}/l0-{round}-{index}"), content(round * 10 + index, len).to_vec())
            })
            .collect();
        let paths = files.iter().map(|(path, _)| path.clone()).collect();
        self.ask(node, SHARD, files, OPTIONS);
        paths
    }

    /// Merges these segments into one.
    fn compact(&mut self, node: NodeId, round: u64, inputs: Vec<String>) {
        let path = format!("n{node}/l1-{round}");
        let known = Known { owner: node, versions: 0, busy: true };
        self.ledger.paths.insert((SHARD, path.clone()), known);
        let len = 1 + self.sim.draw(1 << 20) as usize;
        let merged = self.seal_bytes(node, SHARD, path, &content(1_000_000 + round, len), false);
        let gone = inputs.into_iter().map(|path| Wish::Delete { path });
        let wishes = std::iter::once(merged).chain(gone).collect();
        self.ledger.tasks.push(Task {
            node,
            shard: SHARD,
            wishes,
            options: OPTIONS,
            reply: None,
            attempts: 0,
        });
    }
}

/// Registers eight levels and compacts each of them while the other nodes fetch it. Returns how many levels were still
/// being fetched then.
fn compacting(seed: u64) -> Result<u64, Found> {
    let mut cluster = Cluster::new(seed, SimOptions::default(), three());
    cluster.working = false;
    cluster.until(secs(20), |cluster| cluster.is_founded())?;
    for (from, to) in [(1, 2), (1, 3), (2, 1), (2, 3), (3, 1), (3, 2)] {
        // At this rate, in bytes per microsecond, a level takes a part of a second.
        let rate = 10 + cluster.sim.draw(60);
        cluster.sim.link(NodeId(from), NodeId(to)).rate = rate;
    }
    let mut met = 0;
    for round in 0..LEVELS {
        let node = NodeId(1 + cluster.sim.draw(3));
        let inputs = cluster.level(node, round);
        cluster.until(secs(30), |cluster| cluster.ledger.tasks.is_empty())?;
        let rest = millis(cluster.sim.draw(80));
        cluster.go_on(rest)?;
        met += u64::from(cluster.fetching() > 0);
        cluster.compact(node, round, inputs);
        if seed.is_multiple_of(2) && round % 3 == 1 {
            let rest = millis(20 + cluster.sim.draw(300));
            cluster.go_on(rest)?;
            cluster.power_cut(NodeId(1 + cluster.sim.draw(3)), rest);
        }
    }
    cluster.settle()?;
    for node in cluster.nodes() {
        let shard = cluster.shard(node, SHARD).expect("it runs");
        let (now, staged, begun) = (
            shard.replication.transfers(1),
            shard.store().staging.staged(),
            shard.store().inventory.unfinished(),
        );
        if (now.queued, now.in_flight, now.unavailable_count, staged.len() + begun.len()) != (0, 0, 0, 0) {
            let what = format!("{node}: {now:?}, staged {staged:?}, landing {begun:?}");
            return Err(Found { checker: "gone", what });
        }
    }
    Ok(met)
}

/// Segments that are compacted away while other nodes fetch them leave no plan and no staged file, and delay no other
/// fetch.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_segment_that_its_source_compacts_away_while_it_is_fetched_leaves_nothing_and_holds_nothing_up() {
    let met = Cell::new(0);
    let ran = seeds::campaign(Seeds::one_of(1..=SEEDS), |seed| {
        met.set(met.get() + compacting(seed)?);
        Ok(())
    });
    eprintln!("{} of {} levels went while they were fetched", met.get(), ran.count * LEVELS);
    assert!(!ran.is_complete || met.get() * 2 >= ran.count * LEVELS, "too few to tell");
}

/// One of these products keeps a removed segment in the fetch plan, the other keeps its staged file.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_checkers_find_that_something_stays_planned_or_staged() {
    found_by("gone", Broken::GoneStillWanted, 2, |seed| compacting(seed).map(drop));
    found_by("gone", Broken::GoneStaysStaged, 1, |seed| compacting(seed).map(drop));
}
