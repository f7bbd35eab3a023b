//! Shards by nodes: the state of each copy, from the placement and from the account of its own node.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::figures::Figures;
use crate::base::ids::{NodeId, ShardId};
use crate::base::problems::{Problem, ProblemKind};
use crate::shard::types::duties::ClusterReport;
use crate::shard::types::placement::{PlacedReplica, PlacedShard, PlacementReport};
use crate::state::cluster::LeaseKind;

/// Problems that mark a copy as damaged.
pub(super) const DAMAGE: [ProblemKind; 4] = [
    ProblemKind::FileDamaged,
    ProblemKind::FileChanged,
    ProblemKind::ShardUnopened,
    ProblemKind::GroupStopped,
];

/// Problems that mark a disk as full.
pub(super) const FULL: [ProblemKind; 2] = [ProblemKind::DiskFull, ProblemKind::LogFull];

/// States of the copies that a shard can rely on.
const GOOD: [CopyState; 3] = [CopyState::Complete, CopyState::Fetching, CopyState::Held];

/// Shard with its copies.
#[derive(Serialize, Deserialize, Clone)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ShardRow {
    /// Number of the shard.
    pub shard: u32,
    /// Leader of the shard's group.
    pub leader: Option<u64>,
    /// Holder of the writer lease.
    pub(super) writer: Option<u64>,
    /// Number of files in the manifest.
    segments: Option<u64>,
    /// Size of these files.
    bytes: Option<u64>,
    /// Number of copies that the shard should have.
    pub(super) wanted: usize,
    /// Whether the shard takes no writes for lack of space.
    pub(super) is_full: bool,
    /// Reason for which the copies are not as the rules of placement demand.
    pub(super) waits_for: Option<String>,
    /// Copies of the shard.
    pub(super) copies: Vec<CopyCell>,
}

/// Copy of a shard on one node.
#[derive(Serialize, Deserialize, Clone)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct CopyCell {
    /// Node with the copy.
    pub(super) node: u64,
    /// State of the copy.
    pub(super) state: CopyState,
    /// Whether the disk of the copy or of its log is full.
    is_full: bool,
    /// Lag behind the furthest copy. `None` if the node has not told it.
    lag: Option<CopyLag>,
}

#[derive(Serialize, Deserialize, Clone)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct CopyLag {
    /// Number of committed log entries that the node has not installed.
    entries: u64,
    /// Number of files that the copy lacks.
    files: u64,
    /// Size of these files.
    bytes: u64,
    /// Time for which the oldest of them is missing.
    seconds: u64,
}

/// State of a copy.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub(super) enum CopyState {
    /// The copy has everything that is committed.
    Complete,
    /// The copy is ready, and lacks only changes of the last seconds.
    Fetching,
    /// The copy is not ready.
    Behind,
    /// The node makes a new copy.
    Copying,
    /// The node gives its copy up.
    Leaving,
    /// The copy has a damaged file, or cannot be used.
    Damaged,
    /// The node does not answer.
    Down,
    /// The node answers, and is an embedded one, which has no figures.
    Held,
    /// The node answers, and has failed to tell its figures.
    #[serde(other)]
    Unknown,
}

/// Copies, each as its shard and its node.
type Copies = BTreeSet<(u32, u64)>;

/// Answers from which the overview follows.
pub(super) struct Known<'a> {
    pub(super) cluster: &'a ClusterReport,
    pub(super) placement: &'a PlacementReport,
    pub(super) figures: &'a BTreeMap<u64, Figures>,
    /// Reasons why members have failed to tell their figures.
    pub(super) failures: &'a BTreeMap<u64, String>,
    /// Time in seconds since 1970.
    pub(super) now: u64,
}

impl ShardRow {
    /// Returns the number of copies that the shard can rely on.
    pub(super) fn good_copies(&self) -> usize {
        self.copies.iter().filter(|copy| GOOD.contains(&copy.state)).count()
    }

    /// Returns whether a node has one of these copies.
    pub(super) fn relies_on(&self, node: u64) -> bool {
        self.copies.iter().any(|copy| copy.node == node && GOOD.contains(&copy.state))
    }
}

impl Known<'_> {
    /// Returns whether a node has answered any question.
    pub(super) fn answers(&self, node: u64) -> bool {
        self.figures.contains_key(&node)
            || self.cluster.member(NodeId(node)).is_some_and(|member| member.version.is_some())
    }

    /// Returns the problems of a node, if it has told them.
    pub(super) fn problems_of(&self, node: u64) -> Option<&[Problem]> {
        match self.cluster.member(NodeId(node)).filter(|member| member.tells_problems) {
            Some(member) => Some(&member.problems),
            None => self.figures.get(&node).map(|figures| figures.problems.as_slice()),
        }
    }

    /// Returns every problem with the node that has it. The node that gathers may be no member.
    pub(super) fn problems(&self) -> impl Iterator<Item = (u64, &Problem)> {
        let members = self.cluster.members.iter().map(|member| member.node);
        let nodes: BTreeSet<u64> = members.chain(self.figures.keys().copied()).collect();
        nodes.into_iter().flat_map(|node| {
            self.problems_of(node).unwrap_or_default().iter().map(move |problem| (node, problem))
        })
    }

    /// Returns the admin address of a node, if it has told one.
    pub(super) fn endpoint(&self, node: u64) -> Option<&str> {
        self.figures.get(&node)?.endpoint.as_deref()
    }

    /// Returns the nodes with a full disk.
    pub(super) fn full_nodes(&self) -> BTreeSet<u64> {
        self.problems().filter(|(_, problem)| FULL.contains(&problem.kind)).map(|(node, _)| node).collect()
    }

    /// Returns whether so many logs of a shard have no room that the others cannot commit a deletion.
    pub(super) fn stops_deletions(&self, row: &ShardRow) -> bool {
        let is_of_log =
            |problem: &Problem| problem.kind == ProblemKind::LogFull && problem.shard == Some(row.shard);
        let full =
            BTreeSet::from_iter(self.problems().filter(|(_, one)| is_of_log(one)).map(|(node, _)| node));
        let writes = |copy: &&CopyCell| copy.state != CopyState::Down && !full.contains(&copy.node);
        !full.is_empty() && row.copies.iter().filter(writes).count() <= row.copies.len() / 2
    }

    /// Returns a row for each shard of the cluster.
    pub(super) fn shards(&self) -> Vec<ShardRow> {
        let copies_with = |kinds: &[ProblemKind]| -> Copies {
            let problems = self.problems().filter(|(_, problem)| kinds.contains(&problem.kind));
            problems.filter_map(|(node, problem)| Some((problem.shard?, node))).collect()
        };
        let damaged = copies_with(&DAMAGE);
        let full = copies_with(&FULL);
        self.placement.shards.iter().map(|placed| self.row(placed, &damaged, &full)).collect()
    }

    fn row(&self, placed: &PlacedShard, damaged: &Copies, full: &Copies) -> ShardRow {
        let shard = placed.shard;
        let group = ShardId(placed.shard).group().0;
        let nodes = || placed.replicas.iter().map(|replica| replica.node);
        let leads = |node: &u64| match self.figures.get(node) {
            Some(figures) => figures.leader(group) == Some(*node),
            None => self.cluster.member(NodeId(*node)).is_some_and(|member| member.leads.contains(&group)),
        };
        // The nodes answer at different moments, so during a hand-over only a follower may name the leader.
        let named = nodes().filter_map(|node| self.figures.get(&node)?.leader(group));
        let is_deserted =
            |node: &u64| self.figures.get(node).is_some_and(|figures| figures.is_deserted(group));
        let leader =
            nodes().filter(leads).chain(named).find(|node| self.answers(*node) && !is_deserted(node));
        let told = nodes().filter_map(|node| self.figures.get(&node)?.shard(shard));
        let furthest = told.max_by_key(|figures| (figures.committed, figures.installed));
        let committed = furthest.map_or(0, |figures| figures.committed);
        let cell = |one: &PlacedReplica| CopyCell {
            is_full: full.contains(&(shard, one.node)),
            ..self.cell(shard, one, committed, damaged.contains(&(shard, one.node)))
        };
        let copies = Vec::from_iter(placed.replicas.iter().map(cell));
        let lease = self.cluster.lease_of(LeaseKind::Writer, ShardId(shard));
        let writer = lease.filter(|lease| lease.mode != "off").and_then(|lease| lease.holder);
        ShardRow {
            shard,
            leader,
            writer,
            is_full: self.lacks_space(&copies, writer),
            segments: furthest.map(|figures| figures.segments),
            bytes: furthest.map(|figures| figures.bytes),
            wanted: self.placement.copies.map_or_else(|| placed.holders().count(), |copies| copies as usize),
            waits_for: placed.waits_for.clone(),
            copies,
        }
    }

    /// Returns whether the writer is full, or so many voters that those with space are no majority.
    fn lacks_space(&self, copies: &[CopyCell], writer: Option<u64>) -> bool {
        let votes = |copy: &&CopyCell| {
            !matches!(copy.state, CopyState::Copying | CopyState::Leaving)
                && self.cluster.member(NodeId(copy.node)).is_none_or(|member| member.role != "non_voter")
        };
        let voters = || copies.iter().filter(votes);
        let with_space = voters().filter(|copy| !copy.is_full && copy.state != CopyState::Down).count();
        copies.iter().any(|copy| copy.is_full && Some(copy.node) == writer)
            || (voters().any(|copy| copy.is_full) && with_space <= voters().count() / 2)
    }

    fn cell(&self, shard: u32, replica: &PlacedReplica, committed: u64, is_damaged: bool) -> CopyCell {
        let node = replica.node;
        let told = self.figures.get(&node).and_then(|figures| figures.shard(shard));
        let state = match (replica.state.as_str(), told) {
            ("leaving" | "deleting", _) => CopyState::Leaving,
            _ if !self.answers(node) => CopyState::Down,
            _ if is_damaged || told.is_some_and(|told| told.damaged > 0) => CopyState::Damaged,
            ("copying", _) => CopyState::Copying,
            _ if self.failures.contains_key(&node) => CopyState::Unknown,
            _ if !self.figures.contains_key(&node) => CopyState::Held,
            (_, Some(told)) if told.ready && told.missing == 0 && told.installed >= committed => {
                CopyState::Complete
            }
            (_, Some(told)) if told.ready => CopyState::Fetching,
            _ => CopyState::Behind,
        };
        let lag = told.filter(|_| state != CopyState::Leaving).map(|told| CopyLag {
            entries: committed.saturating_sub(told.installed),
            files: told.missing,
            bytes: told.lag.bytes,
            seconds: told.lag.millis / 1000,
        });
        CopyCell { node, state, is_full: false, lag }
    }
}
