//! Usual duration of a log's flushes, which tells a slow disk from one that hangs.

use std::cell::Cell;

use crate::base::ids::Nanos;
use crate::base::limits::APPEND_TIMEOUT;

/// Flushes that an append may take. One that begins a new file has about half as many in series.
const FLUSHES: u64 = 16;
/// Longest duration with which a flush counts, so that a disk that has hung gets no more time for its next hang.
const FLUSH_MAX: Nanos = Nanos::from_millis(500);

/// Moving average, in which the latest flush has a quarter of the weight.
#[derive(Debug, Default)]
pub(super) struct FlushPace(Cell<Nanos>);

impl FlushPace {
    pub(super) fn note(&self, took: Nanos) {
        self.0.update(|usual| Nanos((3 * usual.0 + took.min(FLUSH_MAX).0) / 4));
    }

    pub(super) fn usual(&self) -> Nanos {
        self.0.get()
    }

    pub(super) fn patience(&self) -> Nanos {
        Nanos(FLUSHES * self.0.get().0).max(APPEND_TIMEOUT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_disk_that_stays_slow_gets_more_time() {
        let pace = FlushPace::default();
        let after = |count, millis| {
            (0..count).for_each(|_| pace.note(Nanos::from_millis(millis)));
            pace.patience().0.div_ceil(Nanos::SECOND.0)
        };
        assert_eq!([after(1, 60_000), after(20, 500), after(20, 60_000), after(5, 1)], [2, 8, 8, 2]);
    }
}
