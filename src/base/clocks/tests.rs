//! Tests the agreed time and the time of a log against the true one.

use support::chance::Chance;

use super::{Clocks, Dating, Now};
use crate::base::buckets::{Jump, LogClock, Moment, Stamp};
use crate::base::ids::{LogIndex, Nanos, NodeId, UnixNanos};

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

/// Log of a sole node, and the true time of each entry.
struct Log {
    clock: LogClock,
    dating: Dating,
    steady: u64,
    entries: Vec<(Stamp, u64)>,
}

impl Log {
    fn new() -> Self {
        let clock = LogClock::new(Stamp { index: 1, time: START });
        Self { clock, dating: Dating::new(Nanos(0)), steady: 0, entries: Vec::new() }
    }

    /// Dates some entries by a clock with an error, before it applies the first of them.
    fn append(&mut self, error: i64, count: usize) {
        let mut dated = Vec::new();
        for _ in 0..count {
            self.steady += SECOND;
            let present = UnixNanos((START + self.steady).saturating_add_signed(error));
            dated.push((self.dating.date(&self.clock, present, Nanos(self.steady)), START + self.steady));
        }
        for (date, true_time) in dated {
            let index = self.entries.len() as u64 + 2;
            if let Some(from) = date.jumped_from {
                self.clock.jump(Jump { from: from.0, to: Stamp { index, time: date.time.0 } });
            }
            self.clock.follow(date.time.0);
            self.dating.note(&self.clock, Nanos(self.steady));
            self.entries.push((Stamp { index, time: self.clock.now }, true_time));
        }
    }

    /// Returns the number of entries before each place of a time.
    fn places(&self, time: u64) -> Vec<usize> {
        self.places_by(&self.clock, time)
    }

    fn places_by(&self, clock: &LogClock, time: u64) -> Vec<usize> {
        let count = |moment: Moment| {
            assert!(self.entries.is_sorted_by_key(|(stamp, _)| !moment.follows(*stamp)), "{moment:?}");
            self.entries.iter().filter(|(stamp, _)| moment.follows(*stamp)).count()
        };
        clock.moments(time).into_iter().map(count).collect()
    }

    /// Returns the time of the log for a reader whose clock has an error.
    fn for_readers(&mut self, error: i64) -> LogClock {
        let present = UnixNanos((START + self.steady).saturating_add_signed(error));
        let applied = LogIndex(self.entries.len() as u64 + 1);
        self.dating.for_readers(&self.clock, applied, present, Nanos(self.steady))
    }
}

#[test]
fn after_a_clock_has_come_back_each_true_time_names_exactly_its_entries_and_each_age_is_true() {
    let mut jumps = 0;
    for seed in 0..300 {
        let mut chance = Chance(seed);
        let mut log = Log::new();
        for _ in 0..6 {
            for error in [chance.one_of(&[-400 * DAY, -DAY, -DAY / 50, DAY / 50, DAY, 400 * DAY]), 0] {
                for _ in 0..=chance.below(4) {
                    log.steady += chance.one_of(&[0, 600, 4000, 100_000]) * SECOND;
                    log.append(error, 1 + chance.below(3));
                }
            }
        }
        jumps += log.clock.jumps.len();
        for (before, (stamp, true_time)) in log.entries.iter().enumerate() {
            assert_eq!(log.places(true_time - 1), [before], "seed {seed}");
            assert_eq!(log.places(*true_time), [before + 1], "seed {seed}");
            assert_eq!(log.clock.true_time(*stamp), *true_time, "seed {seed}");
            assert_eq!(log.clock.without_jumps(*stamp), *true_time, "seed {seed}");
        }
    }
    assert!(jumps > 1000, "{jumps}");
}

#[test]
fn whatever_a_clock_does_an_entry_is_as_old_as_the_log_has_run_and_its_date_names_it() {
    let mut twice = 0;
    for seed in 0..300 {
        let mut chance = Chance(seed);
        let mut log = Log::new();
        for _ in 0..15 {
            let error = (chance.u64() % 2000).cast_signed() * 3600 * SECOND.cast_signed() - 40 * DAY;
            for _ in 0..=chance.below(3) {
                log.steady += chance.one_of(&[0, 4000, 400_000]) * SECOND;
                log.append(error, 1 + chance.below(3));
            }
        }
        for (before, (stamp, true_time)) in log.entries.iter().enumerate() {
            let age = log.clock.now - log.clock.without_jumps(*stamp);
            assert_eq!(age, START + log.steady - true_time, "seed {seed}");
            let places = log.places(log.clock.true_time(*stamp));
            assert!(places.contains(&(before + 1)), "seed {seed}: {before} is none of {places:?}");
            twice += usize::from(places.len() > 1);
        }
    }
    assert!(twice > 100, "{twice}");
}

/// Regression test: the changes of the hour after a fall, and all earlier ones, had only the time of the former clocks.
#[test]
fn during_and_after_the_hour_of_a_fall_the_former_and_the_present_clocks_both_name_each_entry() {
    for seed in 0..300 {
        let mut chance = Chance(seed);
        let mut log = Log::new();
        let fall = chance.one_of(&[90 * SECOND.cast_signed(), DAY / 50, DAY, 400 * DAY]);
        let mut former = 0;
        for round in 0..10 {
            let error = if round < 3 { 0 } else { -fall };
            log.steady += chance.one_of(&[0, 600, 2000]) * SECOND;
            log.append(error, 1 + chance.below(3));
            former = if error == 0 { log.entries.len() } else { former };
            let clock = log.for_readers(error);
            for (before, (stamp, true_time)) in log.entries.iter().enumerate() {
                let shown = true_time.saturating_add_signed(error);
                assert_eq!(clock.earliest_from(*stamp), shown, "seed {seed}");
                assert_eq!(log.places_by(&clock, shown - 1).last(), Some(&before), "seed {seed}");
                assert_eq!(log.places_by(&clock, shown).last(), Some(&(before + 1)), "seed {seed}");
                if before < former {
                    assert!(clock.has_reached(*true_time), "seed {seed}");
                    assert_eq!(log.places_by(&clock, *true_time)[0], before + 1, "seed {seed}");
                }
            }
            assert!(!clock.has_reached(START + log.steady + 1), "seed {seed}");
        }
    }
}

#[test]
fn a_reader_gets_the_same_fall_again_although_entries_arrive_with_other_delays() {
    let mut log = Log::new();
    log.append(0, 1);
    log.append(-DAY, 1);
    let first = log.entries[0].0;
    let told = log.for_readers(-DAY).earliest_from(first);
    assert_eq!(log.for_readers(-DAY + 20_000_000).earliest_from(first), told);
    assert_eq!(log.for_readers(0), log.clock);
}

#[test]
fn a_pause_between_a_jump_and_its_return_hides_neither_and_many_pauses_push_no_long_jump_out() {
    let mut log = Log::new();
    let pause = 600 * SECOND.cast_signed();
    log.append(400 * DAY, 1);
    for count in 1..=200 {
        log.append(400 * DAY + count * pause, 1);
    }
    assert_eq!(log.clock.jumps.len(), LogClock::JUMPS_MAX);
    log.append(200 * pause, 1);
    assert_eq!(log.clock.now, (START + log.steady).saturating_add_signed(200 * pause));
    assert_eq!(log.clock.true_time(log.entries[0].0), log.entries[0].1);
}

#[test]
fn the_time_stands_still_for_a_small_step_back_and_is_right_again_after_it() {
    let mut log = Log::new();
    log.append(30 * SECOND.cast_signed(), 1);
    (0..40).for_each(|_| log.append(0, 1));
    assert!(log.clock.jumps.is_empty() && log.entries.is_sorted_by_key(|(stamp, _)| stamp.time));
    assert_eq!(log.clock.now, START + log.steady);
}
