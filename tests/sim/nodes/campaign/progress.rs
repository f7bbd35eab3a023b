//! Checks the shards after the last fault, while some troubles stay.
//!
//! A shard with a majority takes a write soon, the write reaches its holders, and the shard gets its copies again. A
//! shard that takes no write, and a file that does not come, is a problem that a node reports.

use std::collections::BTreeSet;

use ringway::cluster::ReplicaState;
use ringway::status::{GroupId, ProblemKind};
use ringway::{ChangeOptions, Nanos, NewSegment, NodeId, ShardId};

use crate::calls::ShortCalls;
use crate::nodes::checks::Found;
use crate::nodes::markers::confirm;
use crate::nodes::tails::found;
use crate::nodes::{millis, secs};

use super::events::Aim;
use super::faults::Span;
use super::growing::SHARD;
use super::growing::logs::LOG;
use super::plan::{Item, TROUBLES};
use super::run::{FOREVER, Run};

/// Longest time from the last fault to a write.
pub const WRITES_WITHIN: Nanos = secs(12);
/// Longest time in which a write reaches a holder that has caught up.
const LANDS_WITHIN: Nanos = secs(3);
/// Problems that explain why a shard takes no write.
const REASONS: [ProblemKind; 8] = [
    ProblemKind::NotFounded,
    ProblemKind::NotAMember,
    ProblemKind::NoLeader,
    ProblemKind::NoMajority,
    ProblemKind::LeaseVacant,
    ProblemKind::PlacementUnconfirmed,
    ProblemKind::ShardUnopened,
    ProblemKind::BeingRemoved,
];

impl Run {
    pub fn check_progress(&mut self) -> Result<(), Found> {
        self.deletes = false;
        self.paths().into_iter().chain([LOG]).for_each(|path| self.abandon(path, FOREVER));
        self.calm()?;
        self.tell(format_args!("the last fault has ended"));
        for item in TROUBLES.iter().rev().filter(|item| self.plan.has(**item)).copied().collect::<Vec<_>>() {
            self.strike(item, self.aim(), FOREVER);
            self.work(millis(100))?;
        }
        let is_pinned = |span: &&Span| span.item == Item::ReaderPin && self.plan.has(Item::Drain);
        if let Some(node) = self.spans.iter().find(is_pinned).map(|span| span.node) {
            self.command(Item::Drain, Aim { node, ..self.aim() })?;
        }
        self.until_started()?;
        let end = self.now().plus(WRITES_WITHIN);
        let mut writable = Vec::new();
        for shard in self.cluster.shards() {
            writable.extend(self.probe(shard, end.max(self.now().plus(secs(3))))?.map(|path| (shard, path)));
        }
        for (shard, path) in &writable {
            self.soon(|run| {
                Ok(run
                    .lacks(*shard, path)
                    .or_else(|| run.short_of_copies(*shard))
                    .or_else(|| run.unnamed_file(*shard)))
            })?;
            self.probe_objects(*shard)?;
        }
        if let Some(shard) = self.cluster.shape.cut_shard() {
            confirm(self, |run| run.is_writable(shard))?;
        }
        if self.plan.has(Item::Blocked) {
            // The pauses between the attempts at a blocked file are long by now.
            self.work(secs(8))?;
            for (shard, _) in writable {
                let Some(path) = self.probe(shard, self.now().plus(WRITES_WITHIN))? else { continue };
                self.within(LANDS_WITHIN, |run| Ok(run.lacks(shard, &path)))?;
            }
        }
        Ok(())
    }

    /// Writes to a shard until that succeeds, or a problem explains why it cannot. Returns the path that was written.
    pub fn probe(&mut self, shard: ShardId, end: Nanos) -> Result<Option<String>, Found> {
        let (mut written, mut refusal, mut is_due) = (None, None, true);
        self.soon(|run| {
            is_due &= run.is_writable(shard);
            let node = run.any_writer(shard);
            if let Some((_, handle)) = run.handle(node, shard) {
                let path = run.seal_new(node, shard, "probe-");
                let answer = run.answer(
                    handle.register(NewSegment::at(&path), ChangeOptions::default().within(secs(1))),
                )?;
                (written, refusal) =
                    (answer.is_ok().then_some(path), answer.err().map(|error| (node, error)));
            }
            let what = format!("shard {shard} takes no write: {refusal:?}");
            if written.is_none() && is_due && run.now() > end {
                return run
                    .within(Nanos(0), |_| Ok(Some(found("takes_writes", what.clone()))))
                    .map(|()| None);
            }
            let explains =
                |kind, of: Option<u32>| REASONS.contains(&kind) && of.is_none_or(|of| of == shard.0);
            let is_explained = !is_due && run.problems().iter().any(|(_, one)| explains(one.kind, one.shard));
            Ok((written.is_none() && !is_explained).then(|| found("problems", what)))
        })?;
        Ok(written)
    }

    /// Returns whether a node runs with all its data, and is to stay.
    fn is_able(&self, node: NodeId) -> bool {
        self.cluster.host(node).engine().is_some() && ![self.victim, self.orders.away].contains(&Some(node))
    }

    /// Returns the able nodes that run a group, if they are a majority of each set of voters that any node knows last.
    fn majority(&self, group: GroupId) -> Option<BTreeSet<NodeId>> {
        let views: Vec<_> = self
            .cluster
            .nodes()
            .into_iter()
            .filter_map(|node| Some((node, self.cluster.view(node, group)?)))
            .collect();
        let able: BTreeSet<NodeId> =
            views.iter().map(|(node, _)| *node).filter(|node| self.is_able(*node)).collect();
        let (_, newest) = views.iter().max_by_key(|(_, view)| (view.term, view.last))?;
        let has_all =
            !newest.sets.is_empty() && newest.sets.iter().all(|set| (set & &able).len() * 2 > set.len());
        has_all.then(|| newest.sets.iter().fold(able, |able, set| set & &able))
    }

    pub fn is_writable(&self, shard: ShardId) -> bool {
        let may_write =
            |node: &NodeId| !self.orders.drained.contains(node) && self.cluster.holders(shard).contains(node);
        self.majority(GroupId::CLUSTER).is_some()
            && self.majority(shard.group()).is_some_and(|able| able.iter().any(may_write))
    }

    /// Finds an able voter that lacks a file.
    fn lacks(&self, id: ShardId, path: &str) -> Option<Found> {
        let lacks = |node: &NodeId| {
            let Some(shard) = self.cluster.shard(*node, id) else { return false };
            let machine = shard.group().machine();
            machine.borrow().by_path(path).is_none_or(|entry| !shard.store().is_held(entry.id, entry.root))
        };
        let node = self.majority(id.group())?.into_iter().find(lacks)?;
        Some(found("lands", format!("node {node} lacks {path} of shard {id}")))
    }

    /// Finds a shard without trouble of its own that has too few living copies, or one that a node does not delete.
    fn short_of_copies(&self, shard: ShardId) -> Option<Found> {
        // A growing file that counts on one copy moves only while all of its voters answer.
        let needs_all = shard == SHARD && self.plan.has(Item::Growing) && self.plan.files.contains(&Some(1));
        // An unconfirmed cut takes the writer's copy. A voter that is down may then be the only one with some appends.
        let waits_for_voter = shard == SHARD
            && self.unconfirmed_cuts > 0
            && self.cluster.nodes().into_iter().any(|node| !self.is_able(node))
            && self.problems().iter().any(|(_, one)| one.kind == ProblemKind::GrowingFileBehind);
        let is_troubled =
            needs_all || waits_for_voter || self.spans.iter().any(|span| span.shard == Some(shard));
        let state = self.cluster.state().filter(|_| !is_troubled && self.is_writable(shard))?;
        let state = state.borrow();
        let (copies, nodes) = (state.placements().rules().0.copies as usize, self.cluster.nodes());
        let with =
            |copy| nodes.iter().filter(|node| state.copy(**node, shard) == Some(copy)).collect::<Vec<_>>();
        let runs = |node: &&NodeId| self.cluster.host(**node).engine().is_some();
        let eligible =
            nodes.iter().filter(|node| self.is_able(**node) && !self.orders.drained.contains(node)).count();
        // A node that does not answer may have every file, so no copy goes then.
        let is_vacated = |node: &NodeId| {
            let (plan, _) = state.duties().plan(*node);
            plan.is_drained
                && plan.priority == 0
                && (1..=eligible).contains(&copies)
                && state.copy(*node, shard).is_some()
        };
        let mut spare =
            with(ReplicaState::Deleting).into_iter().chain(nodes.iter().filter(|node| is_vacated(node)));
        let stays = nodes.iter().all(|node| runs(&node)) && spare.any(|node| self.is_able(*node));
        let is_short = with(ReplicaState::Present).into_iter().filter(runs).count() < copies.min(eligible);
        (is_short || stays).then(|| {
            found("copies", format!("shard {shard} stays at {:?}", state.placements().shards().get(&shard)))
        })
    }

    /// Finds a file that an able voter lacks and does not report.
    fn unnamed_file(&self, id: ShardId) -> Option<Found> {
        let problems = self.problems();
        self.majority(id.group())?.into_iter().find_map(|node| {
            let is_named = |path: &str| {
                let mut own =
                    problems.iter().filter(|(of, one)| *of == node && one.shard.is_none_or(|of| of == id.0));
                own.any(|(_, one)| {
                    one.path
                        .as_deref()
                        .map_or(one.count > 1 && one.kind.name().starts_with("file_"), |named| named == path)
                })
            };
            let shard = self.cluster.shard(node, id)?;
            let machine = shard.group().machine();
            let state = machine.borrow();
            let mut missing =
                state.entries(None).filter(|entry| !shard.store().is_held(entry.id, entry.root));
            // A node reports the versions that it lacks together.
            let tells_versions =
                problems.iter().any(|(of, one)| *of == node && one.kind == ProblemKind::VersionMissing);
            let entry = missing.find(|entry| {
                if entry.kept().is_some() { !tells_versions } else { !is_named(entry.path().as_str()) }
            })?;
            Some(found(
                "problems",
                format!("node {node} lacks {} of shard {id} in silence", entry.path().as_str()),
            ))
        })
    }
}
