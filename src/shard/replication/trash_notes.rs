//! Tells the trash why files are going to be removed, with the labels that only the manifest knows.
//!
//! After its switch, the manifest has the past of the buckets. Their files then get no note, and never enter the trash.

use std::rc::Rc;

use super::state::Replication;
use crate::base::broken::{self, Broken};
use crate::base::buckets::{BUCKET_RECORDS, DELETED_BUCKET, bucket_of, is_bucket_state};
use crate::base::ids::LogIndex;
use crate::state::growing_rules::{LOG_TRIMMED, is_log_file};
use crate::state::manifest::{Change, Changes, Entry, State};
use crate::store::segment::{
    ATTRIBUTES_LABEL, CUT_OUTDATED, Past, SegmentVersion, TrashCause, TrashNote, is_cut_file,
};
use crate::uring::{Core, yield_now};

/// Beginning of the reason with which a compaction deletes its sources. Its output has their data.
const COMPACTION: &str = "compaction";

/// Function that returns the place of a removed segment in the past of a bucket.
pub(crate) type PastOf<'a> = &'a dyn Fn(&Entry) -> Past;

impl Replication {
    /// Bars the files of buckets that an entry has removed from the trash. Call this before the entry's other notes.
    pub(crate) fn bar_from_trash(&self, changes: &Changes, state: &State) {
        // The record of a bucket may go in the same entry as its last keys.
        let mut kept = changes.kept.iter().filter_map(|version| version.kept()).peekable();
        for entry in changes.went() {
            if kept.next_if(|kept| kept.born == entry.id).is_some() || is_of_bucket(state, entry) {
                self.replica.store.trash.bar(entry.id);
            }
        }
    }

    /// Notes the segment that a change of the entry at this index has removed.
    pub(crate) fn note_change_for_trash(&self, change: &Change, index: LogIndex, past_of: PastOf<'_>) {
        let (entry, cause) = match change {
            // No version of the manifest has a segment that its own entry removes.
            Change::Updated { previous: entry, .. } | Change::Deleted { entry, .. }
                if entry.is_object() && entry.id.index == index =>
            {
                return;
            }
            Change::Updated { previous, .. } => (previous, TrashCause::Replaced),
            Change::Deleted { entry, reason }
                if is_cut_file(entry.path().as_str()) && **reason == *CUT_OUTDATED =>
            {
                return;
            }
            Change::Deleted { entry, reason } if reason.starts_with(COMPACTION) => {
                (entry, TrashCause::Replaced)
            }
            // A busy log would push every other deleted file out of the trash.
            Change::Deleted { entry, reason }
                if is_log_file(entry.path().as_str()) && **reason == *LOG_TRIMMED =>
            {
                self.replica.store.trash.skip_trash(entry.id, true);
                (entry, TrashCause::Deleted)
            }
            Change::Deleted { entry, .. } => (entry, TrashCause::Deleted),
            Change::Registered(_) | Change::Unchanged { .. } => return,
        };
        self.note_for_trash(entry, cause, past_of(entry));
    }

    /// Notes the segments that a snapshot has removed.
    pub(crate) fn note_snapshot_for_trash(&self, previous: &State, state: &State, past_of: PastOf<'_>) {
        let store = &self.replica.store;
        let entries =
            previous.entries(None).take_while(|_| store.trash.has_trash() || store.drafts.draft_count() > 0);
        for entry in entries.filter(|entry| state.entry(&entry.id).is_none()) {
            let is_replaced = state.by_path(entry.path().as_str()).is_some();
            let cause = if is_replaced { TrashCause::Replaced } else { TrashCause::Deleted };
            let was_of_bucket = state.switched().is_some() && is_in_bucket(previous, entry.path().as_str());
            if was_of_bucket || is_of_bucket(state, entry) {
                self.bar_file(entry);
            } else {
                self.note_for_trash(entry, cause, past_of(entry));
            }
        }
    }

    /// Notes all segments, because this node gives its copy of the shard up.
    pub(super) async fn note_all_for_trash(&self) {
        let mut after = None;
        while self.replica.store.trash.has_trash() {
            let page: Vec<_> =
                self.replica.manifest().entries(after).take(self.deriving.page).cloned().collect();
            for entry in &page {
                if is_of_bucket(&self.replica.manifest(), entry) {
                    self.replica.store.trash.bar(entry.id);
                } else {
                    self.note_for_trash(entry, TrashCause::GivenUp, Past::None);
                }
            }
            let Some(last) = page.last() else { break };
            after = Some(last.id);
            yield_now().await;
        }
        Box::pin(self.rescue_all()).await;
        self.replica.store.trash.expect_all_in_trash().await;
    }

    /// Bars a segment from the trash if a removal of it follows, which ends that.
    fn bar_file(&self, entry: &Rc<Entry>) {
        if self.has_file_of(entry) || self.is_pinned(entry.id) {
            self.replica.store.trash.bar(entry.id);
            self.rescue(entry, TrashCause::Deleted, Past::None);
        }
    }

    fn note_for_trash(&self, entry: &Rc<Entry>, cause: TrashCause, past: Past) {
        if self.replica.store.trash.is_barred(entry.id) {
            // A reader of a key that has not landed still gets its pin.
            return self.rescue(entry, cause, Past::None);
        }
        if cause != TrashCause::GivenUp && is_bucket_state(entry.path().as_str()) {
            return self.replica.store.trash.skip_trash(entry.id, true);
        }
        self.rescue(entry, cause, past);
        self.expect_in_trash(entry, cause, past);
    }

    /// Notes a segment if its file is here or on its way. A node that catches up applies many removals of files that it
    /// never had. Of these it notes those of buckets, whose restores need every note.
    pub(super) fn expect_in_trash(&self, entry: &Entry, cause: TrashCause, past: Past) {
        let store = &self.replica.store;
        // Of the segments of a cut, only whole files have attributes. A copy that is given up may be needed as a whole.
        let is_useless = cause != TrashCause::GivenUp
            && is_cut_file(entry.path().as_str())
            && entry.label(ATTRIBUTES_LABEL).is_none();
        if !store.trash.has_trash() || is_useless || entry.is_interim() {
            return;
        }
        let is_dated = past.life().is_some();
        let is_coming = self.has_file_of(entry) || (is_dated && self.is_being_rescued(entry.id));
        if is_coming && !store.trash.skips_trash(entry.id) {
            store.trash.expect_in_trash(note_of(entry, cause, past));
        } else if is_dated && !broken::is(Broken::NotesNeedFiles) {
            store.trash.note_without_file(note_of(entry, cause, past));
        }
    }
}

/// Returns whether a segment belongs to a bucket whose past the manifest has.
pub(super) fn is_of_bucket(state: &State, entry: &Entry) -> bool {
    entry.id.is_kept() || (state.switched().is_some() && is_in_bucket(state, entry.path().as_str()))
}

/// Returns whether a removed file may have belonged to such a bucket. A pin that a crash has left has no path.
pub(super) fn may_be_of_bucket(state: &State, path: Option<&str>) -> bool {
    let has_any = || {
        let first = state.after_path(Some(BUCKET_RECORDS)).next();
        first.is_some_and(|first| first.path().as_str().starts_with(BUCKET_RECORDS))
            || state.buckets_with_past().next().is_some()
            || state.labelled(DELETED_BUCKET, "", None).next().is_some()
    };
    // The past of a deleted bucket may be erased, and its marker then is all that is left.
    let has_left_traces = |bucket| {
        state.kept(bucket, None).next().is_some()
            || state.by_path(bucket).is_some_and(|marker| marker.label(DELETED_BUCKET).is_some())
    };
    state.switched().is_some()
        && path.map_or_else(has_any, |path| {
            is_in_bucket(state, path) || bucket_of(path).is_some_and(has_left_traces)
        })
}

fn is_in_bucket(state: &State, path: &str) -> bool {
    path.starts_with(BUCKET_RECORDS) || bucket_of(path).is_some_and(|bucket| state.has_bucket(bucket))
}

pub(super) fn note_of(entry: &Entry, cause: TrashCause, past: Past) -> TrashNote {
    let version = SegmentVersion { id: entry.id, root: entry.root };
    let note = TrashNote {
        tier: entry.tier.0,
        path: entry.path().as_str().into(),
        labels: entry.labels().map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        past,
        ..TrashNote::unnamed(version, cause, Core::current().wall(), entry.bytes)
    };
    if entry.is_object() { note.of_object(entry.sealed_at) } else { note }
}
