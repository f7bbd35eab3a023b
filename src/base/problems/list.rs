//! List of a node's problems, which all of its threads share.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use super::action::Tools;
use super::kind::ProblemKind;
use super::problem::Problem;
use super::remedy::filled;
use crate::base::ids::Nanos;

/// Most paths and nodes that one reporter names for one kind. One more problem counts the rest.
pub(super) const NAMED_MAX: usize = 100;

/// Identity of a problem, in the order of the list.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Key {
    kind: ProblemKind,
    /// Whether the problem counts the rest of a long list.
    is_rest: bool,
    shard: Option<u32>,
    node: Option<u64>,
    path: Option<String>,
}

/// Problems of one node. Clones are the same list.
#[derive(Clone, Debug, Default)]
pub struct Problems(Arc<Mutex<State>>);

// Public handles are unwind safe, and parking_lot's locks are not by themselves.
impl UnwindSafe for Problems {}
impl RefUnwindSafe for Problems {}

#[derive(Debug, Default)]
struct State {
    reporters: u64,
    reported: BTreeMap<u64, BTreeMap<Key, Problem>>,
    /// Problems at the last observation.
    seen: BTreeMap<Key, Seen>,
    now: Nanos,
    /// Path of the node's configuration, for remedies. A node of a builder has none.
    config: Option<String>,
    tools: Tools,
}

#[derive(Debug)]
struct Seen {
    since: Nanos,
    /// The problem as it was when its beginning was told.
    told: Option<Problem>,
}

/// Handle by which one part of a program tells its present problems. They end when the handle is dropped.
#[derive(Debug)]
pub struct ProblemReporter {
    list: Problems,
    id: u64,
}

/// Change of the list, for the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ProblemChange {
    /// The problem is shown from now on.
    Began(Problem),
    /// The problem has ended.
    Ended(Problem),
}

impl Problems {
    /// Returns a new reporter, which has no problems yet.
    #[must_use]
    pub fn reporter(&self) -> ProblemReporter {
        let mut state = self.lock();
        state.reporters += 1;
        ProblemReporter { list: self.clone(), id: state.reporters }
    }

    /// Dates new problems, and returns what has changed since the last call. One core calls this regularly.
    #[must_use]
    pub fn observe(&self, now: Nanos) -> Vec<ProblemChange> {
        let mut state = self.lock();
        state.now = now;
        let mut before = std::mem::take(&mut state.seen);
        let mut changes = Vec::new();
        for (key, problem) in state.present() {
            let mut seen = before.remove(&key).unwrap_or(Seen { since: now, told: None });
            if seen.told.is_none() && now.since(seen.since) >= problem.kind.patience() {
                changes.push(ProblemChange::Began(aged(problem.clone(), now.since(seen.since))));
                seen.told = Some(problem);
            }
            state.seen.insert(key, seen);
        }
        let ended = |seen: Seen| Some(ProblemChange::Ended(aged(seen.told?, now.since(seen.since))));
        changes.extend(before.into_values().filter_map(ended));
        changes
    }

    /// Returns the problems that have lasted long enough to be shown, by kind, shard, node and path.
    #[must_use]
    pub fn list(&self) -> Vec<Problem> {
        let state = self.lock();
        let shown = |(key, problem): (Key, Problem)| {
            let age = state.seen.get(&key).map_or(Nanos(0), |seen| state.now.since(seen.since));
            (age >= problem.kind.patience()).then(|| aged(problem, age))
        };
        state.present().into_iter().filter_map(shown).collect()
    }

    /// Returns the tools of the node's operator.
    pub(crate) fn tools(&self) -> Tools {
        self.lock().tools
    }

    /// Returns a problem with the remedy for these tools, for a caller that shows it apart from the list.
    pub(crate) fn worded(&self, mut problem: Problem) -> Problem {
        self.lock().choose_remedy(&mut problem);
        problem
    }

    /// Returns whether a reporter has a problem of this kind, of any age.
    pub(crate) fn has(&self, kind: ProblemKind) -> bool {
        self.lock().reported.values().flatten().any(|(key, _)| key.kind == kind)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }
}

impl State {
    /// Returns the problems of all reporters. A problem that several of them have is shown once, with all their texts.
    fn present(&self) -> BTreeMap<Key, Problem> {
        let mut present: BTreeMap<Key, Problem> = BTreeMap::new();
        let mut told = BTreeSet::new();
        for (key, problem) in self.reported.values().flatten() {
            let is_new = told.insert((key, &problem.message)) && !problem.message.is_empty();
            match present.get_mut(key) {
                None => drop(present.insert(key.clone(), problem.clone())),
                Some(known) if key.is_rest => {
                    count_with(known, problem);
                    known.message = rest_message(known);
                }
                Some(known) => {
                    known.severity = known.severity.max(problem.severity);
                    if is_new {
                        known.message = format!("{}; {}", known.message, problem.message);
                    }
                }
            }
        }
        for (key, problem) in &mut present {
            self.choose_remedy(problem);
            problem.remedy = filled(problem, self.config.as_deref());
            if key.is_rest && ["--shard N", " PATH`"].iter().any(|open| problem.remedy.contains(open)) {
                "the node names them when the others have ended".clone_into(&mut problem.remedy);
            }
        }
        present
    }

    fn choose_remedy(&self, problem: &mut Problem) {
        let Some(advice) = problem.advice.take() else { return };
        // A node with a file may be `ringway node`, whose operator makes no calls.
        let advice = if self.config.is_some() { advice.without_calls() } else { *advice };
        problem.remedy = advice.text(self.tools);
    }
}

impl ProblemReporter {
    /// Replaces the problems of this reporter. A problem that it had before keeps its age, also with other texts.
    pub fn set(&self, problems: impl IntoIterator<Item = Problem>) {
        self.replace(&mut problems.into_iter());
    }

    /// Ends the problems of this reporter.
    pub fn clear(&self) {
        self.list.lock().reported.remove(&self.id);
    }

    /// Lets the remedies of all reporters name commands, because the node has an admin endpoint.
    pub(crate) fn advise_commands(&self) {
        self.list.lock().tools = Tools::Commands;
    }

    fn replace(&self, problems: &mut dyn Iterator<Item = Problem>) {
        let mut named = BTreeMap::new();
        let mut kinds: BTreeMap<ProblemKind, (usize, Option<Problem>)> = BTreeMap::new();
        for problem in problems {
            let (count, rest) = kinds.entry(problem.kind).or_default();
            if problem.path.is_none() && problem.node.is_none() {
                named.insert(key(&problem), problem);
            } else if *count < NAMED_MAX {
                *count += usize::from(named.insert(key(&problem), problem).is_none());
            } else {
                let first = || Problem { node: None, path: None, count: 0, ..problem.clone() };
                count_with(rest.get_or_insert_with(first), &problem);
            }
        }
        for mut rest in kinds.into_values().filter_map(|(_, rest)| rest) {
            rest.message = rest_message(&rest);
            named.insert(Key { is_rest: true, ..key(&rest) }, rest);
        }
        match named.is_empty() {
            true => self.clear(),
            false => drop(self.list.lock().reported.insert(self.id, named)),
        }
    }
}

impl Drop for ProblemReporter {
    fn drop(&mut self) {
        self.clear();
    }
}

/// Names the node's configuration in the remedies of all of its reporters.
pub fn name_config_file(reporter: &ProblemReporter, path: String) {
    reporter.list.lock().config = Some(path);
}

fn key(problem: &Problem) -> Key {
    let Problem { kind, shard, node, .. } = *problem;
    Key { kind, is_rest: false, shard, node, path: problem.path.clone() }
}

/// Counts a problem in the rest of a long list.
fn count_with(rest: &mut Problem, problem: &Problem) {
    rest.shard = rest.shard.filter(|shard| Some(*shard) == problem.shard);
    rest.count += problem.count;
    rest.severity = rest.severity.max(problem.severity);
}

fn rest_message(rest: &Problem) -> String {
    format!("{} more of the kind {}", rest.count, rest.kind)
}

fn aged(problem: Problem, age: Nanos) -> Problem {
    Problem { seconds: age.0 / Nanos::SECOND.0, ..problem }
}
