//! Finds the files that stay unregistered, because a program writes to them again and again. Pure.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Number of quiet times after which such a file is a problem.
const QUIET_TIMES: u32 = 3;
/// Shortest such time. A watcher polls once a second.
const OVERDUE_MIN: Duration = Duration::from_secs(3);

/// Files with content that is not registered, each with the time since which it has had such content.
#[derive(Default)]
pub(super) struct Busy(BTreeMap<String, Instant>);

impl Busy {
    /// Notes the files that a check has left unregistered.
    pub(super) fn note<'a>(&mut self, paths: impl Iterator<Item = &'a String>, now: Instant) {
        self.0 = paths.map(|path| (path.clone(), self.0.get(path).copied().unwrap_or(now))).collect();
    }

    /// Returns the files that have waited for too long.
    pub(super) fn overdue(&self, quiet: Duration, now: Instant) -> impl Iterator<Item = &String> {
        let limit = quiet.saturating_mul(QUIET_TIMES).max(OVERDUE_MIN);
        self.0.iter().filter(move |(_, since)| now - **since >= limit).map(|(path, _)| path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_overdue_after_three_quiet_times_without_a_registration() {
        let began = Instant::now();
        let at = |seconds| began + Duration::from_secs(seconds);
        let paths = ["always", "sometimes"].map(str::to_owned);
        let mut busy = Busy::default();
        for (seconds, count) in [(0, 2), (15, 1), (16, 2)] {
            busy.note(paths[..count].iter(), at(seconds));
        }
        let overdue = |seconds| Vec::from_iter(busy.overdue(Duration::from_secs(10), at(seconds)).cloned());
        assert!(overdue(29).is_empty());
        assert_eq!(overdue(45), ["always"]);
        assert_eq!(overdue(46), paths);
    }
}
