//! Problems of a registrar: a queue that does not move, and changes that left it without being applied.

use std::cell::RefCell;
use std::collections::BTreeMap;

use super::state::Registrar;
use crate::base::ids::{Nanos, UnixNanos};
use crate::base::limits::REFUSALS_KEPT_MAX;
use crate::base::problems::{Problem, ProblemKind};
use crate::state::manifest::State;
use crate::uring::Core;

/// Longest time for which a dropped change is a problem. `Registrar::refused_after` still lists it afterwards.
const DROPPED_SHOWN: Nanos = Nanos::from_secs(3600);

/// Failures of a registrar that no later success has ended.
#[derive(Default)]
pub(crate) struct Failures {
    /// Reason of the last failed attempt since a change left the queue.
    attempt: RefCell<Option<String>>,
    /// Last dropped change of each path.
    dropped: RefCell<BTreeMap<String, Dropped>>,
}

struct Dropped {
    number: u64,
    at: UnixNanos,
    why: String,
}

impl Failures {
    /// Notes why an attempt failed, or with `None` that the queue has moved.
    pub(super) fn set_attempt(&self, why: Option<String>) {
        self.attempt.replace(why);
    }

    /// Notes that a change left the queue without being applied. At the limit, the oldest such change makes room.
    pub(super) fn dropped(&self, number: u64, path: &str, why: &str) {
        let mut all = self.dropped.borrow_mut();
        all.insert(path.to_owned(), Dropped { number, at: Core::current().wall(), why: why.to_owned() });
        if all.len() > REFUSALS_KEPT_MAX {
            let oldest = all.values().map(|dropped| dropped.number).min();
            all.retain(|_, dropped| Some(dropped.number) != oldest);
        }
    }

    /// Notes that a change was applied, which supersedes an earlier one of its path.
    pub(super) fn applied(&self, number: u64, path: &str) {
        let mut all = self.dropped.borrow_mut();
        if all.get(path).is_some_and(|dropped| dropped.number < number) {
            all.remove(path);
        }
    }

    /// Forgets the dropped changes that are old, and those whose path has got a segment since.
    fn forget(&self, state: &State, now: UnixNanos) {
        self.dropped.borrow_mut().retain(|path, dropped| {
            let is_superseded = state.by_path(path).is_some_and(|entry| entry.sealed_at.0 > dropped.at.0);
            !is_superseded && now.0.saturating_sub(dropped.at.0) < DROPPED_SHOWN.0
        });
    }
}

impl Registrar {
    /// Returns the present problems of the registrar's queue.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        let failures = &self.failures;
        let depth = self.queue.figures().changes;
        failures.forget(&self.replica.manifest(), Core::current().wall());
        let stuck = failures.attempt.borrow().as_ref().filter(|_| depth > 0).map(|why| {
            let message = format!("the queue cannot be proposed, with {depth} waiting: {why}");
            let remedy = "remove the cause; the node keeps the changes and tries again";
            Problem::new(ProblemKind::QueueStuck, message, remedy)
        });
        let dropped = failures.dropped.borrow();
        let dropped = dropped.iter().map(|(path, Dropped { number, why, .. })| {
            let message = format!("queued change {number} was dropped: {why}");
            let remedy = "remove the cause, and register or delete the file again";
            Problem::new(ProblemKind::ChangeDropped, message, remedy).at_path(path)
        });
        stuck.into_iter().chain(dropped).map(|problem| problem.in_shard(self.replica.id)).collect()
    }
}
