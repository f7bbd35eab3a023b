//! Tests the agreed time against the true one.

use support::chance::Chance;

use super::{Clocks, Now};
use crate::base::ids::{Nanos, NodeId, UnixNanos};

const SECOND: u64 = Nanos::SECOND.0;
const START: u64 = 1_800_000_000 * SECOND;
const DAY: i64 = 86_400 * SECOND as i64;
const ERRORS: [i64; 6] = [-400 * DAY, -DAY, -30 * SECOND as i64, 30 * SECOND as i64, DAY, 400 * DAY];

/// Node 0 among voters whose clocks have errors.
struct Voters {
    clocks: Clocks,
    errors: Vec<i64>,
    steady: u64,
}

impl Voters {
    fn new(errors: Vec<i64>) -> Self {
        Self { clocks: Clocks::new(NodeId(0)), errors, steady: 0 }
    }

    fn wall(&self, node: usize) -> UnixNanos {
        UnixNanos((START + self.steady).saturating_add_signed(self.errors[node]))
    }

    fn now(&self) -> Now {
        Now { wall: self.wall(0), steady: Nanos(self.steady) }
    }

    /// Asks some nodes. `delay` gives the time of each message.
    fn ask(&mut self, nodes: impl Iterator<Item = usize>, mut delay: impl FnMut() -> u64) {
        self.clocks.set_voters((0..self.errors.len() as u64).map(NodeId).collect(), self.now());
        for node in nodes {
            let asked = Nanos(self.steady);
            self.steady += delay();
            let told = self.wall(node);
            self.steady += delay();
            self.clocks.note(NodeId(node as u64), told, asked, self.now());
        }
    }

    /// Returns the lead of the agreed time over the true one.
    fn lead(&self) -> Option<i64> {
        Some(self.clocks.agreed(self.now())?.time.0.wrapping_sub(START + self.steady).cast_signed())
    }
}

#[test]
fn a_minority_of_wrong_clocks_never_puts_the_agreed_time_ahead_and_behind_by_one_message_at_most() {
    const DELAY_MAX: u64 = 50 * Nanos::MILLISECOND.0;
    for seed in 0..500 {
        let mut chance = Chance(seed);
        let count = 3 + chance.below(5);
        let mut voters = Voters::new(vec![0; count]);
        for _ in 0..20 {
            voters.errors.fill(0);
            for _ in 0..(count - 1) / 2 {
                voters.errors[chance.below(count)] = chance.one_of(&ERRORS);
            }
            voters.ask(1..count, || chance.u64() % DELAY_MAX);
            voters.steady += chance.u64() % (2 * SECOND);
            let lead = voters.lead().expect("a majority is right");
            let behind_max = if voters.errors[0] == 0 { 0 } else { DELAY_MAX.cast_signed() };
            assert!((-behind_max..=0).contains(&lead), "seed {seed}: {lead}, {:?}", voters.errors);
        }
    }
}

#[test]
fn a_fast_answer_outlasts_a_slow_one() {
    let mut voters = Voters::new(vec![DAY, 0, 0]);
    voters.ask(1..3, || 1000);
    voters.ask(1..3, || SECOND / 2);
    assert!(voters.lead().is_some_and(|lead| (-1_000_000..=0).contains(&lead)), "{:?}", voters.lead());
}

#[test]
fn two_clocks_that_differ_agree_on_nothing_unless_one_of_them_has_jumped_since_they_agreed() {
    for (wrong, error) in [0, 1].into_iter().flat_map(|wrong| [(wrong, DAY), (wrong, -DAY)]) {
        let mut voters = Voters::new(vec![0, 0]);
        voters.errors[wrong] = error;
        voters.ask(1..2, || 0);
        assert_eq!((voters.lead(), voters.clocks.has_heard_majority()), (None, true));
        voters.errors[wrong] = 0;
        voters.ask(1..2, || 0);
        voters.errors[wrong] = error;
        for _ in 0..5000 {
            assert_eq!(voters.lead(), Some(0));
            voters.steady += 2 * SECOND;
            voters.ask(1..2, || 0);
        }
    }
}

#[test]
fn a_sole_voter_is_its_own_majority_and_one_of_three_is_none() {
    let mut sole = Voters::new(vec![0]);
    sole.ask(0..0, || 0);
    sole.errors[0] = DAY;
    assert_eq!(sole.lead(), Some(DAY));
    assert!(sole.clocks.agreed(sole.now()).is_some_and(|agreed| agreed.is_of_one_clock));
    let mut three = Voters::new(vec![0, 0, 0]);
    three.ask(0..0, || 0);
    assert_eq!((three.lead(), three.clocks.has_heard_majority()), (None, false));
}

#[test]
fn the_steady_clock_alone_carries_the_agreed_time_for_an_hour() {
    let mut voters = Voters::new(vec![DAY, 0, 0]);
    voters.ask(1..3, || 0);
    for (seconds, lead) in [(3599, Some(0)), (2, None)] {
        voters.steady += seconds * SECOND;
        voters.ask(0..0, || 0);
        assert_eq!(voters.lead(), lead);
    }
}
