//! Times of a background scrub. It passes over all segments in the order of their ids, and reads those that were not
//! verified for a while. The parts below add up to less than the period, so no segment waits longer than that.

use crate::base::ids::Nanos;

/// Part of the period in which a verified segment is not read again.
const FRESH_PARTS: u64 = 4;
/// Part of the period that one pass over all segments may take.
const PASS_TENTHS: u64 = 6;
/// Number of pauses between passes that fit in the period.
pub const PASS_PAUSES: u64 = 64;

/// Times that follow from the period in which every segment is read again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ScrubSchedule {
    period: Nanos,
}

impl ScrubSchedule {
    /// Returns the schedule for a period.
    #[must_use]
    pub fn new(period: Nanos) -> Self {
        Self { period }
    }

    /// Returns whether a segment is read in this pass, given the time since its last verification.
    #[must_use]
    pub fn is_due(&self, age: Nanos) -> bool {
        age.0 >= self.period.0 / FRESH_PARTS
    }

    /// Returns the time that a segment of this size has in a pass over `total` bytes.
    #[must_use]
    pub fn slot(&self, bytes: u64, total: u64) -> Nanos {
        let pass = u128::from(self.period.0 / 10 * PASS_TENTHS);
        let slot = pass * u128::from(bytes) / u128::from(total.max(bytes).max(1));
        Nanos(u64::try_from(slot).unwrap_or(u64::MAX))
    }

    /// Returns the pause between two passes.
    #[must_use]
    pub fn pause(&self) -> Nanos {
        Nanos(self.period.0 / PASS_PAUSES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::wire::chance::Chance;

    /// Simulates passes over segments that land at any time, and checks the greatest age that a segment reaches.
    #[test]
    fn no_segment_waits_longer_than_the_period() {
        for seed in 1..40_u64 {
            let mut chance = Chance(seed);
            let mut draw = |bound| chance.below(bound);
            let period = Nanos(1_000_000);
            let schedule = ScrubSchedule::new(period);
            let mut segments: Vec<(u64, u64)> = (0..draw(30) + 1).map(|_| (draw(1000), 0)).collect();
            let mut now = 0;
            let mut oldest = 0;
            while now < 20 * period.0 {
                let total = segments.iter().map(|(bytes, _)| bytes).sum();
                for segment in &mut segments {
                    let age = now - segment.1;
                    oldest = oldest.max(age);
                    if schedule.is_due(Nanos(age)) {
                        now += schedule.slot(segment.0, total).0;
                        segment.1 = now;
                    }
                }
                now += schedule.pause().0;
                if draw(3) == 0 {
                    segments.push((draw(1000), now));
                }
            }
            assert!(oldest < period.0, "seed {seed}: {oldest}");
            assert!(oldest > period.0 / FRESH_PARTS, "seed {seed}: {oldest} is too often");
        }
    }
}
