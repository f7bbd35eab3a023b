//! Three nodes with a trash, of which a follower puts.

use ringway::broken::Broken;
use ringway::uring::{Errno, Space};
use ringway::{Batch, ChangeError, Committed, LogIndex, Nanos, NodeId, Reply, ShardId};
use support::seeds::Seeds;

use crate::nodes::broken::with;
use crate::nodes::checks::Found;
use crate::nodes::cluster::Cluster;
use crate::nodes::host::{ROOT, Shape, three};
use crate::nodes::ledger::file;
use crate::nodes::object_reads::handle;
use crate::nodes::streams::cores_of;
use crate::nodes::workload::content;
use crate::nodes::{millis, secs, seeds};
use crate::simulator::{Fault, OpKind, Rule, SimOptions};

pub const SHARD: ShardId = ShardId(0);
pub const FOR_GOOD: Nanos = Nanos::from_secs(10_000);

pub struct Scene {
    pub cluster: Cluster,
    pub leader: NodeId,
    pub writer: NodeId,
    pub third: NodeId,
    /// Content of the path `put`.
    pub bytes: Vec<u8>,
}

/// Runs a scene that returns whether the content of its put was kept. Each fault has to lose it with some seed.
pub fn check(faults: &[Broken], scene: impl Fn(&mut Scene) -> Result<bool, Found>) {
    let run = |seed| scene(&mut Scene::new(seed)?);
    seeds::campaign(Seeds::one_of(1..=8), |seed| run(seed).map(|is_kept| assert!(is_kept, "it is lost")));
    for fault in faults {
        assert!((1..=8).any(|seed| with(*fault, || run(seed)) == Ok(false)), "{fault:?} is not found");
    }
}

impl Scene {
    pub fn new(seed: u64) -> Result<Self, Found> {
        let shape = Shape { cores: cores_of(seed), snapshot_entries: 50, has_trash: true, ..three() };
        let mut cluster = Cluster::new(seed, SimOptions::default(), shape);
        cluster.working = false;
        cluster.go_on(secs(5))?;
        let leader = cluster.leader_of(SHARD.group()).expect("a leader is elected");
        let [writer, third] = [0, 1].map(|step| NodeId((leader.0 + step) % 3 + 1));
        cluster.answer_of(handle(&cluster, leader).put("first", "sets the floor"))?.expect("all nodes run");
        cluster.go_on(millis(200))?;
        Ok(Self { cluster, leader, writer, third, bytes: content(seed, 70_001).to_vec() })
    }

    pub fn commit(&mut self, batch: Batch) -> Result<Committed, Found> {
        Ok(self
            .cluster
            .answer_of(handle(&self.cluster, self.writer).commit(batch))?
            .expect("a majority runs"))
    }

    pub fn put(&mut self) -> Result<Committed, Found> {
        self.commit(Batch::new().put("put", self.bytes.clone()))
    }

    /// Puts so that only the writer and the third node have the bytes, and only the writer and the leader the entry.
    pub fn put_apart(&mut self) -> Result<Committed, Found> {
        self.refuse(self.leader, "/drafts/");
        self.refuse(self.leader, "/staging/");
        self.cluster.sim.block(self.leader, self.third);
        self.put()
    }

    /// Returns a put that is confirmed. Its entry waits this long for the writer's first session.
    pub fn confirm(&mut self, wait: Nanos) -> Result<Reply<Committed, ChangeError>, Found> {
        let slow = Rule::new(Fault::Slow(wait)).on(OpKind::Sync).path("shard-0000/session");
        let slow = self.cluster.sim.fault(self.writer, slow);
        let put = handle(&self.cluster, self.writer)
            .within(secs(30))
            .commit(Batch::new().put("put", self.bytes.clone()));
        self.cluster.go_on(millis(100))?;
        assert!(self.cluster.sim.hits(self.writer, slow) == 1 && self.has_draft(self.third));
        Ok(put)
    }

    /// Puts and deletes `put`, and waits until each trash has it.
    pub fn put_into_trash(&mut self) -> Result<(), Found> {
        self.put()?;
        assert!(self.lands_on(&self.cluster.nodes())?);
        self.commit(Batch::new().delete("put"))?;
        assert!(self.until(30, Self::is_in_every_trash)?);
        Ok(())
    }

    pub fn is_in_every_trash(&self) -> bool {
        self.cluster.nodes().into_iter().all(|node| self.has_private(node, "trash", &self.bytes))
    }

    /// Shrinks the disk of a node, so that it has so many free bytes.
    pub fn leave_free(&mut self, node: NodeId, bytes: u64) {
        let space = self.space(node);
        self.cluster.sim.host(node).disk.set_capacity(ROOT, space.total - space.available + bytes);
    }

    /// Returns the true space of a node's disk.
    pub fn space(&self, node: NodeId) -> Space {
        let disk = &self.cluster.sim.host(node).disk;
        disk.space(disk.absolute(ROOT.as_bytes()).expect("it exists"))
    }

    /// Fails all changes to these paths of a node.
    pub fn refuse(&mut self, node: NodeId, path: &str) {
        let rule = Rule::new(Fault::Fail(Errno::IO)).on(OpKind::Open).on(OpKind::Link);
        self.cluster.sim.fault(node, rule.path(path).times(u64::MAX));
    }

    pub fn mend(&mut self) {
        self.cluster.sim.heal();
        self.cluster.nodes().into_iter().for_each(|node| self.cluster.sim.clear_faults(node));
    }

    /// Returns whether the other nodes land the put without its writer.
    pub fn outlasts_writer(&mut self) -> Result<bool, Found> {
        self.cluster.kill(self.writer, FOR_GOOD);
        self.mend();
        self.lands_on(&[self.leader, self.third])
    }

    /// Returns whether these nodes land the put. Their drafts have to go then.
    pub fn lands_on(&mut self, nodes: &[NodeId]) -> Result<bool, Found> {
        let has_landed = self.until(30, |scene| nodes.iter().all(|node| scene.has_file(*node)))?;
        if has_landed {
            self.expect_no_drafts(nodes)?;
        }
        Ok(has_landed)
    }

    pub fn expect_no_drafts(&mut self, nodes: &[NodeId]) -> Result<(), Found> {
        let left = |scene: &Self| Vec::from_iter(nodes.iter().map(|node| scene.private(*node, "drafts")));
        assert!(self.until(60, |scene| left(scene).concat().is_empty())?, "{nodes:?}: {:?}", left(self));
        Ok(())
    }

    /// Returns whether a condition holds within so many seconds.
    pub fn until(&mut self, seconds: u64, holds: impl Fn(&Self) -> bool) -> Result<bool, Found> {
        for _ in 0..seconds * 10 {
            if holds(self) {
                break;
            }
            self.cluster.go_on(millis(100))?;
        }
        Ok(holds(self))
    }

    pub fn has_file(&self, node: NodeId) -> bool {
        self.cluster.sim.host(node).disk.file(&file(SHARD, "put")).as_ref() == Some(&self.bytes)
    }

    pub fn has_draft(&self, node: NodeId) -> bool {
        self.has_private(node, "drafts", &self.bytes)
    }

    pub fn has_private(&self, node: NodeId, folder: &str, bytes: &[u8]) -> bool {
        self.private(node, folder)
            .iter()
            .any(|path| self.cluster.sim.host(node).disk.file(path).as_deref() == Some(bytes))
    }

    /// Returns the files in a private folder.
    pub fn private(&self, node: NodeId, folder: &str) -> Vec<String> {
        let mut paths = self.cluster.sim.host(node).disk.paths(&format!("{ROOT}/shard-0000"));
        paths.retain(|path| path.contains(&format!("/.ringway/{folder}/")) && !path.ends_with('/'));
        paths
    }

    pub fn floor(&self, node: NodeId) -> Option<LogIndex> {
        let machine = self.cluster.shard(node, SHARD)?.group().machine();
        machine.borrow().floor()
    }
}
