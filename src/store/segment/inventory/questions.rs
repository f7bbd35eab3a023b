//! Questions that the records alone answer. They do no I/O.

use crate::base::ids::{Digest, SegmentId};
use crate::base::limits::PAGE_ENTRIES_MAX;
use crate::store::segment::disk::identity::Identity;
use crate::store::segment::options::Ownership;
use crate::store::segment::path::RelativePath;
use crate::store::segment::private_names::SegmentVersion;
use crate::store::segment::want::Want;

use super::file::Inventory;
use super::record::Record;
use super::table::RecordState;

/// Segment that is held and verified.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Held {
    /// Id of the segment.
    pub id: SegmentId,
    /// Root of the content.
    pub root: Digest,
    /// Length in bytes.
    pub len: u64,
}

impl Inventory {
    /// Returns whether this version of the segment is held and verified.
    #[must_use]
    pub fn is_held(&self, id: SegmentId, root: Digest) -> bool {
        self.table().held(id).is_some_and(|record| record.root == root)
    }

    /// Returns the record of a segment that is held.
    #[must_use]
    pub fn record(&self, id: SegmentId) -> Option<Record> {
        self.table().held(id).cloned()
    }

    /// Returns the id of the version that is recorded for a path, whether it is held or suspect.
    #[must_use]
    pub fn id_at(&self, path: &RelativePath) -> Option<SegmentId> {
        self.table().at_path(path).map(|(record, _)| record.id)
    }

    /// Returns all held segments in the order of their ids. The iterator may be used across waits. It may or may not
    /// show changes that are made meanwhile.
    pub fn held(&self) -> impl Iterator<Item = Held> + use<> {
        self.held_after(None)
    }

    /// Returns the first held segment after an id.
    #[must_use]
    pub fn next_held(&self, after: Option<SegmentId>) -> Option<SegmentId> {
        let table = self.table();
        let held = table.after(after).find(|(_, standing)| *standing == RecordState::Held);
        held.map(|(record, _)| record.id)
    }

    /// Returns a page of the recorded segments after an id, whether they are held or suspect.
    pub(crate) fn recorded_after(&self, after: Option<SegmentId>) -> Vec<SegmentId> {
        self.table().after(after).take(PAGE_ENTRIES_MAX).map(|(record, _)| record.id).collect()
    }

    /// Returns the last recorded segment, and the number of records. `None` if there are none.
    #[must_use]
    pub fn last_and_count(&self) -> Option<(SegmentId, u64)> {
        let table = self.table();
        let last = table.after(None).next_back()?.0.id;
        Some((last, table.len() as u64))
    }

    /// Returns the held segments after an id.
    pub fn held_after(&self, mut after: Option<SegmentId>) -> impl Iterator<Item = Held> + use<> {
        let inventory = self.clone();
        let mut page: Vec<Held> = Vec::new();
        let mut ended = false;
        std::iter::from_fn(move || {
            if page.is_empty() && !ended {
                (page, after) = inventory.held_page(after);
                page.reverse();
                ended = page.is_empty();
            }
            page.pop()
        })
    }

    /// Returns the next held segments after `after`, and the id to continue from. Suspect segments are skipped.
    fn held_page(&self, mut after: Option<SegmentId>) -> (Vec<Held>, Option<SegmentId>) {
        let table = self.table();
        let mut page = Vec::new();
        for (record, standing) in table.after(after) {
            after = Some(record.id);
            if standing == RecordState::Held {
                page.push(Held { id: record.id, root: record.root, len: record.len });
            }
            if page.len() == PAGE_ENTRIES_MAX {
                break;
            }
        }
        (page, after)
    }

    /// Returns whether the same content is held under a name that belongs to Ringway.
    #[must_use]
    pub fn has_content(&self, root: Digest, len: u64) -> bool {
        let table = self.table();
        table.with_root(root).any(|record| record.len == len && record.owner == Ownership::Ours)
    }

    /// Returns the first result of a function for the held segments with this root.
    pub(crate) fn find_with_root<T>(&self, root: Digest, look: impl Fn(SegmentId) -> Option<T>) -> Option<T> {
        self.table().with_root(root).find_map(|record| look(record.id))
    }

    /// Returns the segments whose files are gone or have changed.
    pub(crate) fn suspects(&self) -> Vec<SegmentId> {
        let table = self.table();
        let suspects = table.after(None).filter(|(_, standing)| *standing == RecordState::Suspect);
        suspects.map(|(record, _)| record.id).collect()
    }

    /// Returns whether a record or a pin has this root.
    #[must_use]
    pub fn may_have_content(&self, root: Digest) -> bool {
        self.last_with_content(root, None).is_some()
    }

    /// Returns the segments that have a record or a pin with this root, the newest first.
    pub fn with_content(&self, root: Digest) -> impl Iterator<Item = SegmentId> {
        std::iter::successors(self.last_with_content(root, None), move |id| {
            self.last_with_content(root, Some(*id))
        })
    }

    /// Returns the newest held kept version with this root, among the last `most` records with it.
    #[must_use]
    pub fn version_with(&self, root: Digest, most: usize) -> Option<SegmentId> {
        self.table().version_with(root, most)
    }

    /// Returns the identity of a verified file that Ringway owns: that of a held segment, or the pin of a replaced one.
    #[must_use]
    pub fn verified_identity(&self, id: SegmentId, root: Digest) -> Option<Identity> {
        let table = self.table();
        let held = table.held(id).filter(|record| record.root == root && record.owner == Ownership::Ours);
        held.map(|record| record.identity).or_else(|| table.verified_pin(&SegmentVersion { id, root }))
    }

    /// Returns a held segment with the content of one that has no file here, if either of them is a kept version. A
    /// node has a removed key under one of these ids, whether it is ahead of the node that asks or behind it.
    #[must_use]
    pub fn stand_in_for(&self, id: SegmentId, root: Digest) -> Option<SegmentId> {
        if self.root_of(id).is_some() {
            return None;
        }
        let table = self.table();
        let any = table.with_root(root).next().filter(|_| id.is_kept()).map(|record| record.id);
        any.or_else(|| table.version_with(root, PAGE_ENTRIES_MAX))
    }

    /// Returns the root of a segment that has a record or a pin.
    #[must_use]
    pub fn root_of(&self, id: SegmentId) -> Option<Digest> {
        let table = self.table();
        let pinned = table.pins_of(id).next().map(|version| version.root);
        table.known(id).map(|(record, _)| record.root).or(pinned)
    }

    /// Returns the path that a segment has or was about to get, for people.
    pub(in crate::store::segment) fn path_of(&self, id: SegmentId) -> String {
        let table = self.table();
        let recorded = table.known(id).map(|(record, _)| record);
        let known = recorded.or_else(|| table.intents().find(|intent| intent.id == id));
        known.map_or("a segment that is gone".to_owned(), |record| record.path.to_string())
    }

    /// Returns the segments that have a pin and no record.
    #[must_use]
    pub fn kept(&self) -> Vec<SegmentId> {
        self.table().loose_pins().map(|version| version.id).collect()
    }

    /// Returns the older segments that have the name of a folder of this path, or lie in a folder of its name.
    #[must_use]
    pub fn older_in_the_way(&self, want: &Want) -> Vec<SegmentId> {
        let table = self.table();
        let older =
            table.in_the_way(&want.path).filter(|record| record.id < want.id && record.path != want.path);
        older.map(|record| record.id).collect()
    }

    pub(in crate::store::segment) fn is_ours(&self, path: &RelativePath, found: &Identity) -> bool {
        let is_recorded = {
            let table = self.table();
            let record = table.at_path(path).map(|(record, _)| record);
            record.is_some_and(|record| record.owner == Ownership::Ours && record.identity == *found)
        };
        is_recorded || self.is_landing(path, found)
    }

    /// Returns whether the file of a segment was found gone or changed.
    #[must_use]
    pub fn is_suspect(&self, id: SegmentId) -> bool {
        let table = self.table();
        table.known(id).is_some_and(|(_, standing)| standing == RecordState::Suspect)
    }

    /// Returns whether Ringway has put a file under its name. Such a file has a record, or an intent of a landing that
    /// failed later.
    pub(in crate::store::segment) fn is_known(&self, path: &RelativePath, found: &Identity) -> bool {
        let recorded = self.table().at_path(path).map(|(record, _)| record.identity);
        recorded == Some(*found) || self.is_landing(path, found)
    }

    /// Returns whether a file has the intent of a landing without a record.
    pub(in crate::store::segment) fn is_landing(&self, path: &RelativePath, found: &Identity) -> bool {
        self.table().intents_at(path).iter().any(|intent| intent.identity == *found)
    }

    /// Returns the segments whose landing has failed after its intent was recorded. Such a file may have its final name
    /// although the segment is not held. The caller has to remove the segments that are no longer wanted.
    #[must_use]
    pub fn unfinished(&self) -> Vec<SegmentId> {
        let mut ids: Vec<SegmentId> = self.table().intents().map(|intent| intent.id).collect();
        ids.sort_unstable();
        ids.dedup();
        ids
    }
}
