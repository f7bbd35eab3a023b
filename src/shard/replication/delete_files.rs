//! Removes the segments that the manifest no longer lists. A file is removed after its grace time, once no reader has
//! it pinned.

use std::rc::Rc;
use std::sync::{Arc, Weak};

use crate::broken::{self, Broken};
use crate::ids::{Nanos, SegmentId};
use crate::limits::{BACKOFF_FIRST, BACKOFF_MAX};
use crate::segment::{CUTS_FOLDER, DiskError};
use crate::uring::{Core, Priority, release_freed_memory, timeout};

use crate::shard::context::{Inner, Shard};

/// Interval at which the pins of a deleted segment are checked. Readers release pins on any thread, and without a
/// notification.
const PIN_LOOK: Nanos = Nanos::from_millis(50);

/// Reader's pin on a segment, which keeps the file and its name. Dropping it releases the pin, on any thread.
#[derive(Debug)]
pub struct Pin {
    _held: Arc<()>,
}

/// Pins that readers had when their shard was closed, each with its segment's path.
#[derive(Debug, Default)]
pub struct LeftPins(Vec<(SegmentId, String, Weak<()>)>);

impl LeftPins {
    /// Returns the paths that are still pinned.
    pub fn paths(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter(|(.., pin)| pin.strong_count() > 0).map(|(_, path, _)| path.as_str())
    }
}

impl Shard {
    /// Returns the pins of a closed shard.
    #[must_use]
    pub fn left_pins(&self) -> LeftPins {
        let pins = self.0.replication.pins.borrow();
        let held = pins.iter().filter(|(_, pin)| pin.strong_count() > 0);
        let path =
            |id| self.0.store.record(id).map_or_else(|| id.to_string(), |one| one.path.as_str().to_owned());
        LeftPins(held.map(|(id, pin)| (*id, path(*id), Weak::clone(pin))).collect())
    }

    /// Takes over the pins from before the shard was closed. Call this before `start`.
    pub fn adopt_pins(&self, left: &LeftPins) {
        self.0
            .replication
            .pins
            .borrow_mut()
            .extend(left.0.iter().map(|(id, _, pin)| (*id, Weak::clone(pin))));
    }

    /// Pins a segment. If the segment is deleted, its file stays until the pin is dropped.
    #[must_use]
    pub fn pin(&self, id: SegmentId) -> Pin {
        let mut pins = self.0.replication.pins.borrow_mut();
        if let Some(pin) = pins.get(&id).and_then(Weak::upgrade) {
            return Pin { _held: pin };
        }
        if pins.len() >= self.0.reads.pins_cleared_at.get() {
            pins.retain(|_, pin| pin.strong_count() > 0);
            // A pin takes constant time on average.
            self.0.reads.pins_cleared_at.set(2 * pins.len());
        }
        let pin = Arc::new(());
        pins.insert(id, Arc::downgrade(&pin));
        Pin { _held: pin }
    }

    /// Deletes every segment of a stopped shard, because other nodes hold the shard now. No reader may have one pinned.
    /// Files of the engine stay, unless the node removes them with their segments.
    ///
    /// # Errors
    /// A disk operation fails. A repeated call continues.
    pub async fn delete_segments(&self) -> Result<(), DiskError> {
        let inner = &self.0;
        inner.move_tails_to_trash().await?;
        inner.note_all_for_trash().await;
        while let Some(id) = inner.store.next_held(None) {
            inner.store.remove(id).await?;
        }
        inner.store.remove_kept().await
    }

    /// Returns the number of segments that the manifest no longer lists and whose files still exist here.
    #[must_use]
    pub fn leaving(&self) -> u64 {
        self.0.replication.removing.borrow().len() as u64 + self.0.readers.borrow().count()
    }
}

impl Inner {
    /// Removes a segment from this node, as soon as no reader of an earlier version needs it.
    pub(in crate::shard) fn remove(self: &Rc<Self>, id: SegmentId) {
        self.offer_content(id);
        if self.readers.borrow_mut().leaves(id) {
            self.remove_file(id);
        }
    }

    /// Lists the pins of a store that has opened without them, and removes those of deleted segments.
    pub(in crate::shard) async fn remove_left_pins(self: Rc<Self>) {
        if !self.wait_for_pins().await {
            return;
        }
        release_freed_memory();
        let mut left = self.store.kept();
        left.retain(|id| self.group().machine().borrow().has_removed(id));
        left.into_iter().for_each(|id| self.remove(id));
    }

    /// Waits until the store knows the pins of earlier processes. Returns false if the shard stops first.
    pub(in crate::shard) async fn wait_for_pins(&self) -> bool {
        let mut rest = BACKOFF_FIRST;
        while let Err(error) = self.store.list_pins().await {
            tracing::warn!(%error, shard = %self.id, "the pins could not be listed yet");
            if self.stops_within(rest).await {
                return false;
            }
            rest.0 = BACKOFF_MAX.0.min(rest.0 * 2);
        }
        true
    }

    /// Starts a task that removes a segment's file.
    pub(in crate::shard) fn remove_file(self: &Rc<Self>, id: SegmentId) {
        if self.replication.removing.borrow_mut().insert(id) {
            let shard = Rc::clone(self);
            drop(Core::current().spawn(Priority::Bulk, async move { shard.remove_one(id).await }));
        }
    }

    async fn remove_one(&self, id: SegmentId) {
        if broken::is(Broken::ObjectSourceDropped)
            || (self.wait_until_free(id).await && self.wait_until_handed_over(id).await)
        {
            let mut rest = BACKOFF_FIRST;
            while let Err(error) = self.store.remove_or_release(id, self.has_cuts()).await {
                tracing::warn!(%error, shard = %self.id, segment = %id, "a deleted segment could not be removed yet");
                if self.stops_within(rest).await {
                    break;
                }
                rest.0 = BACKOFF_MAX.0.min(rest.0 * 2);
            }
        }
        self.replication.removing.borrow_mut().remove(&id);
    }

    /// Returns whether the manifest has a cut. The names outside of its folder are no longer the store's then.
    fn has_cuts(&self) -> bool {
        let (Some(group), head) = (self.group.get(), format!("{CUTS_FOLDER}/head-")) else { return false };
        let machine = group.machine();
        let state = machine.borrow();
        state.after_path(Some(&head)).next().is_some_and(|entry| entry.path().as_str().starts_with(&head))
    }

    /// Waits for the grace time and for the release of all pins. Returns false if the shard stops first.
    async fn wait_until_free(&self, id: SegmentId) -> bool {
        let mut rest = self.replication.options.delete_grace;
        loop {
            if rest > Nanos::default() && self.stops_within(rest).await {
                return false;
            }
            if self.replication.pins.borrow().get(&id).is_none_or(|pin| pin.strong_count() == 0) {
                self.replication.pins.borrow_mut().remove(&id);
                return true;
            }
            rest = PIN_LOOK;
        }
    }

    /// Returns whether the shard stops within this time.
    async fn stops_within(&self, time: Nanos) -> bool {
        timeout(time, self.changed.until(|| self.stopped.get().then_some(()))).await.is_ok()
    }
}
