//! Nodes with a trash and one bucket, whose past is promised.

use std::collections::BTreeSet;
use std::rc::Rc;

use ringway::broken::Broken;
use ringway::manifest::Entry;
use ringway::segment::SegmentVersion;
use ringway::status::Problem;
use ringway::uring::{Core, Priority};
use ringway::{Batch, Nanos, NodeId, Shard, ShardId};
use support::seeds::Seeds;

use crate::nodes::broken::with;
use crate::nodes::checks::Found;
use crate::nodes::cluster::Cluster;
use crate::nodes::host::{ROOT, Shape, three};
use crate::nodes::ledger::{file, root_of};
use crate::nodes::losses::Losses;
use crate::nodes::object_reads::handle;
use crate::nodes::workload::content;
use crate::nodes::{millis, secs, seeds};
use crate::simulator::disk::Disk;
use crate::simulator::{Chance, Fault, OpKind, Rule, SimOptions};

pub const SHARD: ShardId = ShardId(0);
pub const BUCKET: &str = "objects";
pub const FOR_GOOD: Nanos = Nanos::from_secs(10_000);

pub struct Scene {
    pub cluster: Cluster,
    pub leader: NodeId,
    /// A follower, or the leader of a sole node.
    pub other: NodeId,
}

/// Runs a scene that returns whether the product did right. Each fault has to be found with some seed.
pub fn check(faults: &[Broken], scene: impl Fn(u64) -> Result<bool, Found>) {
    seeds::campaign(Seeds::one_of(1..=8), |seed| scene(seed).map(|is_right| assert!(is_right)));
    for fault in faults {
        assert!((1..=8).any(|seed| with(*fault, || scene(seed)) == Ok(false)), "{fault:?} is not found");
    }
}

pub fn key(name: impl std::fmt::Display) -> String {
    format!("{BUCKET}/{name}")
}

pub fn bytes(seed: u64, len: usize) -> Vec<u8> {
    content(seed, len).to_vec()
}

impl Scene {
    /// Returns a scene whose disks have reflinks with every second seed.
    pub fn new(seed: u64, nodes: u64) -> Result<Self, Found> {
        let mut options = SimOptions::default();
        options.disk.reflink = seed.is_multiple_of(2);
        // A holder fetches if its stream trails, behind a lost packet or in a small window.
        options.net.loss = Chance::NEVER;
        options.net.window = (1 << 20, 1 << 20);
        let shape = Shape { nodes, snapshot_entries: 50, has_trash: true, ..three() };
        let mut cluster = Cluster::new(seed, options, shape);
        cluster.working = false;
        cluster.go_on(secs(5))?;
        assert!(cluster.until(secs(10), |cluster| cluster.leader_of(SHARD.group()).is_some())?);
        let leader = cluster.leader_of(SHARD.group()).expect("a leader is elected");
        let mut scene = Self { cluster, leader, other: NodeId(leader.0 % nodes + 1) };
        scene.commit(Batch::new().put(format!(".ringway-buckets/{BUCKET}"), ""))?;
        scene.keep(7 * 24 * 3600)?;
        Ok(scene)
    }

    pub fn keep(&mut self, seconds: u64) -> Result<(), Found> {
        let settings = Batch::new().put(format!(".ringway-bucket-settings/{BUCKET}"), "");
        self.commit(settings.label("keep", seconds.to_string()))
    }

    pub fn commit(&mut self, batch: Batch) -> Result<(), Found> {
        self.cluster.answer_of(self.handle(self.leader).commit(batch))?.expect("a majority runs");
        Ok(())
    }

    pub fn put(&mut self, name: impl std::fmt::Display, bytes: Vec<u8>) -> Result<(), Found> {
        self.commit(Batch::new().put(key(name), bytes))
    }

    /// Returns the batch that copies each of these versions to its key.
    pub fn restoring(versions: &[Rc<Entry>]) -> Batch {
        versions.iter().fold(Batch::new().of_restore().using_reserve(), |batch, version| {
            batch.copy(version.path().as_str(), &*version.kept().expect("it is a version").key)
        })
    }

    /// Forgets the whole past.
    pub fn erase(&mut self) -> Result<(), Found> {
        self.begin_erasure(BUCKET);
        assert!(self.until(5, |scene| scene.versions().is_empty())?);
        Ok(())
    }

    /// Has the leader propose the erasure of a bucket's past.
    pub fn begin_erasure(&mut self, bucket: &'static str) {
        let shard = self.cluster.shard(self.leader, SHARD).expect("it runs");
        let proposals = Rc::clone(&shard.proposals);
        drop(self.cluster.sim.core(self.leader, 0).spawn(Priority::Urgent, async move {
            let until = Core::current().now().plus(secs(5));
            proposals.erase(bucket.to_owned(), until).await.expect("a majority runs");
        }));
    }

    /// Gives a node an empty disk.
    pub fn empty(&mut self, node: NodeId) {
        let groups = self.cluster.groups();
        Losses::default().lost(&mut self.cluster, node, &groups);
        self.cluster.power_cut(node, millis(50));
        let disk = &mut self.cluster.sim.host(node).disk;
        *disk = Disk::new(&disk.options().clone());
        disk.plant_dir("/data");
    }

    /// Returns whether a condition holds within so many seconds.
    pub fn until(&mut self, seconds: u64, holds: impl Fn(&Self) -> bool) -> Result<bool, Found> {
        for _ in 0..seconds * 20 {
            if holds(self) {
                break;
            }
            self.cluster.go_on(millis(50))?;
        }
        Ok(holds(self))
    }

    /// Returns whether all nodes come to have exactly the files of the leader's manifest, with the right bytes.
    pub fn settles(&mut self) -> Result<bool, Found> {
        let nodes = self.cluster.nodes();
        let has_all = self.until(40, |scene| nodes.iter().all(|node| scene.has_all(*node)))?;
        Ok(has_all && nodes.into_iter().all(|node| self.is_whole(node)))
    }

    pub fn settle(&mut self) -> Result<(), Found> {
        assert!(self.settles()?, "{}\n{:?}", self.cluster.unsettled(), self.leftovers(self.other));
        Ok(())
    }

    /// Counts the operations of one kind on all nodes from now on. Pass the result to `count`.
    pub fn watch(&mut self, kind: OpKind, path: &str) -> Vec<(NodeId, usize)> {
        let rule = Rule::new(Fault::Slow(Nanos(0))).on(kind).path(path).times(u64::MAX);
        let nodes = self.cluster.nodes().into_iter();
        nodes.map(|node| (node, self.cluster.sim.fault(node, rule.clone()))).collect()
    }

    /// Counts the operations that hash or copy the content of a landed file. The bytes of a put go through a draft.
    pub fn watch_contents(&mut self) -> Vec<(NodeId, usize)> {
        let reads = ["/segments/", "/pins/", "/staging/"].map(|path| self.watch(OpKind::Read, path)).concat();
        [reads, self.watch(OpKind::Write, "/staging/"), self.watch(OpKind::Reflink, "/")].concat()
    }

    pub fn count(&self, rules: &[(NodeId, usize)]) -> u64 {
        rules.iter().map(|(node, rule)| self.cluster.sim.hits(*node, *rule)).sum()
    }

    pub fn handle(&self, node: NodeId) -> Shard {
        handle(&self.cluster, node)
    }

    /// Returns the entries of the leader's manifest.
    pub fn entries(&self) -> Vec<Rc<Entry>> {
        let Some(shard) = self.cluster.shard(self.leader, SHARD) else { return Vec::new() };
        shard.group().machine().borrow().entries(None).cloned().collect()
    }

    pub fn versions(&self) -> Vec<Rc<Entry>> {
        self.entries().into_iter().filter(|entry| entry.kept().is_some()).collect()
    }

    pub fn holds(&self, node: NodeId, entry: &Entry) -> bool {
        self.cluster.shard(node, SHARD).is_some_and(|shard| shard.store().is_held(entry.id, entry.root))
    }

    pub fn file(&self, node: NodeId, path: &str) -> Option<Vec<u8>> {
        self.cluster.sim.host(node).disk.file(&file(SHARD, path))
    }

    /// Returns the files that a node has for the entries of one size.
    pub fn inodes(&self, node: NodeId, len: usize) -> BTreeSet<u64> {
        let host = self.cluster.sim.host(node);
        let inode = |entry: Rc<Entry>| host.disk.absolute(file(SHARD, entry.path().as_str()).as_bytes()).ok();
        self.entries().into_iter().filter(|entry| entry.bytes == len as u64).filter_map(inode).collect()
    }

    pub fn problems(&self, node: NodeId) -> Vec<Problem> {
        self.cluster.host(node).engine().expect("it runs").problems()
    }

    /// Returns the files of a node that no entry needs, and the notes of its trash if they name a key.
    pub fn leftovers(&self, node: NodeId) -> Vec<String> {
        let entries = self.entries();
        let listed = BTreeSet::from_iter(entries.iter().map(|entry| file(SHARD, entry.path().as_str())));
        let host = self.cluster.sim.host(node);
        let is_left = |path: &String| match path.split_once("/.ringway/").map(|(_, private)| private) {
            _ if path.ends_with('/') => false,
            None => path.starts_with(&file(SHARD, "")) && !listed.contains(path),
            Some(private) => match private.split_once('/') {
                Some(("trash", name)) if name.ends_with("notes") => {
                    String::from_utf8_lossy(&host.disk.file(path).unwrap_or_default()).contains(&key(""))
                }
                Some(("digests", name)) => !entries.iter().any(|entry| is_named_for(name, entry)),
                Some(("trash" | "pins" | "staging" | "quarantine", _)) => true,
                Some(_) | None => false,
            },
        };
        host.disk.paths(&format!("{ROOT}/shard-0000")).into_iter().filter(is_left).collect()
    }

    fn has_all(&self, node: NodeId) -> bool {
        let shards = self.cluster.shard(node, SHARD).zip(self.cluster.shard(self.leader, SHARD));
        shards.is_some_and(|(shard, leader)| {
            shard.replication.overdue().is_some()
                && shard.watermarks().applied >= leader.watermarks().committed
                && shard.replication.missing_versions() + shard.leaving() == 0
                && self.entries().iter().all(|entry| self.holds(node, entry))
        })
    }

    fn is_whole(&self, node: NodeId) -> bool {
        let root = |entry: &Entry| self.file(node, entry.path().as_str()).map(|bytes| root_of(&bytes));
        self.entries().iter().all(|entry| root(entry) == Some(entry.root)) && self.leftovers(node).is_empty()
    }
}

/// Returns whether a private file belongs to an entry.
pub fn is_named_for(name: &str, entry: &Entry) -> bool {
    name.starts_with(&SegmentVersion { id: entry.id, root: entry.root }.to_string())
}
