//! Last run of each shard's engine, as this node knows it, and the problems that follow from it.
//!
//! Only the node of a run writes its record. The nodes exchange the records, so each one knows of an engine whose node
//! is lost. A later epoch of the writer lease makes a later run.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::ids::{NodeId, ShardId};
use crate::base::problems::{Action, Problem, ProblemKind, advice};

/// Number of failures in a row from which on an engine fails again and again.
const FAILURES_MIN: u32 = 3;
/// Shortest and longest run that ends such a row. Between them, twice the longest failed run does.
const PROOF_MIN: Duration = Duration::from_secs(5);
const PROOF_MAX: Duration = Duration::from_secs(60);
/// Time after its last failure for which a node does not ask for the lease. Its engine is then retried.
const COOLDOWN: Duration = Duration::from_secs(60);
/// Time without a failure after which the next one begins a new row.
const ROW_GAP: Duration = Duration::from_secs(300);
/// Longest reason in a record, in characters.
const WHY_MAX: usize = 200;

/// Run of an engine under `ringway run`.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Run {
    pub shard: u32,
    pub node: u64,
    /// Epoch of the writer lease, and the number of this record under it.
    epoch: u64,
    serial: u64,
    pub state: RunState,
    /// Beginning of the state by that node's clock, in seconds since 1970.
    pub since: u64,
    /// Reason of the end, or of the last failure.
    pub why: String,
    /// Whether the engine has failed again and again, and has not run for long since.
    pub(crate) is_failing: bool,
}

/// State of a run.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "snake_case")]
pub enum RunState {
    Running,
    /// The node has stopped the engine, which is to start again here or elsewhere.
    Interrupted,
    Failed,
    /// The engine has ended with success, or its runner was told to stop. A state of a later version reads as this one.
    #[serde(other)]
    Finished,
}

/// Time of a change.
#[derive(Clone, Copy)]
pub(super) struct Now {
    /// Time by a clock that never goes back.
    pub(super) steady: Duration,
    /// Seconds since 1970.
    pub(super) wall: u64,
}

/// Engine and runners of one shard on this node.
#[derive(Default)]
pub(super) struct Local {
    pub(super) runners: usize,
    /// Files with tokens of the runners that the node no longer accepts.
    pub(super) refused_files: Vec<String>,
    /// Epoch and beginning of the engine that runs.
    running: Option<(u64, Now)>,
    failures: Failures,
}

/// Failures in a row.
#[derive(Default)]
struct Failures {
    count: u32,
    longest_run: Duration,
    last_at: Duration,
    why: String,
}

/// Engine of a shard, as one node sees it.
#[derive(Serialize, Deserialize)]
pub struct EngineFigures {
    pub shard: u32,
    pub last: Option<Run>,
    /// Whether an engine runs on this node, and whether a `ringway run` waits there.
    pub runs: bool,
    pub waits: bool,
}

/// Runs that a node knows.
#[derive(Default)]
pub(super) struct Runs {
    own: u64,
    last: BTreeMap<u32, Run>,
    /// Shards for which this node has a section.
    local: BTreeMap<u32, Local>,
}

impl Local {
    fn is_failing(&self, now: Now) -> bool {
        self.is_cooling_down(now) || (self.failures.count >= FAILURES_MIN && self.running.is_some())
    }

    /// Returns whether the node asks for no lease. The retry after a cooldown keeps the lease for as long as it runs.
    fn is_cooling_down(&self, now: Now) -> bool {
        self.failures.count >= FAILURES_MIN && now.steady < self.failures.last_at + COOLDOWN
    }
}

impl Runs {
    /// Begins for a node with these sections.
    pub(super) fn open(&mut self, own: u64, sections: &[u32]) {
        self.own = own;
        sections.iter().for_each(|shard| _ = self.on(*shard));
    }

    pub(super) fn on(&mut self, shard: u32) -> &mut Local {
        self.local.entry(shard).or_default()
    }

    /// Notes that an engine has started on this node.
    pub(super) fn begin(&mut self, shard: u32, epoch: u64, now: Now) {
        let local = self.on(shard);
        local.running = Some((epoch, now));
        if now.steady > local.failures.last_at + ROW_GAP {
            local.failures = Failures::default();
        }
        self.review(now);
    }

    /// Notes the end of this node's engine.
    pub(super) fn end(&mut self, shard: u32, state: RunState, why: &str, now: Now) {
        self.review(now);
        let Local { running, failures, .. } = self.on(shard);
        let Some((epoch, began)) = running.take() else { return };
        let why: String = why.chars().take(WHY_MAX).collect();
        if state == RunState::Finished {
            *failures = Failures::default();
        }
        let length = now.steady.saturating_sub(began.steady);
        if state == RunState::Failed {
            let longest_run =
                if length < PROOF_MAX { failures.longest_run.max(length) } else { Duration::ZERO };
            let count = if length < PROOF_MAX { failures.count.saturating_add(1) } else { 1 };
            *failures = Failures { count, longest_run, last_at: now.steady, why: why.clone() };
        }
        self.record(shard, epoch, state, why, now);
    }

    /// Notes that an operator has stopped a runner that waited. The last one ends the wait for an interrupted engine.
    pub(super) fn leave(&mut self, shard: u32, now: Now) {
        let is_awaited = |run: &&Run| run.node == self.own && run.state == RunState::Interrupted;
        if let Some(epoch) = self.last.get(&shard).filter(is_awaited).map(|run| run.epoch)
            && self.on(shard).runners <= 1
        {
            self.record(shard, epoch, RunState::Finished, "`ringway run` was stopped".to_owned(), now);
        }
    }

    /// Takes the records of another node, or those that this node has stored.
    pub(super) fn merge(&mut self, others: Vec<Run>, now: Now) {
        for run in others {
            if self.last.get(&run.shard).is_none_or(|known| known.order() < run.order()) {
                self.last.insert(run.shard, run);
            }
        }
        self.review(now);
    }

    /// Makes the records of this node agree with its engines.
    pub(super) fn review(&mut self, now: Now) {
        for shard in BTreeSet::from_iter(self.last.keys().chain(self.local.keys()).copied()) {
            let own = self.last.get(&shard).filter(|run| run.node == self.own).cloned();
            let Some(local) = self.local.get_mut(&shard) else {
                if let Some(run) = own.filter(|run| run.state != RunState::Finished) {
                    self.record(
                        shard,
                        run.epoch,
                        RunState::Finished,
                        "the section was removed".to_owned(),
                        now,
                    );
                }
                continue;
            };
            let Some((epoch, began)) = local.running else {
                if let Some(run) = own.filter(|run| run.state == RunState::Running) {
                    self.record(
                        shard,
                        run.epoch,
                        RunState::Interrupted,
                        "the node has restarted".to_owned(),
                        now,
                    );
                }
                continue;
            };
            let proof = (local.failures.longest_run * 2).clamp(PROOF_MIN, PROOF_MAX);
            if local.is_failing(now) && now.steady >= began.steady + proof {
                local.failures = Failures::default();
            }
            let told = (epoch, RunState::Running, local.is_failing(now));
            let why = local.failures.why.clone();
            if own.is_none_or(|run| (run.epoch, run.state, run.is_failing) != told) {
                self.record(shard, epoch, RunState::Running, why, Now { wall: began.wall, ..now });
            }
        }
    }

    pub(super) fn records(&self) -> Vec<Run> {
        self.last.values().cloned().collect()
    }

    /// Returns the shards with sections, each with whether this node leaves the lease to a standby.
    pub(super) fn cooling_down(&self, now: Now) -> Vec<(u32, bool)> {
        self.local.iter().map(|(shard, local)| (*shard, local.is_cooling_down(now))).collect()
    }

    pub(super) fn figures(&self) -> Vec<EngineFigures> {
        let of = |shard: u32| {
            let local = self.local.get(&shard);
            let runs = local.is_some_and(|local| local.running.is_some());
            let waits = local.is_some_and(|local| local.runners > usize::from(runs));
            EngineFigures { shard, last: self.last.get(&shard).cloned(), runs, waits }
        };
        BTreeSet::from_iter(self.last.keys().chain(self.local.keys()).copied()).into_iter().map(of).collect()
    }

    /// Returns the problems. `answers` has the other members, each with whether it has answered the last exchange.
    pub(super) fn problems(&self, answers: &BTreeMap<u64, bool>, now: Now) -> Vec<Problem> {
        let missing = self.last.values().filter_map(|run| {
            let answers = if run.node == self.own { Some(true) } else { answers.get(&run.node).copied() };
            // The section may have gone with a removed node.
            run.problem(answers).filter(|_| answers.is_some() || self.local.contains_key(&run.shard))
        });
        let failing = self.local.iter().filter_map(|(shard, local)| {
            let (what, remedy) = if local.is_failing(now) {
                let what = format!("the engine fails again and again ({})", local.failures.why);
                (what, "see the output of `ringway run` there; a standby gets the lease if one waits")
            } else {
                let file = local.refused_files.first()?;
                let what =
                    format!("the engine will not start after a restart: the token in {file:?} is refused");
                (what, "replace it with the output of `ringway token`; `ringway run` reads the file again")
            };
            Some(Problem::new(ProblemKind::EngineFailing, what, remedy).in_shard(ShardId(*shard)))
        });
        missing.chain(failing).collect()
    }

    /// Replaces the record of a shard, unless that is of a later epoch.
    fn record(&mut self, shard: u32, epoch: u64, state: RunState, why: String, now: Now) {
        let (known, serial) = self.last.get(&shard).map_or((0, 0), |run| (run.epoch, run.serial));
        if known <= epoch {
            let is_failing = self.local.get(&shard).is_some_and(|local| local.is_failing(now));
            let node = self.own;
            let serial = serial.saturating_add(1);
            let since = now.wall;
            self.last.insert(shard, Run { shard, node, epoch, serial, state, since, why, is_failing });
        }
    }
}

impl Run {
    /// Returns a key by which later records are greater. The state decides after a node has lost its stored records.
    pub fn order(&self) -> (u64, u64, u64, u8) {
        (self.epoch, self.serial, self.since, self.state as u8)
    }

    /// Returns why no engine works. `answers` is `None` if the run's node is no member.
    fn problem(&self, answers: Option<bool>) -> Option<Problem> {
        let Self { shard, node, why, .. } = self;
        let what = match self.state {
            RunState::Finished => return None,
            RunState::Running if answers != Some(true) => {
                format!("node {node} has run it, and does not answer")
            }
            _ if self.is_failing => format!("it fails again and again on node {node} ({why})"),
            RunState::Running => return None,
            RunState::Failed => format!("it has failed on node {node} ({why})"),
            RunState::Interrupted => format!("it was stopped on node {node} ({why}), and none has followed"),
        };
        let remedy = advice!(
            "see the output of `ringway run`, and start it again on a node that is not drained; if the shard needs no \
             engine any more, run {} on a node with its section",
            Action::RunEngine(ShardId(*shard), "true")
        );
        let problem =
            Problem::advising(ProblemKind::EngineMissing, format!("no engine runs: {what}"), remedy);
        Some(problem.in_shard(ShardId(*shard)).of_node(NodeId(*node)))
    }
}
