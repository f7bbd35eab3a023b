//! Groups the problems of a cluster by their causes, so that people read of one event once.
//!
//! Only kinds, shards and nodes decide. A problem that no event explains is a cause of its own.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::findings::{Finding, Located, merged, numbers};
use super::grid::{DAMAGE, FULL, Known, ShardRow};
use crate::base::problems::{Problem, ProblemKind as Kind, Severity};

/// Problems of any node in a shard, which follow if a holder of that shard is silent or full.
const OF_HOLDERS: [Kind; 7] = [
    Kind::LeaseVacant,
    Kind::HandOverWaits,
    Kind::PlacementWaits,
    Kind::PinWaits,
    Kind::FileUnavailable,
    Kind::CopyKept,
    Kind::GrowingFileBehind,
];

/// Problems that follow if a group has no leader.
const OF_NO_LEADER: [Kind; 9] = [
    Kind::PlacementUnconfirmed,
    Kind::NotVoting,
    Kind::LogBehind,
    Kind::LeaseVacant,
    Kind::ShardBehind,
    Kind::QueueStuck,
    Kind::RotationWaits,
    Kind::NotRegistered,
    Kind::CutNotLanded,
];

/// Problems of a node that follow from its own full disk.
const OF_FULL_DISK: [Kind; 12] = [
    Kind::SnapshotFailing,
    Kind::TrashFailing,
    Kind::RecordUnwritable,
    Kind::TooManyFiles,
    Kind::ShardUnopened,
    Kind::ShardBehind,
    Kind::FileBlocked,
    Kind::QueueStuck,
    Kind::RotationWaits,
    Kind::CutNotLanded,
    Kind::LogStalled,
    Kind::EngineFailing,
];

/// Problems of a node, or about it, that follow from its hung disk.
const OF_HUNG_DISK: [Kind; 5] =
    [Kind::DiskHangs, Kind::MemberLost, Kind::NoLeader, Kind::ShardBehind, Kind::ReplicationRefused];

/// Problems that follow from an engine that fails.
const OF_ENGINE: [Kind; 5] =
    [Kind::EngineMissing, Kind::EngineFailing, Kind::LeaseVacant, Kind::HandOverWaits, Kind::FilesSetAside];

/// Reasons why members that run do not answer.
const REFUSALS: [Kind; 6] = [
    Kind::NotAMember,
    Kind::MemberOutdated,
    Kind::OtherGeneration,
    Kind::SecretsDiffer,
    Kind::CertificateRefused,
    Kind::CertificateEnds,
];

/// Consequences of silent members whose remedies help if those members never return.
const LAST_RESORTS: [Kind; 4] =
    [Kind::NoLeader, Kind::NoMajority, Kind::EngineMissing, Kind::GrowingFileBehind];

/// Problem with those that follow from it.
#[derive(Serialize, Deserialize, Clone)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Cause {
    /// Problem to solve. It is as severe as its worst consequence.
    pub cause: Finding,
    /// Problems that follow from it. Their remedy is empty if that of the cause is all that helps.
    pub consequences: Vec<Finding>,
}

/// Event that explains several problems.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    /// Members do not answer at all.
    Silence,
    /// Disks are full.
    FullDisks,
    /// Disks hang.
    HungDisks,
    /// The engine of this shard fails, or runs nowhere.
    Engine(u32),
    /// Some members do not hear this one, which answers others.
    Unheard(u64),
}

struct Facts<'a> {
    known: &'a Known<'a>,
    shards: &'a [ShardRow],
    silent: BTreeSet<u64>,
    full: BTreeSet<u64>,
    hung: BTreeSet<u64>,
    /// Event behind each shard whose engine fails or is missing.
    engines: BTreeMap<u32, Event>,
}

/// Returns the causes of these problems, the most severe first.
pub(super) fn causes(problems: &[Located], known: &Known<'_>, shards: &[ShardRow]) -> Vec<Cause> {
    let facts = Facts::new(problems, known, shards);
    let mut events = BTreeMap::<Event, Vec<Located>>::new();
    let mut rest = Vec::new();
    for located in problems {
        match facts.event(located.0, &located.1) {
            Some(event) => events.entry(event).or_default().push(located.clone()),
            None => rest.push(located.clone()),
        }
    }
    let mut causes = Vec::from_iter(events.into_iter().filter_map(|(event, all)| facts.cause(event, all)));
    // The kinds are in the order of their declaration, so the count of a shard's copies comes last.
    for finding in merged(&rest, known) {
        let explains = |one: &&mut Cause| {
            let is_of_copy = DAMAGE.contains(&one.cause.kind) || one.cause.kind == Kind::ShardBehind;
            is_of_copy && finding.shards.iter().all(|shard| one.cause.shards.contains(shard))
        };
        let is_count = finding.kind == Kind::Other && finding.nodes.is_empty() && !finding.shards.is_empty();
        match causes.iter_mut().find(explains).filter(|_| is_count) {
            Some(cause) => cause.consequences.push(finding),
            None => causes.push(Cause { cause: finding, consequences: Vec::new() }),
        }
    }
    causes.sort_by_key(|one| Reverse(one.cause.severity));
    causes
}

impl<'a> Facts<'a> {
    fn new(problems: &[Located], known: &'a Known<'a>, shards: &'a [ShardRow]) -> Self {
        let members = known.cluster.members.iter().map(|member| member.node);
        let silent = members.filter(|node| !known.answers(*node)).collect();
        let hung =
            known.problems().filter(|(_, one)| one.kind == Kind::DiskHangs).map(|(node, _)| node).collect();
        let mut facts =
            Self { known, shards, silent, hung, full: known.full_nodes(), engines: BTreeMap::new() };
        // An engine that fails is the reason why it is missing, so those problems come last and count.
        for kind in [Kind::EngineMissing, Kind::EngineFailing] {
            for (node, problem) in problems.iter().filter(|(_, problem)| problem.kind == kind) {
                let Some(shard) = problem.shard else { continue };
                let event = match kind == Kind::EngineMissing {
                    true => facts.has_lost_its_node(problem).then_some(Event::Silence),
                    false => {
                        problem.node.or(*node).filter(|at| facts.full.contains(at)).map(|_| Event::FullDisks)
                    }
                };
                facts.engines.insert(shard, event.unwrap_or(Event::Engine(shard)));
            }
        }
        facts
    }

    fn has_lost_its_node(&self, missing: &Problem) -> bool {
        let last = missing.node.or_else(|| self.row(missing)?.writer);
        last.is_some_and(|node| self.silent.contains(&node))
    }

    fn row(&self, problem: &Problem) -> Option<&ShardRow> {
        self.shards.get(problem.shard? as usize)
    }

    fn event(&self, node: Option<u64>, problem: &Problem) -> Option<Event> {
        let kind = problem.kind;
        let row = self.row(problem);
        let is_held_by = |nodes: &BTreeSet<u64>| match row {
            Some(row) => row.copies.iter().any(|copy| nodes.contains(&copy.node)),
            None => !nodes.is_empty(),
        };
        let is_count = kind == Kind::Other && node.is_none();
        let is_of_holders = row.is_some() && (is_count || OF_HOLDERS.contains(&kind));
        let has_no_leader = row.map_or(self.known.cluster.leader, |row| row.leader).is_none();
        // A path that is not registered has a reason of its own.
        let is_own = kind == Kind::NotRegistered && problem.path.is_some();
        // A copy is not ready for a moment after an election. A node that really lags has told so, with an age.
        let is_of_silence = matches!(kind, Kind::NoLeader | Kind::NoMajority)
            || (kind == Kind::ShardBehind && problem.seconds == 0)
            || (has_no_leader && OF_NO_LEADER.contains(&kind) && !is_own)
            || (REFUSALS.contains(&kind) && problem.severity > Severity::Notice);
        let is_on_full_node = node.is_some_and(|node| self.full.contains(&node));
        let is_of_full_disk = OF_FULL_DISK.contains(&kind) || (kind == Kind::NotRegistered && !is_own);
        let engine = problem.shard.and_then(|shard| self.engines.get(&shard));
        let is_of_hung_node = problem.node.or(node).is_some_and(|node| self.hung.contains(&node));
        if (is_of_hung_node && OF_HUNG_DISK.contains(&kind)) || (is_of_holders && is_held_by(&self.hung)) {
            Some(Event::HungDisks)
        } else if let (Kind::MemberLost, Some(lost)) = (kind, problem.node) {
            Some(if self.silent.contains(&lost) { Event::Silence } else { Event::Unheard(lost) })
        } else if let Some(event) = engine.filter(|_| OF_ENGINE.contains(&kind)) {
            Some(*event)
        } else if FULL.contains(&kind) || (is_on_full_node && is_of_full_disk) {
            Some(Event::FullDisks)
        } else if (is_of_silence || is_of_holders) && is_held_by(&self.silent) {
            Some(Event::Silence)
        } else {
            let is_of_space =
                is_of_holders || matches!(kind, Kind::ShardFull | Kind::NoLeader | Kind::NoMajority);
            (is_of_space && is_held_by(&self.full)).then_some(Event::FullDisks)
        }
    }

    fn cause(&self, event: Event, mut problems: Vec<Located>) -> Option<Cause> {
        let severity = problems.iter().map(|(_, problem)| problem.severity).max();
        let seconds = problems.iter().map(|(_, problem)| problem.seconds).max()?;
        let heading = match event {
            Event::Silence => Some(self.silence()),
            Event::FullDisks => Some(self.full_disks()),
            Event::HungDisks | Event::Engine(_) | Event::Unheard(_) => None,
        };
        if heading.is_some() || event == Event::HungDisks {
            shorten(event, &mut problems);
        }
        let mut all = merged(&problems, self.known);
        all.sort_by_key(|one| (one.kind != Kind::EngineMissing || heading.is_some(), Reverse(one.severity)));
        all.sort_by_key(|one| one.kind != Kind::DiskHangs);
        let refusal = all.iter().position(|one| REFUSALS.contains(&one.kind)).map(|place| all.remove(place));
        let heading = heading.and_then(|heading| merged(&[(None, heading)], self.known).pop());
        let mut all = refusal.into_iter().chain(heading).chain(all);
        Some(Cause { cause: Finding { severity, seconds, ..all.next()? }, consequences: all.collect() })
    }

    fn silence(&self) -> Problem {
        let nodes = numbers(self.silent.iter().copied());
        let (what, start, gone) = match self.silent.len() {
            1 => (format!("node {nodes} does not answer"), "start it", "it is"),
            _ => (format!("nodes {nodes} do not answer"), "start them", "they are"),
        };
        let mut remedy = format!("{start}, or check the network");
        // No member can be removed while one of its groups has no leader.
        if self.known.cluster.leader.is_some() && self.shards.iter().all(|row| row.leader.is_some()) {
            let commands = self.silent.iter().map(|node| format!("`ringway members remove --node {node}`"));
            remedy += &format!("; if {gone} gone for good, run {}", Vec::from_iter(commands).join(" and "));
        }
        Problem::new(Kind::MemberLost, what, remedy)
    }

    fn full_disks(&self) -> Problem {
        let nodes = numbers(self.full.iter().copied());
        let what = match self.full.len() {
            1 => format!("the disk of node {nodes} is full"),
            _ => format!("the disks of nodes {nodes} are full"),
        };
        let remedy = match self.shards.iter().any(|row| self.known.stops_deletions(row)) {
            true => {
                "add space there, because no majority has room to log a deletion; the work resumes by itself"
            }
            false => "add space there, or delete files; the work resumes by itself",
        };
        Problem::new(Kind::DiskFull, what, remedy)
    }
}

/// Leaves out what the heading of an event says, or what another consequence does.
fn shorten(event: Event, problems: &mut Vec<Located>) {
    let leaderless = problems.iter().filter(|(_, one)| one.kind == Kind::NoLeader).map(|(_, one)| one.shard);
    let leaderless = BTreeSet::from_iter(leaderless);
    problems.retain(|(_, one)| {
        one.kind != Kind::MemberLost && !(one.kind == Kind::NoMajority && leaderless.contains(&one.shard))
    });
    for (_, problem) in problems {
        let helps = LAST_RESORTS.contains(&problem.kind) || REFUSALS.contains(&problem.kind);
        let keeps_remedy = matches!(problem.kind, Kind::EngineMissing | Kind::DiskHangs)
            || (event == Event::Silence && helps);
        if !keeps_remedy {
            problem.remedy.clear();
        }
    }
}
