//! Counts the files that the patterns of a section exclude. The keeper gets no notification of these.

use std::path::Path;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::flows::cuts::Rules;
use crate::flows::directory::walk::walk_readable;
use crate::store::segment::is_cut_file;

/// Interval between two counts, and its addition for each file, which is some hundred times the cost of its check.
const INTERVAL_MIN: Duration = Duration::from_secs(3);
const INTERVAL_PER_FILE: Duration = Duration::from_millis(8);

/// Excluded files at the last count.
#[derive(Clone, Default)]
pub(super) struct Excluded {
    pub(super) files: u64,
    pub(super) bytes: u64,
    pub(super) largest: Option<String>,
}

/// Counter of one directory.
pub(super) struct Counter {
    rules: Rules,
    /// Last count, with the time of the next one.
    last: Mutex<Option<(Instant, Excluded)>>,
}

impl Counter {
    pub(super) fn new(rules: Rules) -> Self {
        Self { rules, last: Mutex::default() }
    }

    pub(super) fn last(&self) -> Option<Excluded> {
        self.last.lock().as_ref().map(|(_, last)| last.clone())
    }

    pub(super) fn count_if_due(&self, directory: &Path) {
        let next = self.last.lock().as_ref().map(|(next, _)| *next);
        if next.is_some_and(|next| Instant::now() < next) {
            return;
        }
        // The keeper reports what cannot be read.
        let mut files = walk_readable(directory).map(|(walk, _)| walk.files).unwrap_or_default();
        let interval = INTERVAL_MIN + INTERVAL_PER_FILE.mul_f64(files.len() as f64);
        files.retain(|file| !is_cut_file(&file.path) && !self.rules.filter().selects(&file.path));
        let excluded = Excluded {
            files: files.len() as u64,
            bytes: files.iter().fold(0, |sum, file| file.facts.bytes.saturating_add(sum)),
            largest: files.into_iter().max_by_key(|file| file.facts.bytes).map(|file| file.path),
        };
        *self.last.lock() = Some((Instant::now() + interval, excluded));
    }
}
