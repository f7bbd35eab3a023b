//! Gathers the evidence for the question whether a node's copy may go, and judges every file by it.
//!
//! The order matters. The leaving node first confirms that it commits no more changes. Then the leader names its commit
//! index, and then the holders answer for that index. Each answer is therefore newer than the node's last change.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;

use super::holdings::{HoldingAnswer, HoldingQuestion, ROUND_TRIP};
use super::question::{CopyQuestion, CopyVerdict, Departure, FileList, Obstacle};
use super::state::Copies;
use crate::base::broken::{self, Broken};
use crate::base::ids::{LogIndex, Nanos, NodeId};
use crate::base::limits::PAGE_ENTRIES_MAX;
use crate::raft::{Member, MemberState};
use crate::state::cluster::{Evidence, Fate, Holding, HoldingBuilder, Witness};
use crate::state::manifest::Entry;
use crate::uring::{Core, yield_now};

/// Time without a question after which the next one begins anew. That only makes the question stricter.
const FORGOTTEN: Nanos = Nanos::from_secs(60);

type Answers = BTreeMap<NodeId, HoldingAnswer>;

impl Copies {
    /// Asks whether a node's copy may go. Any member of the shard's group may ask.
    pub(crate) async fn ask_about_copy(&self, question: &CopyQuestion) -> CopyVerdict {
        let mut obstacle = self.still_changes(question).await;
        let committed = self.replica.group().read_barrier(ROUND_TRIP).await.ok();
        obstacle = committed.map_or(Some(Obstacle::NoLeader), |_| obstacle);
        let index = committed.unwrap_or_else(|| self.replication.watermarks().applied);
        let due = match question.departure {
            Departure::Leave | Departure::Move => self.due_for(question.node, index, obstacle.is_none()),
            Departure::Dead | Departure::Drain => LogIndex(0),
        };
        let mut members = self.replica.group().members();
        let voters = members.iter().filter(|member| member.voter && stays(question, member.node)).count();
        let is_member = members.iter().any(|member| member.node == question.node);
        members.retain(|member| question.departure != Departure::Dead || member.node != question.node);
        // A look at the disks is dear, so it only confirms a verdict that would let the copy go.
        let mut looks = question.accepts_loss;
        loop {
            let answers = self.gather(question, &members, index, looks).await;
            members.retain(|member| answers.contains_key(&member.node));
            let is_silent = is_member && !answers.contains_key(&question.node);
            let must_answer = matches!(question.departure, Departure::Leave | Departure::Drain);
            let obstacle = self.lacks_majority(question, &answers).or_else(|| obstacle.clone());
            let obstacle = obstacle.or_else(|| (must_answer && is_silent).then_some(Obstacle::Silent));
            let verifying = answers.iter().filter(|(_, answer)| answer.is_verifying()).map(|(node, _)| *node);
            let verifying = Some(Vec::from_iter(verifying)).filter(|nodes| !nodes.is_empty());
            let obstacle = obstacle.or(verifying.map(Obstacle::Verifying));
            let mut verdict = CopyVerdict { index, obstacle, ..CopyVerdict::default() };
            self.judge_growing(question, &answers, &mut verdict).await;
            let mut evidence = evidence(question, &members, answers, due);
            let mut fate = |entry: &Entry| {
                // The node's own files are always due. It may have added some after a removal was cancelled.
                let is_own = entry.origin == question.node;
                // An object was acknowledged on a majority, and a rename gives old bytes a late id.
                let is_promised = entry.is_object() && !evidence.is_on_majority(entry.id, voters);
                evidence.due = if due > LogIndex(0) && (is_own || is_promised) { index } else { due };
                evidence.fate(entry.id)
            };
            let mut judge = |entry: &Entry| match fate(entry) {
                Fate::Safe => {}
                Fate::Short { good } => verdict.short.add(entry.path().as_str(), good),
                Fate::Lost => verdict.lost.add(entry.path().as_str(), 0),
            };
            self.replica.each_entry(index, &mut judge).await;
            if looks || !verdict.is_clear() {
                return verdict;
            }
            looks = true;
        }
    }

    /// Asks whether this node may delete its files, after it has left the shard's group. Its manifest is outdated then,
    /// so each holder asks the leader for the commit index, and the files are those of the inventory.
    pub(crate) async fn ask_before_deleting(&self, holders: &BTreeMap<NodeId, Member>) -> CopyVerdict {
        if self.health.is_checking() || self.replication.is_deriving() {
            return CopyVerdict::hindered(Obstacle::Silent);
        }
        let mut listed = BTreeSet::new();
        let mut verdict = match self.judge_stored(holders, false, &mut listed).await {
            clear if clear.is_clear() => self.judge_stored(holders, true, &mut listed).await,
            verdict => verdict,
        };
        if verdict.obstacle.is_none() {
            let mut only_here = self.tails.only_here(&holders.keys().copied().collect()).await;
            // A file that the holders no longer list was sealed or removed after this node had left the group.
            only_here.retain(|path| !self.tails.has_listed_copy(path) || listed.contains(path));
            only_here.iter().for_each(|path| verdict.growing.add(path, 0));
        }
        verdict
    }

    /// Judges the segments of the inventory. `listed` gets the growing files of the holders' manifests.
    async fn judge_stored(
        &self,
        holders: &BTreeMap<NodeId, Member>,
        looks: bool,
        listed: &mut BTreeSet<String>,
    ) -> CopyVerdict {
        let question = HoldingQuestion { index: None, looks, remaining: Vec::new() };
        let asked = holders.iter().map(|(node, member)| self.holding_of(*node, member, &question));
        let answers = join_all(asked).await;
        let silent = holders.keys().zip(&answers).filter(|(_, answer)| answer.is_none());
        let silent: Vec<NodeId> = silent.map(|(node, _)| *node).collect();
        if silent.len() * 2 >= holders.len() {
            return CopyVerdict::hindered(Obstacle::NoMajority(silent));
        }
        *listed = answers.iter().flatten().flat_map(|answer| answer.growing.iter().cloned()).collect();
        let witness = |answer: HoldingAnswer| Witness { is_awaited: true, holding: answer.holding };
        let evidence = Evidence {
            leaving: HoldingBuilder::default().finish(LogIndex(0)),
            staying: answers.into_iter().flatten().map(witness).collect(),
            due: LogIndex(u64::MAX),
        };
        let mut verdict = CopyVerdict::default();
        for (count, held) in self.replica.store.inventory.held_after(None).enumerate() {
            // The file of a renamed segment stands for the objects that have not landed from it yet.
            if let Some(id) = self.replication.object_awaiting(held.root)
                && let Fate::Short { good } = evidence.fate(id)
                && let Some(entry) = self.replica.manifest().entry(&id)
            {
                verdict.short.add(entry.path().as_str(), good);
            }
            // A deleted segment may stay for readers. Between two files that a holder lacks, it seems lacked too.
            if let Fate::Short { good } = evidence.fate(held.id)
                && !self.replica.manifest().has_removed(&held.id)
                && let Some(record) = self.replica.store.record(held.id)
            {
                verdict.short.add(record.path.as_str(), good);
            }
            if (count + 1) % PAGE_ENTRIES_MAX == 0 {
                yield_now().await;
            }
        }
        verdict
    }

    /// Returns an obstacle if the leaving node may still commit a change.
    async fn still_changes(&self, question: &CopyQuestion) -> Option<Obstacle> {
        matches!(question.departure, Departure::Leave | Departure::Move).then_some(())?;
        let leaving =
            self.replica.group().members().into_iter().find(|member| member.node == question.node)?;
        let without_files = HoldingQuestion { index: Some(LogIndex(0)), ..HoldingQuestion::default() };
        match self.holding_of(leaving.node, &leaving.member, &without_files).await {
            Some(answer) => answer.may_change.then_some(Obstacle::Busy),
            None => (question.departure == Departure::Leave).then_some(Obstacle::Silent),
        }
    }

    /// Returns the index up to which every voter has to have the node's files: the commit index at the first question
    /// after the node had stopped taking changes.
    fn due_for(&self, node: NodeId, index: LogIndex, has_stopped: bool) -> LogIndex {
        let mut all = self.due.borrow_mut();
        let now = Core::current().now();
        all.retain(|other, (_, asked)| now.since(*asked) < FORGOTTEN && (has_stopped || *other != node));
        let due = all.get(&node).map_or(index, |(due, _)| *due);
        all.extend(has_stopped.then_some((node, (due, now))));
        due
    }

    async fn gather(
        &self,
        question: &CopyQuestion,
        members: &[MemberState],
        index: LogIndex,
        looks: bool,
    ) -> Answers {
        let remaining = members.iter().map(|member| member.node).filter(|node| stays(question, *node));
        // An empty list would not ask for the growing files, although the node then has their only copies.
        let remaining: Vec<NodeId> = remaining.chain([question.node]).collect();
        // A copy that goes for good may be the only one without bit rot.
        let is_for_good = matches!(question.departure, Departure::Leave | Departure::Move);
        let verifies = looks && is_for_good && !question.accepts_loss && !broken::is(Broken::RotCounted);
        let ask = async |member: &MemberState| {
            let remaining = match member.node {
                node if node == question.node => remaining.clone(),
                node if verifies && stays(question, node) => HoldingQuestion::verifying(node, question.node),
                _ => Vec::new(),
            };
            let asked = HoldingQuestion { index: Some(index), looks, remaining };
            Some((member.node, self.holding_of(member.node, &member.member, &asked).await?))
        };
        join_all(members.iter().map(&ask)).await.into_iter().flatten().collect()
    }

    /// Returns an obstacle unless the voters that stay and answer are a majority. A dead voter counts against them,
    /// because the group needs a majority of its present voters to remove it. So does a silent voter that is about to
    /// go as well, because it may be the last to do so.
    fn lacks_majority(&self, question: &CopyQuestion, answers: &Answers) -> Option<Obstacle> {
        (question.departure != Departure::Drain).then_some(())?;
        self.replica.group().voter_sets().into_iter().find_map(|mut voters| {
            if question.departure != Departure::Dead {
                let is_silent = |node: &NodeId| *node != question.node && !answers.contains_key(node);
                voters.retain(|node| stays(question, *node) || is_silent(node));
            }
            let silent: Vec<NodeId> =
                voters.iter().copied().filter(|node| !answers.contains_key(node)).collect();
            (silent.len() * 2 >= voters.len()).then_some(Obstacle::NoMajority(silent))
        })
    }

    /// Adds the growing files that only the leaving node has, and those for which the change of the voters would wait.
    async fn judge_growing(&self, question: &CopyQuestion, answers: &Answers, verdict: &mut CopyVerdict) {
        let only_there = answers.get(&question.node).into_iter().flat_map(|answer| &answer.growing);
        let mut paths: BTreeMap<String, u32> = only_there.map(|path| (path.clone(), 0)).collect();
        let mut future: BTreeSet<NodeId> = self.replica.group().voters().into_keys().collect();
        let is_removed = matches!(question.departure, Departure::Leave | Departure::Dead);
        if is_removed && future.remove(&question.node) && !future.is_empty() {
            match self.tails.at_risk(&future, &answers.keys().copied().collect()).await {
                Some(at_risk) => at_risk.into_iter().for_each(|path| _ = paths.entry(path).or_insert(1)),
                None => _ = verdict.obstacle.get_or_insert(Obstacle::NoMajority(Vec::new())),
            }
        }
        // A node with the writer lease hands it over, which ends its appends.
        let has_lease = self.replica.manifest().fence().writer.holder != NodeId(0);
        let mut named = paths.clone();
        if question.departure == Departure::Leave && !has_lease {
            let written = self.tails.written_on(question.node).await;
            named.extend(written.into_iter().map(|path| (path, FileList::WRITTEN)));
        }
        named.iter().for_each(|(path, good)| verdict.growing.add(path, *good));
        if is_removed && question.accepts_loss && !paths.is_empty() {
            self.tails.accept_loss(&paths.into_keys().collect::<Vec<_>>()).await;
        }
    }
}

fn stays(question: &CopyQuestion, node: NodeId) -> bool {
    node != question.node && !question.also_going.contains(&node)
}

fn evidence(
    question: &CopyQuestion,
    members: &[MemberState],
    mut answers: Answers,
    due: LogIndex,
) -> Evidence {
    let leaving = match answers.remove(&question.node) {
        Some(answer) => answer.holding,
        None if question.departure == Departure::Dead => Holding::nothing(),
        None => Holding::unsure_after(question.cleared),
    };
    let witness = |member: &MemberState| {
        Some(Witness { is_awaited: member.voter, holding: answers.remove(&member.node)?.holding })
    };
    let staying = members.iter().filter(|member| stays(question, member.node)).filter_map(witness).collect();
    Evidence { leaving, staying, due }
}
