//! Reactions of a shard to applied log entries, and to segments that have landed or could not be fetched.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::context::Inner;
use crate::broken::{self, Broken};
use crate::ids::{LogIndex, SegmentId};
use crate::manifest::{Change, Effect, Entry};
use crate::shard::events::Local;
use crate::shard::replication::MissingSegment;
use crate::transfer::Failure;
use crate::types::event::EventKind;
use crate::uring::Core;

impl Inner {
    /// Reacts to an applied log entry. Takes O(changes) time and does no I/O.
    pub(super) fn applied(self: &Rc<Self>, index: LogIndex, effect: &Effect) {
        self.events.log.borrow_mut().begin(index);
        self.readers.borrow_mut().reach(index);
        // A batch may remove a segment that it has added.
        let own = effect.changes.went().map(|entry| entry.id).filter(|id| id.index == index);
        let gone: BTreeSet<SegmentId> = own.collect();
        self.await_changed(&effect.changes);
        for change in &effect.changes.0 {
            self.note_change_for_trash(change);
            match change {
                Change::Registered(entry) => self.segment_added(entry, EventKind::Registered, &gone),
                Change::Updated { entry, previous } => {
                    self.segment_removed(previous, index);
                    let mut olds =
                        self.replication.superseded.borrow_mut().remove(&previous.id).unwrap_or_default();
                    olds.push(previous.id);
                    self.replication.superseded.borrow_mut().insert(entry.id, olds);
                    self.segment_added(entry, EventKind::Updated, &gone);
                }
                Change::Deleted { entry, reason } => {
                    self.segment_removed(entry, index);
                    let what = EventKind::Deleted { reason: reason.to_string() };
                    self.events.log.borrow_mut().entry_event(entry, what);
                    self.tail_deleted(entry, index);
                    self.remove_superseded(entry.id);
                    self.remove(entry.id);
                }
                Change::Unchanged { .. } => {}
            }
        }
        self.replication.installed.borrow_mut().applied(index);
        self.advance_readable();
        self.pin_kept(effect.changes.went());
    }

    /// Reacts to a segment that the manifest has added.
    fn segment_added(self: &Rc<Self>, entry: &Rc<Entry>, what: EventKind, gone: &BTreeSet<SegmentId>) {
        self.events.log.borrow_mut().entry_event(entry, what);
        if self.store.is_held(entry.id, entry.root) {
            // An earlier start may have reported the removal, and no event follows that.
            if !gone.contains(&entry.id) {
                self.events.log.borrow_mut().change_here(entry, Local::Held);
            }
            self.replication.stats.held_already.count();
            return self.remove_superseded(entry.id);
        }
        if !broken::is(Broken::InstalledEarly) {
            let lack = MissingSegment { bytes: entry.bytes, since: Core::current().now(), by_walk: false };
            self.replication.installed.borrow_mut().lacks(entry.id, lack);
        }
        self.obtain_added(entry, self.work_of_applied());
    }

    /// Reacts to a segment that the manifest no longer has.
    fn segment_removed(self: &Rc<Self>, entry: &Rc<Entry>, index: LogIndex) {
        if !entry.is_hidden() {
            self.keep_for_readers(entry, index);
        }
        if let Some(driver) = self.replication.driver.get().filter(|_| !broken::is(Broken::GoneStillWanted)) {
            driver.forget(entry.id);
        }
        self.refill();
        // Settles the segment whether or not it is installed. A landing may not have been reported yet, and is not
        // reported any more.
        self.replication.installed.borrow_mut().settled(entry.id);
        self.health.is_over(entry.id);
        self.events.log.borrow_mut().forget(entry.id);
    }

    fn remove_superseded(self: &Rc<Self>, id: SegmentId) {
        let olds = self.replication.superseded.borrow_mut().remove(&id);
        olds.into_iter().flatten().for_each(|old| self.remove(old));
    }

    /// Reacts to a segment that was installed here.
    pub(super) fn landed(self: &Rc<Self>, id: SegmentId) {
        self.repaired(id);
        self.count_as_held(id);
    }

    /// Ends every wait for a segment that the store holds now.
    pub(super) fn count_as_held(self: &Rc<Self>, id: SegmentId) {
        self.remove_superseded(id);
        self.replication.installed.borrow_mut().settled(id);
        if let Some(group) = self.group.get() {
            let machine = group.machine();
            let state = machine.borrow();
            if let Some(entry) = state.entry(&id) {
                self.events.log.borrow_mut().change_here(entry, Local::Landed);
                self.tail_landed(entry);
                self.content_landed(entry);
            }
        }
        self.advance_readable();
        self.changed.notify();
    }

    /// Reacts to a fetch that ended without its segment.
    pub(super) fn failed(&self, id: SegmentId, failure: Failure) {
        let (Some(driver), Some(group)) = (self.replication.driver.get(), self.group.get()) else { return };
        if driver.with_plan(|plan| plan.is_unavailable(id)) {
            let machine = group.machine();
            if let Some(entry) = machine.borrow().entry(&id) {
                self.events.log.borrow_mut().change_here(entry, Local::Unavailable(failure.word()));
            }
            self.changed.notify();
        }
    }
}
