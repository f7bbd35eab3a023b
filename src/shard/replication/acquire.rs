//! Obtains the segments that the manifest lists and this node lacks. The origin of a segment pins its own file, and
//! other nodes fetch it.

use std::rc::Rc;

use super::state::Replication;
use crate::base::config::Work;
use crate::base::ids::{Nanos, SegmentId};
use crate::base::limits::BACKOFF;
use crate::shard::growing::{Grown, GrownCopy, Landing};
use crate::shard::replica::segment_want;
use crate::state::manifest::Entry;
use crate::store::segment::{DigestError, PinError, Want as SegmentWant};
use crate::uring::{Core, Priority, timeout};

/// Pause between two attempts at an own file after which a node fetches the registered content from others.
const OTHERS_AFTER: Nanos = Nanos::from_secs(2);
/// Pins that may wait for a core that has nothing urgent to do. Each of them holds a file open.
const PINS_WAITING_MAX: usize = 8;

impl Replication {
    /// Returns the kind of work of a fetch for an entry that is applied just now. The fetch is live if this node lacks
    /// no segment that readiness requires, except for stuck ones. All other fetches are catch-up:
    /// - an entry that is applied while an older segment is missing
    /// - a segment that a walk through the manifest has found missing
    /// - a segment that did not fit the fetch plan
    /// - a segment of this origin whose file was lost
    pub(crate) fn work_of_applied(&self) -> Work {
        let due = self.due.get().filter(|_| !self.is_deriving());
        let is_in_step = due.is_some_and(|due| !self.installed().lacks_to(due));
        let is_in_step = is_in_step || (due.is_some() && self.stuck.borrow().is_all_that_is_overdue);
        if is_in_step { Work::Live } else { Work::CatchUp }
    }

    /// Obtains a segment that is missing here. The origin pins the file that it has registered, and other nodes fetch
    /// it.
    pub(crate) fn obtain(self: &Rc<Self>, entry: &Rc<Entry>, work: Work) {
        if self.driver().is_none() {
            return;
        }
        let Some(want) = segment_want(entry) else {
            tracing::error!(shard = %self.replica.id, segment = %entry.id, "a registered path cannot exist on a disk");
            return;
        };
        if self.is_being_checked(entry.id) {
            return;
        }
        if self.replica.store.inventory.id_at(&want.path).is_some_and(|id| id > entry.id) {
            return; // the log will come to the newer version that the store has
        }
        if entry.origin != self.replica.node {
            if self.obtain_grown(entry, &want) {
                return;
            }
            return self.fetch(entry, work);
        }
        if self.pinning.borrow_mut().insert(entry.id) {
            self.stats.own.count();
            // With its content in the log, the engine gets its answer first.
            let may_wait = !self.proposals.has_many_batches()
                && self.is_inline(entry)
                && self.pinning.borrow().len() <= PINS_WAITING_MAX;
            let priority = if may_wait { Priority::Bulk } else { Priority::Urgent };
            self.replica.spawn(priority, Rc::clone(self).pin_own(Rc::clone(entry), want));
        }
    }

    /// Returns whether this origin has found other content under the path of a segment that it waits to pin.
    pub(super) fn has_other_content(&self, id: SegmentId) -> bool {
        matches!(self.stuck.borrow().pin_errors.get(&id), Some((_, PinError::OtherContent { .. })))
    }

    /// Returns whether another node has announced that it holds a segment.
    pub(super) fn is_offered(&self, id: SegmentId) -> bool {
        let driver = self.driver();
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
    async fn pin_own(self: Rc<Self>, entry: Rc<Entry>, want: SegmentWant) {
        let id = want.id;
        let mut backoff = BACKOFF;
        let is_listed = || self.replica.manifest().entry(&id).is_some();
        let pinned = loop {
            match self.replica.store.registration.pin(&want).await {
                Ok(()) => break true,
                Err(error) if error.is_gone() => break false,
                // A folder or a link has the name, so there is no file of the engine to wait for.
                Err(PinError::Digest(DigestError::NotRegular)) => break false,
                // Somebody has written to a file that was registered. It stays, and the registered content is fetched
                // beside it.
                Err(error)
                    if error.is_other_content()
                        && self.replica.store.inventory.id_at(&want.path) == Some(id) =>
                {
                    tracing::warn!(%error, shard = %self.replica.id, segment = %id, "a registered file was changed");
                    break false;
                }
                Err(error) if error.is_other_content() && self.is_inline(&entry) => {
                    // The power may have failed before the file was durable. The log has its content.
                    tracing::warn!(%error, shard = %self.replica.id, segment = %id, "a file is taken from the log");
                    if let Some(file) = Box::pin(self.inline_file(&entry)).await
                        && let Err(error) = Box::pin(self.replica.store.removal.set_torn_aside(
                            &want,
                            file.inode,
                            file.modified,
                        ))
                        .await
                    {
                        tracing::warn!(%error, segment = %id, "a damaged file cannot be moved aside");
                    }
                    break false;
                }
                // The log had the content, and has been purged since. Or the engine has replaced the file, and this
                // node has no pin any more: the shard was away, or a recovery has dropped the update. Or a block is
                // bad.
                Err(error) if backoff.delay() > OTHERS_AFTER && self.is_better_fetched(&entry, &error) => {
                    self.replica.store.lander.expect_engine_file(id);
                    tracing::warn!(
                        %error, shard = %self.replica.id, segment = %id,
                        "a registered file is fetched again"
                    );
                    break false;
                }
                Err(error) => {
                    tracing::debug!(
                        %error, shard = %self.replica.id, segment = %id,
                        "a registered file is not pinned yet"
                    );
                    let mut stuck = self.stuck.borrow_mut();
                    let since = stuck.pin_errors.get(&id).map_or(Core::current().now(), |(since, _)| *since);
                    stuck.pin_errors.insert(id, (since, error));
                }
            }
            let gone =
                self.replica.changed.until(|| (!is_listed() || self.replica.is_stopped()).then_some(()));
            if timeout(backoff.next_delay(), gone).await.is_ok() {
                break false;
            }
        };
        self.pinning.borrow_mut().remove(&id);
        self.replica.changed.notify();
        if pinned {
            self.landed_or_removed(id);
        } else if is_listed() {
            self.fetch(&entry, Work::CatchUp);
        }
    }

    /// Lands a segment from the copy of its growing file, if this node has one. Returns false if it has none.
    fn obtain_grown(self: &Rc<Self>, entry: &Rc<Entry>, want: &SegmentWant) -> bool {
        match self.tails.copy_for(entry) {
            Grown::Doubted => true,
            Grown::Here(copy) if self.pinning.borrow_mut().insert(entry.id) => {
                let landing = Rc::clone(self).land_grown(copy, Rc::clone(entry), want.clone());
                self.replica.spawn_to_end(Priority::Urgent, landing);
                true
            }
            Grown::Here(_) | Grown::Absent => false,
        }
    }

    async fn land_grown(self: Rc<Self>, copy: GrownCopy, entry: Rc<Entry>, want: SegmentWant) {
        let landing = copy.land(&entry, &want).await;
        self.pinning.borrow_mut().remove(&want.id);
        let is_listed = || self.replica.manifest().entry(&want.id).is_some();
        if landing == Landing::Landed {
            if is_listed() {
                self.count_linked(want.len);
            }
            self.landed_or_removed(want.id);
        } else if is_listed() {
            self.fetch(&entry, Work::Live);
        }
        self.replica.changed.notify();
        if landing == Landing::Kept && copy.has_bytes(want.len) && copy.is_due_again(|| !is_listed()).await {
            self.obtain(&entry, Work::CatchUp);
        }
    }

    /// Counts a segment that has landed from bytes which this node had.
    pub(super) fn count_linked(&self, bytes: u64) {
        self.stats.landed.count();
        self.stats.linked.count();
        self.stats.bytes_linked.add(bytes);
    }
}
