//! List of a node's problems, which all of its threads share.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::ids::Nanos;

use super::kind::ProblemKind;
use super::problem::Problem;

/// Most problems of one kind that one reporter names. One more problem counts the rest.
pub(super) const NAMED_MAX: usize = 100;

type Key = (ProblemKind, Option<u32>, Option<u64>, Option<String>);

/// Problems of one node. Clones are the same list.
#[derive(Clone, Debug, Default)]
pub struct Problems(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    reporters: u64,
    reported: BTreeMap<u64, BTreeMap<Key, Problem>>,
    /// Problems at the last observation.
    seen: BTreeMap<Key, Seen>,
    now: Nanos,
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
        let (mut before, mut changes) = (std::mem::take(&mut state.seen), Vec::new());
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

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Returns the problems of all reporters. A problem that several of them have counts once.
    fn present(&self) -> BTreeMap<Key, Problem> {
        let mut present = BTreeMap::new();
        for (key, problem) in self.reported.values().flatten() {
            present.entry(key.clone()).or_insert_with(|| problem.clone());
        }
        present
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

    fn replace(&self, problems: &mut dyn Iterator<Item = Problem>) {
        let mut named = BTreeMap::new();
        let mut kinds: BTreeMap<ProblemKind, (usize, Option<Problem>)> = BTreeMap::new();
        for problem in problems {
            let (count, rest) = kinds.entry(problem.kind).or_default();
            if *count < NAMED_MAX {
                *count += usize::from(named.insert(key(&problem), problem).is_none());
                continue;
            }
            let first = || Problem { node: None, path: None, count: 0, ..problem.clone() };
            let rest = rest.get_or_insert_with(first);
            rest.shard = rest.shard.filter(|shard| Some(*shard) == problem.shard);
            rest.count += problem.count;
        }
        for mut rest in kinds.into_values().filter_map(|(_, rest)| rest) {
            rest.count += named.get(&key(&rest)).map_or(0, |alike: &Problem| alike.count);
            rest.message = format!("{} more of the kind {}", rest.count, rest.kind);
            named.insert(key(&rest), rest);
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

fn key(problem: &Problem) -> Key {
    (problem.kind, problem.shard, problem.node, problem.path.clone())
}

fn aged(problem: Problem, age: Nanos) -> Problem {
    Problem { seconds: age.0 / Nanos::SECOND.0, ..problem }
}
