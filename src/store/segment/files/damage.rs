//! Collects the segments whose files were found gone or changed, until a repair takes them.

use std::collections::BTreeSet;

use crate::base::ids::SegmentId;
use crate::store::segment::inventory::record::Record;
use crate::store::segment::inventory::table::RecordState;

use super::state::Files;

impl Files {
    /// Marks a segment as suspect, so that it does not count until it was hashed. A newer record under its id is left
    /// alone.
    pub(in crate::store::segment) fn mark_suspect(&self, record: &Record) {
        let is_current = self.base.inventory.table().held(record.id) == Some(record);
        let is_being_replaced = self.base.directory.is_name_locked(&record.path);
        if is_current && !is_being_replaced {
            self.note_damaged(record.id);
        }
    }

    /// Waits until a segment was found whose file is gone or has changed. Returns all that were found since the last
    /// call, or nothing after `end_repairs`.
    pub async fn take_found_damaged(&self) -> BTreeSet<SegmentId> {
        let take = || {
            let found = std::mem::take(&mut *self.found_damaged.borrow_mut());
            (!found.is_empty() || self.repairs_ended.get()).then_some(found)
        };
        self.damage_found.until(take).await
    }

    /// Returns whether a segment was found damaged and not taken yet.
    #[must_use]
    pub fn is_found_damaged(&self, id: SegmentId) -> bool {
        self.found_damaged.borrow().contains(&id)
    }

    /// Returns whether any segment was found damaged and not taken yet.
    #[must_use]
    pub fn has_found_damage(&self) -> bool {
        !self.found_damaged.borrow().is_empty()
    }

    /// Ends the wait for damaged segments.
    pub fn end_repairs(&self) {
        self.repairs_ended.set(true);
        self.damage_found.notify();
    }

    /// Ends the holding of a segment, and tells the task that repairs it.
    pub(in crate::store::segment) fn note_damaged(&self, id: SegmentId) {
        self.base.inventory.set_standing(id, RecordState::Suspect);
        self.found_damaged.borrow_mut().insert(id);
        self.damage_found.notify();
    }
}
