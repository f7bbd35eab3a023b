//! Passes the events of the log and of the lower parts on to the parts that they concern. No reaction waits or does
//! I/O, and each takes time in proportion to the changes.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::parts::Shard;
use crate::base::config::Work;
use crate::base::ids::{LogIndex, SegmentId};
use crate::net::transfer::Failure;
use crate::raft::Applied;
use crate::shard::events::Local;
use crate::shard::replication::ReplicationEvent;
use crate::shard::types::event::EventKind;
use crate::state::manifest::{Change, Effect, Entry, State};

impl Shard {
    /// Reacts to an entry or a snapshot that the group has applied.
    pub(super) fn applied(&self, applied: Applied<'_, State>) {
        match applied {
            Applied::Command { index, effect, state } => {
                self.replication.await_listed(state);
                self.buckets.note(&effect.changes, state);
                self.replication.bar_from_trash(&effect.changes, state);
                self.entry_applied(index, &effect);
                self.buckets.note_applied(index);
                self.uploads.note(&effect.changes, state);
                self.fence_applied(state, false);
                self.erasure.follow(state);
                self.objects.hidden.watch(effect.changes.came());
                self.replica.dates.note(state);
                if state.switched().is_none() {
                    self.objects.note_clock(effect.changes.came());
                }
                if state.has_changed_growing() {
                    self.tails.compare(state);
                }
            }
            Applied::Passed { index } => {
                self.events.log().begin(index);
                self.readers.reach(index);
                self.replication.note_applied(index);
                self.buckets.note_applied(index);
                self.readers.advance_readable();
                self.tails.wake();
            }
            Applied::Installed { state, previous } => {
                self.replica.dates.note(state);
                self.replication.await_installed(previous, state);
                let past_of = |entry: &Entry| self.buckets.undated_past_of(entry, state);
                self.replication.note_snapshot_for_trash(previous, state, &past_of);
                self.buckets.follow(state);
                self.readers.retire_replaced(previous, state);
                self.replication.note_snapshot(state);
                self.uploads.follow(state);
                self.events.log().installed_snapshot(state.applied());
                self.tails.compare(state);
                self.tails.entries_skipped(state.applied());
                self.replication.derive_soon();
                self.fence_applied(state, true);
                self.erasure.follow(state);
            }
        }
        self.events.report_held_back();
        self.replica.changed.notify();
    }

    /// Reacts to an event of replication.
    pub(super) fn react(&self, event: ReplicationEvent<'_>) {
        match event {
            ReplicationEvent::Fetched(id, done) => {
                self.health.note_senders();
                match done {
                    Ok(()) => self.landed(id),
                    Err(failure) => self.failed(id, failure),
                }
            }
            ReplicationEvent::Landed(id) => self.landed(id),
            ReplicationEvent::Recognised(id) => self.held(id),
            ReplicationEvent::Lost(entry, installed) => {
                self.events.log().change_here(entry, Local::Lost(installed))
            }
            ReplicationEvent::Unlisted(id) => self.readers.let_go(id),
            ReplicationEvent::Compared(unlisted) => {
                self.objects.hidden.watch(self.replica.manifest().hidden());
                self.health.forget_unlisted_repairs();
                unlisted.into_iter().for_each(|id| self.replication.remove(id));
                self.readers.advance_readable();
                self.proposals.retire_soon();
            }
            ReplicationEvent::CaughtUp(index) => {
                self.readers.begin_at(index);
                self.uploads.look_for_strays();
            }
            ReplicationEvent::DiskFull => self.readers.make_room(),
        }
    }

    /// Reacts to a segment that has waited until the growing file at its path was known to have ended.
    pub(super) fn sealed(&self, entry: &Rc<Entry>) {
        self.replication.obtain(entry, Work::CatchUp);
    }

    fn entry_applied(&self, index: LogIndex, effect: &Effect) {
        self.events.log().begin(index);
        self.readers.reach(index);
        // A batch may remove a segment that it has added.
        let own = effect.changes.went().map(|entry| entry.id).filter(|id| id.index == index);
        let gone: BTreeSet<SegmentId> = own.collect();
        self.replication.await_changed(&effect.changes);
        for change in &effect.changes.of_operations {
            self.replication
                .note_change_for_trash(change, index, &|entry| self.buckets.past_of(entry, index));
            match change {
                Change::Registered(entry) => self.segment_added(entry, EventKind::Registered, &gone),
                Change::Updated { entry, previous } => {
                    self.segment_removed(previous, index);
                    self.replication.note_superseded(previous.id, entry.id);
                    self.segment_added(entry, EventKind::Updated, &gone);
                }
                Change::Deleted { entry, reason } => {
                    self.segment_removed(entry, index);
                    self.events.log().entry_event(entry, EventKind::Deleted { reason: reason.to_string() });
                    self.tails.segment_deleted(entry, index);
                    self.replication.remove_superseded(entry.id);
                    self.replication.remove(entry.id);
                }
                Change::Unchanged { .. } => {}
            }
        }
        for version in &effect.changes.kept {
            if !self.replica.store.is_held(version.id, version.root) {
                self.replication.note_missing(version);
                self.replication.obtain(version, self.replication.work_of_applied());
            }
        }
        self.replication.note_applied(index);
        self.readers.advance_readable();
        self.readers.pin_kept(effect.changes.went());
    }

    fn fence_applied(&self, state: &State, is_snapshot: bool) {
        if self.proposals.fence_applied(state, is_snapshot)
            && let Some(registrar) = self.registrar.get()
        {
            registrar.fence();
        }
    }

    fn segment_added(&self, entry: &Rc<Entry>, what: EventKind, gone: &BTreeSet<SegmentId>) {
        self.events.log().entry_event(entry, what);
        if self.replica.store.is_held(entry.id, entry.root) {
            // An earlier start may have reported the removal, and no event follows that.
            if !gone.contains(&entry.id) {
                self.events.log().change_here(entry, Local::Held);
            }
            return self.replication.note_held(entry.id);
        }
        self.replication.note_missing(entry);
        self.readers.obtain_added(entry, self.replication.work_of_applied());
    }

    fn segment_removed(&self, entry: &Rc<Entry>, index: LogIndex) {
        if !entry.is_interim() {
            self.readers.keep_for_readers(entry, index);
        }
        self.replication.note_removed(entry.id);
        self.health.close_finding(entry.id);
        self.events.log().forget(entry.id);
    }

    fn landed(&self, id: SegmentId) {
        self.health.repaired(id);
        self.held(id);
    }

    /// Ends every wait for a segment that the store holds now.
    fn held(&self, id: SegmentId) {
        self.replication.remove_superseded(id);
        self.replication.settle(id);
        if let Some(entry) = self.replica.manifest().entry(&id) {
            self.events.log().change_here(entry, Local::Landed);
            self.tails.segment_landed(entry);
            self.replication.content_landed(entry);
        }
        self.readers.advance_readable();
        self.replica.changed.notify();
    }

    /// Reacts to a fetch that has ended without its segment.
    fn failed(&self, id: SegmentId, failure: Failure) {
        if self.replication.driver().is_some_and(|driver| driver.with_plan(|plan| plan.is_unavailable(id))) {
            if let Some(entry) = self.replica.manifest().entry(&id) {
                self.events.log().change_here(entry, Local::Unavailable(failure.word()));
            }
            self.replica.changed.notify();
        }
    }
}
