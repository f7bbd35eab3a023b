//! Finds the segments that are stuck: they are missing or damaged here, and are not on their way. Each is a problem
//! with its path. Partial views pass them, and they give their places in the fetch plan to other segments.

use std::collections::BTreeMap;
use std::rc::Rc;

use super::state::Replication;
use crate::base::broken::{self, Broken};
use crate::base::config::Work;
use crate::base::ids::{LogIndex, Nanos, NodeId, SegmentId};
use crate::base::limits::{BACKOFF_MAX, FETCH_ATTEMPTS_MAX, FETCH_QUEUE_MAX};
use crate::base::problems::{Action, Problem, ProblemKind, advice};
use crate::net::transfer::{Announced, Driver, Sources, Trouble};
use crate::shard::replica::segment_want;
use crate::shard::types::absence::Absence;
use crate::store::segment::{Want, recovery};
use crate::uring::{Core, Priority};

/// Time for which attempts have to fail before a segment is stuck. An origin may be about to pin its file.
const STUCK_AFTER: Nanos = Nanos::from_secs(2);
/// Pause between two looks for each stuck segment, so that very many of them take a small share of the core.
const PAUSE_EACH: Nanos = Nanos(50_000);
/// Number of stuck segments from which on they leave a full fetch plan.
const PLANNED_MAX: usize = FETCH_QUEUE_MAX / 4;
/// Number of paths that one look checks. The next look continues after them.
const PATHS_MAX: usize = 64;
/// Number of files of one kind whose problems are built. One more problem counts the rest.
const NAMED_MAX: usize = 100;

impl Replication {
    /// Returns why a segment of the manifest is not here. `None` if it is here, or on its way.
    #[must_use]
    pub fn absence(&self, id: SegmentId) -> Option<Absence> {
        let why = self.stuck.borrow().reasons.get(&id).copied();
        let why = why.or(self.is_full.get().then_some(Absence::DiskFull));
        why.filter(|_| self.lacks(id))
    }

    /// Returns whether a segment of the manifest is missing or damaged here.
    pub(super) fn lacks(&self, id: SegmentId) -> bool {
        self.installed().lacks_sound(id)
    }

    /// Judges the segments that this node lacks, and reports them. A task calls this about once a second.
    pub(crate) fn look_at_stuck(self: &Rc<Self>) {
        let now = Core::current().now();
        let Some(driver) = self.driver() else { return };
        if now < self.stuck.borrow().next_look {
            return;
        }
        self.inline.borrow_mut().retain(|id| self.lacks(id));
        driver.fetcher().retain_refusals(&|id| self.lacks(id));
        self.forget_settled_links();
        self.retry_objects();
        self.judge(driver, now);
        self.make_space(driver, now);
        self.look_for_returned();
        let (count, overdue) = {
            let installed = self.installed();
            let stuck = self.stuck.borrow();
            let due = self.due.get().filter(|_| !stuck.reasons.is_empty());
            let is_late = |id: &SegmentId| !stuck.reasons.contains_key(id);
            let first = due.and_then(|_| installed.missing().map(|(id, _)| id).find(is_late));
            (stuck.reasons.len() as u64, due.map(|due| first.is_some_and(|first| first.index <= due)))
        };
        let mut stuck = self.stuck.borrow_mut();
        stuck.is_all_that_is_overdue = overdue == Some(false);
        stuck.next_look = now.plus(Nanos(PAUSE_EACH.0.saturating_mul(count)));
        drop(stuck);
        self.review_version_fetches(driver);
        self.problems.set([self.file_problems(driver), self.version_problems()].concat());
    }

    fn judge(&self, driver: &Driver, now: Nanos) {
        let mut stuck = self.stuck.borrow_mut();
        let stuck = &mut *stuck;
        stuck.reasons.retain(|id, _| self.lacks(*id));
        stuck.hashed.retain(|id, _| self.lacks(*id));
        stuck.searched.retain(|id, _| self.lacks(*id));
        stuck.pin_errors.retain(|id, _| self.pinning.borrow().contains(id));
        let is_lasting = |since: Nanos| now.since(since) >= STUCK_AFTER;
        let unpinned = stuck.pin_errors.iter().filter(|(_, (since, _))| is_lasting(*since));
        stuck.reasons.extend(unpinned.map(|(id, _)| (*id, Absence::Blocked)));
        let mut written = BTreeMap::new();
        driver.with_plan(|plan| {
            for trouble in plan.troubles().filter(|trouble| is_lasting(trouble.since)) {
                let id = trouble.want.id;
                let before = stuck.reasons.get(&trouble.want.id).copied();
                let chunks = self
                    .replica
                    .store
                    .staging
                    .partial(id, trouble.want.root)
                    .map(|partial| partial.written_count());
                let first = stuck.written.get(&id).copied().or(chunks);
                written.extend(chunks.and(first).map(|first| (id, first)));
                let why = driver.with_sources(|sources| self.reason(&trouble, sources, before));
                match why.filter(|_| chunks <= first) {
                    Some(why) => stuck.reasons.insert(id, why),
                    None => stuck.reasons.remove(&id),
                };
            }
        });
        stuck.written = written;
        for id in self.awaited.borrow().resting.refused() {
            // The content is here, whatever the other nodes answer.
            let why = if self.is_full.get() { Absence::DiskFull } else { Absence::Blocked };
            stuck.reasons.entry(id).and_modify(|before| *before = why);
        }
        for id in self.inline.borrow().refused() {
            stuck.reasons.insert(id, Absence::Blocked);
        }
        self.judge_mending(&mut stuck.reasons);
    }

    /// Returns why a planned segment does not come. `before` is the result of the last look.
    fn reason(&self, trouble: &Trouble<'_>, sources: &Sources, before: Option<Absence>) -> Option<Absence> {
        let id = trouble.want.id;
        if trouble.is_blocked {
            return Some(Absence::Blocked);
        }
        if sources.nodes().any(|node| !trouble.denied.contains(&node) && sources.offers(node, id)) {
            return None;
        }
        // A node that has not applied the entry denies the segment even if it has the file. A node that still compares
        // a snapshot with its files announces none of them.
        let lacks = |told: &Announced| told.applied >= id.index && told.held_to.0 > 0 && !told.holds(id);
        let denies =
            |node: NodeId| trouble.denied.contains(&node) && sources.announced(node).is_some_and(lacks);
        // A node that is behind may ask for a deleted segment, and may not know all members.
        let is_asked =
            self.due.get().is_some() && (trouble.attempts >= FETCH_ATTEMPTS_MAX || sources.count() == 0);
        if before == Some(Absence::Lost) || (is_asked && sources.nodes().all(denies)) {
            return Some(Absence::Lost);
        }
        let why = if self.is_repairing(id) { Absence::Damaged } else { Absence::Unavailable };
        (trouble.is_unserved || before.is_some()).then_some(why)
    }

    /// Takes stuck segments out of a full plan, and plans them again when the other segments have had their turn.
    fn make_space(&self, driver: &Driver, now: Nanos) {
        let reasons = || self.stuck.borrow();
        if self.left_out.get().is_some() {
            let mut planned: Vec<SegmentId> = driver.with_plan(|plan| plan.ids().collect());
            planned.retain(|id| reasons().reasons.contains_key(id) && !id.is_kept());
            if planned.len() >= PLANNED_MAX {
                planned.into_iter().for_each(|id| driver.forget(id));
                self.stuck.borrow_mut().plan_again = Some(now.plus(BACKOFF_MAX));
                self.refill();
            }
        } else if self.stuck.borrow_mut().plan_again.take_if(|at| *at <= now).is_some() {
            let state = self.replica.manifest();
            for entry in reasons().reasons.keys().filter(|id| !id.is_kept()).filter_map(|id| state.entry(id))
            {
                self.fetch(entry, Work::CatchUp);
            }
        }
    }

    /// Starts a look at the next paths of stuck segments, unless one is in progress. Somebody may have put the file of
    /// a segment that no node serves under its path, or another file here may have its content.
    fn look_for_returned(self: &Rc<Self>) {
        let mut stuck = self.stuck.borrow_mut();
        if stuck.is_looking {
            return;
        }
        let from = stuck.look_from.take().unwrap_or_default();
        let is_unserved =
            |why: &Absence| matches!(why, Absence::Lost | Absence::Unavailable | Absence::Damaged);
        let unserved = stuck.reasons.range(from..).filter(|(_, why)| is_unserved(why));
        let mut ids: Vec<SegmentId> = unserved.map(|(id, _)| *id).take(PATHS_MAX + 1).collect();
        if ids.is_empty() {
            return;
        }
        stuck.look_from = ids.get(PATHS_MAX).copied();
        ids.truncate(PATHS_MAX);
        stuck.is_looking = true;
        let this = Rc::clone(self);
        self.replica.spawn_to_end(Priority::Bulk, async move {
            for id in ids {
                Box::pin(this.take_returned(id)).await;
            }
            this.stuck.borrow_mut().is_looking = false;
        });
    }

    async fn take_returned(self: &Rc<Self>, id: SegmentId) {
        let listed = || self.replica.manifest().entry(&id).and_then(|entry| segment_want(entry));
        let Some(want) = listed().filter(|_| !self.replica.is_stopped()) else { return };
        if !self.take_file_at_path(&want).await && !self.land_own_content(&want).await {
            return;
        }
        tracing::info!(shard = %self.replica.id, path = want.path.as_str(), "a file that no node served is back");
        if let Some(driver) = self.driver() {
            driver.forget(id);
        }
        if listed().is_some() { self.landed(id) } else { self.remove(id) }
    }

    /// Returns whether an unknown file under the path of a segment has become that segment.
    async fn take_file_at_path(&self, want: &Want) -> bool {
        let store = &self.replica.store;
        let id = want.id;
        let found = store.directory.unknown_file_at(&want.path).await;
        let Some(found) = found.filter(|found| found.bytes == want.len && self.lacks(id)) else {
            return false;
        };
        if self.stuck.borrow_mut().hashed.insert(id, found) == Some(found) {
            return false;
        }
        match store.inventory.is_suspect(id) {
            true => {
                recovery::recognise_suspect(store, id).await.unwrap_or(false)
                    || recovery::recognise_beside_pin(store, want).await.unwrap_or(false)
            }
            false => store.registration.pin(want).await.is_ok(),
        }
    }

    fn file_problems(&self, driver: &Driver) -> Vec<Problem> {
        let machine = self.replica.group().machine();
        let stuck = self.stuck.borrow();
        let state = machine.borrow();
        let installed = self.installed();
        let repairing = installed.damaged().iter().filter(|id| !stuck.reasons.contains_key(id));
        let first = installed.missing().next().map(|(id, _)| id).or(installed.first_lacked_version());
        let full = first.filter(|_| self.is_full.get());
        // A disk that refuses a kept version would refuse other files too.
        let stuck_files = stuck.reasons.iter().filter(|(id, why)| !id.is_kept() || **why == Absence::Blocked);
        let files = (stuck_files.map(|(id, why)| (*id, *why)))
            .chain(repairing.map(|id| (*id, Absence::Damaged)))
            .chain(full.map(|id| (id, Absence::DiskFull)));
        let mut kinds: BTreeMap<Absence, Vec<Problem>> = BTreeMap::new();
        for (id, why) in files {
            let named = kinds.entry(why).or_default();
            if let Some(rest) = named.get_mut(NAMED_MAX) {
                rest.count += 1;
            } else if let Some(entry) = state.entry(&id) {
                let detail = match why {
                    Absence::Blocked => (stuck.pin_errors.get(&id))
                        .map(|(_, why)| format!("the registered file was changed or cannot be read: {why}"))
                        .or_else(|| driver.fetcher().refusal(id)),
                    Absence::Unavailable => {
                        driver.with_plan(|plan| plan.last_failure(id)).map(|last| last.word().to_owned())
                    }
                    Absence::DiskFull => Some(format!(
                        "files that wait: {}",
                        installed.lag().segments + installed.lacked_versions()
                    )),
                    Absence::Lost | Absence::Damaged => None,
                };
                named.push(problem(why, detail).at_path(entry.path().as_str()));
            }
        }
        let reserve = self.replica.reserve_problem().filter(|_| !kinds.contains_key(&Absence::DiskFull));
        kinds
            .into_values()
            .flatten()
            .map(|problem| problem.in_shard(self.replica.id))
            .chain(reserve)
            .collect()
    }

    /// Returns the index of the first segment that is stuck here, or that a source has denied. The vote does not wait
    /// until such a segment counts as lost.
    pub(crate) fn first_denied(&self) -> Option<LogIndex> {
        let stuck = self.stuck.borrow().reasons.keys().next().copied();
        let denied = self.driver().and_then(|driver| {
            driver.with_plan(|plan| {
                plan.troubles()
                    .filter(|trouble| !trouble.denied.is_empty())
                    .map(|trouble| trouble.want.id)
                    .min()
            })
        });
        let first = stuck.into_iter().chain(denied).min()?;
        // Only some of the missing versions are asked for, and the others may be lost as well.
        let lacked =
            self.installed().first_lacked_version().filter(|_| !broken::is(Broken::UnaskedVersionAwaited));
        Some(lacked.map_or(first, |version| version.min(first)).index)
    }
}

fn problem(why: Absence, detail: Option<String>) -> Problem {
    let (kind, remedy) = match why {
        Absence::Lost => (
            ProblemKind::FileLost,
            advice!(
                "put the file under its path on one node, from a backup or a removed node, or give it up with {}",
                Action::DeleteFile
            ),
        ),
        Absence::Unavailable => (
            ProblemKind::FileUnavailable,
            advice!(
                "start the nodes that are down, check the network, and repair or remove nodes that stay behind; {} \
                 shows them; if all nodes answer, run {} on each holder",
                Action::ShowCluster,
                Action::Scrub
            ),
        ),
        Absence::Blocked => (
            ProblemKind::FileBlocked,
            "move away what is in the way of the path, or repair the disk or its permissions; the node tries again"
                .into(),
        ),
        Absence::Damaged => {
            (ProblemKind::FileDamaged, "the node repairs the file as soon as another node serves it".into())
        }
        Absence::DiskFull => (ProblemKind::DiskFull, "free some space; fetching resumes by itself".into()),
    };
    let message = detail.map_or_else(|| why.to_string(), |detail| format!("{why} ({detail})"));
    Problem::advising(kind, message, remedy)
}
