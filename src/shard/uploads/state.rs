//! State of a shard's uploads, and the look-ups in it.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use super::table::{Table, parts_after};
use crate::base::ids::{Nanos, SegmentId};
use crate::shard::replica::{Proposals, Replica};
use crate::shard::types::upload_record::UploadRecord;
use crate::state::manifest::{Changes, Entry, State, UploadPath};
use crate::uring::Core;

/// Time-out of the read barrier that shows whether an upload is open.
const BARRIER: Nanos = Nanos::from_secs(2);
/// Time after the last use of an upload for which a new stream may bring a part.
const USE_LASTS: Nanos = Nanos::from_secs(60);

/// Owner of the index of a shard's uploads, and of the tasks that delete them.
pub struct Uploads {
    pub(super) replica: Rc<Replica>,
    pub(super) proposals: Rc<Proposals>,
    pub(super) table: RefCell<Table>,
    /// Whether the table follows the manifest. The start reads the manifest as a whole.
    is_following: Cell<bool>,
    /// Time up to which a new stream may bring a part.
    used_until: Cell<Nanos>,
    pub(super) is_sweeping: Cell<bool>,
    pub(super) is_ageing: Cell<bool>,
    pub(super) hour: Cell<Nanos>,
}

impl Uploads {
    pub(crate) fn new(replica: &Rc<Replica>, proposals: &Rc<Proposals>) -> Self {
        Self {
            replica: Rc::clone(replica),
            proposals: Rc::clone(proposals),
            table: RefCell::default(),
            is_following: Cell::default(),
            used_until: Cell::default(),
            is_sweeping: Cell::default(),
            is_ageing: Cell::default(),
            hour: Cell::new(Nanos::from_secs(3600)),
        }
    }

    /// Reads the manifest of a start or of a snapshot.
    pub(crate) fn follow(self: &Rc<Self>, state: &State) {
        self.is_following.set(true);
        self.table.replace(Table::of(state));
        self.note_use();
        self.begin_tasks();
    }

    /// Lets the store ask whether an upload is in use, so that it knows which streams may be parts.
    pub(crate) fn answer_store(self: &Rc<Self>) {
        let this = Rc::downgrade(self);
        self.replica.store.drafts.find_uploads_by(Box::new(move |began| {
            let this = this.upgrade();
            Box::pin(async move {
                let Some(this) = this else { return true };
                let is_used = || this.count() > 0 && began < this.used_until.get();
                // The first part may arrive before the entry of its upload. A full log does not get that entry.
                if !is_used() && !this.replica.group().waits_for_room() {
                    let _as_far_as_it_is_known = this.replica.group().read_barrier(BARRIER).await;
                }
                is_used()
            })
        }));
    }

    fn note_use(&self) {
        if self.count() > 0 {
            self.used_until.set(Core::current().now().plus(USE_LASTS));
        }
    }

    /// Notes the changes of an applied entry.
    pub(crate) fn note(self: &Rc<Self>, changes: &Changes, state: &State) {
        if self.is_following.get() {
            self.table.borrow_mut().apply(changes, state);
            if changes.came().any(|entry| entry.of_upload().is_some()) {
                self.note_use();
            }
            self.begin_tasks();
        }
    }

    /// Sets the length of the hours by which uploads age.
    #[cfg(feature = "sim")]
    pub fn set_hour(&self, length: Nanos) {
        self.hour.set(length);
        self.replica.changed.notify();
    }

    /// Returns an upload if it is open. That counts as a use, because a part may follow.
    pub(crate) fn find(&self, name: &str) -> Option<UploadRecord> {
        let record = self.table.borrow().open.get(name)?.record.clone();
        self.note_use();
        Some(record)
    }

    /// Returns the first open uploads of an owner, from a key and a name on.
    pub(crate) fn list(
        &self,
        owner: SegmentId,
        key: String,
        name: String,
        count: usize,
    ) -> Vec<UploadRecord> {
        self.table.borrow().of_owner(owner, key, name).take(count).cloned().collect()
    }

    /// Returns the first parts after a number, if the upload is open.
    pub(crate) fn parts(&self, name: &str, after: u16, count: usize) -> Option<Vec<(u16, Rc<Entry>)>> {
        let state = self.replica.manifest();
        let parts = parts_after(&state, UploadPath { name, part: Some(after) }).take(count);
        let is_open = self.table.borrow().open.contains_key(name);
        is_open.then(|| parts.map(|(number, entry)| (number, Rc::clone(entry))).collect())
    }

    /// Returns the number of an owner's open uploads.
    pub(crate) fn count_of(&self, owner: SegmentId) -> u64 {
        self.table.borrow().of_owner(owner, String::new(), String::new()).count() as u64
    }

    /// Returns the bytes of the parts of an owner's open uploads.
    pub(crate) fn bytes_of(&self, owner: SegmentId) -> u64 {
        self.table.borrow().bytes_by_owner.get(&owner).copied().unwrap_or(0)
    }

    /// Returns the number of open uploads.
    pub(crate) fn count(&self) -> u64 {
        self.table.borrow().open.len() as u64
    }

    /// Returns the bytes of all parts, also of those that wait for their deletion.
    pub(crate) fn bytes(&self) -> u64 {
        self.table.borrow().bytes
    }
}
