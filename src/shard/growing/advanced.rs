//! State of a writer that the threads of its engine share with the core.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use crate::shard::types::tail::TailError;
use crate::state::growing_rules::TailPlace;

/// Length that the engine allows to be read. The engine's threads raise it without waiting for the shard's core.
#[derive(Debug, Default)]
pub struct Advanced {
    len: AtomicU64,
    is_told: AtomicBool,
    /// Epoch of the writer's last election. A repeated seal needs it after the writer has ended.
    epoch: AtomicU64,
    /// Length that the engine's file is known to have.
    pub(super) found: AtomicU64,
    /// Reason why the writer has ended. The engine may ask for it after the copy is gone.
    pub(crate) ended: OnceLock<TailError>,
}

impl Advanced {
    /// Returns a length that begins here.
    #[must_use]
    pub fn at(len: u64) -> Arc<Self> {
        Arc::new(Self { len: AtomicU64::new(len), ..Self::default() })
    }

    pub(super) fn set_epoch(&self, epoch: u64) {
        self.epoch.store(epoch, Ordering::SeqCst);
    }

    pub(super) fn epoch(&self) -> u64 {
        self.epoch.load(Ordering::SeqCst)
    }

    /// Raises the length. Returns whether the core has to be told: it looks once for many calls.
    #[must_use]
    pub fn raise(&self, len: u64) -> bool {
        self.len.fetch_max(len, Ordering::SeqCst);
        !self.is_told.swap(true, Ordering::SeqCst)
    }

    /// Sets the length after the engine has truncated the file.
    pub fn set(&self, len: u64) {
        self.len.store(len, Ordering::SeqCst);
        self.found.store(0, Ordering::SeqCst);
    }

    /// Notes that the core was not told after all.
    pub fn is_untold(&self) {
        self.is_told.store(false, Ordering::SeqCst);
    }

    /// Returns the length. Later calls of `raise` tell the core again.
    #[must_use]
    pub fn take(&self) -> u64 {
        self.is_told.store(false, Ordering::SeqCst);
        self.get()
    }

    /// Returns the length.
    #[must_use]
    pub fn get(&self) -> u64 {
        self.len.load(Ordering::SeqCst)
    }
}

/// File that was opened for appending.
#[derive(Clone, Debug)]
pub struct OpenedTail {
    /// Epoch of the writer.
    pub epoch: u64,
    /// End of the tail that the writer goes on with.
    pub place: TailPlace,
    /// Length that the engine raises.
    pub advanced: Arc<Advanced>,
}

/// Callback that tells whether this node may append.
pub type MayWrite = Arc<dyn Fn() -> Result<(), TailError> + Send + Sync>;
