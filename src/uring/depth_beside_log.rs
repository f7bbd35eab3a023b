//! Search for the depth of bulk writes to a device that also takes urgent writes. The result is the smallest depth that
//! keeps the throughput.
//!
//! More depth brings bandwidth only until the device is busy. After that it is a queue in front of the log's flush.
//! Measured beside a bulk writer of 1 MiB, fdatasync has a p99 of 1 ms at depth 1 and of 675 ms at depth 4. The bulk
//! rate is the same.
//!
//! So the depth starts at one, and the search tries a neighbouring depth from time to time. It moves up only for a
//! clear gain, and down unless that costs throughput. The code is pure: time and bytes are arguments.

use crate::base::ids::Nanos;
use crate::base::limits::{BULK_DEPTH_MAX, BULK_REST_BYTES, BULK_WINDOW_BYTES, BULK_WINDOW_TIME_MAX};

/// Rate that a larger depth has to reach, in percent of the rate before it.
const UP_PERCENT: u64 = 110;
/// Rate that a smaller depth has to keep, in percent of the rate before it.
const DOWN_PERCENT: u64 = 95;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Way {
    Up,
    Down,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    /// Measures the rate at the current depth.
    Base,
    /// Measures the rate at a neighbouring depth. `base` is the rate before it, in bytes per second.
    Trial { way: Way, base: u64 },
    /// Pause between two trials.
    Rest,
}

/// State of the search. Rates are measured only while the depth is fully used, so that a slow source does not look like
/// a slow device.
#[derive(Clone, Debug)]
pub(crate) struct ContendedDepth {
    depth: usize,
    phase: Phase,
    next: Way,
    bytes: u64,
    busy: Nanos,
    began: Option<Nanos>,
}

impl ContendedDepth {
    pub(crate) fn new() -> Self {
        Self { depth: 1, phase: Phase::Base, next: Way::Up, bytes: 0, busy: Nanos(0), began: None }
    }

    /// Returns the number of bulk writes that may run at the same time.
    pub(crate) fn depth(&self) -> usize {
        self.depth
    }

    /// Records that the depth was fully used for `busy` until `now`, and that a write of `bytes` ended then (0: none).
    pub(crate) fn record(&mut self, now: Nanos, busy: Nanos, bytes: u64) {
        let began = *self.began.get_or_insert(now);
        self.bytes += bytes;
        self.busy = self.busy.plus(busy);
        let whole = if self.phase == Phase::Rest { BULK_REST_BYTES } else { BULK_WINDOW_BYTES };
        if self.bytes >= whole {
            self.close_window();
        } else if matches!(self.phase, Phase::Trial { .. }) && now.since(began) > BULK_WINDOW_TIME_MAX {
            // The depth of the trial is hardly ever fully used, so it does not matter now.
            self.give_trial_up();
        }
    }

    fn close_window(&mut self) {
        let nanos = u128::from(self.busy.0.max(1));
        let rate = u128::from(self.bytes) * u128::from(Nanos::SECOND.0) / nanos;
        let rate = u64::try_from(rate).unwrap_or(u64::MAX);
        self.restart();
        match self.phase {
            Phase::Rest => self.phase = Phase::Base,
            Phase::Base => self.begin_trial(rate),
            Phase::Trial { way, base } => {
                let percent = if way == Way::Up { UP_PERCENT } else { DOWN_PERCENT };
                if u128::from(rate) * 100 >= u128::from(base) * u128::from(percent) {
                    // The next trial goes on in the same direction.
                    (self.next, self.phase) = (way, Phase::Base);
                } else {
                    self.give_trial_up();
                }
            }
        }
    }

    fn begin_trial(&mut self, base: u64) {
        let way = match self.next {
            Way::Up if self.depth == BULK_DEPTH_MAX => Way::Down,
            Way::Down if self.depth == 1 => Way::Up,
            Way::Up | Way::Down => self.next,
        };
        self.step(way);
        self.phase = Phase::Trial { way, base };
    }

    fn give_trial_up(&mut self) {
        if let Phase::Trial { way, .. } = self.phase {
            let back = if way == Way::Up { Way::Down } else { Way::Up };
            self.step(back);
            self.next = back;
        }
        self.phase = Phase::Rest;
        self.restart();
    }

    fn step(&mut self, way: Way) {
        match way {
            Way::Up => self.depth += 1,
            Way::Down => self.depth -= 1,
        }
        assert!((1..=BULK_DEPTH_MAX).contains(&self.depth), "depth {}", self.depth);
    }

    fn restart(&mut self) {
        (self.bytes, self.busy, self.began) = (0, Nanos(0), None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// Runs writes of 1 MiB on a device that does `rates[n - 1]` MiB a second at depth `n`. Returns the last depth, and
    /// the number of writes at each depth.
    fn climb(rates: [u64; BULK_DEPTH_MAX], mib: u64) -> (usize, Vec<u64>) {
        let mut climb = ContendedDepth::new();
        let mut now = Nanos(0);
        let mut at = vec![0; BULK_DEPTH_MAX];
        for _ in 0..mib {
            let busy = Nanos(Nanos::SECOND.0 / rates[climb.depth() - 1]);
            now = now.plus(busy);
            at[climb.depth() - 1] += 1;
            climb.record(now, busy, MIB);
        }
        (climb.depth(), at)
    }

    #[test]
    fn a_device_that_one_write_keeps_busy_stays_at_depth_one() {
        let (_, at) = climb([2050; BULK_DEPTH_MAX], 100_000);
        assert!(at[0] > 90_000 && at[2..].iter().sum::<u64>() == 0, "{at:?}");
    }

    #[test]
    fn a_device_that_needs_four_writes_gets_four_and_no_more() {
        let (_, at) = climb([500, 1000, 1500, 2000, 2010, 2020, 2030, 2040], 100_000);
        assert!(at[3] > 85_000 && at[5..].iter().sum::<u64>() == 0, "{at:?}");
    }

    #[test]
    fn the_depth_never_leaves_its_bounds() {
        let (depth, _) = climb([100, 200, 300, 400, 500, 600, 700, 800], 50_000);
        assert!((BULK_DEPTH_MAX - 1..=BULK_DEPTH_MAX).contains(&depth), "{depth}");
    }

    #[test]
    fn a_trial_ends_even_if_its_depth_is_never_reached() {
        let mut climb = ContendedDepth::new();
        let mut now = Nanos(0);
        while climb.depth() == 1 {
            now = now.plus(Nanos::MILLISECOND);
            climb.record(now, Nanos::MILLISECOND, MIB);
        }
        climb.record(now, Nanos(0), 0);
        climb.record(now.plus(BULK_WINDOW_TIME_MAX).plus(Nanos(1)), Nanos(0), 0);
        assert_eq!(climb.depth(), 1);
    }
}
