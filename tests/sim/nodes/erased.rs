//! Erasures of a bucket's past. A node confirms one only when none of its files has the content or the key's name.

use std::cell::RefCell;
use std::rc::Rc;

use ringway::broken::Broken;
use ringway::internal::buckets::{BUCKET_RECORDS, DELETED_BUCKET, ErasureScope, ErasureStep, ScopePast};
use ringway::uring::Errno;
use ringway::{Batch, LogIndex, Nanos, NodeId, ShardId};
use support::seeds::Seeds;

use super::broken::with;
use super::checks::Found;
use super::cluster::Cluster;
use super::host::{ROOT, Shape, three};
use super::ledger::file;
use super::object_reads::handle;
use super::{millis, secs, seeds};
use crate::simulator::{Fault, OpKind, Rule, SimOptions};

const SHARD: ShardId = ShardId(0);
const FOR_GOOD: Nanos = Nanos::from_secs(10_000);
/// Word that the key's name and all of its contents have, and nothing else.
const SECRET: &str = "to-be-erased";
const KEY: &str = "lake/to-be-erased/record";

struct Scene {
    cluster: Cluster,
    leader: NodeId,
    follower: NodeId,
}

impl Scene {
    /// Returns three nodes with a bucket, whose key has had a large version and has a small one.
    fn new(seed: u64) -> Result<Self, Found> {
        let shape = Shape { shards: 1, snapshot_entries: 100_000, has_trash: true, ..three() };
        let mut cluster = Cluster::new(seed, SimOptions::default(), shape);
        cluster.working = false;
        cluster.go_on(secs(5))?;
        let leader = cluster.leader_of(SHARD.group()).expect("a leader is elected");
        let mut scene = Self { cluster, leader, follower: NodeId(leader.0 % 3 + 1) };
        scene.commit(Batch::new().put(format!("{BUCKET_RECORDS}lake"), ""))?;
        scene.commit(Batch::new().put(KEY, SECRET.repeat(6000).into_bytes()).put("lake/other", "old"))?;
        scene.commit(Batch::new().put(KEY, SECRET).put("lake/other", "new"))?;
        scene.cluster.go_on(secs(2))?;
        for node in scene.cluster.nodes() {
            assert!(scene.traces(node).iter().any(|path| path.contains("/raft/log-")), "the log has the put");
        }
        Ok(scene)
    }

    fn commit(&mut self, batch: Batch) -> Result<(), Found> {
        self.cluster.answer_of(handle(&self.cluster, self.leader).commit(batch))?.expect("a majority runs");
        Ok(())
    }

    /// Kills a node or cuts its power.
    fn strike(&mut self, node: NodeId, rest: Nanos) {
        match self.cluster.sim.draw(2) {
            0 => self.cluster.kill(node, rest),
            _ => self.cluster.power_cut(node, rest),
        }
    }

    fn forget(&mut self, path: Option<&str>) -> Result<(ScopePast, LogIndex), Found> {
        let scope = ErasureScope { bucket: "lake".to_owned(), path: path.map(str::to_owned) };
        let shard = self.cluster.shard(self.leader, SHARD).expect("it runs");
        let erasure = Rc::clone(&shard.erasure);
        let answer = Rc::new(RefCell::new(None));
        let told = Rc::clone(&answer);
        let forget = async move { drop(told.replace(Some(erasure.forget(&scope, secs(10)).await))) };
        let core =
            self.cluster.sim.core(self.leader, self.cluster.config(self.leader).core_of(SHARD.group()));
        core.enter(move || shard.spawn_call(forget));
        self.cluster.until(secs(30), |_| answer.borrow().is_some())?;
        let past = answer.take().expect("it answers").expect("a majority runs").expect("the bucket exists");
        Ok((past, LogIndex(past.erased_at.expect("it is erased"))))
    }

    /// Returns the files of a node whose names or bytes have the word.
    fn traces(&self, node: NodeId) -> Vec<String> {
        let host = self.cluster.sim.host(node);
        let has_word = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).contains(SECRET);
        let mut paths = host.disk.paths(ROOT);
        paths.retain(|path| !path.ends_with('/'));
        paths.retain(|path| path.contains(SECRET) || host.disk.file(path).is_some_and(has_word));
        paths
    }

    fn step(&self, node: NodeId, index: LogIndex) -> Option<Result<(), ErasureStep>> {
        Some(self.cluster.shard(node, SHARD)?.erasure.confirm(index))
    }

    /// Waits for the confirmation of each node, and looks at its files as soon as it comes.
    fn expect_erased(&mut self, mut nodes: Vec<NodeId>, index: LogIndex) -> Result<(), Found> {
        let end = self.cluster.sim.now().plus(secs(40));
        while let Some(first) = nodes.first() {
            assert!(self.cluster.sim.now() < end, "node {first} is at {:?}", self.step(*first, index));
            self.cluster.go_on(millis(5))?;
            for node in nodes.extract_if(.., |node| self.step(*node, index) == Some(Ok(()))) {
                assert_eq!(self.traces(node), [""; 0], "node {node} has confirmed");
            }
        }
        Ok(())
    }

    fn kept(&self, node: NodeId) -> usize {
        self.cluster.shard(node, SHARD).expect("it runs").group().state().kept("lake", None).count()
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_no_file_has_an_erased_key_after_kills_power_cuts_and_an_absence() {
    seeds::campaign(Seeds::one_of(1..=48), |seed| {
        let mut scene = Scene::new(seed)?;
        let is_of_key = seed % 2 == 0;
        // The follower misses the deletion, only the erasure, or nothing.
        let absence = seed / 2 % 3;
        let is_deleted = seed / 6 % 2 == 1;
        // An absence may begin at any step of a landing.
        let repeats = [1, 6000][scene.cluster.sim.draw(2) as usize];
        scene.commit(Batch::new().put(KEY, format!("{SECRET} again").repeat(repeats).into_bytes()))?;
        scene.cluster.go_on(millis(scene.cluster.sim.draw(40)))?;
        if absence == 0 {
            scene.strike(scene.follower, FOR_GOOD);
        }
        scene.commit(Batch::new().delete(KEY))?;
        if is_deleted {
            scene.commit(Batch::new().delete("lake/other"))?;
            let emptied = Batch::new().delete(format!("{BUCKET_RECORDS}lake"));
            scene.commit(emptied.put("lake", "").label(DELETED_BUCKET, ""))?;
        }
        scene.cluster.go_on(millis(scene.cluster.sim.draw(2) * 1000))?;
        if absence == 1 {
            scene.cluster.kill(scene.follower, FOR_GOOD);
        }
        let (past, index) = scene.forget(is_of_key.then_some(KEY))?;
        let others = if is_deleted { 3 } else { 1 };
        assert_eq!(past.versions, if is_of_key { 3 } else { 3 + others });
        let mut present = scene.cluster.nodes();
        present.retain(|node| absence == 2 || *node != scene.follower);
        for _ in 0..scene.cluster.sim.draw(4) {
            let longest = [20, 900][scene.cluster.sim.draw(2) as usize];
            scene.cluster.go_on(millis(scene.cluster.sim.draw(longest)))?;
            let node = present[scene.cluster.sim.draw(present.len() as u64) as usize];
            scene.strike(node, millis(50));
        }
        scene.expect_erased(present, index)?;
        if absence < 2 {
            scene.cluster.kill(scene.follower, millis(10));
            scene.expect_erased(vec![scene.follower], index)?;
        }

        // A confirmation is durable, and the rest of the bucket is whole.
        scene.cluster.nodes().into_iter().for_each(|node| scene.cluster.power_cut(node, millis(50)));
        for node in scene.cluster.nodes() {
            assert_eq!(scene.traces(node), [""; 0], "node {node} after a power cut");
        }
        scene.expect_erased(scene.cluster.nodes(), index)?;
        scene.cluster.go_on(secs(3))?;
        for node in scene.cluster.nodes() {
            assert_eq!(scene.kept(node) as u64, if is_of_key { others } else { 0 });
            let live = scene.cluster.sim.host(node).disk.file(&file(SHARD, "lake/other"));
            assert_eq!(live, (!is_deleted).then(|| b"new".to_vec()));
        }
        Ok(())
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_does_not_confirm_while_a_reader_holds_a_version_and_purges_its_log_all_the_same() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut scene = Scene::new(seed)?;
        let object =
            scene.cluster.answer_of(handle(&scene.cluster, scene.follower).get(KEY))?.expect("it exists");
        scene.commit(Batch::new().delete(KEY))?;
        let (_, index) = scene.forget(None)?;
        scene.cluster.go_on(secs(4))?;
        assert_eq!(scene.step(scene.follower, index), Some(Err(ErasureStep::Files)));
        let traces = scene.traces(scene.follower);
        assert!(!traces.is_empty() && traces.iter().all(|path| !path.contains("/raft/")), "{traces:?}");
        drop(object);
        scene.expect_erased(scene.cluster.nodes(), index)
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_log_without_room_for_a_new_file_goes_on_and_is_erased_later() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut scene = Scene::new(seed)?;
        scene.commit(Batch::new().delete(KEY))?;
        for node in scene.cluster.nodes() {
            let full = Rule::new(Fault::Fail(Errno::NO_SPACE)).on(OpKind::Open).path("raft/log.new");
            scene.cluster.sim.fault(node, full.times(u64::MAX));
        }
        let (_, index) = scene.forget(Some(KEY))?;
        scene.cluster.go_on(secs(2))?;
        assert_eq!(scene.step(scene.leader, index), Some(Err(ErasureStep::NewLogFile)));
        scene.commit(Batch::new().delete("lake/other"))?;
        scene.cluster.nodes().into_iter().for_each(|node| scene.cluster.sim.clear_faults(node));
        scene.expect_erased(scene.cluster.nodes(), index)
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_confirmation_without_a_purge_of_the_log_is_found() {
    /// Seed that finds the fault.
    const SEED: u64 = 1;
    let traces_at_confirmation = || -> Result<Vec<String>, Found> {
        let mut scene = Scene::new(SEED)?;
        scene.commit(Batch::new().delete(KEY))?;
        let (_, index) = scene.forget(Some(KEY))?;
        let node = scene.follower;
        let has_confirmed = |cluster: &mut Cluster| {
            cluster.shard(node, SHARD).is_some_and(|shard| shard.erasure.confirm(index).is_ok())
        };
        assert!(scene.cluster.until(secs(40), has_confirmed)?, "{:?}", scene.step(node, index));
        Ok(scene.traces(node))
    };
    assert_eq!(traces_at_confirmation(), Ok(Vec::new()));
    let traces = with(Broken::ErasedLogKept, traces_at_confirmation).expect("no other checker objects");
    assert!(traces.iter().any(|path| path.contains("/raft/log-")), "{traces:?}");
}
