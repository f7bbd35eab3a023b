//! Counters of a shard's checkpoints. The threads that make checkpoints count, and the shard's core reads the counters.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Counters of a shard's checkpoints.
#[derive(Debug, Default)]
pub struct CheckpointStats {
    made: AtomicU64,
    failed: AtomicU64,
    expired: AtomicU64,
    frozen_micros_max: AtomicU64,
}

impl CheckpointStats {
    /// Counts a checkpoint that was made.
    pub fn made(&self) {
        self.made.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a checkpoint that failed. `is_expired` tells whether its lease had expired.
    pub fn failed(&self, is_expired: bool) {
        self.failed.fetch_add(1, Ordering::Relaxed);
        self.expired.fetch_add(is_expired.into(), Ordering::Relaxed);
    }

    /// Records the time for which a checkpoint froze the engine.
    pub fn froze(&self, time: Duration) {
        let micros = u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        self.frozen_micros_max.fetch_max(micros, Ordering::Relaxed);
    }

    /// Returns the number of checkpoints that were made, that failed, and that failed with an expired lease, and the
    /// longest freeze in microseconds.
    #[must_use]
    pub fn get(&self) -> [u64; 4] {
        [&self.made, &self.failed, &self.expired, &self.frozen_micros_max]
            .map(|of| of.load(Ordering::Relaxed))
    }
}
