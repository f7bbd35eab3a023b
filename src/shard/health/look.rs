//! Looks at the metadata of all files from time to time. So a file that somebody has removed or changed is noticed and
//! repaired before a reader needs it.

use std::collections::BTreeMap;
use std::rc::Rc;

use super::scrub::seconds;
use super::state::Health;
use crate::base::ids::{Nanos, SegmentId};
use crate::base::problems::{Problem, ProblemKind};
use crate::store::segment::{Identity, healing};
use crate::uring::{Core, sleep, yield_now};

/// Pause between two looks.
const PAUSE: Nanos = Nanos::from_secs(60);
/// Pause for each file of a large shard, which is some hundred times the cost of its check, and the limit of that sum.
const PAUSE_PER_FILE: Nanos = Nanos::from_millis(8);
const PAUSE_FOR_FILES_MAX: Nanos = Nanos::from_secs(3600);
/// A look that takes long is followed by a pause that is this many times as long.
const PAUSE_FACTOR: u64 = 100;
/// Age in seconds above which an engine's file counts as changed. Before, the engine may still register it.
const CHANGED_AGE: u64 = 300;

impl Health {
    pub(super) async fn look_forever(self: Rc<Self>) {
        let reporter = self.replica.problems.reporter();
        while !self.replica.is_stopped() {
            let began = Core::current().now();
            reporter.set(self.look_at_files().await);
            let took = Core::current().now().since(began);
            // The pause counts the files of the next look, which may be many more than this one has seen.
            let mut paused = 0;
            loop {
                let files = self.replica.store.inventory.last_and_count().map_or(0, |(_, count)| count);
                let pause = PAUSE_PER_FILE.0.saturating_mul(files).clamp(PAUSE.0, PAUSE_FOR_FILES_MAX.0);
                let pause = pause.max(took.0.saturating_mul(PAUSE_FACTOR));
                if pause <= paused {
                    break;
                }
                sleep(Nanos(pause - paused)).await;
                paused = pause;
            }
        }
    }

    /// Looks at every file. Returns a problem if that is not possible.
    async fn look_at_files(self: &Rc<Self>) -> Option<Problem> {
        let mut after = None;
        let mut changed = BTreeMap::new();
        let mut oldest = None::<u64>;
        loop {
            let page: Vec<SegmentId> = self
                .replica
                .store
                .inventory
                .held_after(after)
                .take(crate::base::limits::PAGE_ENTRIES_MAX)
                .map(|held| held.id)
                .collect();
            let verified = page.iter().filter_map(|id| self.verified_at(*id)).min();
            oldest = oldest.into_iter().chain(verified).min();
            let Some(to) = page.last().copied() else { break };
            while after.is_none_or(|after| after < to) {
                match healing::look_at_files(&self.replica.store, after).await {
                    Ok((Some(last), found)) => {
                        changed
                            .extend(found.into_iter().filter_map(|(id, found)| self.is_changed(id, found)));
                        after = Some(last);
                    }
                    Ok((None, _)) => break,
                    Err(error) => {
                        let what = format!("the node cannot look for removed and changed files: {error}");
                        let remedy = "check the disk, and the rights of the node's user";
                        return Some(
                            Problem::new(ProblemKind::FileUnchecked, what, remedy).in_shard(self.replica.id),
                        );
                    }
                }
                yield_now().await;
            }
        }
        self.figures.borrow_mut().oldest = oldest;
        self.changed.borrow_mut().retain(|id, _| changed.contains_key(id));
        for (id, (found, path)) in changed {
            let is_known = self.changed.borrow().get(&id).is_some_and(|(known, _)| *known == found);
            let entry = self.replica.manifest().entry(&id).cloned();
            let Some(entry) = entry.filter(|_| !is_known) else { continue };
            if self.settle_name(&entry).await {
                self.changed.borrow_mut().insert(id, (found, path));
            }
        }
        self.recheck_unavailable().await;
        self.replication.review_removed().await;
        None
    }

    /// Returns the path of an engine's file that has other content than was registered for a while.
    fn is_changed(&self, id: SegmentId, found: Identity) -> Option<(SegmentId, (Identity, String))> {
        let state = self.replica.manifest();
        let age = seconds().saturating_sub(found.modified.0 / Nanos::SECOND.0);
        let entry = state.entry(&id).filter(|_| age >= CHANGED_AGE)?;
        Some((id, (found, entry.path().as_str().to_owned())))
    }
}
