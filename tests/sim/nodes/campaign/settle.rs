//! Makes the cluster whole after its faults, and checks the end of a run.

use ringway::raft::GroupRole;
use ringway::status::{GroupId, PlacedShard, Problem, ProblemKind};
use ringway::{Change, ChangeOptions, Nanos, NodeId, ShardId};

use crate::nodes::checks::{BUCKET_RECORD, Found};
use crate::nodes::leases::check_epochs;
use crate::nodes::markers::finish;
use crate::nodes::tails::found;
use crate::nodes::{millis, secs};

use super::bucket_clients::KEYS;
use super::plan::Item;
use super::progress::WRITES_WITHIN;
use super::run::Run;

/// Faults during which the trash may fail. The node reports that for a while afterwards.
const DISK_FAULTS: [Item; 3] = [Item::DiskFull, Item::FailingDisk, Item::Unopened];

impl Run {
    /// Ends all troubles and orders. Waits until all nodes vote, and each holder has each growing file.
    pub fn make_whole(&mut self) -> Result<(), Found> {
        self.calm()?;
        self.make_voters_whole()?;
        if self.victim.is_some_and(|node| self.without_records.contains(&node)) && self.has_empty_file() {
            self.work(secs(5))?;
        }
        self.victim = None;
        Ok(())
    }

    pub fn make_voters_whole(&mut self) -> Result<(), Found> {
        self.withdraw_orders()?;
        // A copy is complete a moment before its node counts on it.
        for pause in [300, 300] {
            self.soon(|run| match run.changing_voters()? {
                None => run.lacking_copy(),
                changing => Ok(changing),
            })?;
            self.work(millis(pause))?;
        }
        Ok(())
    }

    /// Ends the run.
    pub fn settle(&mut self) -> Result<(), Found> {
        self.tell(format_args!("the last trouble ends"));
        self.rests_until = Nanos(0);
        self.make_whole()?;
        for shard in self.cluster.shards() {
            self.probe(shard, self.now().plus(WRITES_WITHIN))?;
            self.probe_objects(shard)?;
        }
        self.until_idle()?;
        self.settle_growing()?;
        let calls = self.check_registers()?;
        self.check_objects()?;
        self.check_queued()?;
        self.check_buckets()?;
        self.check_keys()?;
        check_epochs(&self.cluster)?;
        self.tell(format_args!(
            "{calls} calls are linearizable, {} deletions were checked",
            self.copies.checked
        ));
        let sealers = self.sealers();
        self.cluster.shards().into_iter().try_for_each(|shard| self.delete_lost(shard))?;
        self.cluster.shards().into_iter().try_for_each(|shard| self.discard_lost_versions(shard))?;
        self.let_versions_age()?;
        self.soon(|run| Ok(run.cluster.shards().into_iter().find_map(|shard| run.missing_file(shard))))?;
        self.check_drafts()?;
        self.remove_unregistered();
        self.remove_deleted(&sealers);
        self.restore_rotten();
        self.cluster.mend()?;
        self.cluster.compare()?;
        self.check_forgotten()?;
        self.read_objects()?;
        if self.markers.is_some() {
            finish(self)?;
        }
        self.soon(|run| {
            Ok(run
                .problems()
                .iter()
                .find(|(node, problem)| !run.may_stay(node, problem))
                .map(|one| found("problems", format!("{one:?}"))))
        })?;
        if self.plan.has(Item::Store) { self.play_busy_store() } else { Ok(()) }
    }

    /// Deletes the files that faults may have taken.
    fn delete_lost(&mut self, shard: ShardId) -> Result<(), Found> {
        self.excuse_rotten(shard);
        self.soon(|run| {
            let mut lost = run.copies.excused_paths(shard);
            let Some(first) = lost.first().cloned() else { return Ok(None) };
            // A bucket is deleted only with its keys.
            if lost.iter().any(|path| path == BUCKET_RECORD) {
                lost.retain(|path| !KEYS.contains(&path.as_str()));
                lost.extend(KEYS.map(str::to_owned));
            }
            let changes = lost.into_iter().map(|path| Change::delete(path, "lost"));
            let call = run
                .handle(run.any_writer(shard), shard)
                .map(|(_, one)| one.batch(changes, ChangeOptions::default().within(secs(2))));
            let answer = call.map(|call| run.answer(call)).transpose()?;
            Ok(Some(found("takes_writes", format!("{first} of shard {shard} is not deleted: {answer:?}"))))
        })
    }

    /// Finds a holder that lacks a file, although faults have left a good copy.
    fn missing_file(&self, id: ShardId) -> Option<Found> {
        self.cluster.holders(id).into_iter().find_map(|node| {
            let shard = self.cluster.shard(node, id)?;
            let machine = shard.group().machine();
            let entry = machine
                .borrow()
                .entries(None)
                .find(|entry| !shard.store().is_held(entry.id, entry.root))?
                .clone();
            Some(found("copies", format!("node {node} lacks {} of shard {id}", entry.path().as_str())))
        })
    }

    /// Returns whether a node has returned from a recovery with segments, and has not got the shard again. Such a node
    /// keeps its files for the operator, and says so.
    pub fn keeps_own_files(&self, node: NodeId, shard: ShardId) -> bool {
        let says = |one: &Problem| one.shard == Some(shard.0) && one.message.contains("files of its own");
        self.recoveries > 0
            && self.cluster.host(node).engine().is_some_and(|engine| engine.problems().iter().any(says))
    }

    /// Returns whether a problem waits for an operator, after what has happened in this run.
    fn may_stay(&self, node: &NodeId, problem: &Problem) -> bool {
        let is_copy = problem.path.as_ref().is_some_and(|path| path.rsplit('.').next() == Some("data"));
        (problem.kind == ProblemKind::AppendsSetAside && is_copy && self.without_records.contains(node))
            || ([ProblemKind::FilesOnlyHere, ProblemKind::AppendsSetAside].contains(&problem.kind)
                && self.recoveries > 0)
            || (problem.kind == ProblemKind::ClockDiffers && self.cluster.sim.host(*node).wall != 0)
            || (problem.kind == ProblemKind::ChangeDropped && self.plan.has(Item::Queue))
            // This notice shows for ten minutes, which is longer than a run.
            || (problem.kind == ProblemKind::PastShortened && self.plan.has(Item::DiskFull))
            || (problem.kind == ProblemKind::TrashFailing
                && DISK_FAULTS.iter().any(|item| self.plan.has(*item)))
            || self.markers.as_ref().is_some_and(|markers| markers.may_stay(&self.cluster, *node, problem))
            || problem.shard.is_some_and(|shard| self.keeps_own_files(*node, ShardId(shard)))
    }

    fn changing_voters(&mut self) -> Result<Option<Found>, Found> {
        let unsettled = |what: String| Ok(Some(found("voters", what)));
        self.accept_emptied();
        if self.is_placed() {
            let report = self.insist("placement is reported", |engine| engine.admin().placement())?;
            let is_moving = |placed: &&PlacedShard| {
                placed.waits_for.is_some() || placed.replicas.iter().any(|replica| replica.state != "present")
            };
            if let Some(placed) = report.shards.iter().find(is_moving) {
                return unsettled(format!("{placed:?}"));
            }
        }
        for group in self.cluster.groups() {
            let voters =
                group.shard().map_or_else(|| self.cluster.nodes(), |shard| self.cluster.holders(shard));
            let copies =
                Some(self.orders.copies as usize).filter(|copies| *copies > 0 && group != GroupId::CLUSTER);
            if voters.len() != copies.unwrap_or(self.cluster.hosts.len()) {
                return unsettled(format!("{voters:?} hold {group}"));
            }
            for node in &voters {
                let view = self.cluster.view(*node, group);
                let is_whole = view.as_ref().is_some_and(|view| {
                    view.role != GroupRole::Learner && view.sets.len() == 1 && view.sets[0].iter().eq(&voters)
                });
                let shard = group.shard().and_then(|shard| self.cluster.shard(*node, shard));
                let file = shard.and_then(|shard| {
                    let (machine, voters) = (shard.group().machine(), shard.group().voters());
                    machine
                        .borrow()
                        .all_growing()
                        .find(|file| !file.voters.iter().copied().eq(voters.clone()))
                        .cloned()
                });
                if !is_whole || file.is_some() {
                    return unsettled(format!("node {node} has {view:?} in {group}, and {file:?}"));
                }
            }
        }
        Ok(None)
    }
}
