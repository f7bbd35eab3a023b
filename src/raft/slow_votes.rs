//! Gives an election the time that slow disks need.
//!
//! An election has five flushes in series: the vote at the candidate and at a voter, its result at both, and the first
//! entry. openraft's timers run meanwhile, so on slow disks each election would be overtaken by the next one.
//!
//! A node that has seen a slow vote therefore neither asks for pre-votes nor grants them for a while. Pre-votes have no
//! part in Raft's safety. Longer timers were rejected, because they also delay the failover on fast disks.

use std::cell::Cell;

use crate::base::broken::{self, Broken};
use crate::base::ids::Nanos;
use crate::base::limits::{ELECTION_MIN_DEFAULT, VOTE_TIMEOUT};

/// Duration of a vote up to which an election ends within the default times.
const QUICK: Nanos = Nanos(ELECTION_MIN_DEFAULT.0 / 2);
/// Flushes for which a node waits: the next one of the election, one that is ahead of it in the log, and one to spare.
const FLUSHES: u64 = 3;

/// Slow votes of one group that this node has stored or received.
#[derive(Debug, Default)]
pub(super) struct SlowVotes {
    until: Cell<Nanos>,
}

impl SlowVotes {
    /// Notes the time that a step of an election takes to become durable, here or on another node.
    pub(super) fn note(&self, took: Nanos, now: Nanos) {
        if took > QUICK && !broken::is(Broken::SlowVotesIgnored) {
            // A disk that has hung for a minute must not prevent elections for three more.
            let wait = Nanos(took.0.saturating_mul(FLUSHES)).min(VOTE_TIMEOUT);
            self.until.set(self.until.get().max(now.plus(wait)));
        }
    }

    /// Returns whether the last election may still wait for a disk.
    pub(super) fn is_settling(&self, now: Nanos) -> bool {
        now < self.until.get()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quick_vote_delays_nothing_and_a_slow_one_for_a_bounded_time() {
        for (took, wait) in [(1, 0), (100, 0), (500, 1500), (60_000, 5000)] {
            let votes = SlowVotes::default();
            let now = Nanos::from_millis(took);
            votes.note(Nanos::from_millis(took), now);
            votes.note(Nanos(0), now);
            let end = (0..).find(|later| !votes.is_settling(Nanos::from_millis(took + later)));
            assert_eq!(end, Some(wait));
        }
    }
}
