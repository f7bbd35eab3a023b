//! Keeps a version for a reader whose own node lacks it, so that a read that has begun ends with that version.
//!
//! The reader's node asks all other members to keep the version, and repeats that until the reader has dropped it or
//! the file has landed. A member keeps it within the limits that views have.

use std::rc::Rc;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::state::{Borrowed, Lent, Readers};
use crate::base::broken::{self, Broken};
use crate::base::ids::{Nanos, SegmentId};
use crate::base::limits::CHUNK_BYTES;
use crate::store::segment::{SegmentVersion, Want};
use crate::uring::{Core, Priority, sleep, timeout};

/// Interval of the requests to keep a version, and time for their answers.
const ASK_EVERY: Nanos = Nanos::from_secs(1);
/// Time for which a request counts. A deleted file takes its space for that long after its last reader.
const KEPT_FOR: Nanos = Nanos::from_secs(10);

impl Readers {
    /// Keeps versions for the readers on other nodes from now on.
    pub(crate) fn serve_remote_readers(self: &Rc<Self>) {
        let this = Rc::downgrade(self);
        self.replica
            .store
            .pins
            .keep_for_peers_by(move |version| this.upgrade().is_some_and(|this| this.lend(version)));
    }

    /// Has the other members keep a version that is not here, and waits for their first answers. One chunk is read at
    /// once, and needs none of this.
    pub(super) async fn borrow_version(self: &Rc<Self>, want: &Want) {
        if want.len <= CHUNK_BYTES as u64 || broken::is(Broken::VersionNotKept) {
            return;
        }
        let borrowed = Rc::clone(self.borrowed.borrow_mut().entry(want.id).or_insert_with(|| {
            let borrowed = Rc::<Borrowed>::default();
            self.replica
                .spawn(Priority::Bulk, Rc::clone(self).ask_to_keep(want.clone(), Rc::clone(&borrowed)));
            borrowed
        }));
        borrowed.answered.until(|| borrowed.is_kept.get()).await;
    }

    /// Returns whether another node keeps a version for the readers on this one.
    pub(super) fn is_kept_elsewhere(&self, id: SegmentId) -> bool {
        self.borrowed.borrow().get(&id).is_some_and(|borrowed| borrowed.is_kept.get() == Some(true))
    }

    async fn ask_to_keep(self: Rc<Self>, want: Want, borrowed: Rc<Borrowed>) {
        let tell = |is_kept| {
            borrowed.is_kept.set(Some(is_kept));
            borrowed.answered.notify();
        };
        let mut confirmed = None;
        while let Some(driver) = self.replication.driver().filter(|_| !self.replica.is_stopped())
            && self.replication.is_pinned(want.id)
            && !self.replica.store.is_held(want.id, want.root)
        {
            let asked = Core::current().now();
            let mut refusals = 0;
            let others = self.replica.members().into_iter().filter(|node| *node != self.replica.node);
            let mut answers = FuturesUnordered::from_iter(
                others.map(|node| timeout(ASK_EVERY, driver.ask_to_keep(node, &want))),
            );
            let count = answers.len();
            while let Some(answer) = answers.next().await {
                match answer {
                    Ok(Ok(true)) => {
                        confirmed = Some(asked);
                        tell(true);
                    }
                    Ok(Ok(false)) => refusals += 1,
                    // The answer may wait behind chunks on a slow link.
                    Ok(Err(_)) | Err(_) => {}
                }
            }
            let is_recent = confirmed.is_some_and(|at| Core::current().now().since(at) < KEPT_FOR);
            tell(is_recent && refusals < count);
            sleep(ASK_EVERY).await;
        }
        tell(false);
        self.borrowed.borrow_mut().remove(&want.id);
    }

    /// Keeps a version for a reader on another node, also if its file is still to land. Returns false if the file is
    /// not here, or is about to go.
    fn lend(&self, SegmentVersion { id, root }: SegmentVersion) -> bool {
        let has_file =
            self.replica.store.is_held(id, root) || self.replica.store.pins.place_of_kept(id, root).is_some();
        let may_land = || !self.replica.manifest().has_removed(&id) || self.replication.is_being_rescued(id);
        if !(has_file || may_land()) || self.replication.is_being_removed(id) {
            return false;
        }
        let mut lent = self.lent.borrow_mut();
        let asked = Core::current().now();
        let bytes = self.replica.store.record(id).map_or(0, |record| record.len);
        let lent = lent.entry(id).or_insert_with(|| Lent {
            pin: Some(self.replication.pin_for_reader(id)),
            bytes,
            asked,
            removed: None,
        });
        (lent.asked, lent.bytes) = (asked, lent.bytes.max(bytes));
        lent.pin.is_some() && (has_file || self.replica.store.drafts.has_draft(root))
    }

    /// Releases the versions for which no node asks any more, and applies the limits.
    pub(super) fn review_kept_for_peers(&self) {
        let now = Core::current().now();
        let mut removed = Vec::new();
        self.lent.borrow_mut().retain(|id, lent| {
            let is_wanted = now.since(lent.asked) < KEPT_FOR;
            if is_wanted && lent.pin.is_some() && self.replica.manifest().has_removed(id) {
                removed.push((*lent.removed.get_or_insert(now), *id, lent.bytes));
            }
            is_wanted
        });
        removed.sort_unstable();
        let mut left = removed.iter().map(|(_, _, bytes)| bytes).sum();
        for (since, id, _) in removed {
            let Some(why) = self.excess(left, Some(since), now) else { return };
            left -= self.give_up_lent(id, why);
        }
    }

    /// Returns the removed version that is kept the longest for a reader on another node, and the time of its removal.
    pub(super) fn oldest_lent(&self) -> Option<(Nanos, SegmentId)> {
        let lent = self.lent.borrow();
        let kept = lent.iter().filter(|(_, lent)| lent.pin.is_some());
        kept.filter_map(|(id, lent)| Some((lent.removed?, *id))).min()
    }

    /// Gives up one version that is kept for a reader on another node, and returns its bytes.
    pub(super) fn give_up_lent(&self, id: SegmentId, why: &str) -> u64 {
        let mut all = self.lent.borrow_mut();
        let lent = all.get_mut(&id).expect("the caller has found it");
        lent.pin = None;
        tracing::warn!(
            shard = %self.replica.id, segment = %id, why,
            "gave up an old version that a reader on another node still needs"
        );
        lent.bytes
    }

    /// Gives up all versions that are kept for readers on other nodes.
    pub(crate) fn give_up_for_peers(&self, why: &str) {
        let count = self.lent.take().values().filter(|lent| lent.removed.is_some()).count();
        if count > 0 {
            tracing::warn!(
                shard = %self.replica.id, count, why,
                "gave up old versions that readers on other nodes still need"
            );
        }
    }
}
