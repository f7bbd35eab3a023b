//! Verdict on the whole cluster.
//!
//! Nodes report most problems only after some seconds. A script that stops one node after the other cannot wait for
//! that, so silent members, missing leaders, missing votes and copies that are not ready count at once.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fmt;

use indicatif::HumanBytes;
use serde::{Deserialize, Serialize};

use super::causes::{Cause, causes};
use super::engines::runs_well;
use super::findings::{Finding, Located, merged};
use super::gather::is_judged_down;
use super::grid::{CopyState, FULL, Known, ShardRow};
use crate::base::ids::{GroupId, NodeId, ShardId};
use crate::base::problems::{Problem, ProblemKind, Severity};
use crate::daemon::buckets::BucketRow;
use crate::shard::types::duties::ClusterMember;

/// Problems of a node that finds no leader. They are an outage only if the cluster has none either.
const LEADERLESS: [ProblemKind; 4] =
    [ProblemKind::NoLeader, ProblemKind::NoMajority, ProblemKind::NotFounded, ProblemKind::NotAMember];

/// Kinds whose notices only name work that is due. Counting them would block the restarts that do this work.
const REMINDERS: [ProblemKind; 3] =
    [ProblemKind::CertificateEnds, ProblemKind::ClockDiffers, ProblemKind::ConfigNotInForce];

/// Time after its start from which on a node that lacks files has the problem `shard_behind`.
const STARTING_SECONDS: u64 = 70;

/// Number of buckets that are named beside a full disk.
const LARGEST_BUCKETS: usize = 3;

/// Verdict with its reasons.
#[derive(Serialize, Deserialize, Clone)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Verdict {
    /// State of the cluster (docs/reference/status.md#the-verdict).
    pub state: Grade,
    /// Highest severity of the problems and notes, which `--check-at` compares.
    pub severity: Option<Severity>,
    /// Numbers of members and shards, for people.
    pub summary: String,
    /// Reasons why the cluster is not healthy. Silent members come first, as the likely cause, and then outages.
    problems: Vec<Finding>,
    /// Those problems for people: each cause once, the most severe first.
    pub causes: Vec<Cause>,
    /// Facts and warnings that do not count against the cluster, such as a move or a drained node.
    pub notes: Vec<Finding>,
}

/// Verdict without its reasons, which may name files.
#[derive(Serialize, Deserialize, Clone, Copy)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct VerdictWord {
    /// State of the cluster.
    pub state: Grade,
    /// Highest severity of the problems and notes.
    pub severity: Option<Severity>,
}

/// State of the cluster in one word.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Grade {
    /// There is no problem.
    Healthy,
    /// There are problems, and none is critical.
    Degraded,
    /// A problem is critical.
    Critical,
}

struct Judge<'a> {
    known: &'a Known<'a>,
    /// Kind, shard and node of the problems that the nodes report themselves.
    reported: BTreeSet<(ProblemKind, Option<u32>, Option<u64>)>,
    /// Nodes that report more than notices.
    troubled: BTreeSet<u64>,
    problems: Vec<Located>,
    /// Notes that have a severity.
    warnings: Vec<Located>,
    notes: Vec<Located>,
}

impl Verdict {
    pub(super) fn of(known: &Known<'_>, shards: &[ShardRow], buckets: &[BucketRow]) -> Self {
        let mut judge = Judge {
            known,
            reported: known.problems().map(|(_, one)| (one.kind, one.shard, one.node)).collect(),
            troubled: BTreeSet::new(),
            problems: Vec::new(),
            warnings: Vec::new(),
            notes: Vec::new(),
        };
        known.problems().for_each(|(node, problem)| judge.report(node, problem, shards));
        judge.cluster();
        known.cluster.members.iter().for_each(|member| judge.member(member));
        shards.iter().for_each(|shard| judge.shard(shard));
        judge.votes(shards);
        judge.largest_buckets(buckets);
        let mut problems = merged(&judge.problems, known);
        problems.sort_by_key(|one| (one.kind != ProblemKind::MemberLost, Reverse(one.severity)));
        let state = match problems.iter().filter_map(|one| one.severity).max() {
            None => Grade::Healthy,
            Some(Severity::Notice | Severity::Degraded) => Grade::Degraded,
            Some(Severity::Critical) => Grade::Critical,
        };
        let mut notes = merged(&judge.warnings, known);
        notes.extend(merged(&judge.notes, known).into_iter().map(|note| Finding { severity: None, ..note }));
        let severity = problems.iter().chain(&notes).filter_map(|one| one.severity).max();
        let causes = causes(&judge.problems, known, shards);
        Self { state, severity, summary: summary(known, shards), problems, causes, notes }
    }

    pub fn word(&self) -> VerdictWord {
        VerdictWord { state: self.state, severity: self.severity }
    }
}

fn summary(known: &Known<'_>, shards: &[ShardRow]) -> String {
    let members = &known.cluster.members;
    let answering = members.iter().filter(|member| known.answers(member.node)).count();
    let led = shards.iter().filter(|shard| shard.leader.is_some()).count();
    let whole = shards.iter().filter(|shard| shard.good_copies() >= shard.wanted).count();
    let full = match shards.iter().filter(|shard| shard.is_full).count() {
        0 => String::new(),
        full => format!(", {full} of {} take no writes for lack of space", shards.len()),
    };
    let members = members.len();
    let shards = shards.len();
    format!(
        "{answering} of {members} members answer, {led} of {shards} shards have a leader, {whole} of {shards} have all \
         copies{full}"
    )
}

impl Judge<'_> {
    /// Takes a problem that a node reports.
    fn report(&mut self, node: u64, problem: &Problem, shards: &[ShardRow]) {
        // A node that is cut off from the engine's node misses the engine.
        let is_refuted = problem.kind == ProblemKind::EngineMissing && runs_well(self.known, problem.shard);
        if is_refuted || is_part_of_move(node, problem, shards) {
            return;
        }
        if problem.severity == Severity::Notice && REMINDERS.contains(&problem.kind) {
            return self.warnings.push((Some(node), problem.clone()));
        }
        let cluster = self.known.cluster;
        let leader = match problem.shard {
            Some(shard) => shards.get(shard as usize).and_then(|row| row.leader),
            None => cluster.leader.filter(|_| !cluster.members.is_empty()),
        };
        let is_alone = LEADERLESS.contains(&problem.kind) && leader.is_some();
        let severity = if is_alone { Severity::Degraded } else { problem.severity };
        self.troubled.extend((severity > Severity::Notice).then_some(node));
        self.problems.push((Some(node), problem.clone().with_severity(severity)));
    }

    fn cluster(&mut self) {
        let cluster = self.known.cluster;
        if cluster.members.is_empty() {
            let remedy = "start the other members, and one node with `--bootstrap`";
            self.add_unreported(&Problem::new(
                ProblemKind::NotFounded,
                "this node is in no cluster yet",
                remedy,
            ));
        } else if cluster.leader.is_none() {
            let remedy = "start the nodes that are down; if they run, ask one of them";
            self.add_unreported(&Problem::new(ProblemKind::NoLeader, "the cluster has no leader", remedy));
        }
    }

    fn member(&mut self, member: &ClusterMember) {
        let known = self.known;
        let node = member.node;
        let other = |what: &str, remedy: &str| Problem::new(ProblemKind::Other, what, remedy);
        let lost = |what, remedy| Problem::new(ProblemKind::MemberLost, what, remedy).of_node(NodeId(node));
        if member.is_drained {
            self.notes.push((
                Some(node),
                other("drained for maintenance", "`ringway drain --undo` there ends that"),
            ));
        }
        if !known.answers(node) {
            return self.add_unreported(&lost("a member does not answer", "start it, or check the network"));
        }
        if is_judged_down(member) {
            self.add_unreported(&lost("the leader does not hear a member", "check the network between them"));
        }
        if known.problems_of(node).is_none() {
            let remedy = "`ringway status` there shows them";
            self.problems.push((Some(node), other("the problems are unknown", remedy)));
        }
        if let Some(why) = known.failures.get(&node) {
            let what = format!("readiness is unknown: {why}");
            return self
                .problems
                .push((Some(node), other(&what, "check again, or run `ringway status` there")));
        }
        let Some(figures) = known.figures.get(&node) else {
            let what = "readiness is unknown: the node is embedded";
            return match member.started_at.is_some_and(|at| known.now.saturating_sub(at) < STARTING_SECONDS) {
                true => {
                    self.problems.push((Some(node), other(what, "it has just started, so wait a minute")))
                }
                false => self.notes.push((Some(node), other(what, ""))),
            };
        };
        figures.warnings.iter().for_each(|line| self.notes.push((Some(node), other(line, ""))));
        // Otherwise a problem or the state of a copy has the reason.
        if !self.troubled.contains(&node) && figures.shards.iter().all(|shard| shard.ready) {
            figures.not_ready.iter().for_each(|line| self.problems.push((Some(node), other(line, ""))));
        }
    }

    fn shard(&mut self, row: &ShardRow) {
        let new =
            |kind, what: &str, remedy: &str| Problem::new(kind, what, remedy).in_shard(ShardId(row.shard));
        if row.leader.is_none() {
            if !self.reported.contains(&(ProblemKind::NoMajority, Some(row.shard), None)) {
                self.add_unreported(&new(
                    ProblemKind::NoLeader,
                    "no leader",
                    "start the nodes that are down",
                ));
            }
            return;
        }
        if row.is_full {
            let remedy = "add space on the full disks, or delete files";
            self.add_unreported(&new(ProblemKind::ShardFull, "no write is taken for lack of space", remedy));
        }
        let has_problem = |node| {
            let problems = self.known.problems_of(node).unwrap_or_default();
            problems.iter().any(|one| one.shard == Some(row.shard) && one.severity > Severity::Notice)
        };
        for copy in &row.copies {
            let (kind, what) = match copy.state {
                CopyState::Behind => (ProblemKind::ShardBehind, "the copy is not ready"),
                CopyState::Damaged => (ProblemKind::FileDamaged, "the copy has a damaged file"),
                CopyState::Copying if row.waits_for.is_none() => {
                    self.notes
                        .push((Some(copy.node), new(ProblemKind::Other, "a new copy is being made", "")));
                    continue;
                }
                CopyState::Complete
                | CopyState::Fetching
                | CopyState::Copying
                | CopyState::Leaving
                | CopyState::Down
                | CopyState::Held
                | CopyState::Unknown => continue,
            };
            if !has_problem(copy.node) {
                self.problems
                    .push((Some(copy.node), new(kind, what, "`ringway status` there has the details")));
            }
        }
        let is_wait =
            |one: &&Problem| one.kind == ProblemKind::PlacementWaits && one.shard == Some(row.shard);
        let remedy = || self.known.problems().map(|(_, one)| one).find(is_wait).map_or("", |one| &one.remedy);
        if row.good_copies() < row.wanted {
            let what = format!("{} of {} copies are ready", row.good_copies(), row.wanted);
            let why = row.waits_for.iter().flat_map(|why| [why.as_str(), remedy()]);
            let why = Vec::from_iter(why.filter(|text| !text.is_empty())).join("; ");
            self.problems.push((None, new(ProblemKind::Other, &what, &why)));
        } else if let Some(why) = &row.waits_for {
            self.notes.push((None, new(ProblemKind::PlacementWaits, why, remedy())));
        }
    }

    /// Names the votes that nodes still wait for. A node with a new disk is ready a moment before it votes.
    fn votes(&mut self, shards: &[ShardRow]) {
        let remedy = "wait a moment, and stop no other node until then";
        let outside = Problem::new(ProblemKind::Other, "no vote in the cluster yet", remedy);
        // Such a member may not know the cluster yet, and its copies count as new ones.
        let promotable = self.known.cluster.members.iter().filter(|member| member.role == "promotable");
        let answering = promotable.filter(|member| self.known.answers(member.node));
        self.problems.extend(answering.map(|member| (Some(member.node), outside.clone())));
        for (node, figures) in self.known.figures {
            for group in &figures.awaited_votes {
                let problem = match GroupId(*group).shard() {
                    None => outside.clone(),
                    Some(shard) if shards.get(shard.0 as usize).is_some_and(|row| row.relies_on(*node)) => {
                        Problem::new(ProblemKind::Other, "the copy has no vote yet", remedy).in_shard(shard)
                    }
                    // The copy is part of a move, or has a problem already.
                    Some(_) => continue,
                };
                self.problems.push((Some(*node), problem));
            }
        }
    }

    /// Names the buckets that take most of the full disks.
    fn largest_buckets(&mut self, buckets: &[BucketRow]) {
        let full = self.known.problems().filter(|(_, problem)| FULL.contains(&problem.kind));
        let full = BTreeSet::from_iter(full.map(|(node, _)| node));
        let mut there =
            Vec::from_iter(buckets.iter().filter(|row| row.holders.iter().any(|node| full.contains(node))));
        there.sort_by_key(|row| Reverse(row.bytes + row.trash_bytes));
        let named =
            there.iter().take(LARGEST_BUCKETS).filter(|row| row.bytes + row.trash_bytes > 0).map(|row| {
                let trash = Some(row.trash_bytes).filter(|bytes| *bytes > 0);
                let trash = trash
                    .map(|bytes| format!(", and {} in the trash", HumanBytes(bytes)))
                    .unwrap_or_default();
                format!("{} ({}{trash})", row.name, HumanBytes(row.bytes))
            });
        let named = Vec::from_iter(named).join(", ");
        if !named.is_empty() {
            let what = format!("the largest buckets on the full disks: {named}");
            self.notes
                .push((None, Problem::new(ProblemKind::Other, what, "`ringway bucket list` shows all")));
        }
    }

    /// Adds a problem of the cluster, unless a node reports it already.
    fn add_unreported(&mut self, problem: &Problem) {
        if !self.reported.contains(&(problem.kind, problem.shard, problem.node)) {
            self.problems.push((None, problem.clone()));
        }
    }
}

/// Returns whether a problem only says that a move takes long. The shard's row shows the move, and any missing copy.
fn is_part_of_move(node: u64, problem: &Problem, shards: &[ShardRow]) -> bool {
    let row = problem.shard.and_then(|shard| shards.get(shard as usize));
    let copies =
        |row: &ShardRow| row.copies.iter().any(|one| one.node == node && one.state == CopyState::Copying);
    (problem.kind == ProblemKind::PlacementWaits && row.is_some_and(|row| row.waits_for.is_some()))
        || (problem.kind == ProblemKind::ShardBehind && row.is_some_and(copies))
}

impl fmt::Display for Grade {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::Critical => "critical",
        })
    }
}
