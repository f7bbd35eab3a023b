//! Time of the latest complete backup that was made through a node, by that node's clock.

use std::path::PathBuf;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{fs, io};

use parking_lot::Mutex;

use crate::base::log_target;
use crate::handles::engine::Engine;
use crate::store::blocking::new_file::replace_durably;

/// File in the data root with the time, in seconds since 1970 (docs/internals/formats.md, section 24).
const FILE: &str = "last-backup";
/// Step back of the clock up to which the time counts as now. A time further ahead would hide that backups have ended.
const CLOCK_STEP_MAX: u64 = 60;

/// Copy of the file, so that a disk that hangs does not hold up the metrics.
#[derive(Default)]
struct LatestBackup {
    /// Seconds since 1970, or 0 without a backup.
    time: OnceLock<AtomicU64>,
    writing: Mutex<()>,
}

impl LatestBackup {
    fn time(&self, engine: &Engine) -> &AtomicU64 {
        let stored = || fs::read_to_string(path(engine)).ok()?.trim().parse().ok();
        self.time.get_or_init(|| AtomicU64::new(stored().unwrap_or(0)))
    }
}

/// Records that a complete backup of the cluster has just ended.
pub(crate) fn record_backup(engine: &Engine, name: &str) -> io::Result<()> {
    tracing::info!(target: log_target::ENGINE, backup = ?name, "a complete backup has ended");
    let latest = engine.local::<LatestBackup>();
    let _writing = latest.writing.lock();
    let now = now();
    latest.time(engine).store(now, Ordering::Relaxed);
    replace_durably(&path(engine), format!("{now}\n").as_bytes(), 0o644)
}

/// Returns the time since the latest complete backup through this node, if there was one.
pub(crate) fn backup_age(engine: &Engine) -> Option<Duration> {
    age(engine.local::<LatestBackup>().time(engine).load(Ordering::Relaxed), now())
}

fn age(time: u64, now: u64) -> Option<Duration> {
    (1..=now + CLOCK_STEP_MAX).contains(&time).then(|| Duration::from_secs(now.saturating_sub(time)))
}

fn path(engine: &Engine) -> PathBuf {
    engine.config().root.join(FILE)
}

fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_far_ahead_of_the_clock_counts_as_no_backup() {
        let ages = [0, 400, 1000, 1060, 1061].map(|time| age(time, 1000).map(|age| age.as_secs()));
        assert_eq!(ages, [None, Some(600), Some(0), Some(0), None]);
    }
}
