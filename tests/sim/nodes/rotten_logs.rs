//! Damage to the logs and snapshots of running nodes. A node that has lost entries either refuses to start and names
//! the damage, or learns from its peers what it lacks. `ringway rejoin` brings it back, and no other file changes.

use std::cell::Cell;

use ringway::NodeId;
use support::seeds::Seeds;

use crate::simulator::Loss;

use super::checks::Found;
use super::history::History;
use super::host::{Shape, three};
use super::losses::{folder, rejoin};
use super::{millis, secs, seeds};

/// Number of seeds in the long tier.
const SEEDS: u64 = 10;
/// Damaged files in a run.
const DAMAGES: u64 = 4;

/// Sums over all runs.
#[derive(Default)]
struct Sums {
    damaged: Cell<u64>,
    refused: Cell<u64>,
}

impl History {
    /// Damages the log or a snapshot of one group on a running node, which goes on for a while. Then its power is cut.
    /// Returns whether a file was damaged.
    fn rot_log(&mut self, node: NodeId) -> Result<bool, Found> {
        let groups = self.cluster.groups();
        let group = groups[self.cluster.sim.draw(groups.len() as u64) as usize];
        if !self.losses.may_lose(&self.cluster, node, &[group]) {
            return Ok(false);
        }
        let files = self.cluster.sim.host(node).disk.paths(&folder(group));
        // The node has lost this log a moment ago, and the leader has not sent it again yet.
        if files.is_empty() {
            return Ok(false);
        }
        let file = files[self.cluster.sim.draw(files.len() as u64) as usize].clone();
        let Some(what) = self.cluster.damage(node, &file) else { return Ok(false) };
        let while_running = millis(self.cluster.sim.draw(600));
        self.work(while_running)?;
        if std::env::var_os("VIEWS").is_some() {
            eprintln!("{} {node} {group}: {what} in {file}", self.cluster.sim.now().0 / 1_000_000);
        }
        self.losses.lost(&mut self.cluster, node, &[group]);
        self.cluster.power_cut_with(node, Loss::Nothing, millis(50));
        Ok(true)
    }

    /// Waits until a node runs again. If it refuses to start, its operator runs `ringway rejoin`, once.
    fn comes_back(&mut self, node: NodeId, sums: &Sums) -> Result<(), Found> {
        self.cluster.host_mut(node).refused = None;
        let is_over = |cluster: &mut super::cluster::Cluster| {
            let host = cluster.host(node);
            host.engine().is_some() || host.refused.is_some()
        };
        for _ in 0..2 {
            self.cluster.until(secs(10), is_over)?;
            let Some(why) = self.cluster.host_mut(node).refused.take() else { return Ok(()) };
            sums.refused.set(sums.refused.get() + 1);
            self.cluster.power_cut_with(node, Loss::Nothing, millis(100));
            if let Err(error) = rejoin(&mut self.cluster, node, &[]) {
                let what = format!("{node} does not start: {why}; `rejoin` does not help: {error}");
                return Err(Found { checker: "rejoins", what });
            }
        }
        let what = format!("{node} does not start after `rejoin`");
        Err(Found { checker: "rejoins", what })
    }
}

fn rotten(seed: u64, sums: &Sums) -> Result<(), Found> {
    let snapshot_entries = if seed.is_multiple_of(2) { 30 } else { 1000 };
    let shape = Shape { snapshot_entries, log_file_bytes: 64 * 1024, ..three() };
    let mut history = History::begin(seed, shape)?;
    history.work(secs(1))?;
    for _ in 0..DAMAGES {
        let node = NodeId(1 + history.cluster.sim.draw(history.cluster.shape.nodes));
        if history.rot_log(node)? {
            sums.damaged.set(sums.damaged.get() + 1);
            history.comes_back(node, sums)?;
        }
        history.work(secs(1))?;
    }
    history.takes_writes()?;
    history.cluster.assemble()?;
    history.cluster.settle()
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_whose_log_rots_says_so_and_comes_back() {
    let sums = Sums::default();
    let ran = seeds::campaign(Seeds::one_of(1..=SEEDS), |seed| rotten(seed, &sums));
    let (damaged, refused) = (sums.damaged.get(), sums.refused.get());
    eprintln!("{damaged} damaged files, {refused} refused starts");
    assert!(!ran.is_complete || refused > 0 && refused < damaged, "{refused} of {damaged}");
}
