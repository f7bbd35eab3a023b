//! Obtains the segments that the manifest lists and this node lacks. The origin of a segment pins its own file, and
//! other nodes fetch it.

use std::rc::Rc;

use crate::config::Work;
use crate::ids::{Nanos, SegmentId};
use crate::limits::{BACKOFF_FIRST, BACKOFF_MAX};
use crate::manifest::Entry;
use crate::segment::{DigestError, PinError, Want as SegmentWant};
use crate::shard::context::{Inner, segment_want};
use crate::uring::{Core, Priority, timeout};

/// Pause between two attempts at an own file after which a node fetches the registered content from others.
const OTHERS_AFTER: Nanos = Nanos::from_secs(2);
/// Pins that may wait for a core that has nothing urgent to do. Each of them holds a file open.
const PINS_WAITING_MAX: usize = 8;

impl Inner {
    /// Returns whether a segment is repaired, or its file is yet to be hashed.
    fn is_being_checked(&self, id: SegmentId) -> bool {
        self.health.is_repairing(id)
            || self.health.checking.borrow().contains(&id)
            || self.store.is_found_damaged(id)
    }

    /// Returns the kind of work of a fetch for an entry that is applied just now. The fetch is live if this node lacks
    /// no segment that readiness requires, except for stuck ones. All other fetches are catch-up:
    /// - an entry that is applied while an older segment is missing
    /// - a segment that a walk through the manifest has found missing
    /// - a segment that did not fit the fetch plan
    /// - a segment of this origin whose file was lost
    pub(in crate::shard) fn work_of_applied(&self) -> Work {
        let due = self.replication.due.get().filter(|_| !self.replication.deriving.is_due());
        let is_in_step = due.is_some_and(|due| !self.replication.installed.borrow().lacks_to(due));
        let is_in_step =
            is_in_step || (due.is_some() && self.replication.stuck.borrow().is_all_that_is_overdue);
        if is_in_step { Work::Live } else { Work::CatchUp }
    }

    /// Obtains a segment that is missing here. The origin pins the file that it has registered, and other nodes fetch
    /// it.
    pub(in crate::shard) fn obtain(self: &Rc<Self>, entry: &Rc<Entry>, work: Work) {
        if self.replication.driver.get().is_none() {
            return;
        }
        let Some(want) = segment_want(entry) else {
            tracing::error!(shard = %self.id, segment = %entry.id, "a registered path cannot exist on a disk");
            return;
        };
        if self.is_being_checked(entry.id) {
            return;
        }
        if self.store.id_at(&want.path).is_some_and(|id| id > entry.id) {
            return; // the log will come to the newer version that the store has
        }
        if entry.origin != self.node {
            if !self.tails.is_empty() && self.obtain_grown(entry, &want) {
                return;
            }
            return self.fetch(entry, work);
        }
        if self.replication.pinning.borrow_mut().insert(entry.id) {
            self.replication.stats.own.count();
            // With its content in the log, the engine gets its answer first.
            let may_wait = !self.has_many_batches()
                && self.is_inline(entry)
                && self.replication.pinning.borrow().len() <= PINS_WAITING_MAX;
            let priority = if may_wait { Priority::Bulk } else { Priority::Urgent };
            self.spawn(priority, Rc::clone(self).pin(Rc::clone(entry), want));
        }
    }

    /// Returns whether this origin has found other content under the path of a segment that it waits to pin.
    pub(in crate::shard) fn has_other_content(&self, id: SegmentId) -> bool {
        matches!(
            self.replication.stuck.borrow().pin_errors.get(&id),
            Some((_, PinError::OtherContent { .. }))
        )
    }

    /// Returns whether another node has announced that it holds a segment.
    pub(in crate::shard) fn is_offered(&self, id: SegmentId) -> bool {
        let driver = self.replication.driver.get();
        driver.is_some_and(|driver| {
            driver.with_sources(|sources| sources.nodes().any(|node| sources.offers(node, id)))
        })
    }

    /// Returns whether an origin gives its own file up after this error. A disk that cannot read the file may recover,
    /// so another copy has to be known then.
    fn is_better_fetched(&self, entry: &Entry, error: &PinError) -> bool {
        match error.is_other_content() {
            true => self.may_be_inline(entry) || self.is_offered(entry.id),
            false => error.is_unreadable() && (self.is_inline(entry) || self.is_offered(entry.id)),
        }
    }

    /// Pins the file of a segment at its origin. The file belongs to the storage engine, and may exist nowhere else.
    /// So a disk that refuses is asked again. Other content under the name is left alone, because the engine may
    /// register it next. The segment is fetched if no file exists at all, or beside such a file if other nodes have it.
    async fn pin(self: Rc<Self>, entry: Rc<Entry>, want: SegmentWant) {
        let (id, mut rest) = (want.id, BACKOFF_FIRST);
        let is_listed = || self.group().machine().borrow().entry(&id).is_some();
        let pinned = loop {
            match self.store.pin(&want).await {
                Ok(()) => break true,
                Err(error) if error.is_gone() => break false,
                // A folder or a link has the name, so there is no file of the engine to wait for.
                Err(PinError::Digest(DigestError::NotRegular)) => break false,
                // Somebody has written to a file that was registered. It stays, and the registered content is fetched
                // beside it.
                Err(error) if error.is_other_content() && self.store.id_at(&want.path) == Some(id) => {
                    tracing::warn!(%error, shard = %self.id, segment = %id, "a registered file was changed");
                    break false;
                }
                Err(error) if error.is_other_content() && self.is_inline(&entry) => {
                    // The power may have failed before the file was durable. The log has its content.
                    tracing::warn!(%error, shard = %self.id, segment = %id, "a file is taken from the log");
                    if let Some(file) = Box::pin(self.inline_file(&entry)).await
                        && let Err(error) =
                            Box::pin(self.store.set_torn_aside(&want, file.inode, file.modified)).await
                    {
                        tracing::warn!(%error, segment = %id, "a damaged file cannot be moved aside");
                    }
                    break false;
                }
                // The log had the content, and has been cut since. Or the engine has replaced the file, and this node
                // has no pin any more: the shard was away, or a recovery has dropped the update. Or a block is bad.
                Err(error) if rest > OTHERS_AFTER && self.is_better_fetched(&entry, &error) => {
                    self.store.expect_engine_file(id);
                    tracing::warn!(%error, shard = %self.id, segment = %id, "a registered file is fetched again");
                    break false;
                }
                Err(error) => {
                    tracing::debug!(%error, shard = %self.id, segment = %id, "a registered file is not pinned yet");
                    let mut stuck = self.replication.stuck.borrow_mut();
                    let since = stuck.pin_errors.get(&id).map_or(Core::current().now(), |(since, _)| *since);
                    stuck.pin_errors.insert(id, (since, error));
                }
            }
            let gone = self.changed.until(|| (!is_listed() || self.stopped.get()).then_some(()));
            if timeout(rest, gone).await.is_ok() {
                break false;
            }
            rest.0 = BACKOFF_MAX.0.min(rest.0 * 2);
        };
        self.replication.pinning.borrow_mut().remove(&id);
        self.changed.notify();
        match (pinned, is_listed()) {
            (true, true) => self.landed(id),
            (true, false) => self.remove(id),
            (false, true) => self.fetch(&entry, Work::CatchUp),
            (false, false) => {}
        }
    }
}
