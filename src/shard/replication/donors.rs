//! Keeps the files and log entries of removed segments while a missing object has their root.
//!
//! Nothing of this is stored. The rule follows from the manifest and the inventory, so it holds after a start, during
//! the replay of the log, and after a snapshot.

use std::collections::BTreeSet;

use super::awaited::Content;
use super::past::logged_id;
use super::state::Replication;
use crate::base::broken::{self, Broken};
use crate::base::ids::{Digest, LogIndex, SegmentId};
use crate::base::limits::INLINE_FILE_BYTES_MAX;
use crate::shard::types::absence::Absence;
use crate::state::manifest::{Change, Changes, Entry, RENAME_REASON, State};
use crate::store::segment::RelativePath;

impl Replication {
    /// Returns whether a path has an object, or a file that is about to go because of a change of objects.
    pub(crate) fn is_object_path(&self, path: &str) -> bool {
        match self.replica.manifest().by_path(path) {
            Some(entry) => entry.is_object(),
            None => {
                RelativePath::parse(path).is_ok_and(|path| self.replica.store.removal.is_disowned_at(&path))
            }
        }
    }

    /// Finds the missing objects of the manifest that a start has found. Only the first call has an effect.
    pub(crate) fn await_listed(&self, state: &State) {
        let mut awaited = self.awaited.borrow_mut();
        if std::mem::replace(&mut awaited.is_known, true) {
            return;
        }
        let objects = state.entries(None).filter(|entry| entry.is_object());
        let open = self
            .replica
            .store
            .staging
            .unsettled_among(objects, |entry| (entry.id, entry.root, entry.path().as_str()));
        for entry in open.into_iter().filter(|entry| !self.replica.store.is_held(entry.id, entry.root)) {
            awaited.add(entry.id, entry.root, entry.bytes);
            awaited.is_log_unsearched |= entry.bytes <= INLINE_FILE_BYTES_MAX;
        }
    }

    /// Notes the objects of an applied entry, before any of its removals begins.
    pub(crate) fn await_changed(&self, changes: &Changes) {
        changes.came().for_each(|entry| self.await_object(entry));
        // An engine may give any reason for a plain deletion.
        let has_objects = changes.came().any(|entry| entry.is_object());
        for change in &changes.of_operations {
            match change {
                Change::Updated { entry, previous } => self.note_gone(previous, entry.is_object(), false),
                Change::Deleted { entry, reason } => {
                    let is_renamed = **reason == *RENAME_REASON && has_objects;
                    self.note_gone(entry, is_renamed, is_renamed);
                }
                Change::Registered(_) | Change::Unchanged { .. } => {}
            }
        }
    }

    /// Notes the objects of a snapshot that has replaced the manifest.
    pub(crate) fn await_installed(&self, previous: &State, state: &State) {
        self.awaited.borrow_mut().is_known = false;
        self.await_listed(state);
        self.forget_settled_objects(state);
        let mut listed = state.entries(None).map(|entry| entry.id).peekable();
        for entry in previous.entries(None) {
            while listed.next_if(|id| *id < entry.id).is_some() {}
            if listed.peek() != Some(&entry.id) && self.has_file_of(entry) {
                // A snapshot does not tell a rename from a deletion. So the trash and an engine keep the file.
                let is_put = state.by_path(entry.path().as_str()).is_some_and(|now| now.is_object());
                self.note_gone(entry, is_put, false);
            }
        }
    }

    /// Takes the name of an unlisted empty file from its engine if an object needs it. A snapshot does not tell of a
    /// rename. Any other file gives way because an object awaits its content.
    pub(super) fn disown_if_empty_and_in_the_way(&self, id: SegmentId) {
        let Some(record) = self.replica.store.record(id).filter(|record| record.len == 0) else { return };
        let state = self.replica.manifest();
        let path = record.path.as_str();
        let folder = format!("{path}/");
        let below =
            state.after_path(Some(&folder)).next().filter(|entry| entry.path().as_str().starts_with(&folder));
        let above = path.match_indices('/').filter_map(|(end, _)| state.by_path(&path[..end]));
        if above.chain(below).any(|entry| entry.is_object()) {
            self.replica.store.removal.disown(id);
        }
    }

    /// Notes a listed object if it is missing. Its removal must still be to come, or its donors would wait in vain.
    pub(super) fn await_object(&self, entry: &Entry) {
        if entry.is_object() && !self.replica.store.is_held(entry.id, entry.root) {
            self.awaited.borrow_mut().add(entry.id, entry.root, entry.bytes);
        }
    }

    /// Forgets the objects that have become held or unlisted without a notification.
    pub(super) fn forget_settled_objects(&self, state: &State) {
        let mut awaited = self.awaited.borrow_mut();
        let all = awaited.contents.iter().flat_map(|(root, of)| of.objects.iter().map(|id| (*id, *root)));
        let is_settled = |(id, root): &(SegmentId, Digest)| {
            state.entry(id).is_none() || self.replica.store.is_held(*id, *root)
        };
        for (id, root) in Vec::from_iter(all.filter(is_settled)) {
            awaited.remove(id, root);
        }
    }

    /// Reacts to a listed segment that has landed.
    pub(crate) fn content_landed(&self, entry: &Entry) {
        if entry.is_object() && self.replica.store.is_held(entry.id, entry.root) {
            let mut awaited = self.awaited.borrow_mut();
            awaited.release(entry.root);
            awaited.remove(entry.id, entry.root);
        }
        if entry.is_hidden() {
            self.hidden_landed.notify();
        }
        self.share_with_versions(entry);
        self.offer_content(entry.id);
    }

    /// Lets the objects without a source try the file of a segment.
    pub(super) fn offer_content(&self, id: SegmentId) {
        let mut awaited = self.awaited.borrow_mut();
        if !awaited.contents.is_empty()
            && let Some(root) = self.replica.store.inventory.root_of(id)
        {
            awaited.offer(root);
            drop(awaited);
            self.begin_objects();
        }
    }

    /// Makes a removed segment a donor if an object awaits its content. Returns false if that is not known yet: the
    /// root of a segment that has only a pin is known once `remove_left_pins` has listed them.
    pub(super) fn offer_as_donor(&self, id: SegmentId) -> bool {
        let mut awaited = self.awaited.borrow_mut();
        if let Some(root) = self.replica.store.inventory.root_of(id) {
            awaited.add_donor(id, root);
        }
        awaited.contents.is_empty() || self.replica.store.pins.knows_pins()
    }

    /// Returns the first index that the log has to keep for objects whose own entries lack their content.
    pub(super) fn first_logged_for_objects(&self) -> Option<LogIndex> {
        let awaited = self.awaited.borrow();
        if awaited.is_log_unsearched {
            return Some(LogIndex(0));
        }
        let is_needed = |content: &&Content| !content.objects.iter().all(|id| self.is_left_to_others(*id));
        awaited
            .contents
            .values()
            .filter(is_needed)
            .filter_map(|content| Some(content.logged.first()?.index))
            .min()
    }

    /// Returns whether this node may have the content of a missing object, under another name or in its log.
    pub(super) fn may_have_source(&self, entry: &Entry) -> bool {
        let awaited = self.awaited.borrow();
        let is_awaited = awaited.contents.get(&entry.root).is_some_and(|of| of.objects.contains(&entry.id));
        is_awaited
            && !self.is_repairing(entry.id)
            && (awaited.is_log_unsearched || !awaited.is_sourceless(entry.id, entry.root))
    }

    /// Returns the first object that awaits some content.
    pub(crate) fn object_awaiting(&self, root: Digest) -> Option<SegmentId> {
        self.awaited.borrow().contents.get(&root)?.objects.first().copied()
    }

    /// Returns whether this node lacks a file up to an index that a later entry has renamed.
    pub(crate) fn lacks_renamed(&self, index: LogIndex) -> bool {
        let is_later = |ids: &BTreeSet<SegmentId>| ids.first().is_some_and(|id| id.index > index);
        self.awaited.borrow().contents.iter().any(|(root, content)| {
            content.former.is_some_and(|former| former.index <= index)
                && is_later(&content.objects)
                && !self.replica.store.inventory.may_have_content(*root)
                && !self.is_lost_past(content)
        })
    }

    /// Returns whether only versions await a content that no node has. No wait would bring it.
    fn is_lost_past(&self, content: &Content) -> bool {
        content.objects.iter().all(|id| id.is_kept())
            && content.objects.iter().any(|id| self.absence(*id) == Some(Absence::Lost))
            && !broken::is(Broken::LostVersionAwaited)
    }

    /// Notes a segment that the manifest has removed. `is_displaced` tells that an object has its path or its content.
    fn note_gone(&self, entry: &Entry, is_displaced: bool, is_renamed: bool) {
        // A start applies old deletions again. The folders of these may be an engine's by now.
        let has_begun = || self.has_file_of(entry) || self.replica.store.staging.has_any_staged(entry.id);
        if entry.is_object() && has_begun() {
            self.replica.store.removal.disown_object(entry.id, entry.path().as_str());
        } else if is_displaced || entry.is_object() {
            self.replica.store.removal.disown(entry.id);
        }
        if is_renamed || (entry.is_interim() && !entry.id.is_kept()) {
            self.replica.store.trash.skip_trash(entry.id, true);
        }
        let mut awaited = self.awaited.borrow_mut();
        let donors = awaited.remove(entry.id, entry.root);
        if !is_displaced {
            // The object is deleted before it has landed, so the trash gets the content under its former name.
            donors.into_iter().for_each(|donor| self.replica.store.trash.skip_trash(donor, false));
        }
        let Some(content) = awaited.add_donor(entry.id, entry.root) else { return };
        if !entry.is_hidden() && !entry.id.is_kept() {
            content.former = content.former.into_iter().chain([entry.id]).min();
        }
        // A version that waits for a link on a full disk must not keep the log from its key's entry on.
        let is_linked = (entry.id.is_kept() || content.objects.last().is_some_and(|last| last.is_kept()))
            && self.replica.store.inventory.verified_identity(entry.id, entry.root).is_some();
        if entry.bytes <= INLINE_FILE_BYTES_MAX && !is_linked {
            content.logged.insert(logged_id(entry));
            awaited.offer(entry.root);
            drop(awaited);
            self.begin_objects();
        }
    }
}
