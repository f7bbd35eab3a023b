//! Deletes the objects of uploads that have ended, and ends those without a use. Only the leader proposes.
//!
//! Each task runs only while it has uploads to look after. Open uploads alone cause no message, so their shard sleeps.

use std::rc::Rc;

use super::ages::{Ages, Moment};
use super::state::Uploads;
use super::table::objects_of;
use crate::base::broken::{self, Broken};
use crate::base::ids::{Nanos, SegmentId};
use crate::base::limits::PROPOSE_TIMEOUT;
use crate::state::manifest::UPLOADS_PREFIX;
use crate::uring::{Core, Priority, sleep, timeout};

/// Pause before each deletion. Uploads that end meanwhile share its entry.
const PAUSE: Nanos = Nanos::from_millis(250);
/// Objects that one entry deletes.
const DELETED_MAX: usize = 2000;

impl Uploads {
    pub(super) fn begin_tasks(self: &Rc<Self>) {
        let table = self.table.borrow();
        if !table.ended.is_empty() && !broken::is(Broken::PartsKept) && !self.is_sweeping.replace(true) {
            self.replica.spawn(Priority::Bulk, Rc::clone(self).sweep());
        }
        if !table.open.is_empty() && !self.is_ageing.replace(true) {
            self.replica.spawn(Priority::Bulk, Rc::clone(self).age());
        }
    }

    /// Sets the parts aside that the manifest does not list, once it is current. A recovery leaves the files of the
    /// entries that it drops, and no list shows this folder.
    pub(crate) fn look_for_strays(&self) {
        // A shard without a floor has had no upload, and its start is spared the look.
        if self.replica.manifest().floor().is_none() {
            return;
        }
        let replica = Rc::clone(&self.replica);
        self.replica.spawn(Priority::Bulk, async move {
            let is_listed = |path: &str| replica.manifest().by_path(path).is_some();
            let folder = UPLOADS_PREFIX.trim_end_matches('/');
            if let Err(error) = replica.store.quarantine.set_strays_aside(folder, is_listed).await {
                tracing::warn!(%error, shard = %replica.id, "parts of ended uploads may stay until the next start");
            }
        });
    }

    /// Deletes what ended uploads have left. A stale manifest does no harm, because an end is final.
    async fn sweep(self: Rc<Self>) {
        while !self.replica.is_stopped() && !self.table.borrow().ended.is_empty() {
            sleep(PAUSE).await;
            if self.leads() {
                self.discard(self.leftovers()).await;
            }
        }
        self.is_sweeping.set(false);
    }

    fn leftovers(&self) -> Vec<SegmentId> {
        let state = self.replica.manifest();
        let table = self.table.borrow();
        let left = table.ended.iter().flat_map(|name| objects_of(&state, name));
        left.map(|entry| entry.id).take(DELETED_MAX).collect()
    }

    async fn age(self: Rc<Self>) {
        let mut ages = Ages::load(&self.replica.journal).await;
        let latest_use = || self.table.borrow().open.values().map(|open| open.used).reduce(Moment::latest);
        while !self.replica.is_stopped() {
            let hour = self.hour.get();
            let is_cut_short = || (self.replica.is_stopped() || self.hour.get() != hour).then_some(());
            if timeout(hour, self.replica.changed.until(is_cut_short)).await.is_ok() {
                continue;
            }
            let Some(latest) = latest_use() else { break };
            ages.mark(latest);
            if let Err(errno) = ages.store(&self.replica.journal).await {
                tracing::warn!(%errno, shard = %self.replica.id, "the ages of uploads could not be stored yet");
            }
            while self.leads() && self.end_old(&ages).await {}
        }
        self.is_ageing.set(false);
    }

    /// Returns whether some uploads were ended.
    async fn end_old(&self, ages: &Ages) -> bool {
        let old = || {
            let table = self.table.borrow();
            let old = table.open.values().filter(|open| ages.is_old(open.used));
            Vec::from_iter(old.take(DELETED_MAX).map(|open| (open.id, open.record.clone())))
        };
        // A leader that is cut off does not see the parts that the others take.
        let until = Core::current().now().plus(PROPOSE_TIMEOUT);
        if old().is_empty() || self.replica.become_current(until).await.is_none() {
            return false;
        }
        let old = old();
        for (_, record) in &old {
            tracing::warn!(
                shard = %self.replica.id, owner = record.owner_path, key = ?record.key, upload = record.note,
                "an upload ends unfinished, after seven days without a new part"
            );
        }
        self.discard(old.into_iter().map(|(id, _)| id).collect()).await
    }

    /// Returns whether any objects were given, and are deleted.
    async fn discard(&self, ids: Vec<SegmentId>) -> bool {
        if ids.is_empty() {
            return false;
        }
        let until = Core::current().now().plus(PROPOSE_TIMEOUT);
        self.proposals.discard(Vec::new(), ids, until).await.unwrap_or_else(|error| {
            tracing::debug!(%error, shard = %self.replica.id, "the objects of uploads could not be deleted yet");
            false
        })
    }

    fn leads(&self) -> bool {
        !self.replica.is_stopped() && self.replica.group().leader() == Some(self.replica.node)
    }
}
