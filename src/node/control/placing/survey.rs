//! Asks every shard whether it can do without one node's copy, and gathers the verdicts in one report.
//!
//! This node asks in the shards that it runs. For another shard it lets one of the holders ask.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use futures_util::stream::{self, StreamExt};

use crate::base::ids::{Nanos, NodeId, ShardId};
use crate::base::wire::{decode_value, encode_value};
use crate::node::control::question::ask_about_copy;
use crate::node::state::control::Control;
use crate::node::state::core_parts::CoreParts;
use crate::node::state::placement::Placement;
use crate::node::state::request::ask_shard;
use crate::shard::types::copies::{CopyReport, FileAtRisk};
use crate::shard::types::members::MemberError;
use crate::shard::types::reply::{NoAnswer, Reply};
use crate::shard::{CopyQuestion, CopyVerdict, Departure, FileList, Obstacle};
use crate::uring::{Core, sleep};

/// Number of shards that are asked at a time.
const SHARDS_AT_A_TIME: usize = 32;
/// Largest number of files in each list of a report.
const NAMED_MAX: usize = 10_000;
/// Shortest pause between two rounds.
const PAUSE: Nanos = Nanos::from_millis(100);
/// Time-out of a sign of life.
pub(super) const SIGN_TIMEOUT: Nanos = Nanos::from_secs(2);
/// Time-out of the verdict of another node, which has given a sign of life just before.
const VERDICT_TIMEOUT: Nanos = Nanos::from_secs(300);

/// Question to all shards.
pub(super) struct Survey<'a> {
    pub(crate) control: &'a Control,
    pub(crate) question: CopyQuestion,
}

/// Result for one shard.
pub(super) enum Finding {
    Verdict(CopyVerdict),
    /// The node is giving its copy up by a move, which asks the question itself.
    Moves,
}

pub(super) type Findings = BTreeMap<ShardId, Finding>;

impl Finding {
    fn is_clear(&self) -> bool {
        matches!(self, Self::Verdict(verdict) if verdict.is_clear())
    }

    /// Returns whether too few voters of the shard answer.
    pub(super) fn lacks_majority(&self) -> bool {
        matches!(self, Self::Verdict(CopyVerdict { obstacle: Some(Obstacle::NoMajority(_)), .. }))
    }
}

impl Survey<'_> {
    /// Asks until all shards are clear in the same round, or `gives_up` says so. Each round is completed.
    pub(super) async fn run(&self, gives_up: impl Fn(&Findings) -> bool) -> Result<Findings, MemberError> {
        let mut findings = Findings::new();
        loop {
            let begun = Core::current().now();
            let placement = Placement::of(
                &self.control.group.machine().borrow(),
                &self.control.group.agreed_members(),
                None,
            );
            let placement = placement.ok_or(MemberError::NotFounded)?;
            let is_whole = findings.values().all(Finding::is_clear);
            let is_due = |shard: &ShardId| is_whole || findings.get(shard).is_some_and(|one| !one.is_clear());
            let shards: Vec<ShardId> = (0..placement.shards).map(ShardId).filter(is_due).collect();
            findings.extend(self.round(&placement, shards).await);
            let is_clear = findings.values().all(Finding::is_clear);
            if self.control.is_stopping.get() {
                return Err(MemberError::Stopped);
            }
            if (is_clear && is_whole) || (!is_clear && gives_up(&findings)) {
                return Ok(findings);
            }
            if !is_clear {
                sleep(Nanos(Core::current().now().since(begun).0 / 2).max(PAUSE)).await;
            }
        }
    }

    async fn round(&self, placement: &Placement, shards: Vec<ShardId>) -> Vec<(ShardId, Finding)> {
        let own = self.control.parts.config.node;
        let is_elsewhere =
            |shard: &ShardId| !self.is_here(placement, *shard) && placement.runs(self.question.node, *shard);
        let mut living = BTreeSet::new();
        if shards.iter().any(is_elsewhere) {
            let sign = async |node: NodeId| {
                let member = placement.nodes[&node].member();
                self.control.group.answers((node, &member), SIGN_TIMEOUT).await.then_some(node)
            };
            let others = placement.nodes.keys().filter(|node| **node != own);
            living.extend(join_all(others.map(|node| sign(*node))).await.into_iter().flatten());
        }
        let living = &living;
        let asked =
            shards.into_iter().map(|shard| async move { (shard, self.find(placement, shard, living).await) });
        stream::iter(asked).buffered(SHARDS_AT_A_TIME).collect().await
    }

    /// Returns whether this node can ask in a shard.
    fn is_here(&self, placement: &Placement, shard: ShardId) -> bool {
        let parts = &self.control.parts;
        placement.runs(parts.config.node, shard) && !parts.presences.is_unopened(shard)
    }

    async fn find(&self, placement: &Placement, shard: ShardId, living: &BTreeSet<NodeId>) -> Finding {
        let parts = &self.control.parts;
        let leaving = self.question.node;
        let is_dead = self.question.departure == Departure::Dead;
        if !placement.runs(leaving, shard) {
            let deletes = placement.replica(leaving, shard).is_some() && !is_dead;
            return if deletes { Finding::Moves } else { Finding::Verdict(CopyVerdict::default()) };
        }
        if self.is_here(placement, shard) {
            let verdict = ask_here(parts, shard, self.question.clone()).await;
            return Finding::Verdict(verdict.unwrap_or_else(|_| CopyVerdict::hindered(Obstacle::NoLeader)));
        }
        let (answering, silent): (Vec<NodeId>, Vec<NodeId>) =
            placement.holders(shard).into_iter().partition(|holder| living.contains(holder));
        let has_majority = answering.len() > silent.len();
        let bytes = encode_value(&(shard, self.question.clone()));
        for holder in answering {
            let member = placement.nodes[&holder].member();
            let answer =
                ask_about_copy(&self.control.group, (holder, &member), &bytes, VERDICT_TIMEOUT).await;
            if let Some(verdict) = answer.and_then(|answer| decode_value(&answer).ok()) {
                return Finding::Verdict(verdict);
            }
        }
        let obstacle = if has_majority { Obstacle::NoLeader } else { Obstacle::NoMajority(silent) };
        Finding::Verdict(CopyVerdict::hindered(obstacle))
    }

    /// Returns the report on these findings.
    pub(crate) fn report(&self, findings: Findings) -> CopyReport {
        let mut report = CopyReport { node: self.question.node.0, exact: true, ..CopyReport::default() };
        for (shard, finding) in findings {
            let Finding::Verdict(verdict) = finding else {
                report.waits.push(format!("shard {shard}: the node has not given its copy up yet"));
                continue;
            };
            report.waits.extend(verdict.obstacle.map(|obstacle| format!("shard {shard}: {obstacle}")));
            report.more_at_risk += name(&mut report.at_risk, shard, verdict.growing, true);
            report.more_at_risk += name(&mut report.at_risk, shard, verdict.short, false);
            report.more_lost += name(&mut report.lost, shard, verdict.lost, false);
        }
        report
    }
}

/// Adds files to a list of a report. Returns the number of those that stay unnamed.
fn name(list: &mut Vec<FileAtRisk>, shard: ShardId, files: FileList, growing: bool) -> u64 {
    let before = list.len();
    let count = files.count;
    let file = |(path, good)| {
        let written = good == FileList::WRITTEN;
        FileAtRisk { shard: shard.0, path, good_copies: if written { 1 } else { good }, growing, written }
    };
    list.extend(files.named.into_iter().take(NAMED_MAX - before).map(file));
    count.saturating_sub((list.len() - before) as u64)
}

fn ask_here(parts: &CoreParts, shard: ShardId, question: CopyQuestion) -> Reply<CopyVerdict, NoAnswer> {
    let core = parts.core_of(shard.group());
    ask_shard(core, shard, async move |shard| Ok(Box::pin(shard.copies.ask_about_copy(&question)).await))
}

/// Asks in one of this node's shards for another node, and returns the bytes of the verdict.
pub(crate) async fn answer_about_copy(parts: &CoreParts, bytes: &[u8]) -> Result<Vec<u8>, String> {
    let (shard, question): (ShardId, CopyQuestion) =
        decode_value(bytes).map_err(|error| error.to_string())?;
    if shard.0 >= parts.config.shards {
        return Err(format!("there is no shard {shard}"));
    }
    let verdict = ask_here(parts, shard, question).await.map_err(|error| error.to_string())?;
    Ok(encode_value(&verdict).to_vec())
}
