//! Refills the fetch plan: segments that did not fit are added when it has space. Also notes whether the disk is full.

use std::rc::Rc;

use super::state::{Replication, ReplicationEvent};
use crate::base::config::Work;
use crate::base::ids::SegmentId;
use crate::net::transfer::{Failure, Plan, Want};
use crate::state::manifest::Entry;
use crate::uring::Core;

impl Replication {
    /// Lands a segment from the log or from local content, or fetches it as soon as the fetch plan has space for it.
    pub(crate) fn fetch(&self, entry: &Entry, work: Work) {
        if self.land_by_link(entry) {
            return;
        }
        // A snapshot may have replaced the entry of a file that is landing from the log just now.
        if !self.land_from_log(entry) && !self.inline.borrow().contains(&entry.id) && !self.land_object(entry)
        {
            self.fetch_from_others(entry, work);
        }
    }

    /// Fetches a segment as soon as the fetch plan has space for it.
    pub(super) fn fetch_from_others(&self, entry: &Entry, work: Work) {
        if entry.id.is_kept() {
            self.fetch_version(entry.id);
        } else if !self.plan(entry, work) {
            let first = self.left_out.get().map_or(entry.id, |first| first.min(entry.id));
            self.left_out.set(Some(first));
        }
    }

    /// Adds a segment to the fetch plan. Returns false if the plan has no space for it.
    pub(super) fn plan(&self, entry: &Entry, work: Work) -> bool {
        let Some(driver) = self.driver() else { return true };
        if entry.origin == self.replica.node {
            self.replica.store.lander.expect_engine_file(entry.id);
        }
        self.pinning.borrow().contains(&entry.id)
            || self.mending.borrow().is_waiting(entry.id)
            || driver.want(Want {
                id: entry.id,
                path: entry.path().as_str().into(),
                bytes: entry.bytes,
                root: entry.root,
                origin: entry.origin,
                work,
            })
    }

    /// Adds the segments that did not fit the fetch plan, beginning with the first of them. So each missing segment is
    /// visited a few times, however many there are, and not once for every landing.
    pub(super) fn refill(&self) {
        self.refill_live();
        self.plan_versions();
    }

    fn refill_live(&self) {
        let Some(driver) = self.driver() else { return };
        if !driver.take_overflow() {
            return;
        }
        let Some(from) = self.left_out.take() else { return };
        let state = self.replica.manifest();
        let rest = state.entry(&from).into_iter().chain(state.entries(Some(from)));
        for entry in rest.filter(|entry| !entry.id.is_kept()) {
            if !self.replica.store.is_held(entry.id, entry.root) && !self.plan(entry, Work::CatchUp) {
                return self.left_out.set(Some(entry.id));
            }
        }
    }

    fn waits_for_room(&self) -> bool {
        self.driver().is_some_and(|driver| driver.with_plan(Plan::waits_for_room))
    }

    /// Notes that the disk is full, or that it has space again.
    pub(super) fn note_disk_space(self: &Rc<Self>, id: SegmentId, done: Result<(), Failure>) {
        let shard = self.replica.id;
        // A disk that refuses a part may have room for puts, unless such parts fill the plan.
        let is_part = || self.replica.manifest().entry(&id).is_some_and(|entry| entry.of_upload().is_some());
        if done == Err(Failure::DiskFull) && (!is_part() || self.left_out.get().is_some()) {
            self.refused_at.set(Core::current().now());
            self.replica.changed.notify();
        }
        match done {
            Err(Failure::DiskFull) if !self.is_full.replace(true) => {
                tracing::warn!(%shard, "the disk is full; fetching resumes when there is room");
                self.tell(ReplicationEvent::DiskFull);
            }
            // A fetch that was in progress may still succeed during the pause.
            Ok(()) if self.is_full.get() && !self.waits_for_room() => {
                self.is_full.set(false);
                tracing::warn!(%shard, "the disk has room again");
            }
            Ok(()) | Err(_) => {}
        }
    }
}
