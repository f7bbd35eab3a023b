//! Circuit breaker for sources whose chunks arrive damaged again and again. This module is deterministic and does no
//! I/O.
//!
//! A source that merely rests after damage comes back within seconds, and each chunk that it damages costs another
//! request to another source. The cause of three damaged chunks is most often a broken disk, memory or network card,
//! which damages the next chunks too. So such a source is set aside for `SOURCE_ASIDE`: it is asked only when no other
//! source is left.

use crate::base::ids::Nanos;
use crate::base::limits::{BACKOFF_FIRST, DAMAGE_OCCASIONS_MAX, DAMAGE_WINDOW, SOURCE_ASIDE};

/// Times at which one source recently sent damaged chunks, and the time until which it is set aside for them.
#[derive(Debug, Default)]
pub(super) struct CircuitBreaker {
    /// Times in ascending order, fewer than `DAMAGE_OCCASIONS_MAX`.
    occasions: Vec<Nanos>,
    until: Nanos,
}

impl CircuitBreaker {
    /// Records damaged chunks. Returns true if the source is set aside for them now. Chunks that were in flight at the
    /// same time count as one occasion.
    pub(super) fn damaged(&mut self, now: Nanos) -> bool {
        if self.is_aside(now) || self.occasions.last().is_some_and(|last| now.since(*last) < BACKOFF_FIRST) {
            return false;
        }
        self.occasions.retain(|at| now.since(*at) < DAMAGE_WINDOW);
        self.occasions.push(now);
        if self.occasions.len() < DAMAGE_OCCASIONS_MAX {
            return false;
        }
        self.occasions.clear();
        self.until = now.plus(SOURCE_ASIDE);
        true
    }

    /// Forgets all damage, because the source has a new incarnation.
    pub(super) fn forget(&mut self) {
        *self = Self::default();
    }

    pub(super) fn is_aside(&self, now: Nanos) -> bool {
        self.until > now
    }

    /// Returns the time for which the source is still set aside.
    pub(super) fn rest(&self, now: Nanos) -> Nanos {
        if self.is_aside(now) { self.until.since(now) } else { Nanos::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns those of the moments, in seconds, that set the source aside.
    fn set_aside_at(moments: &[u64]) -> Vec<u64> {
        let mut aside = CircuitBreaker::default();
        moments.iter().copied().filter(|at| aside.damaged(Nanos::from_secs(*at))).collect()
    }

    #[test]
    fn three_faults_within_the_window_set_a_source_aside_and_simultaneous_ones_count_once() {
        let window = DAMAGE_WINDOW.0 / Nanos::SECOND.0;
        assert_eq!(set_aside_at(&[10, 20, 30, 40]), [30]);
        assert_eq!(set_aside_at(&[10, 10, 10, 10, 20, 20]), [0; 0]);
        assert_eq!(set_aside_at(&[10, 20, 10 + window, 11 + window]), [11 + window]);
    }

    #[test]
    fn a_source_that_is_set_aside_comes_back_after_its_time_or_in_another_incarnation() {
        let mut aside = CircuitBreaker::default();
        let at = Nanos::from_secs;
        assert!([1, 2, 3].map(|second| aside.damaged(at(second)))[2]);
        assert!(aside.is_aside(at(4)) && !aside.damaged(at(4)), "it is, whatever it damages meanwhile");
        assert_eq!(aside.rest(at(3)), SOURCE_ASIDE);
        assert!(!aside.is_aside(at(3).plus(SOURCE_ASIDE)));
        let after = at(4).plus(SOURCE_ASIDE);
        assert!(!aside.damaged(after), "and begins anew");
        assert!([1, 2].map(|second| aside.damaged(after.plus(at(second))))[1]);
        aside.forget();
        assert!(!aside.is_aside(after.plus(at(2))));
    }
}
