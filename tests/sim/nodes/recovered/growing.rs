//! Growing files in a recovery whose power is cut. Each acknowledged append is in the recovered file, or else in the
//! quarantine of every node that had it. Such a node never joins unasked.

use std::collections::BTreeMap;
use std::path::PathBuf;

use ringway::broken::Broken;
use ringway::{NodeId, Tail, TailOptions};
use support::seeds::Seeds;

use crate::nodes::broken::found_by;
use crate::nodes::checks::Found;
use crate::nodes::cluster::Cluster;
use crate::nodes::host::{ROOT, three};
use crate::nodes::workload::content;
use crate::nodes::{millis, secs, seeds};
use crate::simulator::SimOptions;

use super::{SEEDS, SHARD, Scene, begin_anew, found};

/// Place of the copy of another node's root.
const COPY: &str = "/copy";

/// Acknowledged content of each file.
type Files = BTreeMap<&'static str, Vec<u8>>;

fn file(path: &str) -> String {
    format!("{ROOT}/shard-0000/segments/{path}")
}

impl Scene {
    /// Opens a file on a node, and checks that it has this content.
    fn open(&mut self, node: NodeId, path: &str, expected: &[u8]) -> Result<Tail, Found> {
        self.cluster.until(secs(20), |cluster| cluster.host(node).engine().is_some())?;
        let shard = self.cluster.host(node).engine().expect("it runs").shard(SHARD).expect("there is one");
        let opened =
            self.cluster.answer_of(shard.open_tail(path, TailOptions::default().within(secs(30))))?;
        let tail = opened.map_err(|error| found(format!("node {node} cannot open {path}: {error}")))?;
        let has = self.cluster.sim.host(node).disk.file(&file(path)).unwrap_or_default();
        if has != expected {
            return Err(found(format!(
                "node {node} has {} bytes of {path}, not {}",
                has.len(),
                expected.len()
            )));
        }
        Ok(tail)
    }

    /// Appends a few times, each durably on so many nodes. Sometimes the engine cuts the file first.
    fn append(
        &mut self,
        node: NodeId,
        path: &'static str,
        files: &mut Files,
        replicas: u32,
    ) -> Result<(), Found> {
        let all = files.entry(path).or_default();
        let tail = self.open(node, path, all)?;
        if self.cluster.sim.draw(4) == 0 {
            all.truncate(all.len() / 2);
            self.cluster.sim.host(node).disk.cut(&file(path), all.len() as u64);
            self.cluster.answer_of(tail.cut(all.len() as u64))?.map_err(|error| found(error.to_string()))?;
        }
        for _ in 0..=self.cluster.sim.draw(3) {
            self.next += 1;
            let bytes = content(self.next, [30, 3000, 30_000][self.cluster.sim.draw(3) as usize]).to_vec();
            self.cluster.sim.host(node).disk.append(&file(path), &bytes);
            all.extend(bytes);
            tail.advance(all.len() as u64);
            let durable = self.cluster.answer_of(tail.wait_durable(replicas, secs(20)))?;
            durable.map_err(|error| found(format!("node {node}, {path}: {error}")))?;
        }
        Ok(())
    }

    /// Copies the root of a stopped node to another host, with or without its log of the shard.
    fn copy_root(&mut self, from: NodeId, to: NodeId, has_log: bool) {
        let paths = self.cluster.sim.host(from).disk.paths(ROOT);
        for path in paths.iter().filter(|path| has_log || !path.contains("/raft/")) {
            let Some(bytes) = self.cluster.sim.host(from).disk.file(path) else { continue };
            let copy = path.replacen(ROOT, COPY, 1);
            self.cluster.sim.host(to).disk.plant_dir(copy.rsplit_once('/').expect("a folder").0);
            self.cluster.sim.host(to).disk.plant_file(&copy, &bytes);
        }
    }

    /// Checks that old nodes refuse to join, and that the operator's word keeps their appends.
    fn keep_appends(&mut self, old: &[NodeId], lost: &Files) -> Result<(), Found> {
        self.are_refused(old)?;
        for node in old {
            self.recover(*node)?;
            let paths =
                self.cluster.sim.host(*node).disk.paths(&format!("{ROOT}/shard-0000/.ringway/quarantine"));
            let kept: Vec<_> =
                paths.iter().filter_map(|path| self.cluster.sim.host(*node).disk.file(path)).collect();
            if let Some((path, _)) = lost.iter().find(|(_, bytes)| !kept.contains(bytes)) {
                return Err(found(format!("node {node} has not kept {path}: {paths:?}")));
            }
        }
        Ok(())
    }
}

fn scene(seed: u64, has_copy: bool) -> Result<(), Found> {
    let mut cluster = Cluster::new(seed, SimOptions::default(), three());
    cluster.working = false;
    cluster.until(secs(20), |cluster| cluster.is_founded())?;
    cluster.go_on(secs(2))?;
    let (mut scene, mut ours) = (Scene { cluster, next: 0, roots: Vec::new() }, Files::new());
    let (kept, writer) = (NodeId(1 + scene.cluster.sim.draw(3)), NodeId(1 + scene.cluster.sim.draw(3)));
    let old: Vec<NodeId> = scene.cluster.nodes().into_iter().filter(|node| *node != kept).collect();
    scene.append(writer, "wal", &mut ours, 3)?;
    scene.cluster.go_on(secs(1))?;

    scene.cluster.sim.partition(&[kept], &old);
    let mut theirs = ours.clone();
    for path in [&["wal"][..], &["next"], &["wal", "next"]][scene.cluster.sim.draw(3) as usize] {
        scene.append(old[0], path, &mut theirs, 2)?;
    }
    old.iter().for_each(|node| scene.cluster.power_cut(*node, millis(100)));
    if has_copy {
        let (from, has_log) = (old[scene.cluster.sim.draw(2) as usize], scene.cluster.sim.draw(2) == 0);
        scene.copy_root(from, kept, has_log);
        (scene.roots, ours) = (vec![PathBuf::from(COPY)], theirs.clone());
    }
    theirs.retain(|path, bytes| ours.get(path) != Some(bytes));
    scene.recover(kept)?;
    scene.roots.clear();
    scene.append(kept, "wal", &mut ours, 1)?;
    scene.cluster.sim.heal();

    if !has_copy {
        scene.keep_appends(&old, &theirs)?;
    }
    scene.is_one(&scene.manifest(kept), &old)?;
    // A node takes changes only once it knows the cluster, and only this one tells it so far.
    assert!(scene.cluster.until(secs(20), |cluster| cluster.is_assembled())?);
    scene.cluster.power_cut(kept, secs(1000));
    begin_anew(&scene.cluster, &old);
    ours.iter().try_for_each(|(path, bytes)| scene.open(old[1], path, bytes).map(drop))
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_recovery_takes_the_furthest_appends_over() {
    seeds::campaign(Seeds::one_of(1..=SEEDS), |seed| scene(seed, true));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_recovery_cuts_no_appends_that_it_lacks() {
    seeds::campaign(Seeds::one_of(1..=SEEDS), |seed| scene(seed, false));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_checkers_find_that_a_node_joins_although_appends_are_lost_by_it() {
    let scene = |seed| scene(seed, false);
    let (seed, _) = found_by("recovered", Broken::JoinsWithLoss, 1, scene);
    seeds::campaign(Seeds::recorded([seed]), scene);
}
