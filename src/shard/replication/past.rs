//! Fetches the kept versions whose content this node lacks, after all live files, and reports those that do not come.

use std::collections::{BTreeMap, BTreeSet};

use super::state::Replication;
use crate::base::broken::{self, Broken};
use crate::base::buckets::bucket_of;
use crate::base::config::Work;
use crate::base::ids::{Digest, SegmentId};
use crate::base::limits::FETCH_QUEUE_MAX;
use crate::base::problems::{Action, Problem, ProblemKind, advice};
use crate::net::transfer::Driver;
use crate::shard::types::absence::Absence;
use crate::state::manifest::Entry;

/// Versions in the fetch plan. They leave most of it to live files.
const PLANNED_MAX: usize = FETCH_QUEUE_MAX / 4;

/// Versions that have to come from other nodes.
#[derive(Default)]
pub(super) struct PastFetches {
    /// Versions that wait for a place in the plan. The newest goes first, because the oldest is forgotten first.
    waiting: BTreeSet<SegmentId>,
    /// Versions in the plan, each with another root. The others with that root become links to its file.
    planned: BTreeMap<SegmentId, Digest>,
    /// Stuck versions that have given their places to those that wait.
    deferred: BTreeSet<SegmentId>,
}

impl Replication {
    /// Returns the number of kept versions that are missing or damaged here.
    #[must_use]
    pub fn missing_versions(&self) -> u64 {
        self.installed().lacked_versions()
    }

    /// Fetches a version once no live file waits.
    pub(super) fn fetch_version(&self, id: SegmentId) {
        self.past.borrow_mut().waiting.insert(id);
        self.plan_versions();
    }

    /// Fills the places of the versions in the plan.
    pub(super) fn plan_versions(&self) {
        let mut past = self.past.borrow_mut();
        let is_their_turn = || self.left_out.get().is_none() && self.work_of_applied() == Work::Live;
        if past.waiting.is_empty() || !(is_their_turn() || broken::is(Broken::VersionsFetchedFirst)) {
            return;
        }
        while past.planned.len() < PLANNED_MAX
            && let Some(id) = past.waiting.pop_last()
        {
            let entry = self.replica.manifest().entry(&id).cloned();
            let Some(entry) = entry.filter(|entry| !self.replica.store.is_held(id, entry.root)) else {
                continue;
            };
            // Its content may have landed under another name while the version waited.
            if self.land_by_link(&entry) {
                continue;
            }
            let is_repair = self.is_repairing(id);
            if !is_repair && past.planned.iter().any(|(other, root)| *other != id && *root == entry.root) {
                continue;
            }
            if !self.plan(&entry, if is_repair { Work::Scrub } else { Work::CatchUp }) {
                past.waiting.insert(id);
                return;
            }
            past.planned.insert(id, entry.root);
        }
    }

    /// Frees the place of a version that has landed or is forgotten. The others with its root are looked at again.
    pub(super) fn end_version_fetch(&self, id: SegmentId) {
        let root = {
            let mut past = self.past.borrow_mut();
            past.waiting.remove(&id);
            past.deferred.remove(&id);
            past.planned.remove(&id)
        };
        if let Some(root) = root {
            self.awaited.borrow_mut().offer(root);
            self.begin_objects();
            self.plan_versions();
        }
    }

    /// Lets stuck versions and those that wait take turns in the plan.
    pub(super) fn review_version_fetches(&self, driver: &Driver) {
        let planned = Vec::from_iter(self.past.borrow().planned.keys().copied());
        let is_crowded = planned.len() >= PLANNED_MAX && !self.past.borrow().waiting.is_empty();
        for id in planned {
            if is_crowded && self.stuck.borrow().reasons.contains_key(&id) {
                driver.forget(id);
                let mut past = self.past.borrow_mut();
                past.planned.remove(&id);
                past.deferred.insert(id);
            } else if !driver.with_plan(|plan| plan.contains(id)) {
                self.end_version_fetch(id);
            }
        }
        let mut past = self.past.borrow_mut();
        if past.waiting.is_empty() {
            past.waiting = std::mem::take(&mut past.deferred);
        }
        drop(past);
        self.plan_versions();
    }

    /// Returns one notice for each bucket and reason of which versions are not here. No live data is concerned.
    pub(super) fn version_problems(&self) -> Vec<Problem> {
        let state = self.replica.manifest();
        let stuck = self.stuck.borrow();
        let awaited = self.awaited.borrow();
        let queue = self.linking.queue.borrow();
        let unserved = stuck.reasons.iter().filter(|(_, why)| **why != Absence::Blocked);
        let all =
            unserved.map(|(id, why)| (*id, *why)).chain(queue.refused().map(|id| (id, Absence::DiskFull)));
        let mut roots = BTreeSet::new();
        let mut found = BTreeMap::<_, (&str, usize)>::new();
        for (id, why) in all {
            let Some((entry, kept)) = state.entry(&id).and_then(|entry| Some((entry, entry.kept()?))) else {
                continue;
            };
            let bucket = bucket_of(&kept.key).unwrap_or_default();
            let is_alike = |other: &&SegmentId| {
                let key = state.entry(other).and_then(|other| other.kept()).map(|other| &*other.key);
                key.and_then(bucket_of) == Some(bucket)
            };
            // Only one version with each root is fetched.
            let count = match awaited.contents.get(&entry.root) {
                Some(content) if roots.insert((bucket, entry.root)) => {
                    content.objects.iter().filter(is_alike).count()
                }
                Some(_) => 0,
                None => 1,
            };
            found.entry((bucket, why)).or_insert((&kept.key, 0)).1 += count;
        }
        let problems =
            found.into_iter().map(|((bucket, why), (key, count))| problem(bucket, why, key, count));
        problems.map(|problem| problem.in_shard(self.replica.id)).collect()
    }
}

/// Returns the id under which the log may have the content of a segment.
pub(super) fn logged_id(entry: &Entry) -> SegmentId {
    entry.kept().map_or(entry.id, |kept| kept.born)
}

fn problem(bucket: &str, why: Absence, key: &str, count: usize) -> Problem {
    let (what, remedy) = match why {
        Absence::Lost => (
            "no node has their content, and a restore lacks them",
            advice!(
                "wait until they age out, or erase them with {}, whose `--key` takes one key",
                Action::ForgetPast(bucket)
            ),
        ),
        Absence::Unavailable | Absence::Damaged | Absence::Blocked => (
            "no node has served them yet",
            "start the nodes that are down, and check the network; the node tries again".into(),
        ),
        Absence::DiskFull => (
            "the disk has no room for their names",
            "free some space; their files stay under the old names meanwhile".into(),
        ),
    };
    let message =
        format!("old versions of the bucket {bucket:?} are not on this node ({}): {what}", count.max(1));
    Problem::advising(ProblemKind::VersionMissing, message, remedy).at_path(key)
}
