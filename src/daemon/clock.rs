//! Wall clock of the host.

use std::time::{Duration, UNIX_EPOCH};

/// Returns the time since 1970, or zero if the clock shows an earlier time.
pub fn since_epoch() -> Duration {
    UNIX_EPOCH.elapsed().unwrap_or_default()
}
