//! Segments that have landed, and are suspected or known to be damaged now. `health` finds them.

use std::cell::Ref;
use std::collections::{BTreeMap, BTreeSet};

use super::state::{Replication, ReplicationEvent};
use crate::base::ids::SegmentId;
use crate::shard::types::absence::Absence;
use crate::state::manifest::Entry;

impl Replication {
    /// Adds segments whose files are to be hashed, and returns all of them.
    pub(crate) fn begin_checks(&self, found: impl IntoIterator<Item = SegmentId>) -> BTreeSet<SegmentId> {
        self.checking.borrow_mut().extend(found);
        self.checking().clone()
    }

    pub(crate) fn end_check(&self, id: SegmentId) {
        self.checking.borrow_mut().remove(&id);
    }

    /// Counts a segment as held again, because its file has the right content after all.
    pub(crate) fn recognised(&self, id: SegmentId) {
        self.tell(ReplicationEvent::Recognised(id));
    }

    /// Marks a segment as damaged. Returns false if its repair has begun already.
    pub(crate) fn begin_repair(&self, entry: &Entry) -> bool {
        let is_new = self.repairing.borrow_mut().insert(entry.id);
        if is_new {
            self.installed.borrow_mut().damage(entry.id);
            let installed = self.installed().installed();
            self.tell(ReplicationEvent::Lost(entry, installed));
        }
        is_new
    }

    /// Returns whether the segment had a repair.
    pub(crate) fn end_repair(&self, id: SegmentId) -> bool {
        self.mending.borrow_mut().remove(id);
        self.repairing.borrow_mut().remove(&id)
    }

    /// Reports a damaged segment that has become a further name of a sound file.
    pub(crate) fn relinked(&self, id: SegmentId, bytes: u64) {
        self.count_linked(bytes);
        self.landed_or_removed(id);
    }

    /// Gives the objects that wait for a pilot its reason. A pilot that cannot land holds no other object up.
    pub(super) fn judge_mending(&self, reasons: &mut BTreeMap<SegmentId, Absence>) {
        let mut mending = self.mending.borrow_mut();
        let mut blocked = Vec::new();
        for (pilot, waiting) in mending.pilots() {
            match reasons.get(&pilot) {
                Some(Absence::Blocked) => blocked.push(pilot),
                Some(_) => reasons.extend(waiting.iter().map(|id| (*id, Absence::Damaged))),
                None => waiting.iter().for_each(|id| _ = reasons.remove(id)),
            }
        }
        for pilot in blocked {
            mending.remove(pilot);
            self.replica.changed.notify();
        }
    }

    /// Borrows the segments whose files are yet to be hashed.
    pub(crate) fn checking(&self) -> Ref<'_, BTreeSet<SegmentId>> {
        self.checking.borrow()
    }

    /// Returns the segments that are being repaired.
    pub(crate) fn repairing(&self) -> Vec<SegmentId> {
        self.repairing.borrow().iter().copied().collect()
    }

    pub(crate) fn is_repairing(&self, id: SegmentId) -> bool {
        self.repairing.borrow().contains(&id)
    }

    /// Returns whether a segment is repaired, or its file is yet to be hashed.
    pub(super) fn is_being_checked(&self, id: SegmentId) -> bool {
        self.is_repairing(id)
            || self.checking().contains(&id)
            || self.replica.store.files.is_found_damaged(id)
    }

    /// Makes the landing of a segment due at once, and its fetch if that rests.
    pub fn hurry(&self, id: SegmentId) {
        if self.is_gathered(id) {
            self.end_gathering(id.index);
        }
        if let Some(driver) = self.driver() {
            driver.hurry_one(self.mending.borrow().fetched_for(id));
        }
    }

    /// Returns whether a segment is damaged here, and no node that answers has served the sound bytes.
    #[must_use]
    pub fn is_beyond_repair(&self, id: SegmentId) -> bool {
        let driver = self.driver().filter(|_| self.is_repairing(id));
        let fetched = self.mending.borrow().fetched_for(id);
        driver.is_some_and(|driver| driver.with_plan(|plan| plan.is_unavailable(fetched)))
    }
}
