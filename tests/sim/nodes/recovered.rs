//! Recovery after a majority is cut off. The cluster is recovered on one node, while the old majority continues. When
//! both meet again, no entry of one side is ever applied on the other. The old nodes join only if no change is lost by
//! it, or if an operator confirms the loss.

mod growing;
mod shard;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::rc::Rc;

use ringway::admin::offline::{RecoverError, RecoverRequest, Recovery};
use ringway::broken::Broken;
use ringway::internal::recover_here;
use ringway::uring::Priority;
use ringway::{ChangeOptions, Durability, Nanos, NodeId, ShardId};
use support::seeds::Seeds;

use crate::simulator::SimOptions;

use super::broken::found_by;
use super::checks::Found;
use super::cluster::Cluster;
use super::host::{Shape, secret, three};
use super::seeds;
use super::workload::content;
use super::{millis, secs};

/// Number of seeds in the long tier.
const SEEDS: u64 = 24;
const SHARD: ShardId = ShardId(0);

struct Scene {
    cluster: Cluster,
    next: u64,
    /// Copies of other roots for the next recovery.
    roots: Vec<PathBuf>,
}

fn found(what: impl Into<String>) -> Found {
    Found { checker: "recovered", what: what.into() }
}

impl Cluster {
    /// Runs `ringway recover --yes`. Sometimes the power is cut in the middle of it, and it is run again.
    pub fn recover(&mut self, node: NodeId, roots: &[PathBuf]) -> Result<Recovery, Found> {
        loop {
            if self.sim.is_up(node) {
                self.power_cut(node, secs(1000));
            }
            self.sim.restart(node);
            let (core, config) = (self.sim.core(node, 0), self.config(node));
            let mut request = RecoverRequest::new(config);
            (request.roots, request.confirmed) = (roots.to_vec(), true);
            let told: Rc<RefCell<Option<Result<Recovery, RecoverError>>>> = Rc::default();
            let answer = Rc::clone(&told);
            drop(core.spawn(Priority::Urgent, async move {
                let done = recover_here(request, &secret()).await;
                answer.replace(Some(done));
            }));
            let patience = match self.sim.draw(3) {
                0 => millis(self.sim.draw(2500)),
                _ => secs(60),
            };
            let end = self.sim.now().plus(patience);
            // A command that has written the root's generation has done its work. Another one would begin the next.
            let phase = |cluster: &mut Cluster| {
                cluster
                    .sim
                    .host(node)
                    .disk
                    .file(&format!("{}/generation", cluster.shape.root()))
                    .filter(|file| file[12] == 2)
            };
            let before = phase(self);
            while told.borrow().is_none()
                && (self.sim.now() < end || phase(self).is_some_and(|now| Some(now) != before))
            {
                self.sim.run_for(millis(1));
            }
            let done = told.take();
            self.power_cut(node, millis(50));
            self.checks.borrow_mut().leaders.emptied(node);
            match done {
                Some(Ok(done)) => return Ok(done),
                Some(Err(error)) => return Err(found(format!("node {node} cannot recover: {error}"))),
                None => {}
            }
        }
    }
}

impl Scene {
    /// Registers a file and waits for the acknowledgement.
    fn register(&mut self, node: NodeId, name: &str) -> Result<(), Found> {
        self.next += 1;
        let file = (name.to_owned(), content(self.next, 900).to_vec());
        self.cluster.ask(
            node,
            SHARD,
            vec![file],
            ChangeOptions { durability: Durability::Committed, timeout: secs(20) },
        );
        match self.cluster.until(secs(30), |cluster| cluster.ledger.tasks.is_empty())? {
            true => Ok(()),
            false => Err(found(format!("{name} is not registered; {}", self.cluster.unsettled()))),
        }
    }

    /// Returns the paths in the manifest that a node has applied.
    fn manifest(&self, node: NodeId) -> BTreeSet<String> {
        let Some(shard) = self.cluster.shard(node, SHARD) else { return BTreeSet::new() };
        let machine = shard.group().machine();
        let machine = machine.borrow();
        machine.entries(None).map(|entry| entry.path().as_str().to_owned()).collect()
    }

    fn recover(&mut self, node: NodeId) -> Result<Recovery, Found> {
        self.cluster.recover(node, &self.roots)
    }

    /// Checks that old nodes do not join by themselves.
    fn are_refused(&mut self, old: &[NodeId]) -> Result<(), Found> {
        let is_refused = |cluster: &Cluster, node: NodeId| {
            let refused = cluster.host(node).refused.as_deref();
            refused.is_some_and(|why| why.contains("the cluster was recovered without this node"))
        };
        let all_refused = |cluster: &mut Cluster| {
            begin_anew(cluster, old);
            old.iter().all(|node| is_refused(cluster, *node))
        };
        if !self.cluster.until(secs(30), all_refused)? {
            return Err(found(format!("an old node goes on: {}", self.cluster.unsettled())));
        }
        Ok(())
    }

    /// Checks that old nodes with changes of their own join only after an operator has run the recovery on them.
    fn join_late(&mut self, old: &[NodeId]) -> Result<(), Found> {
        self.are_refused(old)?;
        for node in old {
            let done = self.recover(*node)?;
            let paths: Vec<&String> =
                done.only_here.iter().flat_map(|(_, paths)| paths.iter().flatten()).collect();
            if !done.is_done
                || (!paths.iter().any(|path| *path == "theirs") && self.cluster.shape.snapshot_entries > 30)
            {
                return Err(found(format!("node {node}: {done:?}")));
            }
        }

        Ok(())
    }

    /// Checks that all nodes vote and hold the same manifest with all its segments.
    fn is_one(&mut self, expected: &BTreeSet<String>, old: &[NodeId]) -> Result<(), Found> {
        let is_whole = |cluster: &mut Cluster| {
            begin_anew(cluster, old);
            cluster.nodes().into_iter().all(|node| {
                let Some(shard) = cluster.shard(node, SHARD) else { return false };
                let machine = shard.group().machine();
                let machine = machine.borrow();
                let voters = shard.group().voters().len();
                voters == 3
                    && machine.len() == expected.len()
                    && machine.entries(None).all(|entry| shard.store().is_held(entry.id, entry.root))
            })
        };
        if !self.cluster.until(secs(90), is_whole)? {
            return Err(found(format!("the old nodes do not join: {}", self.cluster.unsettled())));
        }
        for node in self.cluster.nodes() {
            let has = self.manifest(node);
            if has != *expected {
                return Err(found(format!("node {node} has {has:?}, not {expected:?}")));
            }
        }
        Ok(())
    }
}

/// Forgets the terms of old nodes, because their logs begin anew when they join the recovered cluster.
fn begin_anew(cluster: &Cluster, nodes: &[NodeId]) {
    nodes.iter().for_each(|node| cluster.checks.borrow_mut().leaders.emptied(*node));
}

fn scene(seed: u64) -> Result<(), Found> {
    let shape = Shape { snapshot_entries: if seed.is_multiple_of(2) { 30 } else { 1000 }, ..three() };
    let mut cluster = Cluster::new(seed, SimOptions::default(), shape);
    cluster.working = false;
    cluster.until(secs(20), |cluster| cluster.is_founded())?;
    let mut scene = Scene { cluster, next: 0, roots: Vec::new() };
    let kept = NodeId(1 + scene.cluster.sim.draw(3));
    let old: Vec<NodeId> = scene.cluster.nodes().into_iter().filter(|node| *node != kept).collect();
    for number in 0..1 + scene.cluster.sim.draw(40) {
        scene.register(kept, &format!("before-{number}"))?;
    }
    scene.cluster.until(secs(5), |cluster| {
        let applied = |node| cluster.shard(node, SHARD).map(|shard| shard.watermarks().applied);
        cluster.nodes().into_iter().all(|node| applied(node) == applied(kept))
    })?;

    // The partition may leave a leader with entries that no other node has.
    scene.cluster.sim.partition(&[kept], &old);
    let writes_on = scene.cluster.sim.draw(3) > 0;
    if writes_on {
        scene.register(old[0], "theirs")?;
    }
    let done = scene.recover(kept)?;
    if done.generation != 1 || done.silent != old {
        return Err(found(format!("{done:?}")));
    }
    scene.register(kept, "ours")?;
    if writes_on && scene.cluster.sim.draw(2) == 0 {
        scene.register(old[1], "theirs-later")?;
    }
    scene.cluster.sim.heal();

    if writes_on {
        scene.join_late(&old)?;
    }
    let expected = scene.manifest(kept);
    if !expected.contains("ours") || expected.iter().any(|path| path.starts_with("theirs")) {
        return Err(found(format!("node {kept} has {expected:?}")));
    }
    scene.is_one(&expected, &old)?;
    scene.register(old[0], "after")?;
    scene.cluster.go_on(Nanos::SECOND)
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_recovered_cluster_takes_nothing_from_the_old_majority_and_gives_it_nothing() {
    seeds::campaign(Seeds::one_of(1..=SEEDS), scene);
}

/// This product lets an old node join the recovered cluster although only that node has some changes.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_checkers_find_that_a_node_joins_although_changes_are_lost_by_it() {
    let (seed, _) = found_by("recovered", Broken::JoinsWithLoss, 3, scene);
    seeds::campaign(Seeds::recorded([seed]), scene);
}

/// In this product all generations of a cluster have the same id on the wire.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_checkers_find_that_generations_are_not_told_apart() {
    let (seed, _) = found_by("recovered", Broken::GenerationUnmarked, 3, scene);
    seeds::campaign(Seeds::recorded([seed]), scene);
}
