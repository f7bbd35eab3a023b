//! Follows the manifest: notes the segments that its entries and snapshots add and remove.

use std::rc::Rc;

use super::state::{Replication, ReplicationEvent};
use super::watermark::MissingSegment;
use crate::base::broken;
use crate::base::broken::Broken;
use crate::base::ids::{LogIndex, SegmentId};
use crate::state::manifest::{Entry, State};
use crate::store::segment::SegmentVersion;
use crate::uring::Core;

impl Replication {
    /// Notes a new segment that the store holds already.
    pub(crate) fn note_held(self: &Rc<Self>, id: SegmentId) {
        self.stats.held_already.count();
        self.remove_superseded(id);
    }

    /// Notes a new segment that is missing here.
    pub(crate) fn note_missing(&self, entry: &Entry) {
        self.note_for_gathering(entry);
        if !broken::is(Broken::InstalledEarly) {
            let lack = MissingSegment { bytes: entry.bytes, since: Core::current().now(), by_walk: false };
            self.installed.borrow_mut().lacks(entry.id, lack);
        }
    }

    /// Notes that a path has a new version. The files of the earlier ones stay until that is installed or deleted.
    pub(crate) fn note_superseded(&self, previous: SegmentId, by: SegmentId) {
        let mut superseded = self.superseded.borrow_mut();
        let mut olds = superseded.remove(&previous).unwrap_or_default();
        olds.push(previous);
        superseded.insert(by, olds);
    }

    /// Ends the fetch of a segment that the manifest no longer has.
    pub(crate) fn note_removed(&self, id: SegmentId) {
        if let Some(driver) = self.driver().filter(|_| !broken::is(Broken::GoneStillWanted)) {
            driver.forget(id);
        }
        self.refill();
        // Settles the segment whether or not it is installed. A landing may not have been reported yet, and is not
        // reported any more.
        self.settle(id);
    }

    /// Notes that a segment is no longer missing or damaged.
    pub(crate) fn settle(&self, id: SegmentId) {
        self.installed.borrow_mut().settled(id);
        if id.is_kept() {
            self.end_version_fetch(id);
        }
    }

    /// Notes that all changes of the entry at this index are noted.
    pub(crate) fn note_applied(&self, index: LogIndex) {
        self.installed.borrow_mut().applied(index);
    }

    /// Notes that a snapshot has replaced the manifest. The missing segments are unknown until `derive`.
    pub(crate) fn note_snapshot(&self, state: &State) {
        self.installed_snapshot.set(Some(state.applied()));
        tracing::info!(shard = %self.replica.id, index = %state.applied(), "installed a snapshot from the leader");
        self.deriving.replaced();
        self.installed.borrow_mut().unknown();
        // The walk would not see a removed segment that lands or fails behind its present page.
        let Some(driver) = self.driver() else { return };
        let mut coming: Vec<SegmentId> = driver.with_plan(|plan| plan.ids().collect());
        coming.extend(&*self.in_round.borrow());
        for id in coming.into_iter().filter(|id| state.has_removed(id)) {
            driver.forget(id);
            self.remove(id);
        }
    }

    /// Removes the earlier versions of a segment's path.
    pub(crate) fn remove_superseded(self: &Rc<Self>, id: SegmentId) {
        let olds = self.superseded.borrow_mut().remove(&id);
        olds.into_iter().flatten().for_each(|old| self.remove(old));
    }

    /// Reports a segment that has landed.
    pub(crate) fn landed(&self, id: SegmentId) {
        self.tell(ReplicationEvent::Landed(id));
    }

    /// Returns whether a segment is on its way from the log or from a file of this node. It lands even if the
    /// manifest removes it now, and the store may not know of it yet.
    pub(super) fn is_arriving(&self, id: SegmentId) -> bool {
        self.in_round.borrow().contains(&id)
            || self.linking_now.borrow().contains(&id)
            || self.awaited.borrow().active.contains(&id)
            || self.pinning.borrow().contains(&id)
            || self.copying.get() == Some(id)
    }

    /// Returns whether this node has the file of a segment, or is about to have it.
    pub(super) fn has_file_of(&self, entry: &Entry) -> bool {
        self.replica.store.staging.has_file_of(SegmentVersion { id: entry.id, root: entry.root })
            || self.is_arriving(entry.id)
    }

    /// Reports a segment whose file is here now, and removes it if the manifest has done so meanwhile.
    pub(super) fn landed_or_removed(&self, id: SegmentId) {
        let is_listed = self.replica.manifest().entry(&id).is_some();
        if is_listed { self.landed(id) } else { self.remove(id) }
    }

    /// Removes a segment from this node, as soon as no reader of an earlier version needs it.
    pub(crate) fn remove(&self, id: SegmentId) {
        self.offer_content(id);
        self.tell(ReplicationEvent::Unlisted(id));
    }
}
