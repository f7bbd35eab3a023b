//! Keeps the files of removed segments for readers, and removes them when no reader needs them.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::state::Readers;
use super::versions::ReadableVersions;
use crate::base::broken::{self, Broken};
use crate::base::config::Work;
use crate::base::ids::{LogIndex, Nanos, SegmentId};
use crate::shard::replica::segment_want;
use crate::state::manifest::{Entry, State};
use crate::uring::{Core, Priority};

/// Interval at which dropped views are noticed while files are kept for them. Readers drop views on any thread, and
/// without a notification.
const LOOK: Nanos = Nanos::from_millis(200);
/// Interval of the same look while no file is kept.
const LOOK_IDLE: Nanos = Nanos::from_millis(800);

impl Readers {
    /// Notes that the manifest has removed a segment at log index `until`.
    pub(crate) fn keep_for_readers(self: &Rc<Self>, entry: &Rc<Entry>, until: LogIndex) {
        self.keep_for_listings(entry);
        let is_here = self.replica.store.is_held(entry.id, entry.root);
        self.versions.borrow_mut().removed(entry, until, is_here, Core::current().now());
    }

    /// Notes that a snapshot has replaced the manifest.
    pub(crate) fn retire_replaced(&self, previous: &State, state: &State) {
        self.keep_replaced_for_listings(previous, state);
        let mut readers = self.versions.borrow_mut();
        let until = state.applied();
        let now = Core::current().now();
        if readers.is_unread() {
            return readers.skip_to(until);
        }
        let mut listed = state.entries(None).map(|entry| entry.id).peekable();
        for entry in previous.entries(None) {
            while listed.next_if(|id| *id < entry.id).is_some() {}
            if listed.peek() != Some(&entry.id) && entry.of_upload().is_none() && !entry.id.is_kept() {
                readers.removed(entry, until, self.replica.store.is_held(entry.id, entry.root), now);
            }
        }
        readers.pass_over(previous.applied(), until);
    }

    /// Raises the readable index as far as segments are here, and removes the files that no reader needs any more.
    pub(crate) fn advance_readable(self: &Rc<Self>) {
        let newest = self.replication.installed().complete_to();
        let (has_changed, free) = {
            let mut readers = self.versions.borrow_mut();
            let has_changed = newest.is_some_and(|newest| readers.advance(newest));
            (has_changed, readers.release())
        };
        self.remove_free(free);
        if has_changed {
            self.replica.changed.notify();
        }
    }

    /// Pins the files of removed segments that readers still need.
    pub(crate) fn pin_kept<'a>(self: &Rc<Self>, removed: impl Iterator<Item = &'a Rc<Entry>>) {
        let readers = self.versions.borrow();
        let kept: Vec<Rc<Entry>> = removed.filter(|entry| readers.keeps(entry.id)).cloned().collect();
        if kept.is_empty() {
            return;
        }
        let this = Rc::clone(self);
        self.replica.spawn_to_end(Priority::Urgent, async move {
            for entry in kept {
                let id = entry.id;
                let root = entry.root;
                let store = &this.replica.store;
                let is_here = match store.pins.pin_deleted(id).await {
                    Ok(false) => false,
                    Ok(true) if store.is_held(id, root) => true,
                    Ok(true) => {
                        !this.replication.wait_for_pins().await
                            || store.pins.place_of_kept(id, root).is_some()
                    }
                    Err(error) => {
                        tracing::debug!(%error, segment = %id, "a deleted segment has its name only");
                        true
                    }
                };
                if !is_here {
                    // The node's own engine has put its next file there.
                    this.versions.borrow_mut().lose(id);
                }
            }
            this.advance_readable();
        });
    }

    /// Gives up all files that are kept for readers only.
    pub(crate) fn give_up_kept(self: &Rc<Self>, why: &str) {
        self.give_up_for_peers(why);
        self.give_up_by(why, ReadableVersions::give_up);
    }

    /// Gives up the kept files that a function chooses, and returns their bytes.
    pub(super) fn give_up_by(
        self: &Rc<Self>,
        why: &str,
        give_up: fn(&mut ReadableVersions, LogIndex) -> Vec<SegmentId>,
    ) -> u64 {
        let applied = self.replication.installed().applied_to();
        let before = self.kept_for_readers();
        let free = give_up(&mut self.versions.borrow_mut(), applied);
        let bytes = before - self.kept_for_readers();
        if bytes > 0 {
            tracing::warn!(
                shard = %self.replica.id, bytes, why,
                "gave up old segment files that readers may still need"
            );
        }
        self.remove_free(free);
        self.replica.changed.notify();
        bytes
    }

    fn remove_free(self: &Rc<Self>, free: Vec<SegmentId>) {
        if free.is_empty() {
            return;
        }
        let this = Rc::clone(self);
        // The caller may still borrow the manifest.
        self.replica.spawn_to_end(Priority::Bulk, async move {
            // After a start, the log lists a segment again before it comes to its removal. The file stays until then.
            let removed = free.into_iter().filter(|id| this.replica.manifest().has_removed(id));
            removed.for_each(|id| this.replication.remove_file(id));
        });
    }

    /// Obtains a new segment. If removed segments that are kept for readers are in the way of its path, their names are
    /// taken away first.
    pub(crate) fn obtain_added(self: &Rc<Self>, entry: &Rc<Entry>, work: Work) {
        let mut in_the_way = self.versions.borrow().in_the_way_of(entry.path().as_str());
        // After a start, the kept files may be those of entries to which the log is yet to come.
        in_the_way.retain(|id| *id < entry.id || broken::is(Broken::NewerNamesTaken));
        if let Some(want) = entry.is_object().then(|| segment_want(entry)).flatten() {
            // A reader may hold a deleted object for any time, and needs only its file.
            in_the_way.extend(
                self.replica
                    .store
                    .inventory
                    .older_in_the_way(&want)
                    .into_iter()
                    .filter(|id| self.replication.is_pinned(*id)),
            );
        }
        if in_the_way.is_empty() {
            return self.replication.obtain(entry, work);
        }
        let this = Rc::clone(self);
        let entry = Rc::clone(entry);
        self.replica.spawn_to_end(Priority::Urgent, async move {
            this.take_names(in_the_way, entry.id.index).await;
            // An origin pins its file all the same, because a rename may have removed the segment.
            if entry.origin == this.replica.node || !this.replica.manifest().has_removed(&entry.id) {
                this.replication.obtain(&entry, work);
            }
        });
    }

    async fn take_names(self: &Rc<Self>, segments: Vec<SegmentId>, at: LogIndex) {
        for id in segments {
            if let Err(error) = self.replica.store.removal.take_name(id, at).await {
                tracing::debug!(%error, shard = %self.replica.id, segment = %id, "the segment stays in the way");
                return self.give_up_kept("one of them was in the way of a new path");
            }
        }
    }

    /// Notes that the manifest is about to reach a log index.
    pub(crate) fn reach(&self, index: LogIndex) {
        self.versions.borrow_mut().reach(index);
    }

    /// Lets the versions from a log index on become readable.
    pub(crate) fn begin_at(&self, index: LogIndex) {
        self.versions.borrow_mut().begin_at(index);
    }

    /// Has the file of an unlisted segment removed, now or when no reader needs it any more.
    pub(crate) fn let_go(&self, id: SegmentId) {
        if self.versions.borrow_mut().leaves(id) {
            self.replication.remove_file(id);
        }
    }

    /// Ends all views. A shard that is opened again does not know their versions.
    pub(crate) fn end_views(&self) {
        self.versions.borrow().end_all_views();
    }

    /// Returns the removed segments that are kept for readers.
    pub(crate) fn kept(&self) -> BTreeSet<SegmentId> {
        self.versions.borrow().ids().collect()
    }

    /// Returns the number of those segments.
    pub(crate) fn kept_count(&self) -> u64 {
        self.versions.borrow().count()
    }

    /// Returns the time until the next `review`.
    pub(crate) fn review_interval(&self) -> Nanos {
        if self.kept_count() == 0 { LOOK_IDLE } else { LOOK }
    }

    /// Notices dropped views, and limits the bytes and the time for which files are kept.
    pub(crate) async fn review(self: &Rc<Self>) {
        self.review_kept_for_peers();
        self.advance_readable();
        let first = self.replication.installed().missing().next();
        if first.is_some_and(|(id, _)| self.replication.absence(id).is_some()) {
            let free = self.versions.borrow_mut().release_unread();
            self.remove_free(free);
        }
        self.limit_kept();
        self.store_readable().await;
    }
}
