//! Exponential back-off between retries. It uses no clock and no random numbers, so a seed replays the same delays.

use crate::base::ids::Nanos;

/// Sequence of delays that double up to a limit. `T` is `Nanos` on a core, and `Duration` on another thread.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Backoff<T = Nanos> {
    first: T,
    max: T,
    doublings: u32,
}

impl<T: Copy + From<Nanos> + Into<Nanos>> Backoff<T> {
    pub(crate) const fn new(first: T, max: T) -> Self {
        Self { first, max, doublings: 0 }
    }

    /// Returns the present delay, and doubles it for the next retry.
    pub(crate) fn next_delay(&mut self) -> T {
        let delay = self.delay();
        self.double();
        delay
    }

    /// Doubles the present delay, up to the limit.
    pub(crate) fn double(&mut self) {
        self.doublings = self.doublings.saturating_add(1);
    }

    /// Goes back to the first delay.
    pub(crate) fn reset(&mut self) {
        self.doublings = 0;
    }

    /// Returns the present delay.
    pub(crate) fn delay(&self) -> T {
        self.nth_delay(self.doublings)
    }

    /// Returns the delay with this index in the sequence, for a caller that counts its failures itself.
    pub(crate) fn nth_delay(&self, index: u32) -> T {
        let first: Nanos = self.first.into();
        let delay = Nanos(first.0.saturating_mul(2_u64.saturating_pow(index)));
        delay.min(self.max.into()).into()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn delays_double_up_to_the_limit_and_begin_again_after_a_reset() {
        let mut backoff = Backoff::new(Duration::from_millis(50), Duration::from_millis(300));
        let delays = [(); 5].map(|()| backoff.next_delay().as_millis());
        assert_eq!(delays, [50, 100, 200, 300, 300]);
        backoff.reset();
        assert_eq!(backoff.delay(), Duration::from_millis(50));
    }

    #[test]
    fn no_number_of_failures_overflows() {
        let backoff = Backoff::new(Nanos::from_millis(500), Nanos::from_secs(30));
        for index in (6..=130).chain([u32::MAX]) {
            assert_eq!(backoff.nth_delay(index), Nanos::from_secs(30), "{index}");
        }
    }
}
