//! Verdict on the whole cluster.
//!
//! Nodes report most problems only after some seconds. A script that stops one node after the other cannot wait for
//! that, so silent members, missing leaders and copies that are not ready count at once.

use std::collections::BTreeSet;
use std::fmt;

use ringway::engine::{ClusterMember, Problem, ProblemKind};
use ringway::ids::{NodeId, ShardId};
use serde::{Deserialize, Serialize};

use super::findings::{Finding, Findings};
use super::gather::is_judged_down;
use super::grid::{CopyState, Known, ShardRow};

/// Problems with which some change or some read cannot succeed.
const OUTAGES: [ProblemKind; 5] = [
    ProblemKind::NoLeader,
    ProblemKind::NoMajority,
    ProblemKind::NotFounded,
    ProblemKind::NotAMember,
    ProblemKind::FileLost,
];

/// Time after its start from which on a node that lacks files has the problem `shard_behind`.
const STARTING_SECONDS: u64 = 70;

/// Remedy of a configuration that is sound, and has changes that a reload cannot take up. Other nodes recognise the
/// problem by these words.
pub(crate) const RESTART_REMEDY: &str = "restart the node";

/// Verdict with its reasons.
#[derive(Serialize, Deserialize)]
pub(crate) struct Verdict {
    pub(crate) state: Grade,
    pub(crate) summary: String,
    /// Reasons why the cluster is not healthy. Silent members come first, as the likely cause, and then outages.
    pub(crate) problems: Vec<Finding>,
    /// Facts that do not count against the cluster, such as a move or a drained node.
    pub(crate) notes: Vec<Finding>,
}

/// State of the cluster in one word.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Grade {
    /// There is no problem.
    Healthy,
    /// There are problems, and every group has a leader.
    Degraded,
    /// A group has no leader, or a file is lost.
    Critical,
}

struct Judge<'a> {
    known: &'a Known<'a>,
    /// Kind, shard and node of the problems that the nodes report themselves.
    reported: BTreeSet<(ProblemKind, Option<u32>, Option<u64>)>,
    /// Nodes that report a problem that counts.
    troubled: BTreeSet<u64>,
    problems: Findings,
    notes: Findings,
}

impl Verdict {
    pub(super) fn of(known: &Known<'_>, shards: &[ShardRow]) -> Self {
        let reported = known.problems().map(|(_, one)| (one.kind, one.shard, one.node)).collect();
        let mut judge = Judge {
            known,
            reported,
            troubled: BTreeSet::new(),
            problems: Findings::default(),
            notes: Findings::default(),
        };
        for (node, problem) in known.problems().filter(|(node, one)| !is_part_of_move(*node, one, shards)) {
            if is_reminder(problem) {
                judge.notes.add(Some(node), problem);
            } else {
                judge.problems.add(Some(node), problem);
                judge.troubled.insert(node);
            }
        }
        judge.cluster();
        let members = &known.cluster.members;
        members.iter().for_each(|member| judge.member(member));
        shards.iter().for_each(|shard| judge.shard(shard));
        let mut problems = judge.problems.merged();
        problems.sort_by_key(|one| (one.kind != ProblemKind::MemberLost, !OUTAGES.contains(&one.kind)));
        let led = shards.iter().filter(|shard| shard.leader.is_some()).count();
        let is_led = known.cluster.leader.is_some() && !members.is_empty() && led == shards.len();
        let state = match problems.iter().any(|finding| finding.kind == ProblemKind::FileLost) {
            false if is_led && problems.is_empty() => Grade::Healthy,
            false if is_led => Grade::Degraded,
            _ => Grade::Critical,
        };
        let answering = members.iter().filter(|member| known.answers(member.node)).count();
        let whole = shards.iter().filter(|shard| shard.good_copies() >= shard.wanted).count();
        let (members, shards) = (members.len(), shards.len());
        let summary = format!(
            "{answering} of {members} members answer, {led} of {shards} shards have a leader, {whole} of {shards} have \
             all copies"
        );
        Self { state, summary, problems, notes: judge.notes.merged() }
    }
}

impl Judge<'_> {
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
        let (known, node) = (self.known, member.node);
        let other = |what: &str, remedy: &str| Problem::new(ProblemKind::Other, what, remedy);
        let lost = |what, remedy| Problem::new(ProblemKind::MemberLost, what, remedy).of_node(NodeId(node));
        if member.is_drained {
            self.notes
                .add(Some(node), &other("drained for maintenance", "`ringway drain --undo` there ends that"));
        }
        if !known.answers(node) {
            return self.add_unreported(&lost("a member does not answer", "start it, or check the network"));
        }
        if is_judged_down(member) {
            self.add_unreported(&lost("the leader does not hear a member", "check the network between them"));
        }
        if known.problems_of(node).is_none() {
            let remedy = "`ringway status` there shows them; members tell them from level 9 on";
            self.problems.add(Some(node), &other("the problems are unknown", remedy));
        }
        if let Some(why) = known.failures.get(&node) {
            let what = format!("readiness is unknown: {why}");
            return self
                .problems
                .add(Some(node), &other(&what, "check again, or run `ringway status` there"));
        }
        let Some(figures) = known.figures.get(&node) else {
            let what = "readiness is unknown: the node has an older version, or is embedded";
            return match member.started_at.is_some_and(|at| known.now.saturating_sub(at) < STARTING_SECONDS) {
                true => self.problems.add(Some(node), &other(what, "it has just started, so wait a minute")),
                false => self.notes.add(Some(node), &other(what, "")),
            };
        };
        figures.warnings.iter().for_each(|line| self.notes.add(Some(node), &other(line, "")));
        // Otherwise a problem or the state of a copy has the reason.
        if !self.troubled.contains(&node) && figures.shards.iter().all(|shard| shard.ready) {
            figures.not_ready.iter().for_each(|line| self.problems.add(Some(node), &other(line, "")));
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
        let has_problem = |node| {
            self.known.problems_of(node).unwrap_or_default().iter().any(|one| one.shard == Some(row.shard))
        };
        for copy in &row.copies {
            let (kind, what) = match copy.state {
                CopyState::Behind => (ProblemKind::ShardBehind, "the copy is not ready"),
                CopyState::Damaged => (ProblemKind::FileDamaged, "the copy has a damaged file"),
                CopyState::Copying if row.waits_for.is_none() => {
                    self.notes.add(Some(copy.node), &new(ProblemKind::Other, "a new copy is being made", ""));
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
                    .add(Some(copy.node), &new(kind, what, "`ringway status` there has the details"));
            }
        }
        if row.good_copies() < row.wanted {
            let what = format!("{} of {} copies are ready", row.good_copies(), row.wanted);
            let why = row.waits_for.as_deref().unwrap_or_default();
            self.problems.add(None, &new(ProblemKind::Other, &what, why));
        } else if let Some(why) = &row.waits_for {
            self.notes.add(None, &new(ProblemKind::PlacementWaits, why, ""));
        }
    }

    /// Adds a problem of the cluster, unless a node reports it already.
    fn add_unreported(&mut self, problem: &Problem) {
        if !self.reported.contains(&(problem.kind, problem.shard, problem.node)) {
            self.problems.add(None, problem);
        }
    }
}

/// Returns whether a problem only names work that is due. Counting it would block the restarts that do this work.
///
/// Both kinds also cover real faults, and only the texts tell them apart. Peers ignore the end of an authority.
fn is_reminder(problem: &Problem) -> bool {
    let Problem { kind, message, remedy, .. } = problem;
    let is_accepted = message.ends_with(" days") || message.starts_with("the authority ");
    (*kind == ProblemKind::CertificateEnds && is_accepted)
        || (*kind == ProblemKind::ConfigNotInForce && remedy == RESTART_REMEDY)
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
