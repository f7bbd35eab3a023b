//! Repairs damaged segments: the sound chunks stay, and the others come from any replica that has them.

use std::rc::Rc;

use super::state::Health;
use crate::base::config::Work;
use crate::base::ids::{Nanos, SegmentId};
use crate::state::manifest::Entry;
use crate::store::segment::{EngineName, healing, recovery};
use crate::uring::{sleep, timeout};

/// Interval at which files are looked at that changed a moment ago.
const SETTLE_LOOK: Nanos = Nanos::from_secs(1);
/// Longest wait for the registered content of a changed file.
const RESTORE_WAIT: Nanos = Nanos::from_secs(20);
/// Pause after a look at a file that a reader could not open. Without it, a reader whose own process has no file
/// descriptor left would ask without end.
const LOOK_PAUSE: Nanos = Nanos::from_millis(20);

impl Health {
    /// Looks again at a segment's file, which a reader could not open.
    pub async fn look_again(&self, id: SegmentId) {
        healing::look_again(&self.replica.store, id).await;
        sleep(LOOK_PAUSE).await;
    }

    /// Returns whether a segment is on this node. One whose file is being looked at again counts until it is found
    /// damaged. A consumer of events then hears of it.
    #[must_use]
    pub fn is_here(&self, entry: &Entry) -> bool {
        let is_checked = || {
            self.replica.store.files.is_found_damaged(entry.id)
                || self.replication.checking().contains(&entry.id)
        };
        self.replica.store.is_held(entry.id, entry.root)
            || (self.replica.store.inventory.is_suspect(entry.id) && is_checked())
    }

    /// Returns whether files were found gone or changed, and are yet to be hashed or planned to be fetched.
    #[must_use]
    pub fn is_checking(&self) -> bool {
        self.replica.store.files.has_found_damage()
            || !self.replication.checking().is_empty()
            || self.beginning.get() > 0
            || self.replication.mending.borrow().has_due()
    }

    /// Gives a file of this node's engine its registered content again. Returns whether it had another one.
    ///
    /// # Errors
    /// The reason as a text.
    pub async fn restore_file(&self, id: SegmentId) -> Result<bool, String> {
        // Nobody may have noticed the change yet. The registered content is then fetched first.
        healing::look_again(&self.replica.store, id).await;
        let is_open = || self.replica.store.inventory.is_suspect(id) || self.replication.is_repairing(id);
        let is_over = || (!is_open() || self.replica.is_stopped()).then_some(());
        if timeout(RESTORE_WAIT, self.replica.changed.until(is_over)).await.is_err() {
            return Err("the registered content has not arrived yet; ask again later".to_owned());
        }
        let settled = healing::settle_engine_name(&self.replica.store, id, true).await;
        self.changed.borrow_mut().remove(&id);
        match settled.map_err(|error| error.to_string())? {
            EngineName::Settled => Ok(false),
            EngineName::Restored => Ok(true),
            EngineName::Changed(_) => {
                Err("the file is not replaced: its content is being repaired, or may not be replaced here"
                    .to_owned())
            }
        }
    }

    /// Repairs a segment that was found damaged. `chunks` is the number of its damaged chunks, if it is known.
    pub(super) async fn heal(self: &Rc<Self>, id: SegmentId, chunks: u32) {
        let entry = self.replica.manifest().entry(&id).cloned();
        let Some(entry) = entry else { return };
        if !self.replication.begin_repair(&entry) {
            return;
        }
        let path = entry.path().as_str();
        tracing::warn!(shard = %self.replica.id, segment = %id, path, chunks, "a segment is damaged; it is repaired");
        self.found(id, path, chunks);
        self.replica.changed.notify();
        if !self.mend_by_root(&entry) {
            self.fetch_damaged(&entry).await;
        }
    }

    /// Stages the sound chunks of a damaged segment, and plans the fetch of the others.
    pub(super) async fn fetch_damaged(&self, entry: &Entry) {
        let id = entry.id;
        self.beginning.set(self.beginning.get() + 1);
        if let Err(error) = healing::stage_damaged(&self.replica.store, id).await {
            tracing::debug!(%error, segment = %id, "the sound chunks could not be staged; all are fetched");
        }
        let is_listed = self.replica.manifest().entry(&id).is_some();
        if is_listed {
            self.replication.fetch(entry, Work::Scrub);
        }
        self.beginning.set(self.beginning.get() - 1);
        self.replica.changed.notify();
    }

    /// Repairs the segments that other parts of the node have found gone or changed.
    pub(super) async fn heal_found(self: Rc<Self>) {
        while !self.replica.is_stopped() {
            let waits =
                if self.replication.checking().is_empty() { Nanos(u64::MAX / 2) } else { SETTLE_LOOK };
            let found =
                timeout(waits, self.replica.store.files.take_found_damaged()).await.unwrap_or_default();
            for id in
                self.replication.begin_checks(found).into_iter().take_while(|_| !self.replica.is_stopped())
            {
                if self.replica.store.inventory.is_suspect(id)
                    && healing::is_settling(&self.replica.store, id).await
                {
                    continue;
                }
                self.heal_changed(id).await;
                self.replication.end_check(id);
                self.replica.changed.notify();
            }
        }
    }

    /// Repairs a segment whose file is gone or has other metadata, unless the content is still the same.
    async fn heal_changed(self: &Rc<Self>, id: SegmentId) {
        if self.replication.is_repairing(id) {
            return;
        }
        match recovery::recognise_suspect(&self.replica.store, id).await {
            Ok(true) => {
                tracing::debug!(segment = %id, "the metadata of a file has changed, and not its content");
                // An entry or a walk may have found the segment missing meanwhile, and has begun no fetch.
                self.replication.recognised(id);
            }
            Ok(false) => self.heal(id, 0).await,
            Err(error) => {
                tracing::debug!(%error, segment = %id, "a file cannot be read");
                self.heal(id, 0).await;
            }
        }
    }

    /// Notes that a segment has landed, which ends its repair.
    pub(crate) fn repaired(&self, id: SegmentId) {
        if self.close_finding(id) {
            self.figures.borrow_mut().repaired += 1;
            tracing::info!(shard = %self.replica.id, segment = %id, "a damaged segment is repaired");
        }
    }

    /// Settles the name of an engine's file. Returns whether somebody has changed the file.
    pub(super) async fn settle_name(&self, entry: &Entry) -> bool {
        match healing::settle_engine_name(&self.replica.store, entry.id, false).await {
            Ok(EngineName::Changed(_)) => true,
            Ok(EngineName::Settled | EngineName::Restored) => false,
            Err(error) => {
                tracing::debug!(%error, segment = %entry.id, "the name of an engine's file is not settled yet");
                false
            }
        }
    }

    /// Believes damaged files again that can be read now, if no other node could serve their segments.
    pub(super) async fn recheck_unavailable(self: &Rc<Self>) {
        let Some(driver) = self.replication.driver() else { return };
        for id in self.replication.repairing() {
            if driver.with_plan(|plan| plan.is_unavailable(id))
                && matches!(recovery::recognise_suspect(&self.replica.store, id).await, Ok(true))
            {
                driver.forget(id);
                self.replication.landed(id);
            }
        }
    }

    /// Ends the repairs of segments that the manifest no longer has. A snapshot reports no deletions.
    pub(crate) fn forget_unlisted_repairs(&self) {
        let state = self.replica.manifest();
        for id in self.replication.repairing().into_iter().filter(|id| state.entry(id).is_none()) {
            self.replication.settle(id);
            self.close_finding(id);
        }
    }
}
