//! Takes a file that somebody has put under the path of a segment that no node serves, if it has the right content.

use std::rc::Rc;

use super::state::Replication;
use crate::ids::SegmentId;
use crate::replica::segment_want;
use crate::types::absence::Absence;
use crate::uring::{Core, Priority};

/// Number of paths that one look checks. The next look continues after them.
const PATHS_MAX: usize = 64;

impl Replication {
    /// Starts a look at the next paths of stuck segments, unless one is in progress.
    pub(super) fn look_for_returned(self: &Rc<Self>) {
        let mut stuck = self.stuck.borrow_mut();
        if stuck.is_looking {
            return;
        }
        let from = stuck.look_from.take().unwrap_or_default();
        let is_unserved =
            |why: &Absence| matches!(why, Absence::Lost | Absence::Unavailable | Absence::Damaged);
        let unserved = stuck.reasons.range(from..).filter(|(_, why)| is_unserved(why));
        let mut ids: Vec<SegmentId> = unserved.map(|(id, _)| *id).take(PATHS_MAX + 1).collect();
        if ids.is_empty() {
            return;
        }
        stuck.look_from = ids.get(PATHS_MAX).copied();
        ids.truncate(PATHS_MAX);
        stuck.is_looking = true;
        let this = Rc::clone(self);
        drop(Core::current().spawn(Priority::Bulk, async move {
            for id in ids {
                Box::pin(this.take_returned(id)).await;
            }
            this.stuck.borrow_mut().is_looking = false;
        }));
    }

    async fn take_returned(self: &Rc<Self>, id: SegmentId) {
        let listed = || self.replica.manifest().entry(&id).and_then(|entry| segment_want(entry));
        let Some(want) = listed().filter(|_| !self.replica.is_stopped()) else { return };
        let found =
            self.replica.store.unknown_file_at(&want.path).await.filter(|found| found.bytes == want.len);
        let Some(found) = found.filter(|_| self.lacks(id)) else { return };
        if self.stuck.borrow_mut().hashed.insert(id, found) == Some(found) {
            return;
        }
        let is_taken = match self.replica.store.is_suspect(id) {
            true => {
                self.replica.store.recognise_suspect(id).await.unwrap_or(false)
                    || self.replica.store.recognise_beside_pin(&want).await.unwrap_or(false)
            }
            false => self.replica.store.pin(&want).await.is_ok(),
        };
        if !is_taken {
            return;
        }
        tracing::info!(shard = %self.replica.id, path = want.path.as_str(), "a file that no node served is back");
        if let Some(driver) = self.driver() {
            driver.forget(id);
        }
        if listed().is_some() { self.landed(id) } else { self.remove(id) }
    }
}
