//! Recovery of one shard while the cluster runs. The seed draws the placement, the lease, what the survivor lacks, a
//! second failure, and the way in which the old holders return.

use std::collections::{BTreeMap, BTreeSet};

use ringway::admin::duties::{LeaseKind, LeaseMode, LeaseRule};
use ringway::admin::members::PlacementChange;
use ringway::admin::repair::{ShardRecoveryError, ShardRecoveryOptions};
use ringway::broken::Broken;
use ringway::status::{GroupId, ProblemKind, ShardRecovery};
use ringway::{ChangeOptions, Durability, Engine, NewSegment, NodeId, ShardId, TailOptions};
use support::seeds::Seeds;

use crate::calls::ShortCalls;
use crate::nodes::broken::found_by;
use crate::nodes::checks::Found;
use crate::nodes::cluster::Cluster;
use crate::nodes::host::{ROOT, Shape, poll, three};
use crate::nodes::ledger::file;
use crate::nodes::workload::content;
use crate::nodes::{millis, secs, seeds};
use crate::simulator::SimOptions;

use super::found;

const SHARD: ShardId = ShardId(1);
const OTHER: ShardId = ShardId(0);
const SMALL: usize = 900;
const LARGE: usize = 40_000;
const TAIL: &str = "wal";

type Files = BTreeMap<String, Vec<u8>>;

struct Scene {
    cluster: Cluster,
    next: u64,
    /// Acknowledged files that the recovered shard has to have.
    kept: Files,
    /// Acknowledged files that only the lost holders have.
    theirs: Files,
    /// Content of the growing file on the survivor, and on the lost holders.
    tail: (Vec<u8>, Vec<u8>),
}

impl Scene {
    fn new(seed: u64, copies: u32, has_lease: bool) -> Result<Self, Found> {
        let snapshot_entries = if seed.is_multiple_of(2) { 16 } else { 1000 };
        let cores = 1 + (seed / 2 % 2) as u16;
        let shape = Shape { nodes: 5, shards: 2, cores, snapshot_entries, ..three() };
        let mut cluster = Cluster::new(seed, SimOptions::default(), shape);
        cluster.working = false;
        let mut scene =
            Self { cluster, next: 0, kept: Files::new(), theirs: Files::new(), tail: Default::default() };
        scene.wait("the cluster is founded", |scene| {
            let probes = scene.cluster.host(NodeId(1)).probes.borrow();
            let group = probes.iter().find_map(|probe| probe.cluster());
            group.is_some_and(|group| group.machine().borrow().is_lifted())
        })?;
        let (engine, mut change) = (scene.engine(NodeId(1))?, PlacementChange::default());
        change.copies = Some(copies);
        assert_eq!(scene.cluster.answer_of(engine.admin().set_placement(change, secs(10)))?, Ok(()));
        if has_lease {
            let rule = LeaseRule { mode: LeaseMode::Automatic, ..LeaseRule::default() };
            assert_eq!(
                scene.cluster.answer_of(engine.admin().set_lease(LeaseKind::Writer, rule, secs(10)))?,
                Ok(())
            );
        }
        scene.settle(NodeId(1), copies as usize)?;
        Ok(scene)
    }

    fn wait(&mut self, what: &str, mut is_done: impl FnMut(&mut Self) -> bool) -> Result<(), Found> {
        let end = self.cluster.sim.now().plus(secs(45));
        while !is_done(self) {
            if self.cluster.sim.now() > end {
                let problems =
                    self.cluster.hosts.iter().filter_map(|host| Some((host.node, host.engine()?.problems())));
                return Err(found(format!("not in time: {what}; {:#?}", problems.collect::<Vec<_>>())));
            }
            self.cluster.go_on(millis(50))?;
        }
        Ok(())
    }

    fn engine(&mut self, node: NodeId) -> Result<Engine, Found> {
        self.wait("the node runs", |scene| scene.cluster.host(node).engine().is_some())?;
        Ok(self.cluster.host(node).engine().expect("it runs").clone())
    }

    /// Waits until the shard has this many complete copies, and no other replica on a node that runs.
    fn settle(&mut self, asked: NodeId, copies: usize) -> Result<Vec<NodeId>, Found> {
        let (engine, mut holders) = (self.engine(asked)?, Vec::new());
        self.wait("the shard has its copies", |scene| {
            let Ok(Ok(report)) = scene.cluster.answer_of(engine.admin().placement()) else { return false };
            let Some(placed) = report.shard(SHARD) else { return false };
            let runs = |node: u64| scene.cluster.host(NodeId(node)).engine().is_some();
            holders = placed.holders().collect();
            holders.len() == copies
                && placed.replicas.iter().all(|one| (one.state == "present") == runs(one.node))
                && report.plan.iter().all(|planned| planned.to.is_empty())
        })?;
        Ok(holders)
    }

    /// Offers a new file to a node. Returns the file if this many nodes have it in the end.
    fn offer(
        &mut self,
        node: NodeId,
        shard: ShardId,
        bytes: usize,
        landed: u32,
    ) -> Result<Option<Files>, Found> {
        self.next += 1;
        let (path, bytes) = (format!("file-{}", self.next), content(self.next, bytes).to_vec());
        let Some(engine) = self.cluster.host(node).engine().cloned() else { return Ok(None) };
        self.cluster.seal_bytes(node, shard, path.clone(), &bytes, false);
        let options = ChangeOptions { durability: Durability::Landed(landed), timeout: secs(3) };
        let reply = engine.shard(shard).expect("it exists").register(NewSegment::at(path.clone()), options);
        Ok(self
            .cluster
            .answer_of(reply)?
            .ok()
            .filter(|done| done.reached)
            .map(|_| Files::from([(path, bytes)])))
    }

    /// Registers a new file on the first of these nodes that takes it. Returns that node too.
    fn write(
        &mut self,
        nodes: &[NodeId],
        shard: ShardId,
        bytes: usize,
        landed: u32,
    ) -> Result<(NodeId, Files), Found> {
        for node in nodes.iter().cycle().take(40 * nodes.len()) {
            match self.offer(*node, shard, bytes, landed)? {
                Some(written) => return Ok((*node, written)),
                None => self.cluster.go_on(millis(100))?,
            }
        }
        Err(found(format!("shard {shard} takes no write on {nodes:?}")))
    }

    /// Opens the growing file, checks its content, and appends to it durably on so many nodes.
    fn append(&mut self, node: NodeId, expected: &[u8], replicas: u32) -> Result<Vec<u8>, Found> {
        let shard = self.engine(node)?.shard(SHARD).expect("it exists");
        let tail = self.cluster.answer_of(shard.open_tail(TAIL, TailOptions::default().within(secs(20))))?;
        let tail =
            tail.map_err(|error| found(format!("node {node} cannot open the growing file: {error}")))?;
        let mut all = self.cluster.sim.host(node).disk.file(&file(SHARD, TAIL)).unwrap_or_default();
        if all != expected {
            return Err(found(format!(
                "node {node} has {} bytes to append to, not {}",
                all.len(),
                expected.len()
            )));
        }
        self.next += 1;
        let bytes = content(self.next, 3000).to_vec();
        self.cluster.sim.host(node).disk.append(&file(SHARD, TAIL), &bytes);
        all.extend(bytes);
        tail.advance(all.len() as u64);
        let durable = self.cluster.answer_of(tail.wait_durable(replicas, secs(20)))?;
        durable.map(|_| all).map_err(|error| found(format!("node {node} cannot append: {error}")))
    }

    fn recover(
        &mut self,
        node: NodeId,
        yes: bool,
        loss: bool,
    ) -> Result<Result<ShardRecovery, ShardRecoveryError>, Found> {
        let mut options = ShardRecoveryOptions::default();
        (options.confirmed, options.accept_loss) = (yes, loss);
        let reply = self.engine(node)?.admin().recover_shard(SHARD, options, secs(30));
        self.cluster.answer_of(reply)
    }

    /// Recovers the shard. The power of the survivor may be cut in the middle of it.
    fn recover_from(&mut self, asked: NodeId, survivor: NodeId) -> Result<(), Found> {
        let mut options = ShardRecoveryOptions::default();
        options.confirmed = true;
        let mut reply = self.engine(asked)?.admin().recover_shard(SHARD, options, secs(30));
        let mut answer = None;
        if self.cluster.sim.draw(2) == 0 {
            self.cluster.until(secs(20), |cluster| {
                cluster.shard(survivor, SHARD).is_none_or(|one| one.is_stopped())
            })?;
            let pause = millis(self.cluster.sim.draw(400));
            self.cluster.sim.run_for(pause);
            self.cluster.power_cut(survivor, millis(100));
        }
        self.cluster.until(secs(40), |_| {
            answer = poll(&mut reply);
            answer.is_some()
        })?;
        match answer {
            Some(Ok(done)) if done.done && done.node == survivor.0 => Ok(()),
            other => Err(found(format!("the shard does not go on from node {survivor}: {other:?}"))),
        }
    }

    /// Starts the old holders. They may meet each other before they meet the cluster, and must then take no write.
    fn return_together(&mut self, old: &[NodeId], rest: &[NodeId], are_apart: bool) -> Result<(), Found> {
        if are_apart {
            self.cluster.sim.partition(old, rest);
        }
        old.iter().for_each(|node| self.cluster.kill(*node, millis(0)));
        if are_apart {
            self.cluster.go_on(secs(6))?;
            for node in old {
                if self.offer(*node, SHARD, SMALL, 1)?.is_some() {
                    return Err(found(format!("node {node} has taken a write in the old generation")));
                }
                self.reports(*node, ProblemKind::PlacementUnconfirmed)?;
            }
            self.cluster.sim.heal();
        }
        Ok(())
    }

    fn reports(&mut self, node: NodeId, kind: ProblemKind) -> Result<(), Found> {
        let engine = self.engine(node)?;
        self.wait(&format!("node {node} reports {kind}"), |_| {
            engine.problems().iter().any(|one| one.kind == kind)
        })
    }

    /// Checks that all holders have one history, with every file that is to be kept and none of the lost holders'.
    fn has_one_history(&mut self, asked: NodeId, copies: usize) -> Result<(), Found> {
        let holders = self.settle(asked, copies)?;
        let (kept, theirs) = (self.kept.clone(), self.theirs.clone());
        self.wait("all holders have the same files", |scene| {
            let mut manifests = BTreeSet::new();
            for node in &holders {
                let Some(shard) = scene.cluster.shard(*node, SHARD) else { return false };
                let machine = shard.group().machine();
                let state = machine.borrow();
                let is_held = |path: &String| {
                    state.by_path(path).is_some_and(|one| shard.store().is_held(one.id, one.root))
                };
                if !kept.keys().all(is_held) || theirs.keys().any(|path| state.by_path(path).is_some()) {
                    return false;
                }
                manifests.insert(state.entries(None).map(|one| (one.id, one.root)).collect::<Vec<_>>());
            }
            manifests.len() == 1
        })
    }

    /// Checks that an old holder lists the files that only it has, and keeps their content.
    fn keeps_its_files(&mut self, node: NodeId, is_exact: bool) -> Result<(), Found> {
        let mut expected: BTreeSet<String> = self.theirs.keys().cloned().collect();
        expected.extend((self.tail.0 != self.tail.1).then(|| TAIL.to_owned()));
        if !expected.is_empty() {
            self.reports(node, ProblemKind::FilesOnlyHere)?;
        }
        let disk = &mut self.cluster.sim.host(node).disk;
        let list = disk.file(&format!("{ROOT}/only-here.shard-0001")).unwrap_or_default();
        let listed: BTreeSet<String> = String::from_utf8_lossy(&list).lines().map(str::to_owned).collect();
        if !listed.is_superset(&expected) || (is_exact && listed != expected) {
            return Err(found(format!("node {node} lists {listed:?}, not {expected:?}")));
        }
        if let Some((path, _)) =
            self.theirs.iter().find(|(path, bytes)| disk.file(&file(SHARD, path)).as_ref() != Some(bytes))
        {
            return Err(found(format!("node {node} has not kept {path}")));
        }
        let aside = disk.paths(&format!("{ROOT}/shard-0001/.ringway/quarantine"));
        match self.tail.0 == self.tail.1
            || aside.iter().any(|path| disk.file(path).as_ref() == Some(&self.tail.1))
        {
            true => Ok(()),
            false => Err(found(format!("node {node} has not kept its appends: {aside:?}"))),
        }
    }

    /// Lets its origin replace a file, and waits until the node has removed the first version.
    fn replace(&mut self, origin: NodeId, path: &str) -> Result<(), Found> {
        self.cluster.sim.host(origin).disk.remove(&file(SHARD, path));
        self.cluster.seal_bytes(origin, SHARD, path.to_owned(), &content(9999, LARGE), true);
        let options = ChangeOptions { durability: Durability::Landed(2), timeout: secs(10) };
        let reply =
            self.engine(origin)?.shard(SHARD).expect("it exists").update(NewSegment::at(path), options);
        self.cluster.answer_of(reply)?.map_err(|error| found(format!("{path} is not replaced: {error}")))?;
        self.cluster.go_on(secs(15))
    }

    /// Lets the other holders take writes while the survivor is down.
    fn fall_behind(&mut self, survivor: NodeId, old: &[NodeId]) -> Result<(), Found> {
        self.cluster.power_cut(survivor, secs(1000));
        let mut writer = old[0];
        for bytes in [SMALL, LARGE].into_iter().cycle().take(1 + self.cluster.sim.draw(24) as usize) {
            let written;
            (writer, written) = self.write(old, SHARD, bytes, 2)?;
            self.theirs.extend(written);
        }
        if self.cluster.sim.draw(2) == 0 {
            self.tail.1 = self.append(writer, &self.tail.0.clone(), 2)?;
        }
        Ok(())
    }
}

fn scene(seed: u64) -> Result<(), Found> {
    let has_lease = seed.is_multiple_of(3);
    let mut scene = Scene::new(seed, 3, has_lease)?;
    let (all, holders) = (scene.cluster.nodes(), scene.settle(NodeId(1), 3)?);
    let (writer, written) = scene.write(&holders, SHARD, SMALL, 3)?;
    scene.kept.extend(written);
    let (origin, large) = scene.write(&holders, SHARD, LARGE, 3)?;
    scene.kept.extend(large.clone());
    scene.tail.0 = scene.append(writer, &[], 3)?;
    scene.tail.1 = scene.tail.0.clone();
    let survivor = holders[scene.cluster.sim.draw(3) as usize];
    let (old, rest): (Vec<NodeId>, Vec<NodeId>) =
        all.iter().partition(|node| holders.contains(node) && **node != survivor);
    let asked = *rest.iter().find(|node| **node != survivor).expect("two nodes hold no copy");
    if !matches!(scene.recover(asked, true, true)?, Err(ShardRecoveryError::HasMajority(_))) {
        return Err(found("a shard with a majority is recovered"));
    }
    let is_behind = scene.cluster.sim.draw(3) > 0;
    if is_behind {
        scene.fall_behind(survivor, &old)?;
        // Only the old holders can bring this file back.
        let path = large.keys().next().filter(|_| origin != survivor);
        path.into_iter().for_each(|path| scene.cluster.sim.host(survivor).disk.remove(&file(SHARD, path)));
    }
    old.iter().for_each(|node| scene.cluster.power_cut(*node, secs(1000)));
    if is_behind {
        scene.cluster.kill(survivor, millis(0));
        scene.engine(survivor)?;
        scene.cluster.go_on(secs(3))?;
    }
    let told = scene.recover(asked, false, false)?.map_err(|error| found(error.to_string()))?;
    if told.done
        || told.node != survivor.0
        || told.silent != old.iter().map(|node| node.0).collect::<Vec<_>>()
    {
        return Err(found(format!("{told:?}")));
    }
    scene.recover_from(asked, survivor)?;
    let (writer, written) = scene.write(&rest, SHARD, LARGE, 1)?;
    scene.kept.extend(written);
    let (_, written) = scene.write(&rest, SHARD, SMALL, 1)?;
    scene.kept.extend(written);
    scene.append(writer, &scene.tail.0.clone(), 1)?;
    if seed % 4 < 2 {
        scene.settle(asked, 3)?;
    }
    scene.return_together(&old, &rest, seed % 5 < 3)?;
    scene.has_one_history(asked, 3)?;
    old.iter().try_for_each(|node| {
        scene.keeps_its_files(*node, !has_lease && scene.cluster.shape.snapshot_entries > 16)
    })?;
    scene.write(&all, SHARD, SMALL, 3)?;
    scene.write(&all, OTHER, SMALL, 3).map(drop)
}

/// Both holders of a shard are lost. The shard goes on empty, and only on the operator's word.
fn scene_without_survivor(seed: u64) -> Result<(), Found> {
    let mut scene = Scene::new(seed, 2, seed.is_multiple_of(3))?;
    let old = scene.settle(NodeId(1), 2)?;
    for bytes in [SMALL, LARGE] {
        let (_, written) = scene.write(&old, SHARD, bytes, 2)?;
        scene.theirs.extend(written);
    }
    let rest: Vec<NodeId> = scene.cluster.nodes().into_iter().filter(|node| !old.contains(node)).collect();
    old.iter().for_each(|node| scene.cluster.power_cut(*node, secs(1000)));
    let refused = scene.recover(rest[0], true, false)?;
    if refused != Err(ShardRecoveryError::NoSurvivor(old.clone())) {
        return Err(found(format!("{refused:?}")));
    }
    scene.recover(rest[0], true, true)?.map_err(|error| found(error.to_string()))?;
    scene.kept = scene.write(&rest, SHARD, LARGE, 1)?.1;
    scene.return_together(&old, &rest, seed.is_multiple_of(2))?;
    scene.has_one_history(rest[0], 2)?;
    old.iter().try_for_each(|node| scene.keeps_its_files(*node, true))
}

/// The node from which a shard went on is lost too. The old holders return, keep their logs, and one of them goes on.
fn scene_with_second_loss(seed: u64) -> Result<(), Found> {
    let mut scene = Scene::new(seed, 3, seed.is_multiple_of(3))?;
    let holders = scene.settle(NodeId(1), 3)?;
    scene.kept = scene.write(&holders, SHARD, LARGE, 3)?.1;
    let (survivor, old) = (holders[0], &holders[1..]);
    let (engine, mut change) = (scene.engine(survivor)?, PlacementChange::default());
    change.held = Some(true);
    assert_eq!(scene.cluster.answer_of(engine.admin().set_placement(change, secs(10)))?, Ok(()));
    old.iter().for_each(|node| scene.cluster.power_cut(*node, secs(1000)));
    scene.recover(survivor, true, false)?.map_err(|error| found(error.to_string()))?;
    scene.theirs = scene.write(&[survivor], SHARD, LARGE, 1)?.1;
    scene.cluster.power_cut(survivor, secs(1000));
    scene.return_together(old, &[], false)?;
    old.iter().try_for_each(|node| scene.reports(*node, ProblemKind::RecoveryWaits))?;
    let done = scene.recover(old[0], true, false)?.map_err(|error| found(error.to_string()))?;
    if done.survivors.len() != 2 {
        return Err(found(format!("{done:?}")));
    }
    change.held = Some(false);
    let reply = scene.engine(old[0])?.admin().set_placement(change, secs(10));
    assert_eq!(scene.cluster.answer_of(reply)?, Ok(()));
    scene.return_together(&[survivor], &[], false)?;
    scene.keeps_its_files(survivor, false)?;
    scene.has_one_history(old[0], 3)
}

/// The origin of a file has replaced it in the lost history. It returns, and gets the version that the shard has.
fn scene_with_lost_update(seed: u64) -> Result<(), Found> {
    let mut scene = Scene::new(seed, 3, false)?;
    let holders = scene.settle(NodeId(1), 3)?;
    let (old, survivor) = (&holders[..2], holders[2]);
    scene.kept = scene.write(&old[..1], SHARD, LARGE, 3)?.1;
    let (engine, mut change) = (scene.engine(survivor)?, PlacementChange::default());
    change.held = Some(true);
    assert_eq!(scene.cluster.answer_of(engine.admin().set_placement(change, secs(10)))?, Ok(()));
    scene.cluster.power_cut(survivor, secs(1000));
    let path = scene.kept.keys().next().expect("one file").clone();
    scene.replace(old[0], &path)?;
    old.iter().for_each(|node| scene.cluster.power_cut(*node, secs(1000)));
    scene.cluster.kill(survivor, millis(0));
    scene.recover(survivor, true, false)?.map_err(|error| found(error.to_string()))?;
    scene.return_together(old, &[], false)?;
    scene.has_one_history(survivor, 3)?;
    match scene.cluster.sim.host(old[0]).disk.file(&file(SHARD, &path)) == Some(content(9999, LARGE).to_vec())
    {
        true => Ok(()),
        false => Err(found("the engine's file is not kept")),
    }
}

/// Two survivors had equal logs, and one had lost its growing files. It was chosen, and the file went on empty.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_survivor_that_has_lost_a_growing_file_is_not_preferred() {
    seeds::campaign(Seeds::one_of(1..=2), |seed| {
        let mut scene = Scene::new(seed, 4, false)?;
        let holders = scene.settle(NodeId(1), 4)?;
        let appended = scene.append(holders[3], &[], 4)?;
        holders[2..].iter().for_each(|node| scene.cluster.power_cut(*node, secs(1000)));
        scene.cluster.power_cut(holders[0], millis(50));
        scene.cluster.sim.host(holders[0]).disk.remove(&format!("{ROOT}/shard-0001/.ringway/tails"));
        scene.cluster.go_on(secs(5))?;
        scene.recover_from(holders[0], holders[1])?;
        scene.append(holders[1], &appended, 1).map(drop)
    });
}

/// A recovery of the cluster took over the log of a node that had given the shard up, and so dropped all later entries.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_recovery_of_the_cluster_leaves_a_shard_waiting_that_its_node_has_given_up() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut scene = Scene::new(seed, 3, false)?;
        let before = scene.settle(NodeId(1), 3)?;
        let (_, written) = scene.write(&before, SHARD, LARGE, 3)?;
        // The pins of readers keep the logs on the nodes that give the shard up.
        let (path, mut pins) = (written.keys().next().expect("a file").as_str(), Vec::new());
        for node in &before {
            let pinning = scene.engine(*node)?.shard(SHARD).expect("it exists").pin_file(path);
            pins.push(scene.cluster.answer_of(pinning)?.expect("the file is here"));
        }
        let (engine, mut change) = (scene.engine(NodeId(1))?, PlacementChange::default());
        change.copies = Some(1);
        assert_eq!(scene.cluster.answer_of(engine.admin().set_placement(change, secs(10)))?, Ok(()));
        let closed = |scene: &Scene| {
            before
                .iter()
                .copied()
                .filter(|node| scene.cluster.shard(*node, SHARD).is_none())
                .collect::<Vec<_>>()
        };
        scene.wait("two nodes have closed the shard", |scene| closed(scene).len() == 2)?;
        let (former, holders) = (closed(&scene)[0], scene.cluster.holders(SHARD));
        scene.kept = scene.write(&holders, SHARD, LARGE, 1)?.1;
        scene.kept.extend(written);
        scene.cluster.go_on(secs(1))?;

        let others: Vec<NodeId> = scene.cluster.nodes().into_iter().filter(|node| *node != former).collect();
        others.iter().for_each(|node| scene.cluster.power_cut(*node, secs(1000)));
        assert!(scene.cluster.recover(former, &[])?.waiting.contains(&SHARD));
        for node in others {
            scene.cluster.kill(node, millis(0));
            scene.wait("the node has joined", |scene| {
                scene.cluster.checks.borrow_mut().leaders.emptied(node);
                scene.cluster.view(node, GroupId::CLUSTER).is_some_and(|view| view.committed.0 >> 32 > 0)
            })?;
        }
        scene.wait("the shard is recovered", |scene| {
            matches!(scene.recover(former, true, false), Ok(Ok(_)))
        })?;
        scene.has_one_history(former, 1)
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_origin_whose_update_was_lost_becomes_a_holder_again() {
    seeds::campaign(Seeds::one_of(1..=2), scene_with_lost_update);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_one_shard_goes_on_from_its_survivor_and_the_old_holders_keep_what_only_they_have() {
    seeds::campaign(Seeds::one_of(1..=16), scene);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_shard_without_a_survivor_goes_on_empty() {
    seeds::campaign(Seeds::one_of(1..=4), scene_without_survivor);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_old_holders_keep_their_logs_while_no_holder_of_the_recovered_shard_answers() {
    seeds::campaign(Seeds::one_of(1..=4), scene_with_second_loss);
}

/// In this product the old holders of a recovered shard form its old group again when they return together.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_checkers_find_that_old_holders_take_writes_when_they_return() {
    found_by("recovered", Broken::GenerationUnconfirmed, 2, scene_without_survivor);
}
