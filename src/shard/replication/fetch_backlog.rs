//! Refills the fetch plan: segments that did not fit are added when it has space. Also notes whether the disk is full.

use std::rc::Rc;

use crate::config::Work;
use crate::manifest::Entry;
use crate::shard::context::Inner;
use crate::transfer::{Failure, Want};
use crate::uring::Core;

impl Inner {
    /// Lands a segment from the log or from local content, or fetches it as soon as the fetch plan has space for it.
    pub(in crate::shard) fn fetch(&self, entry: &Entry, work: Work) {
        // A snapshot may have replaced the entry of a file that is landing from the log just now.
        if !self.land_from_log(entry)
            && !self.replication.inline.borrow().contains(&entry.id)
            && !self.land_object(entry)
        {
            self.fetch_from_others(entry, work);
        }
    }

    /// Fetches a segment as soon as the fetch plan has space for it.
    pub(in crate::shard) fn fetch_from_others(&self, entry: &Entry, work: Work) {
        if !self.plan(entry, work) {
            let first = self.replication.left_out.get().map_or(entry.id, |first| first.min(entry.id));
            self.replication.left_out.set(Some(first));
        }
    }

    /// Adds a segment to the fetch plan. Returns false if the plan has no space for it.
    fn plan(&self, entry: &Entry, work: Work) -> bool {
        let Some(driver) = self.replication.driver.get() else { return true };
        if entry.origin == self.node {
            self.store.expect_engine_file(entry.id);
        }
        self.replication.pinning.borrow().contains(&entry.id)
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
    pub(in crate::shard) fn refill(&self) {
        let (Some(driver), Some(group)) = (self.replication.driver.get(), self.group.get()) else { return };
        if !driver.take_overflow() {
            return;
        }
        let Some(from) = self.replication.left_out.take() else { return };
        let machine = group.machine();
        let state = machine.borrow();
        let rest = state.entry(&from).into_iter().chain(state.entries(Some(from)));
        for entry in rest {
            if !self.store.is_held(entry.id, entry.root) && !self.plan(entry, Work::CatchUp) {
                return self.replication.left_out.set(Some(entry.id));
            }
        }
    }

    fn is_paused(&self) -> bool {
        self.replication
            .driver
            .get()
            .is_some_and(|driver| driver.with_plan(|plan| plan.paused_until().is_some()))
    }

    /// Notes that the disk is full, or that it has space again.
    pub(in crate::shard) fn note_disk_space(self: &Rc<Self>, done: Result<(), Failure>) {
        let shard = self.id;
        if done == Err(Failure::DiskFull) {
            self.replication.refused_at.set(Core::current().now());
            self.changed.notify();
        }
        match done {
            Err(Failure::DiskFull) if !self.replication.is_full.replace(true) => {
                tracing::warn!(%shard, "the disk is full; fetching resumes when there is room");
                self.give_up_kept("the disk is full");
            }
            // A fetch that was in progress may still succeed during the pause.
            Ok(()) if !self.is_paused() && self.replication.is_full.replace(false) => {
                tracing::warn!(%shard, "the disk has room again");
            }
            Ok(()) | Err(_) => {}
        }
    }
}
