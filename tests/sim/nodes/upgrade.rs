//! Rolling upgrades. Nodes that act as the last release are replaced one by one, and some of them go back. The level
//! may be raised at any moment, while nodes fail. Such a node must never take part in a cluster of the new level.

use std::cell::{Cell, RefCell};

use ringway::admin::members::LevelError;
use ringway::broken::Broken;
use ringway::cluster::Level;
use ringway::internal::CoreProbe;
use ringway::{NodeId, Reply};
use support::seeds::Seeds;

use super::broken::found_by;
use super::checks::Found;
use super::cluster::Cluster;
use super::history::History;
use super::host::{Shape, poll, three};
use super::returning::empty;
use super::seeds;
use super::{millis, secs};
use crate::simulator::SimOptions;

/// Number of seeds in the long tier.
const SEEDS: u64 = 16;

thread_local! {
    static RAISED_EARLY: Cell<u64> = const { Cell::new(0) };
}

/// Upgrade of one cluster.
struct Upgrade {
    history: History,
    asked: Vec<Reply<u32, LevelError>>,
}

impl Upgrade {
    /// Returns the level that a node has applied; `None` while the node does not run.
    fn level(&self, node: NodeId) -> Option<Level> {
        let probes = self.history.cluster.host(node).probes.borrow();
        let group = probes.iter().find_map(CoreProbe::cluster)?;
        let level = group.machine().borrow().level();
        Some(level)
    }

    fn check(&mut self) -> Result<(), Found> {
        for node in self.history.cluster.nodes() {
            if self.history.cluster.host(node).is_old
                && self.level(node).is_some_and(|level| level > Level::PREVIOUS)
            {
                let what = format!("the old build on node {node} has applied the new level");
                return Err(Found { checker: "old_builds", what });
            }
        }
        for mut reply in std::mem::take(&mut self.asked) {
            match poll(&mut reply) {
                None => self.asked.push(reply),
                Some(Ok(_)) => RAISED_EARLY.set(RAISED_EARLY.get() + 1),
                Some(Err(_)) => {}
            }
        }
        Ok(())
    }

    fn go_on(&mut self, steps: u64) -> Result<(), Found> {
        for _ in 0..steps {
            self.history.work(millis(20))?;
            self.check()?;
        }
        Ok(())
    }

    /// Replaces the build of a node. If an old build refuses the root, a later replacement installs the new build
    /// again.
    fn replace(&mut self, node: NodeId, is_old: bool) {
        let rest = millis(20 + self.history.cluster.sim.draw(500));
        self.history.cluster.host_mut(node).is_old = is_old;
        self.history.cluster.kill(node, rest);
    }

    fn event(&mut self) -> Result<(), Found> {
        let nodes = self.history.cluster.nodes();
        let node = nodes[self.history.cluster.sim.draw(nodes.len() as u64) as usize];
        match self.history.cluster.sim.draw(8) {
            0..=2 => self.replace(node, false),
            3 => self.replace(node, true),
            4 | 5 => {
                let engine = self.history.cluster.host(node).engine();
                self.asked.extend(engine.map(|engine| engine.admin().raise_level(secs(3))));
            }
            6 => self.history.cluster.power_cut(node, millis(200)),
            _ => {
                let others: Vec<NodeId> = nodes.into_iter().filter(|other| *other != node).collect();
                self.history.cluster.sim.partition(&[node], &others);
                self.go_on(20)?;
                self.history.cluster.sim.heal();
            }
        }
        let rest = self.history.cluster.sim.draw(60);
        self.go_on(rest)
    }
}

fn scene(seed: u64) -> Result<(), Found> {
    let shape =
        Shape { is_old: true, snapshot_entries: if seed.is_multiple_of(2) { 30 } else { 1000 }, ..three() };
    let mut upgrade = Upgrade { history: History::begin(seed, shape)?, asked: Vec::new() };
    for _ in 0..12 {
        upgrade.event()?;
    }
    for node in upgrade.history.cluster.nodes() {
        if upgrade.history.cluster.host(node).is_old {
            upgrade.replace(node, false);
        }
    }
    upgrade.history.takes_writes()?;
    upgrade.check()?;
    let nodes = upgrade.history.cluster.nodes();
    let engine = upgrade.history.cluster.host(nodes[0]).engine();
    let mut raised = engine.map(|engine| engine.admin().raise_level(secs(10))).expect("every node runs");
    let told = RefCell::new(None);
    upgrade.history.cluster.until(secs(15), |_| {
        told.replace(poll(&mut raised));
        told.borrow().is_some()
    })?;
    if !matches!(*told.borrow(), Some(Ok(_))) {
        let what = format!("every node runs a new build, and the level is not raised: {:?}", told.borrow());
        return Err(Found { checker: "raised", what });
    }
    let all = |upgrade: &Upgrade| nodes.iter().all(|node| upgrade.level(*node) == Some(Level::BUILD));
    for _ in 0..100 {
        if all(&upgrade) {
            break;
        }
        upgrade.go_on(5)?;
    }
    if !all(&upgrade) {
        return Err(Found { checker: "raised", what: "a node has not heard of the new level".to_owned() });
    }
    // Snapshots and logs of the new level must be readable after a restart.
    for node in &nodes {
        upgrade.history.cluster.power_cut(*node, millis(100));
    }
    upgrade.history.takes_writes()?;
    upgrade.history.cluster.settle()
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_builds_are_replaced_and_the_level_is_raised_while_nodes_fail() {
    let ran = seeds::campaign(Seeds::one_of(1..=SEEDS), scene);
    eprintln!("of {}, raised amid the replacements: {}", ran.count, RAISED_EARLY.get());
}

/// This product raises the level of the cluster although no member has promised it.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_checkers_find_that_the_level_is_raised_without_promises() {
    let (seed, _) = found_by("old_builds", Broken::LevelUnpromised, 2, scene);
    seeds::campaign(Seeds::recorded([seed]), scene);
}

/// A cluster whose founder stopped early stayed at level 1 until all members had run for a day.
#[test]
fn a_majority_gives_a_new_cluster_its_level_when_a_member_goes_at_the_founding() {
    seeds::campaign(Seeds::all_of(1..=4), |seed| {
        let mut cluster = Cluster::new(seed, SimOptions::default(), three());
        cluster.working = false;
        let level = |cluster: &Cluster| {
            cluster.state().and_then(|state| state.borrow().cluster().map(|_| state.borrow().level()))
        };
        assert!(cluster.until(secs(20), |cluster| level(cluster).is_some())?);
        assert_eq!(level(&cluster), Some(Level::FIRST));
        cluster.kill(NodeId(2 + seed % 2), secs(3600));
        assert!(cluster.until(secs(20), |cluster| level(cluster) == Some(Level::BUILD))?);
        Ok(())
    });
}

/// The leader asked the new root for its build while its dials backed off, and so never took the node back.
#[test]
fn a_node_with_an_empty_disk_returns_before_the_level_has_risen() {
    seeds::campaign(Seeds::two_of(1..=4), |seed| {
        let mut cluster = Cluster::new(seed, SimOptions::default(), Shape { is_old: true, ..three() });
        cluster.working = false;
        assert!(cluster.until(secs(20), |cluster| cluster.is_founded())?);
        cluster.go_on(secs(2))?;
        let lost = NodeId(3);
        cluster.host_mut(lost).is_old = seed.is_multiple_of(2);
        empty(&mut cluster, lost);
        cluster.go_on(secs(1))?;
        assert!(cluster.until(secs(20), |cluster| {
            let has_returned = cluster.state().is_some_and(|state| state.borrow().has_returned(lost));
            has_returned && cluster.is_assembled()
        })?);
        Ok(())
    });
}
