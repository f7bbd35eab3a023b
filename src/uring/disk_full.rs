//! Signal that an operation of a core has failed for lack of space. A task that can free space waits for it.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;

use super::core::Core;
use super::task_channels::Notify;

/// Signal that stays set until it is cleared.
#[derive(Debug, Default)]
pub struct DiskFull {
    is_set: Cell<bool>,
    was_set: Notify,
    /// Whether the kernel has refused an operation that its caller needs.
    has_failed: Cell<bool>,
    /// Whether the future that is being polled can do without its operations.
    is_tolerated: Cell<bool>,
    /// Size of the largest file that the data root had no room for.
    refused: Cell<Option<u64>>,
}

impl DiskFull {
    /// Sets the signal.
    pub fn set(&self) {
        self.is_set.set(true);
        self.was_set.notify();
    }

    /// Sets the signal for an operation that the kernel has refused.
    pub(super) fn set_failed(&self) {
        self.has_failed.set(true);
        self.set();
    }

    /// Returns whether the kernel has refused an operation since the last call.
    pub(crate) fn take_failed(&self) -> bool {
        self.has_failed.take()
    }

    /// Returns whether an operation that begins now may fail without setting the signal.
    pub(super) fn is_tolerated(&self) -> bool {
        self.is_tolerated.get()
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

    /// Runs work that its caller can do without. If it lacks space, the signal is not set, so no data gives way.
    pub(crate) async fn if_room<T>(work: impl Future<Output = T>) -> T {
        let signal = Core::current().disk_full();
        let mut work = pin!(work);
        poll_fn(|context| {
            let before = signal.is_tolerated.replace(true);
            let polled = work.as_mut().poll(context);
            signal.is_tolerated.set(before);
            polled
        })
        .await
    }
}
