//! Repairs damaged segments: the sound chunks stay, and the others come from any replica that has them.

use std::collections::BTreeSet;
use std::rc::Rc;

use crate::config::Work;
use crate::ids::{Nanos, SegmentId};
use crate::manifest::Entry;
use crate::segment::EngineName;
use crate::shard::context::{Inner, Shard};
use crate::shard::events::Local;
use crate::uring::{sleep, timeout};

/// Interval at which files are looked at that changed a moment ago.
const SETTLE_LOOK: Nanos = Nanos::from_secs(1);
/// Longest wait for the registered content of a changed file.
const RESTORE_WAIT: Nanos = Nanos::from_secs(20);
/// Pause after a look at a file that a reader could not open. Without it, a reader whose own process has no file
/// descriptor left would ask without end.
const LOOK_PAUSE: Nanos = Nanos::from_millis(20);

impl Shard {
    /// Makes the fetch of a segment due at once, if it rests.
    pub fn hurry(&self, id: SegmentId) {
        if let Some(driver) = self.0.replication.driver.get() {
            driver.hurry_one(id);
        }
    }

    /// Looks again at a segment's file, which a reader could not open.
    pub async fn look_again(&self, id: SegmentId) {
        self.0.store.look_again(id).await;
        sleep(LOOK_PAUSE).await;
    }

    /// Returns whether a segment is on this node. One whose file is being looked at again counts until it is found
    /// damaged. A consumer of events then hears of it.
    #[must_use]
    pub fn is_here(&self, entry: &Entry) -> bool {
        let is_checked =
            || self.0.store.is_found_damaged(entry.id) || self.0.health.checking.borrow().contains(&entry.id);
        self.0.store.is_held(entry.id, entry.root) || (self.0.store.is_suspect(entry.id) && is_checked())
    }

    /// Returns whether a segment is damaged here, and no node that answers has served the sound bytes.
    #[must_use]
    pub fn is_beyond_repair(&self, id: SegmentId) -> bool {
        let driver = self.0.replication.driver.get().filter(|_| self.0.health.is_repairing(id));
        driver.is_some_and(|driver| driver.with_plan(|plan| plan.is_unavailable(id)))
    }

    /// Returns whether files were found gone or changed, and are yet to be hashed or planned to be fetched.
    #[must_use]
    pub fn is_checking(&self) -> bool {
        let health = &self.0.health;
        self.0.store.has_found_damage() || !health.checking.borrow().is_empty() || health.beginning.get() > 0
    }

    /// Gives a file of this node's engine its registered content again. Returns whether it had another one.
    ///
    /// # Errors
    /// The reason as a text.
    pub async fn restore_file(&self, id: SegmentId) -> Result<bool, String> {
        // Nobody may have noticed the change yet. The registered content is then fetched first.
        self.0.store.look_again(id).await;
        let is_open = || self.0.store.is_suspect(id) || self.0.health.is_repairing(id);
        let is_over = || (!is_open() || self.0.stopped.get()).then_some(());
        if timeout(RESTORE_WAIT, self.0.changed.until(is_over)).await.is_err() {
            return Err("the registered content has not arrived yet; ask again later".to_owned());
        }
        let settled = self.0.store.settle_engine_name(id, true).await;
        self.0.health.changed.borrow_mut().remove(&id);
        match settled.map_err(|error| error.to_string())? {
            EngineName::Settled => Ok(false),
            EngineName::Restored => Ok(true),
            EngineName::Changed(_) => {
                Err("the file is not replaced: its content is being repaired, or may not be replaced here"
                    .to_owned())
            }
        }
    }
}

impl Inner {
    /// Repairs a segment that was found damaged. `chunks` is the number of its damaged chunks, if it is known.
    pub(in crate::shard) async fn heal(self: &Rc<Self>, id: SegmentId, chunks: u32) {
        let entry = self.group().machine().borrow().entry(&id).cloned();
        let Some(entry) = entry else { return };
        if !self.health.repairing.borrow_mut().insert(id) {
            return;
        }
        self.health.beginning.set(self.health.beginning.get() + 1);
        let path = entry.path().as_str();
        tracing::warn!(shard = %self.id, segment = %id, path, chunks, "a segment is damaged; it is repaired");
        self.health.found(id, path, chunks);
        {
            let mut installed = self.replication.installed.borrow_mut();
            let reached = installed.installed();
            installed.damage(id);
            self.events.log.borrow_mut().change_here(&entry, Local::Lost(reached));
        }
        self.changed.notify();
        if let Err(error) = self.store.stage_damaged(id).await {
            tracing::debug!(%error, segment = %id, "the sound chunks could not be staged; all are fetched");
        }
        let is_listed = self.group().machine().borrow().entry(&id).is_some();
        if is_listed {
            self.fetch(&entry, Work::Scrub);
        }
        self.health.beginning.set(self.health.beginning.get() - 1);
    }

    /// Repairs the segments that other parts of the node have found gone or changed.
    pub(in crate::shard) async fn heal_found(self: Rc<Self>) {
        while !self.stopped.get() {
            let waits =
                if self.health.checking.borrow().is_empty() { Nanos(u64::MAX / 2) } else { SETTLE_LOOK };
            let found = timeout(waits, self.store.found_damaged()).await.unwrap_or_default();
            let all: BTreeSet<SegmentId> = {
                let mut checking = self.health.checking.borrow_mut();
                checking.extend(found);
                checking.clone()
            };
            for id in all.into_iter().take_while(|_| !self.stopped.get()) {
                if self.store.is_suspect(id) && self.store.is_settling(id).await {
                    continue;
                }
                self.heal_changed(id).await;
                self.health.checking.borrow_mut().remove(&id);
                self.changed.notify();
            }
        }
    }

    /// Repairs a segment whose file is gone or has other metadata, unless the content is still the same.
    async fn heal_changed(self: &Rc<Self>, id: SegmentId) {
        if self.health.repairing.borrow().contains(&id) {
            return;
        }
        match self.store.recognise_suspect(id).await {
            Ok(true) => {
                tracing::debug!(segment = %id, "the metadata of a file has changed, and not its content");
                // An entry or a walk may have found the segment missing meanwhile, and has begun no fetch.
                self.count_as_held(id);
            }
            Ok(false) => self.heal(id, 0).await,
            Err(error) => {
                tracing::debug!(%error, segment = %id, "a file cannot be read");
                self.heal(id, 0).await;
            }
        }
    }

    /// Notes that a segment has landed, which ends its repair.
    pub(in crate::shard) fn repaired(&self, id: SegmentId) {
        if self.health.is_over(id) {
            self.health.figures.borrow_mut().repaired += 1;
            tracing::info!(shard = %self.id, segment = %id, "a damaged segment is repaired");
        }
    }

    /// Settles the name of an engine's file. Returns whether somebody has changed the file.
    pub(in crate::shard) async fn settle_name(&self, entry: &Entry) -> bool {
        match self.store.settle_engine_name(entry.id, false).await {
            Ok(EngineName::Changed(_)) => true,
            Ok(EngineName::Settled | EngineName::Restored) => false,
            Err(error) => {
                tracing::debug!(%error, segment = %entry.id, "the name of an engine's file is not settled yet");
                false
            }
        }
    }

    /// Believes damaged files again that can be read now, if no other node could serve their segments.
    pub(in crate::shard) async fn recheck_unavailable(self: &Rc<Self>) {
        let Some(driver) = self.replication.driver.get() else { return };
        let repairing: Vec<SegmentId> = self.health.repairing.borrow().iter().copied().collect();
        for id in repairing {
            if driver.with_plan(|plan| plan.is_unavailable(id))
                && matches!(self.store.recognise_suspect(id).await, Ok(true))
            {
                driver.forget(id);
                self.landed(id);
            }
        }
    }

    /// Ends the repairs of segments that the manifest no longer has. A snapshot reports no deletions.
    pub(in crate::shard) fn forget_unlisted_repairs(&self) {
        let machine = self.group().machine();
        let state = machine.borrow();
        let repairing = self.health.repairing.borrow().clone();
        for id in repairing.into_iter().filter(|id| state.entry(id).is_none()) {
            self.replication.installed.borrow_mut().settled(id);
            self.health.is_over(id);
        }
    }
}
