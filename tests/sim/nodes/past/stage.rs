//! Cluster of the scenes, with one shard and a trash on each node.

use std::collections::BTreeMap;
use std::sync::Arc;

use ringway::admin::trash::TrashRules;
use ringway::broken::Broken;
use ringway::internal::buckets::BUCKET_RECORDS;
use ringway::manifest::State;
use ringway::status::UnixNanos;
use ringway::{Batch, ChangeError, Digest, LogIndex, Nanos, NodeId, Shard, ShardId};
use support::seeds::Seeds;

use crate::nodes::broken::with;
use crate::nodes::checks::{BUCKET, Found};
use crate::nodes::cluster::Cluster;
use crate::nodes::host::{Shape, three};
use crate::nodes::tails::found;
use crate::nodes::workload::content;
use crate::nodes::{millis, secs, seeds};
use crate::simulator::SimOptions;

use super::calls::{Call, Place, keep_batch};

pub const SHARD: ShardId = ShardId(0);
/// Node that takes the calls.
pub const FIRST: NodeId = NodeId(1);
pub const PLACE: Place = Place { node: FIRST, shard: SHARD, bucket: BUCKET };
pub const KEY: &str = "bucket/key";
pub const HOUR: u64 = 3600;
pub const MIB: u64 = 1 << 20;
/// Size of a small disk.
const SMALL: u64 = 200 * MIB;
/// Space of such a disk that a past without a promise leaves free.
pub const FLOOR: u64 = SMALL / 10;
/// File of another program.
const FILLER: &str = "/data/filler";

pub struct Stage {
    pub cluster: Cluster,
}

impl Stage {
    /// Founds a cluster with one bucket.
    pub fn new(seed: u64, nodes: u64) -> Result<Self, Found> {
        Self::with(seed, Shape { nodes, ..three() }, SimOptions::default(), |_| {})
    }

    /// Founds three nodes with small disks. With `is_late`, these show their free space as btrfs does.
    pub fn on_small_disks(seed: u64, is_late: bool) -> Result<Self, Found> {
        let mut options = SimOptions::default();
        options.disk.capacity = SMALL;
        options.disk.shows_space_late = is_late;
        Self::with(seed, three(), options, |_| {})
    }

    /// Founds three nodes with other limits of their trashes.
    pub fn with_trash(seed: u64, change: fn(&mut TrashRules)) -> Result<Self, Found> {
        Self::with(seed, three(), SimOptions::default(), change)
    }

    /// Founds three nodes of the last release, and replaces them by this build. The level stays.
    pub fn upgraded(seed: u64) -> Result<Self, Found> {
        let mut stage = Self::with(seed, Shape { is_old: true, ..three() }, SimOptions::default(), |_| {})?;
        for node in stage.cluster.nodes() {
            stage.cluster.host_mut(node).is_old = false;
            stage.cluster.kill(node, millis(20));
            stage.cluster.go_on(secs(3))?;
        }
        Ok(stage)
    }

    fn with(
        seed: u64,
        shape: Shape,
        options: SimOptions,
        change: fn(&mut TrashRules),
    ) -> Result<Self, Found> {
        let shape = Shape { has_trash: true, snapshot_entries: 30, log_file_bytes: 64 << 10, ..shape };
        let mut stage = Self { cluster: Cluster::new(seed, options, shape) };
        stage.cluster.working = false;
        stage.cluster.hosts.iter_mut().for_each(|host| change(&mut host.trash));
        assert!(stage.cluster.until(secs(20), |cluster| cluster.is_founded())?);
        stage.make_bucket(BUCKET)?;
        Ok(stage)
    }

    pub fn make_bucket(&mut self, name: &str) -> Result<LogIndex, Found> {
        self.commit(Batch::new().put(format!("{BUCKET_RECORDS}{name}"), ""))
    }

    pub fn keep(&mut self, seconds: Option<u64>) -> Result<LogIndex, Found> {
        self.commit(keep_batch(BUCKET, seconds))
    }

    /// Puts a new content.
    pub fn put(&mut self, key: &str, bytes: usize) -> Result<LogIndex, Found> {
        self.try_put(key, bytes)?.map_err(refused)
    }

    pub fn try_put(&mut self, key: &str, bytes: usize) -> Result<Result<LogIndex, ChangeError>, Found> {
        self.cluster.ledger.next += 1;
        self.try_commit(Batch::new().put(key, content(self.cluster.ledger.next, bytes).to_vec()))
    }

    /// Puts one content after the other at `KEY`, and returns the index of each.
    pub fn overwrite(&mut self, times: usize, bytes: usize) -> Result<Vec<LogIndex>, Found> {
        (0..times).map(|_| self.put(KEY, bytes)).collect()
    }

    pub fn commit(&mut self, batch: Batch) -> Result<LogIndex, Found> {
        self.try_commit(batch)?.map_err(refused)
    }

    pub fn try_commit(&mut self, batch: Batch) -> Result<Result<LogIndex, ChangeError>, Found> {
        let answer = self.cluster.answer_of(self.handle().commit(batch))?;
        Ok(answer.map(|committed| committed.index))
    }

    /// Makes a call that has to succeed, and waits until the first node has applied its entry.
    pub fn ask<T>(&mut self, call: impl FnOnce(&mut Cluster) -> Call<T>) -> Result<T, Found> {
        let call = call(&mut self.cluster);
        let answer = self.cluster.answer_of(call)?.map_err(refused)?;
        let last = self.cluster.checks.borrow().past(SHARD).applied;
        self.until("answers", secs(5), |stage| stage.look(State::applied) >= last)?;
        Ok(answer)
    }

    /// Lets another program take all but so many free bytes of a node's disk.
    pub fn fill(&mut self, node: NodeId, free: u64) {
        let disk = &mut self.cluster.sim.host(node).disk;
        let inode = disk.absolute(FILLER.as_bytes()).unwrap_or_else(|_| disk.plant_file(FILLER, &[]));
        let bytes = disk.stat(inode).bytes + disk.space(inode).available.saturating_sub(free);
        disk.alter(inode, UnixNanos(1), |content| {
            content.allocate(bytes);
            let point = content.sync_point();
            content.synced(point);
        })
        .expect("it is a file");
    }

    /// Checks that the bucket has so many versions for this long.
    pub fn keeps(&mut self, versions: usize, length: Nanos) -> Result<(), Found> {
        self.cluster.go_on(length)?;
        match self.versions() {
            left if left == versions => Ok(()),
            left => Err(found("budgets", format!("{left} of {versions} versions are left"))),
        }
    }

    /// Runs until a condition holds. Otherwise the checker has found a violation.
    pub fn until(
        &mut self,
        checker: &'static str,
        limit: Nanos,
        holds: impl Fn(&Self) -> bool,
    ) -> Result<(), Found> {
        let end = self.cluster.sim.now().plus(limit);
        while !holds(self) {
            if self.cluster.sim.now() > end {
                let problems = self.cluster.hosts.iter().filter_map(|host| Some(host.engine()?.problems()));
                let what = format!("{} versions, and {:?}", self.versions(), Vec::from_iter(problems));
                return Err(found(checker, format!("after {limit:?} the bucket has {what}")));
            }
            self.cluster.go_on(millis(10))?;
        }
        Ok(())
    }

    pub fn handle(&self) -> Shard {
        let engine = self.cluster.host(FIRST).engine().expect("it runs");
        engine.shard(SHARD).expect("it exists").within(secs(15))
    }

    /// Reads the manifest of the first node.
    pub fn look<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        let machine = self.cluster.shard(FIRST, SHARD).expect("it runs").group().machine();
        read(&machine.borrow())
    }

    pub fn versions(&self) -> usize {
        self.look(|state| state.kept(BUCKET, None).count())
    }

    pub fn horizon(&self) -> LogIndex {
        self.look(|state| LogIndex(state.horizon(BUCKET).expect("the shard has switched").index))
    }

    /// Returns the contents that the bucket had after an entry, by the model.
    pub fn contents(&self, index: LogIndex) -> BTreeMap<Arc<str>, Digest> {
        self.cluster.checks.borrow().past(SHARD).contents(BUCKET, index)
    }
}

/// Checks that a scene passes, and that a checker finds the fault in it.
pub fn passes_and_finds(checker: &str, fault: Broken, scene: fn(u64) -> Result<(), Found>) {
    seeds::campaign(Seeds::one_of(1..=8), |seed| {
        scene(seed)?;
        let found = with(fault, || scene(seed)).expect_err("the fault is found");
        assert_eq!(found.checker, checker, "{}", found.what);
        Ok(())
    });
}

fn refused(error: ChangeError) -> Found {
    found("takes_writes", error.to_string())
}
