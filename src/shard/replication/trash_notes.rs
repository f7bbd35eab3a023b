//! Tells the trash why files are going to be removed, with the labels that only the manifest knows.

use std::rc::Rc;

use super::state::Replication;
use crate::ids::LogIndex;
use crate::manifest::{Change, Entry, State};
use crate::segment::{ATTRIBUTES_LABEL, CUT_OUTDATED, SegmentVersion, TrashCause, TrashNote, is_cut_file};
use crate::uring::{Core, yield_now};

/// Beginning of the reason with which a compaction deletes its sources. Its output has their data.
const COMPACTION: &str = "compaction";

impl Replication {
    /// Notes the segment that a change of the entry at this index has removed.
    pub(crate) fn note_change_for_trash(&self, change: &Change, index: LogIndex) {
        match change {
            // No version of the manifest has a segment that its own entry removes.
            Change::Updated { previous: entry, .. } | Change::Deleted { entry, .. }
                if entry.is_object() && entry.id.index == index => {}
            Change::Updated { previous, .. } => self.note_for_trash(previous, TrashCause::Replaced),
            Change::Deleted { entry, reason }
                if is_cut_file(entry.path().as_str()) && **reason == *CUT_OUTDATED => {}
            Change::Deleted { entry, reason } if reason.starts_with(COMPACTION) => {
                self.note_for_trash(entry, TrashCause::Replaced);
            }
            Change::Deleted { entry, .. } => self.note_for_trash(entry, TrashCause::Deleted),
            Change::Registered(_) | Change::Unchanged { .. } => {}
        }
    }

    /// Notes the segments that a snapshot has removed.
    pub(crate) fn note_snapshot_for_trash(&self, previous: &State, state: &State) {
        let store = &self.replica.store;
        let entries = previous.entries(None).take_while(|_| store.has_trash() || store.draft_count() > 0);
        for entry in entries.filter(|entry| state.entry(&entry.id).is_none()) {
            let is_replaced = state.by_path(entry.path().as_str()).is_some();
            self.note_for_trash(entry, if is_replaced { TrashCause::Replaced } else { TrashCause::Deleted });
        }
    }

    /// Notes all segments, because this node gives its copy of the shard up.
    pub(super) async fn note_all_for_trash(&self) {
        let mut after = None;
        while self.replica.store.has_trash() {
            let page: Vec<_> =
                self.replica.manifest().entries(after).take(self.deriving.page).cloned().collect();
            page.iter().for_each(|entry| self.note_for_trash(entry, TrashCause::GivenUp));
            let Some(last) = page.last() else { break };
            after = Some(last.id);
            yield_now().await;
        }
        Box::pin(self.rescue_all()).await;
        self.replica.store.expect_all_in_trash().await;
    }

    fn note_for_trash(&self, entry: &Rc<Entry>, cause: TrashCause) {
        self.rescue(entry, cause);
        self.expect_in_trash(entry, cause);
    }

    /// Notes a segment if its file is here or on its way. A node that catches up applies many removals of files that it
    /// never had.
    pub(super) fn expect_in_trash(&self, entry: &Entry, cause: TrashCause) {
        let version = SegmentVersion { id: entry.id, root: entry.root };
        // Of the segments of a cut, only whole files have attributes. A copy that is given up may be needed as a whole.
        let is_useless = cause != TrashCause::GivenUp
            && is_cut_file(entry.path().as_str())
            && entry.label(ATTRIBUTES_LABEL).is_none();
        if self.replica.store.has_trash() && !is_useless && !entry.is_interim() && self.has_file_of(entry) {
            let note = TrashNote {
                tier: entry.tier.0,
                path: entry.path().as_str().into(),
                labels: entry.labels().map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
                ..TrashNote::unnamed(version, cause, Core::current().wall(), entry.bytes)
            };
            self.replica.store.expect_in_trash(if entry.is_object() {
                note.of_object(entry.sealed_at)
            } else {
                note
            });
        }
    }
}
