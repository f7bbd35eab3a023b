//! Recoveries of one shard and of the cluster. Other events happen until the lost nodes return.
//!
//! The survivor has all that the engines were told, so every checker goes on as before. The lost nodes may take one
//! more file without it. They have to report that file when they return.

use std::collections::BTreeSet;

use ringway::admin::repair::{ShardRecoveryError, ShardRecoveryOptions};
use ringway::limits::INLINE_FILE_BYTES_MAX;
use ringway::status::{GroupId, ProblemKind};
use ringway::{ChangeOptions, Durability, LogIndex, NewSegment, NodeId, ShardId};

use crate::calls::ShortCalls;
use crate::nodes::checks::Found;
use crate::nodes::ledger::file;
use crate::nodes::markers::{Markers, make_equal};
use crate::nodes::tails::found;
use crate::nodes::workload::content;
use crate::nodes::{millis, secs};
use crate::simulator::{Fault, Rule};

use super::events::Aim;
use super::growing::logs::LOG;
use super::plan::Item;
use super::run::{FOREVER, Run};

/// Beginning of the paths that only the lost nodes have registered.
pub const THEIRS: &str = "theirs-";
/// Most recoveries of a run. Each takes as long as several other events.
const RECOVERIES_MAX: u32 = 2;

/// Recovery whose lost nodes have not all returned.
#[derive(Clone)]
pub struct Recovery {
    item: Item,
    pub lost: Vec<NodeId>,
    /// Shards that need `recover_shard`.
    shards: Vec<ShardId>,
    /// Node that has registered a file which the survivor lacks.
    theirs: Option<NodeId>,
}

fn confirmed() -> ShardRecoveryOptions {
    let mut options = ShardRecoveryOptions::default();
    options.confirmed = true;
    options
}

impl Run {
    pub fn begin_recovery(&mut self, item: Item, aim: Aim) -> Result<(), Found> {
        if self.recovery.is_some() || self.recoveries == RECOVERIES_MAX {
            return Ok(());
        }
        self.recoveries += 1;
        self.make_whole()?;
        let holders = self.cluster.holders(aim.shard);
        let survivor = holders[self.choose(holders.len() as u64) as usize];
        let is_whole = item == Item::RecoverCluster;
        let others = if is_whole { self.cluster.nodes() } else { holders };
        let others = others.into_iter().filter(|node| *node != survivor);
        // The cluster's group has to outlive the loss of a shard's majority.
        let lost: Vec<NodeId> = others.collect();
        if !is_whole && lost.len() != 2 {
            return Ok(());
        }
        let mut taken = if is_whole { self.cluster.shards() } else { vec![aim.shard] };
        taken.extend(self.cluster.shape.cut_shard().filter(|_| is_whole));
        taken.retain(|shard| self.cluster.holders(*shard).contains(&survivor));
        let logged = self.bring_level(survivor, &taken)?;
        self.tell(format_args!("{item:?} on node {survivor} without {lost:?}"));
        self.markers
            .iter_mut()
            .filter(|one| is_whole || one.shard == aim.shard)
            .for_each(Markers::expect_recovery);
        self.stop(Item::Kill, survivor, FOREVER);
        let theirs = if self.choose(2) == 0 { self.write_theirs(&lost, aim.shard)? } else { None };
        lost.iter().for_each(|node| self.stop(item, *node, FOREVER));
        self.end_where(|span| span.item != item);
        self.cluster.sim.host(survivor).rules.iter_mut().for_each(Rule::end);
        self.victim = Some(lost[self.choose(lost.len() as u64) as usize]);
        let recovery = Recovery { item, lost, shards: vec![aim.shard], theirs };
        self.recovery = Some(recovery.clone());
        if is_whole {
            // The locks of a process outlive it for a moment.
            self.cluster.sim.run_for(millis(10));
            // Only the report has the shards that wait: one may have moved away since the survivor was chosen.
            let shards = self.cluster.recover(survivor, &[])?.waiting;
            self.recovery = Some(Recovery { shards, ..recovery });
            self.check_landed(survivor, &logged)?;
        }
        self.until_started()?;
        if !is_whole {
            let engine = self.cluster.host(survivor).engine().expect("it has started");
            self.keep(Some(item), engine.admin().recover_shard(aim.shard, confirmed(), secs(10)));
        }
        self.rests_until = self.now();
        self.abandoned.clear();
        Ok(())
    }

    /// Stops the engines, and waits until the survivor has every entry of these shards. The small files of the last
    /// entries may be in its log only. Returns these files.
    fn bring_level(&mut self, survivor: NodeId, shards: &[ShardId]) -> Result<Vec<(ShardId, String)>, Found> {
        self.rests_until = FOREVER;
        self.paths().into_iter().chain([LOG]).for_each(|path| self.abandon(path, FOREVER));
        self.deletes = false;
        self.until_idle()?;
        self.make_whole()?;
        if self.markers.is_some() {
            make_equal(self)?;
        }
        let (shard, mut logged) = (shards[0], Vec::new());
        let writer = self.any_writer(shard);
        if self.plan.has(Item::SmallFiles) && writer != survivor {
            self.cluster
                .sim
                .fault(survivor, Rule::new(Fault::Slow(secs(60))).path("staging").times(u64::MAX));
            logged.extend(
                self.put(writer, shard, "logged-", INLINE_FILE_BYTES_MAX as usize)?.map(|path| (shard, path)),
            );
        }
        let mut before = Vec::new();
        let cluster_log = self.cluster.state().map_or(LogIndex(0), |state| state.borrow().applied());
        self.soon(|run| {
            let ends = |run: &Self, shard: ShardId| {
                let views = run
                    .cluster
                    .holders(shard)
                    .into_iter()
                    .filter_map(|node| run.cluster.view(node, shard.group()));
                views.flat_map(|view| [view.last, view.committed]).collect::<BTreeSet<_>>()
            };
            run.work(millis(200))?;
            let now: Vec<_> = shards.iter().map(|shard| ends(run, *shard)).collect();
            let knows = run
                .cluster
                .view(survivor, GroupId::CLUSTER)
                .is_some_and(|view| view.committed >= cluster_log);
            let is_level = knows && now.iter().all(|ends| ends.len() == 1) && now == before;
            before = now;
            Ok((!is_level).then(|| found("converges", format!("the idle logs end at {before:?}"))))
        })?;
        let ends = shards.iter().zip(before).flat_map(|(shard, ends)| Some((shard.group(), *ends.first()?)));
        self.cluster.checks.borrow_mut().taken.extend(ends);
        self.deletes = true;
        Ok(logged)
    }

    /// Registers a new file. Returns its path if that has succeeded within a moment.
    fn put(
        &mut self,
        node: NodeId,
        shard: ShardId,
        name: &str,
        bytes: usize,
    ) -> Result<Option<String>, Found> {
        let Some((_, handle)) = self.handle(node, shard).filter(|_| !self.has_cuts(shard)) else {
            return Ok(None);
        };
        let (number, _) = self.cluster.drawn_content();
        let path = format!("{name}{number}");
        self.cluster.seal_bytes(node, shard, path.clone(), &content(number, bytes), false);
        let options = ChangeOptions { durability: Durability::Committed, timeout: secs(2) };
        Ok(self.answer(handle.register(NewSegment::at(&path), options))?.ok().map(|_| path))
    }

    fn write_theirs(&mut self, lost: &[NodeId], shard: ShardId) -> Result<Option<NodeId>, Found> {
        let node = self.any_writer(shard);
        Ok(if lost.contains(&node) { self.put(node, shard, THEIRS, 20_000)?.map(|_| node) } else { None })
    }

    /// Checks that a recovery has written the files of the log that it has set aside.
    fn check_landed(&self, node: NodeId, logged: &[(ShardId, String)]) -> Result<(), Found> {
        let disk = &self.cluster.sim.host(node).disk;
        match logged.iter().find(|(shard, path)| disk.file(&file(*shard, path)).is_none()) {
            Some(file) => Err(found("last_copy", format!("node {node} has dropped {file:?} with its log"))),
            None => Ok(()),
        }
    }

    /// Forgets the terms of the lost nodes, whose logs begin anew.
    pub fn step_recovery(&mut self) {
        let nodes = self.cluster.nodes().into_iter().filter(|_| self.recovery.is_some());
        nodes.for_each(|node| self.cluster.checks.borrow_mut().leaders.emptied(node));
    }

    /// Completes the recovery as the manual says, and lets the lost nodes return.
    pub fn end_recovery(&mut self) -> Result<(), Found> {
        let Some(Recovery { item, lost, shards, theirs }) = self.recovery.clone() else { return Ok(()) };
        let theirs = theirs.filter(|node| self.victim != Some(*node));
        self.until_started()?;
        if item == Item::RecoverShard {
            self.recover_shard(shards[0])?;
            self.return_apart(&lost, shards[0])?;
            let reports = |run: &Self| {
                run.problems()
                    .iter()
                    .any(|(node, one)| Some(*node) == theirs && one.kind == ProblemKind::FilesOnlyHere)
            };
            self.soon(|run| {
                Ok(theirs
                    .filter(|_| !reports(run))
                    .map(|node| found("recovered", format!("node {node} hides its file"))))
            })?;
        } else {
            for node in lost {
                if !self.rejoin(node)? && theirs == Some(node) {
                    return Err(found(
                        "recovered",
                        format!("node {node} has joined unasked, with a file of its own"),
                    ));
                }
            }
            self.lasts(item, NodeId(0), FOREVER);
            shards.into_iter().try_for_each(|shard| self.recover_shard(shard))?;
            self.end_where(|span| span.item == item);
        }
        self.end_where(|_| true);
        self.make_voters_whole()?;
        self.recovery = None;
        Ok(())
    }

    /// Starts the old holders of a shard, which meet each other before they meet the cluster. They may take no write.
    fn return_apart(&mut self, lost: &[NodeId], shard: ShardId) -> Result<(), Found> {
        let rest: Vec<NodeId> =
            self.cluster.nodes().into_iter().filter(|node| !lost.contains(node)).collect();
        self.end_where(|span| span.item.is_recovery());
        if self.choose(2) == 0 {
            self.cluster.sim.partition(lost, &rest);
            self.work(secs(2))?;
            let written = self.put(lost[0], shard, THEIRS, 20_000)?;
            self.cluster.sim.heal();
            if let Some(path) = written {
                return Err(found(
                    "recovered",
                    format!("the old holders of shard {shard} have registered {path}"),
                ));
            }
        }
        self.until_started()
    }

    fn recover_shard(&mut self, shard: ShardId) -> Result<(), Found> {
        self.lasts(Item::RecoverShard, NodeId(0), FOREVER);
        self.insist("a shard is recovered", |engine| {
            let (reply, engine) =
                (engine.admin().recover_shard(shard, confirmed(), secs(15)), engine.clone());
            async move {
                let mut answer = reply.await.map(drop);
                // Each writer may have left last bytes of its own. The loss of an acknowledged one fails the run.
                if matches!(answer, Err(ShardRecoveryError::FurtherAppends(_))) {
                    let mut options = confirmed();
                    options.accept_loss = true;
                    answer = engine.admin().recover_shard(shard, options, secs(15)).await.map(drop);
                }
                if matches!(answer, Err(ShardRecoveryError::HasMajority(_))) { Ok(()) } else { answer }
            }
        })?;
        self.end_where(|span| (span.item, span.node) == (Item::RecoverShard, NodeId(0)));
        Ok(())
    }

    /// Starts a node of the old cluster, and waits until it has joined. Returns whether it needed the operator's word.
    fn rejoin(&mut self, node: NodeId) -> Result<bool, Found> {
        let mut was_refused = false;
        self.end_where(|span| span.node == node);
        self.soon(|run| {
            let refusal = run.cluster.host_mut(node).refused.take();
            if refusal.is_some_and(|why| why.contains("the cluster was recovered without this node")) {
                run.tell(format_args!("node {node} joins on the operator's word"));
                was_refused = true;
                run.cluster.recover(node, &[])?;
            }
            let newest =
                run.cluster.nodes().into_iter().filter_map(|one| run.cluster.view(one, GroupId::CLUSTER));
            let leap = newest.map(|view| view.committed.0 >> 32).max();
            let own = run.cluster.view(node, GroupId::CLUSTER).map(|view| view.committed.0 >> 32);
            if run.orders.away == Some(node) && run.calls.is_empty() {
                run.command(Item::Join, run.aim())?;
            }
            Ok((own != leap).then(|| found("recovered", format!("node {node} does not join"))))
        })?;
        Ok(was_refused)
    }
}
