//! Histogram of durations with fixed buckets. Counting a duration takes no memory. All nodes have the same bounds,
//! which never change, so that the buckets of several nodes can be added up.

use std::fmt;

use super::Counter;
use crate::base::ids::Nanos;

/// Greatest duration of each bucket but the last, which counts all longer ones. The bounds are 1, 2.5 and 5 of each
/// power of ten. They go from half a millisecond (a commit on a fast disk) to 1000 seconds (a large segment that had to
/// wait).
pub const BOUNDS: [Nanos; 20] = [
    Nanos(500_000),
    Nanos::from_millis(1),
    Nanos(2_500_000),
    Nanos::from_millis(5),
    Nanos::from_millis(10),
    Nanos::from_millis(25),
    Nanos::from_millis(50),
    Nanos::from_millis(100),
    Nanos::from_millis(250),
    Nanos::from_millis(500),
    Nanos::from_secs(1),
    Nanos::from_millis(2_500),
    Nanos::from_secs(5),
    Nanos::from_secs(10),
    Nanos::from_secs(25),
    Nanos::from_secs(50),
    Nanos::from_secs(100),
    Nanos::from_secs(250),
    Nanos::from_secs(500),
    Nanos::from_secs(1000),
];

/// Number of buckets.
pub const BUCKETS: usize = BOUNDS.len() + 1;

/// Histogram of durations.
#[derive(Default)]
pub struct Histogram {
    counts: [Counter; BUCKETS],
    nanos: Counter,
}

impl Histogram {
    /// Counts one duration.
    pub fn count(&self, length: Nanos) {
        self.counts[BOUNDS.partition_point(|bound| *bound < length)].count();
        self.nanos.add(length.0);
    }

    /// Returns the number of durations in each bucket. Each duration is counted in one bucket only.
    #[must_use]
    pub fn counts(&self) -> [u64; BUCKETS] {
        std::array::from_fn(|place| self.counts[place].get())
    }

    /// Returns the sum of all durations.
    #[must_use]
    pub fn sum(&self) -> Nanos {
        Nanos(self.nanos.get())
    }
}

impl fmt::Debug for Histogram {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Histogram({} in {} ns)", self.counts().iter().sum::<u64>(), self.sum())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_length_is_counted_in_the_first_bucket_that_is_long_enough() {
        assert!(BOUNDS.is_sorted());
        for (length, place) in [(0, 0), (500_000, 0), (500_001, 1), (1_000_000, 1), (1_000_000_000, 10)] {
            let histogram = Histogram::default();
            histogram.count(Nanos(length));
            assert_eq!(histogram.counts().iter().position(|count| *count == 1), Some(place), "{length} ns");
        }
        let histogram = Histogram::default();
        histogram.count(Nanos::from_secs(1000));
        histogram.count(Nanos::from_secs(1001));
        histogram.count(Nanos(u64::MAX));
        assert_eq!(histogram.counts()[BUCKETS - 2..], [1, 2]);
        assert_eq!(histogram.sum(), Nanos(u64::MAX), "what is too much to be added up stays the greatest");
    }
}
