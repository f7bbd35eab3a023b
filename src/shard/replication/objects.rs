//! Lands objects from content that this node has already: in a draft, a file or an earlier log entry. An
//! object without such a source is fetched, and is tried again here when a source appears.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::inline::{content_in, files_in, root_of};
use super::state::Replication;
use crate::base::config::Work;
use crate::base::ids::{LogIndex, SegmentId};
use crate::base::limits::{BACKOFF_MAX, FETCH_QUEUE_MAX};
use crate::net::transfer::{Driver, Failure, Fetched};
use crate::shard::replica::segment_want;
use crate::state::manifest::Entry;
use crate::store::segment::Want;
use crate::uring::{Core, Priority, sleep, yield_now};

/// Objects that land at a time. They share their flushes, and each has two files open.
const WORKERS_MAX: usize = 32;

impl Replication {
    /// Looks for the content of an object on this node a little later. Returns false for any other segment, and for
    /// a repair: the other names of a damaged file have the same damage.
    pub(super) fn land_object(&self, entry: &Entry) -> bool {
        let is_taken = entry.is_object() && !self.is_repairing(entry.id);
        if is_taken {
            match self.installed().lacks_by_entry(entry.id) {
                true => self.awaited.borrow_mut().applied.insert(entry.id),
                false => self.awaited.borrow_mut().due.insert(entry.id),
            };
            self.begin_objects();
        }
        is_taken
    }

    /// Returns the number of new objects that wait to land from other files. Those of a snapshot do not count.
    pub(crate) fn waiting_for_sources(&self) -> usize {
        self.awaited.borrow().applied.len()
    }

    /// Makes the objects due that have rested after a failure.
    pub(super) fn retry_objects(&self) {
        let mut awaited = self.awaited.borrow_mut();
        awaited.resting.retain(|id| self.lacks(id));
        let rested = awaited.resting.due(Core::current().now(), FETCH_QUEUE_MAX);
        awaited.due.extend(rested);
        drop(awaited);
        self.begin_objects();
    }

    /// Starts tasks for the objects that are due.
    pub(super) fn begin_objects(&self) {
        let Some((driver, this)) = self.driver().zip(self.this.upgrade()) else { return };
        let mut awaited = self.awaited.borrow_mut();
        while awaited.workers
            < WORKERS_MAX.min(awaited.due.len() + awaited.applied.len() + awaited.active.len())
        {
            awaited.workers += 1;
            self.replica.spawn(Priority::Bulk, Rc::clone(&this).land_objects(Rc::clone(driver)));
        }
        if awaited.workers == WORKERS_MAX {
            self.end_gathering(LogIndex(0));
        }
    }

    /// Finds the log entries with awaited content, after a start or a snapshot. The manifest no longer names them.
    pub(super) async fn search_log(&self) {
        let awaited = &self.awaited;
        let manifest = self.deriving.manifests.get();
        let sizes = BTreeSet::from_iter(awaited.borrow().contents.values().map(|content| content.bytes));
        let mut from = LogIndex(0);
        let applied = self.replica.manifest().applied();
        while let Some(index) = self.replica.group().next_with_files(from).filter(|index| *index <= applied)
            && !awaited.borrow().contents.is_empty()
        {
            if self.replica.is_stopped() {
                return;
            }
            let Some(command) = self.replica.group().command_with_files(index).await else {
                sleep(BACKOFF_MAX).await;
                continue;
            };
            for file in
                files_in(&command).values().filter(|file| sizes.contains(&(file.content.len() as u64)))
            {
                let root = root_of(self.replica.store.kernel(), &file.content);
                let mut awaited = awaited.borrow_mut();
                if let Some(content) = awaited.contents.get_mut(&root) {
                    content.logged.insert(SegmentId { index, ordinal: file.ordinal });
                    awaited.offer(root);
                }
            }
            self.begin_objects();
            from = LogIndex(index.0 + 1);
            yield_now().await;
        }
        if manifest == self.deriving.manifests.get() {
            awaited.borrow_mut().is_log_unsearched = false;
        }
    }

    async fn land_objects(self: Rc<Self>, driver: Rc<Driver>) {
        let awaited = &self.awaited;
        let next = || awaited.borrow_mut().next_due().filter(|_| !self.replica.is_stopped());
        while let Some(id) = next() {
            let entry = self.replica.manifest().entry(&id).cloned();
            let entry = entry.filter(|entry| !self.replica.store.is_held(id, entry.root));
            let Some((want, entry)) = entry.as_deref().and_then(segment_want).zip(entry) else { continue };
            if self.land_by_link(&entry) || !awaited.borrow_mut().active.insert(id) {
                continue;
            }
            let offers = || awaited.borrow().contents.get(&want.root).map(|content| content.offers);
            let before = offers();
            let done = Box::pin(self.land_from_here(&driver, &entry, &want)).await;
            awaited.borrow_mut().active.remove(&id);
            match done {
                Ok(None) if offers() != before || self.may_link(&entry) => {
                    awaited.borrow_mut().due.insert(id);
                }
                done => self.object_ended(&driver, &entry, done),
            }
            self.replica.changed.notify();
            yield_now().await;
        }
        awaited.borrow_mut().workers -= 1;
    }

    /// Returns `None` if this node does not have the content.
    async fn land_from_here(
        &self,
        driver: &Driver,
        entry: &Entry,
        want: &Want,
    ) -> Result<Option<Fetched>, Failure> {
        let awaited = &self.awaited;
        self.prefer_stream(want).await;
        if let Some(kept) = entry.kept() {
            // A key that is landing just now leaves a file that takes a link.
            self.replica
                .changed
                .until(|| (!awaited.borrow().active.contains(&kept.born)).then_some(()))
                .await;
        }
        if !self.replica.store.drafts.has_draft(want.root)
            && !self.replica.store.inventory.may_have_content(want.root)
        {
            let donors = awaited.borrow().contents.get(&want.root).map(|content| content.donors.clone());
            for donor in donors.into_iter().flatten() {
                let is_pinned = || (!self.pinning.borrow().contains(&donor)).then_some(());
                self.replica.changed.until(is_pinned).await;
                self.replica.store.staging.inherit_staged(donor, want).await;
            }
        }
        if self.may_link(entry) {
            return Ok(None);
        }
        let gathered = async {
            self.gather(want.id).await;
            // A reader may have found the draft damaged. The next attempt hashes it.
            let is_trusted = self.replica.store.drafts.has_draft(want.root);
            if !is_trusted {
                awaited.borrow_mut().offer(want.root);
            }
            is_trusted && self.replica.manifest().entry(&want.id).is_some()
        };
        let from_file = driver.fetcher().land_from_content(want, gathered).await;
        let logged = || awaited.borrow().contents.get(&want.root)?.logged.first().copied();
        while let Some(id) = logged().filter(|_| !matches!(from_file, Ok(Some(_)))) {
            let command = self.replica.group().command_with_files(id.index).await;
            if command.is_none() && self.replica.group().has_files(id.index) {
                return Err(Failure::Disk);
            }
            if let Some(content) = command.and_then(|command| content_in(&command, id.ordinal)) {
                let files = vec![(want.clone(), content)];
                match driver.fetcher().land_contents(files).await.pop() {
                    Some((_, Err(Failure::Corrupt))) | None => {}
                    Some((_, done)) => return done.map(|fetched| Some(fetched.without_transfer(want.len))),
                }
            }
            awaited
                .borrow_mut()
                .contents
                .entry(want.root)
                .and_modify(|content| _ = content.logged.remove(&id));
        }
        from_file
    }

    fn object_ended(self: &Rc<Self>, driver: &Driver, entry: &Entry, done: Result<Option<Fetched>, Failure>) {
        let id = entry.id;
        let awaited = &self.awaited;
        if self.replica.manifest().entry(&id).is_none() {
            return self.remove(id);
        }
        // A walk through the manifest may have seen the landed file first, and reports nothing.
        if !self.lacks(id) && matches!(done, Ok(None | Some(Fetched::Held)) | Err(_)) {
            return; // a fetch was faster
        }
        match done {
            Ok(Some(fetched)) => {
                driver.forget(id);
                match fetched {
                    // The stream has counted its bytes.
                    Fetched::Landed => self.stats.landed.count(),
                    Fetched::Linked(_) | Fetched::Held => self.count_linked(entry.bytes),
                }
                self.note_disk_space(id, Ok(()));
                self.landed(id);
                self.refill();
            }
            Ok(None) => {
                awaited.borrow_mut().resting.remove(id);
                awaited.borrow_mut().contents.entry(entry.root).and_modify(|of| _ = of.sourceless.insert(id));
                if self.await_stream(id) {
                    return;
                }
                let is_late = self.installed().lacks_by_walk(id);
                self.fetch_from_others(entry, if is_late { Work::CatchUp } else { self.work_of_applied() });
            }
            Err(failure) => {
                self.note_disk_space(id, Err(failure));
                let is_first = !awaited.borrow().resting.contains(&id);
                awaited.borrow_mut().resting.fail(id, Core::current().now());
                // The source may have lost its name during the attempt, and has a pin now.
                if is_first {
                    awaited.borrow_mut().due.insert(id);
                } else {
                    self.fetch_from_others(entry, Work::CatchUp);
                }
            }
        }
    }
}
