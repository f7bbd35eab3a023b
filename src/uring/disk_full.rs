//! Signal that an operation of a core has failed for lack of space. A task that can free space waits for it.

use std::cell::Cell;

use super::task_channels::Notify;

/// Signal that stays set until it is cleared.
#[derive(Debug, Default)]
pub struct DiskFull {
    is_set: Cell<bool>,
    was_set: Notify,
    /// Size of the largest file that the data root had no room for.
    refused: Cell<Option<u64>>,
}

impl DiskFull {
    /// Sets the signal.
    pub fn set(&self) {
        self.is_set.set(true);
        self.was_set.notify();
    }

    /// Sets the signal for a file of this size in the data root.
    pub(crate) fn set_for(&self, bytes: u64) {
        self.refused.set(self.refused.get().max(Some(bytes)));
        self.set();
    }

    /// Returns the largest size of `set_for` since the last call.
    pub(crate) fn take_refused(&self) -> Option<u64> {
        self.refused.take()
    }

    /// Clears the signal.
    pub fn clear(&self) {
        self.is_set.set(false);
    }

    /// Waits until the signal is set.
    pub async fn wait(&self) {
        self.was_set.until(|| self.is_set.get().then_some(())).await;
    }
}
