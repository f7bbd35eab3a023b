//! Removes the files of deleted segments. A file goes after its grace time, once no reader has it pinned and no object
//! needs its content.
//!
//! One task watches all segments that wait, and a bounded number of workers remove the free ones. So a deletion of any
//! size takes few tasks and descriptors, and a segment that has to stay delays no other.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::awaited::Content;
use super::state::{Removal, Replication, ReplicationEvent};
use super::trash_notes::is_of_bucket;
use crate::base::broken::{self, Broken};
use crate::base::buckets::{BUCKET_RECORDS, bucket_of, is_bucket_state};
use crate::base::ids::{Nanos, SegmentId};
use crate::base::limits::{BACKOFF, PAGE_ENTRIES_MAX};
use crate::shard::types::absence::Absence;
use crate::state::manifest::Entry;
use crate::store::segment::{CUTS_FOLDER, Past, TrashCause};
use crate::uring::{Core, Permit, Priority, deadline, yield_now};

/// Interval at which a segment that has to stay is checked. Readers release pins on any thread, and without a
/// notification.
const LOOK: Nanos = Nanos::from_millis(50);
/// The interval grows by its length with each so many waiting segments, up to a largest multiple. Otherwise the
/// checks would take the core from the landings for which a large deletion waits.
const LOOKS_TOGETHER: usize = 1000;
const LOOKS_SPREAD_MAX: usize = 20;
/// Workers of a shard in any case, and at most with spare descriptors. They share their flushes.
const WORKERS_MIN: usize = 8;
const WORKERS_MAX: usize = 64;

impl Replication {
    /// Has a segment's file removed as soon as it is free.
    pub(crate) fn remove_file(self: &Rc<Self>, id: SegmentId) {
        if self.removals.all.borrow_mut().insert(id) {
            let is_early = broken::is(Broken::ObjectSourceDropped);
            let grace = if is_early { Nanos(0) } else { self.options.delete_grace };
            self.wait_to_remove(Removal { id, failures: 0, is_offered: false }, grace);
        }
    }

    /// Removes the files of listed segments that later entries have deleted. The log has no room for those entries.
    pub(crate) async fn remove_ahead_of_log(self: &Rc<Self>, ids: &[SegmentId]) {
        let new = Vec::from_iter(ids.iter().filter(|id| !self.removals.all.borrow().contains(id)));
        if new.is_empty() {
            return;
        }
        tracing::warn!(
            shard = %self.replica.id, files = new.len(),
            "the log has no room for the deletions that the other nodes have committed; their files are removed first"
        );
        self.tell(ReplicationEvent::DiskFull);
        for page in new.chunks(PAGE_ENTRIES_MAX) {
            for id in page {
                let Some(entry) = self.replica.manifest().entry(id).cloned() else { continue };
                if entry.is_object() {
                    self.replica.store.removal.disown_object(entry.id, entry.path().as_str());
                }
                if is_bucket_state(entry.path().as_str()) {
                    self.replica.store.trash.skip_trash(entry.id, true);
                }
                if is_of_bucket(&self.replica.manifest(), &entry) {
                    self.replica.store.trash.bar(entry.id);
                } else {
                    self.expect_in_trash(&entry, TrashCause::Deleted, self.past_ahead_of_log(&entry));
                }
                self.remove_file(entry.id);
            }
            yield_now().await;
        }
    }

    /// Returns the place of a segment whose deletion has no time yet. `--keep` protects only the versions of a bucket.
    fn past_ahead_of_log(&self, entry: &Entry) -> Past {
        let state = self.replica.manifest();
        let record = bucket_of(entry.path().as_str()).map(|name| format!("{BUCKET_RECORDS}{name}"));
        let is_of_bucket = record.is_some_and(|record| state.by_path(&record).is_some());
        if is_of_bucket && state.clock().is_some() { Past::Undated } else { Past::None }
    }

    fn look_again(self: &Rc<Self>, removal: Removal) {
        let spread = (self.removals.waiting.borrow().len() / LOOKS_TOGETHER).clamp(1, LOOKS_SPREAD_MAX);
        self.wait_to_remove(removal, Nanos(LOOK.0 * spread as u64));
    }

    fn wait_to_remove(self: &Rc<Self>, removal: Removal, time: Nanos) {
        let removals = &self.removals;
        let item = (Core::current().now().plus(time), removal);
        removals.waiting.borrow_mut().insert(item);
        if !removals.is_watched.replace(true) {
            self.replica.spawn_to_end(Priority::Bulk, Rc::clone(self).watch_removals());
        } else if removals.waiting.borrow().first() == Some(&item) {
            removals.wake.notify();
        }
    }

    async fn watch_removals(self: Rc<Self>) {
        let removals = &self.removals;
        let first = || removals.waiting.borrow().first().copied().filter(|_| !self.replica.is_stopped());
        let mut looks = 0_usize;
        while let Some(item @ (at, mut removal)) = first() {
            if at > Core::current().now() {
                let _either = deadline(at, removals.wake.notified()).await;
                continue;
            }
            removals.waiting.borrow_mut().remove(&item);
            if self.is_free(&mut removal) {
                removals.free.borrow_mut().push_back(removal);
                self.add_worker();
            } else {
                self.look_again(removal);
            }
            looks += 1;
            if looks.is_multiple_of(PAGE_ENTRIES_MAX) {
                yield_now().await;
            }
        }
        removals.is_watched.set(false);
    }

    fn add_worker(self: &Rc<Self>) {
        let workers = &self.removals.workers;
        let core = Core::current();
        let permit = match workers.get() {
            _ if broken::is(Broken::RemovalsUnbounded) => None,
            ..WORKERS_MIN => None,
            WORKERS_MAX.. => return,
            _ => match core.spare_descriptors().try_take() {
                None => return,
                permit => permit,
            },
        };
        workers.set(workers.get() + 1);
        self.replica.spawn_to_end(Priority::Bulk, Rc::clone(self).remove_free_files(permit));
    }

    async fn remove_free_files(self: Rc<Self>, _descriptors: Option<Permit>) {
        let removals = &self.removals;
        let next = || removals.free.borrow_mut().pop_front().filter(|_| !self.replica.is_stopped());
        while let Some(mut removal) = next() {
            let Removal { id, failures, .. } = removal;
            // A reader or an object may have come while the segment waited for a worker.
            if !self.is_free(&mut removal) {
                self.look_again(removal);
                continue;
            }
            self.pins.borrow_mut().remove(&id);
            let is_alone = removals.active.borrow_mut().insert(id);
            debug_assert!(is_alone && removals.all.borrow().contains(&id), "each segment has one removal");
            let removed = self.replica.store.removal.remove_or_release(id, self.has_cuts()).await;
            removals.active.borrow_mut().remove(&id);
            if let Err(error) = removed {
                tracing::warn!(
                    %error, shard = %self.replica.id, segment = %id,
                    "a deleted segment could not be removed yet"
                );
                removal.failures = failures.saturating_add(1);
                self.wait_to_remove(removal, BACKOFF.nth_delay(failures));
            } else {
                removals.all.borrow_mut().remove(&id);
            }
        }
        removals.workers.set(removals.workers.get() - 1);
    }

    /// Returns whether no reader and no object needs the file.
    fn is_free(&self, Removal { id, is_offered, .. }: &mut Removal) -> bool {
        if broken::is(Broken::ObjectSourceDropped) {
            return true;
        }
        // A removal that found no file would make the trash forget its note.
        if self.is_pinned(*id) || self.is_arriving(*id) || self.is_being_rescued(*id) {
            return false;
        }
        *is_offered = *is_offered || self.offer_as_donor(*id);
        let store = &self.replica.store;
        let has_no_file = || store.inventory.root_of(*id).is_none() && !store.staging.has_any_staged(*id);
        // The record of a file that is gone stays, so only the search of each version tells that it has no use.
        let was_searched = |content: &Content| {
            let is_lost =
                |id: &SegmentId| content.sourceless.contains(id) && self.absence(*id) == Some(Absence::Lost);
            store.inventory.record(*id).is_none() && content.objects.iter().all(is_lost)
        };
        // Versions come last, and a lost one never does. A key without a file has nothing to give them.
        let is_useless = |content: &Content| {
            (has_no_file() || was_searched(content))
                && content.objects.iter().all(|id| id.is_kept())
                && !broken::is(Broken::LostKeyStaysDonor)
        };
        *is_offered && self.awaited.borrow().of_donor(*id).is_none_or(is_useless)
    }

    /// Returns whether the manifest has a cut. The names outside of its folder are no longer the store's then.
    fn has_cuts(&self) -> bool {
        let head = format!("{CUTS_FOLDER}/head-");
        let state = self.replica.manifest();
        state.after_path(Some(&head)).next().is_some_and(|entry| entry.path().as_str().starts_with(&head))
    }

    /// Returns the number of removals that are not complete.
    pub(crate) fn removals_left(&self) -> u64 {
        self.removals.all.borrow().len() as u64
    }

    /// Returns the segments that may have a file here although the inventory has no record of it.
    pub(crate) fn unrecorded(&self) -> BTreeSet<SegmentId> {
        let store = &self.replica.store;
        let mut ids = self.removals.all.borrow().clone();
        ids.extend(store.inventory.kept().into_iter().chain(store.inventory.unfinished()));
        ids.extend(store.staging.staged().into_iter().map(|version| version.id));
        ids.extend(
            self.rescues.borrow().keys().chain(&*self.in_round.borrow()).chain(&*self.pinning.borrow()),
        );
        ids.extend(self.awaited.borrow().active.iter().chain(&*self.linking_now.borrow()));
        ids.extend(self.copying.get());
        ids
    }

    /// Returns whether the removal of a segment has begun, and is not complete.
    pub(crate) fn is_leaving(&self, id: SegmentId) -> bool {
        self.removals.all.borrow().contains(&id)
    }

    /// Returns whether a removed segment still has a file here, or is about to get one.
    pub(crate) fn has_remains_of(&self, id: SegmentId) -> bool {
        let store = &self.replica.store;
        self.is_leaving(id)
            || store.inventory.root_of(id).is_some()
            || store.staging.has_any_staged(id)
            || self.is_arriving(id)
            || self.is_being_rescued(id)
    }

    /// Returns whether a worker is removing a segment's file just now.
    pub(crate) fn is_being_removed(&self, id: SegmentId) -> bool {
        self.removals.active.borrow().contains(&id)
    }

    /// Returns the time for which a file stays after its removal was asked for.
    pub(crate) fn delete_grace(&self) -> Nanos {
        self.options.delete_grace
    }
}
