//! Last act of a run with `Store`, on the cluster that the run has left. An object rots under a read. Puts fill all
//! disks, and another program takes what is left. The holders start again, and a large deletion frees the space.

use ringway::limits::CHUNK_BYTES;
use ringway::{Batch, ChangeError, LocateError, NodeId, ShardId};

use crate::nodes::campaign::plan::Item;
use crate::nodes::campaign::run::{FOREVER, Run};
use crate::nodes::checks::Found;
use crate::nodes::cluster::poll_call;
use crate::nodes::ledger::file;
use crate::nodes::tails::found;
use crate::nodes::workload::content;
use crate::nodes::{millis, secs};

const SHARD: ShardId = ShardId(0);
const LARGE: &str = "busy/large";
/// Small objects, each in a folder of its own.
const KEYS: u64 = 400;
/// Space that the puts find. The reserve is 4 MiB of it.
const FREE_BYTES: u64 = 7 << 20;
/// Descriptors that the deletion may take on a node.
const DESCRIPTORS_MAX: usize = 260;

impl Run {
    pub fn play_busy_store(&mut self) -> Result<(), Found> {
        let bytes = content(0, CHUNK_BYTES + 100);
        let mut paths = Vec::from_iter((0..KEYS).map(|key| format!("busy/{key}/x")));
        let first =
            || paths.iter().fold(Batch::new().put(LARGE, bytes.to_vec()), |all, path| all.put(path, "x"));
        self.commit_busy(&[], first)?.map_err(|error| found("takes_writes", error.to_string()))?;
        self.cluster.go_on(secs(5))?;
        // Placement may have moved the shard meanwhile.
        let holders = self.cluster.holders(SHARD);
        if holders.len() > 1 {
            let node = holders[self.choose(holders.len() as u64) as usize];
            assert!(self.cluster.sim.host(node).disk.rot(&file(SHARD, LARGE), 50, 1));
            self.cluster.sim.host(node).disk.evict();
            self.check_range_of_large(node, "verified_reads")?;
            self.cluster.go_on(secs(5))?;
        }
        holders.iter().for_each(|node| self.leave_free(*node, FREE_BYTES));
        // A look at a disk counts for a second, and a shard with buckets always has such a look.
        self.cluster.go_on(millis(1100))?;
        paths.extend(self.put_until_full(&holders)?);
        for node in &holders {
            match self.plan.has(Item::PowerCut) {
                true => self.cluster.power_cut(*node, millis(100)),
                false => self.cluster.kill(*node, millis(100)),
            }
        }
        self.while_full(&holders, 8000, &mut |_| false)?;
        holders.iter().try_for_each(|node| self.check_range_of_large(*node, "full_disks"))?;
        paths.push(LARGE.to_owned());
        self.delete_while_full(&holders, &paths)?;
        holders.iter().for_each(|node| self.leave_free(*node, 1 << 40));
        self.cluster.go_on(secs(3))?;
        let resumed = self.commit_busy(&[], || Batch::new().put("busy", bytes.to_vec()))?;
        resumed.map_err(|error| found("full_disks", format!("puts do not resume: {error}")))
    }

    /// Puts objects until that fails for lack of space, and returns their paths.
    fn put_until_full(&mut self, holders: &[NodeId]) -> Result<Vec<String>, Found> {
        let mut paths = Vec::new();
        // Placement may move the shard to disks that never fill.
        for number in 1..=FREE_BYTES / 16_000 {
            let (path, began) = (format!("busy/filling-{number}"), self.now());
            let bytes = content(number, [16_000, 16_000, 400_000][self.choose(3) as usize]);
            // A put waits while the past of any shard on its disk could give way.
            let may_wait =
                self.cluster.shards().into_iter().any(|shard| self.yielding_version(shard).is_some());
            let patience = secs(if may_wait { 16 } else { 4 });
            match self.commit_busy(&[], || Batch::new().put(&path, bytes.to_vec()))? {
                Ok(()) => paths.push(path),
                Err(ChangeError::DiskFull { .. }) if self.now().since(began) < patience => {
                    self.check_gave_way(SHARD)?;
                    break;
                }
                Err(error) => return Err(found("full_disks", format!("{error}, since {began:?}"))),
            }
        }
        for node in holders {
            let disk = &self.cluster.sim.host(*node).disk;
            let folder = disk.absolute(file(SHARD, "").trim_end_matches('/').as_bytes());
            let free = disk.space(folder.expect("a holder has the shard's directory")).available;
            if free < 1 << 20 {
                return Err(found("full_disks", format!("the puts have left {free} bytes to node {node}")));
            }
        }
        Ok(paths)
    }

    fn delete_while_full(&mut self, holders: &[NodeId], paths: &[String]) -> Result<(), Found> {
        let open = |run: &mut Self| {
            Vec::from_iter(holders.iter().map(|node| run.cluster.sim.host(*node).descriptors.len()))
        };
        let (before, mut most) = (open(self), 0);
        let deleted = self.commit_busy(holders, || paths.iter().fold(Batch::new(), Batch::delete))?;
        deleted.map_err(|error| found("full_disks", format!("nothing is deleted: {error}")))?;
        let mut left = Vec::new();
        self.while_full(holders, 20_000, &mut |run| {
            most = open(run)
                .iter()
                .zip(&before)
                .fold(most, |most, (now, before)| most.max(now.saturating_sub(*before)));
            let names = |node: &NodeId| run.cluster.sim.host(*node).disk.paths(&file(SHARD, "busy"));
            left = holders.iter().flat_map(names).collect();
            left.is_empty()
        })?;
        match left.first() {
            _ if most > DESCRIPTORS_MAX => Err(found("descriptors", format!("a deletion has taken {most}"))),
            Some(name) => Err(found("full_disks", format!("{} names stay, such as {name}", left.len()))),
            None => Ok(()),
        }
    }

    fn check_range_of_large(&mut self, node: NodeId, checker: &'static str) -> Result<(), Found> {
        let wrong = |what: String| found(checker, format!("node {node} {what}"));
        let refused = || wrong(format!("does not start: {:?}", self.cluster.host(node).refused));
        let (_, handle) = self.handle(node, SHARD).ok_or_else(refused)?;
        let read =
            self.cluster.answer_of(async { handle.within(secs(15)).get(LARGE).await?.read(40..60).await })?;
        // Placement moves a shard away from a full disk.
        let has_moved = !self.cluster.holders(SHARD).contains(&node);
        if has_moved && matches!(read, Err(LocateError::Elsewhere(_))) {
            return Ok(());
        }
        match read.as_deref() == Ok(&content(0, CHUNK_BYTES + 100)[40..60]) {
            true => Ok(()),
            false => Err(wrong(format!("reads {read:?}"))),
        }
    }

    /// Commits a batch at a writer, and repeats that while its error may pass. The `full` nodes have no free block.
    fn commit_busy(
        &mut self,
        full: &[NodeId],
        batch: impl Fn() -> Batch,
    ) -> Result<Result<(), ChangeError>, Found> {
        let end = self.now().plus(secs(30));
        loop {
            let mut answer = Err(ChangeError::Stopped);
            if let Some((_, handle)) = self.handle(self.any_writer(SHARD), SHARD) {
                let mut reply = Box::pin(handle.within(secs(5)).commit(batch()));
                self.while_full(full, 20_000, &mut |_| {
                    poll_call(reply.as_mut()).map(|done| answer = done.map(drop)).is_some()
                })?;
            }
            let may_pass = |error: &ChangeError| {
                error.is_retryable()
                    || matches!(error, ChangeError::NotHolder { .. } | ChangeError::Elsewhere(_))
            };
            if !answer.as_ref().is_err_and(may_pass) || self.now() > end {
                return Ok(answer);
            }
            self.while_full(full, 200, &mut |_| false)?;
        }
    }

    /// Runs until a condition holds, while another program takes every block that becomes free on these nodes.
    fn while_full(
        &mut self,
        nodes: &[NodeId],
        most_millis: u64,
        is_done: &mut dyn FnMut(&mut Self) -> bool,
    ) -> Result<(), Found> {
        let end = self.now().plus(millis(most_millis));
        while self.now() < end && !is_done(self) {
            nodes.iter().for_each(|node| self.leave_free(*node, 0));
            self.cluster.go_on(millis(1))?;
        }
        Ok(())
    }

    /// Lets each file system of a node have so many free bytes.
    fn leave_free(&mut self, node: NodeId, bytes: u64) {
        for folder in ["/data", self.cluster.shape.root()] {
            self.leave_room(node, folder, bytes);
        }
    }

    /// Lets a folder's file system have so many free bytes. Returns false if there is no such folder.
    pub fn leave_room(&mut self, node: NodeId, folder: &str, bytes: u64) -> bool {
        let disk = &mut self.cluster.sim.host(node).disk;
        let Ok(inode) = disk.absolute(folder.as_bytes()) else { return false };
        disk.set_capacity(folder, FOREVER.0);
        let used = FOREVER.0 - disk.available(disk.meta(inode).device);
        disk.set_capacity(folder, used + bytes);
        true
    }
}
