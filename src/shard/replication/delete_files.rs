//! Pins of readers, and the decision that a segment which the manifest no longer lists may go. `removals` removes it.

use std::rc::Rc;
use std::sync::{Arc, Weak};

use super::state::Replication;
use crate::base::ids::SegmentId;
use crate::base::limits::BACKOFF;
use crate::store::segment::DiskError;
use crate::uring::{release_freed_memory, yield_now};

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

impl Replication {
    /// Returns the pins of a closed shard.
    #[must_use]
    pub fn left_pins(&self) -> LeftPins {
        let pins = self.pins.borrow();
        let held = pins.iter().filter(|(_, pin)| pin.strong_count() > 0);
        let path = |id| {
            self.replica.store.record(id).map_or_else(|| id.to_string(), |one| one.path.as_str().to_owned())
        };
        LeftPins(held.map(|(id, pin)| (*id, path(*id), Weak::clone(pin))).collect())
    }

    /// Takes over the pins from before the shard was closed. Call this before `start`.
    pub fn adopt_pins(&self, left: &LeftPins) {
        self.pins.borrow_mut().extend(left.0.iter().map(|(id, _, pin)| (*id, Weak::clone(pin))));
    }

    /// Pins a segment. If the segment is deleted, its file stays until the pin is dropped.
    #[must_use]
    pub fn pin(&self, id: SegmentId) -> Pin {
        Pin { _held: self.pin_for_reader(id) }
    }

    /// Deletes every segment of a stopped shard, because other nodes hold the shard now. No reader may have one pinned.
    /// Files of the engine stay, unless the node removes them with their segments.
    ///
    /// # Errors
    /// A disk operation fails. A repeated call continues.
    pub async fn delete_segments(&self) -> Result<(), DiskError> {
        self.replica.store.custody.end_custody().await?;
        self.tails.move_to_trash().await?;
        self.note_all_for_trash().await;
        self.disown_objects().await;
        self.replica.store.remove_all().await
    }

    /// Lets each object take its name and its folders with it, also beside an engine, as at its deletion.
    async fn disown_objects(&self) {
        let mut after = None;
        loop {
            let page =
                Vec::from_iter(self.replica.manifest().entries(after).take(self.deriving.page).cloned());
            let Some(last) = page.last() else { return };
            after = Some(last.id);
            for entry in page.iter().filter(|entry| entry.is_object()) {
                self.replica.store.removal.disown_object(entry.id, entry.path().as_str());
            }
            yield_now().await;
        }
    }

    /// Lists the pins of a store that has opened without them, and removes those of deleted segments.
    pub(crate) async fn remove_left_pins(self: Rc<Self>) {
        if !self.wait_for_pins().await {
            return;
        }
        release_freed_memory();
        let mut left = self.replica.store.inventory.kept();
        left.retain(|id| self.replica.manifest().has_removed(id));
        left.into_iter().for_each(|id| self.remove(id));
    }

    /// Waits until the store knows the pins of earlier processes. Returns false if the shard stops first.
    pub(crate) async fn wait_for_pins(&self) -> bool {
        let mut backoff = BACKOFF;
        while let Err(error) = self.replica.store.pins.list_pins().await {
            tracing::warn!(%error, shard = %self.replica.id, "the pins could not be listed yet");
            if self.replica.stops_within(backoff.next_delay()).await {
                return false;
            }
        }
        true
    }

    /// Pins a segment for as long as the result exists.
    pub(crate) fn pin_for_reader(&self, id: SegmentId) -> Arc<()> {
        let mut pins = self.pins.borrow_mut();
        if let Some(pin) = pins.get(&id).and_then(Weak::upgrade) {
            return pin;
        }
        if pins.len() >= self.pins_cleared_at.get() {
            pins.retain(|_, pin| pin.strong_count() > 0);
            // A pin takes constant time on average.
            self.pins_cleared_at.set(2 * pins.len());
        }
        let pin = Arc::new(());
        pins.insert(id, Arc::downgrade(&pin));
        pin
    }

    /// Returns whether a reader has a segment pinned.
    pub(crate) fn is_pinned(&self, id: SegmentId) -> bool {
        self.pins.borrow().get(&id).is_some_and(|pin| pin.strong_count() > 0)
    }
}
