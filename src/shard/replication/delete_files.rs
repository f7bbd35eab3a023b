//! Pins of readers, and the decision that a segment which the manifest no longer lists may go. `removals` removes it.

use std::rc::Rc;
use std::sync::{Arc, Weak};

use crate::ids::{Nanos, SegmentId};
use crate::limits::{BACKOFF_FIRST, BACKOFF_MAX};
use crate::segment::DiskError;
use crate::shard::context::{Inner, Shard};
use crate::uring::{release_freed_memory, timeout};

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
        // A closed shard serves no other node.
        self.0.give_up_for_peers("the shard is closed");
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
        Pin { _held: self.0.pin_for_reader(id) }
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
        self.0.replication.removals.count() + self.0.readers.borrow().count()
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

    /// Pins a segment for as long as the result exists.
    pub(in crate::shard) fn pin_for_reader(&self, id: SegmentId) -> Arc<()> {
        let mut pins = self.replication.pins.borrow_mut();
        if let Some(pin) = pins.get(&id).and_then(Weak::upgrade) {
            return pin;
        }
        if pins.len() >= self.reads.pins_cleared_at.get() {
            pins.retain(|_, pin| pin.strong_count() > 0);
            // A pin takes constant time on average.
            self.reads.pins_cleared_at.set(2 * pins.len());
        }
        let pin = Arc::new(());
        pins.insert(id, Arc::downgrade(&pin));
        pin
    }

    /// Returns whether a reader has a segment pinned.
    pub(in crate::shard) fn is_pinned(&self, id: SegmentId) -> bool {
        self.replication.pins.borrow().get(&id).is_some_and(|pin| pin.strong_count() > 0)
    }

    /// Returns whether the shard stops within this time.
    async fn stops_within(&self, time: Nanos) -> bool {
        timeout(time, self.changed.until(|| self.stopped.get().then_some(()))).await.is_ok()
    }
}
