//! Tests the time of a log and the joining of ranges against plain models.

use super::{Doubt, LogClock, NotedRange, Stamp, bucket_of, reach};
use crate::base::ids::Nanos;

const SECOND: u64 = Nanos::SECOND.0;
const START: u64 = 1_800_000_000 * SECOND;

/// Returns a source of numbers below a bound.
fn numbers(seed: u64) -> impl FnMut(u64) -> u64 {
    let mut chance = support::chance::Chance(seed);
    move |bound| chance.u64() % bound
}

/// Returns the clock after these readings, and the stamp of each entry.
fn log_of(readings: &[u64]) -> (LogClock, Vec<Stamp>) {
    let mut clock = LogClock::new(Stamp { index: 1, time: readings[0] });
    let mut stamps = Vec::new();
    for (index, time) in (1..).zip(readings) {
        clock.advance(Stamp { index, time: *time });
        stamps.push(Stamp { index, time: clock.now });
    }
    (clock, stamps)
}

#[test]
fn a_moment_divides_the_log_at_one_place_whatever_the_clocks_of_its_leaders() {
    let mut doubts = 0;
    for seed in 0..200 {
        let mut below = numbers(seed);
        let errors = [0, below(SECOND), below(90 * SECOND), below(2) * 86_400 * SECOND];
        let mut error = 0;
        let readings = Vec::from_iter((0..600).map(|second| {
            if below(1 + seed % 50) == 0 {
                error = errors[below(4) as usize];
            }
            START + second * SECOND + error
        }));
        let (clock, stamps) = log_of(&readings);
        assert!(clock.setbacks.len() <= LogClock::SETBACKS_MAX);
        for time in (0..50).map(|_| START + below(700 * SECOND)) {
            match clock.moment(time, START + 700 * SECOND) {
                Ok(moment) => {
                    assert!(stamps.is_sorted_by_key(|stamp| !moment.follows(*stamp)), "seed {seed}");
                }
                Err(Doubt { from, until }) => {
                    assert!((from..until).contains(&time), "seed {seed}");
                    doubts += 1;
                }
            }
        }
    }
    assert!((100..9000).contains(&doubts), "{doubts}");
}

#[test]
fn a_clock_that_was_a_year_ahead_spoils_no_later_time_and_a_small_difference_is_absorbed() {
    let year = 365 * 86_400;
    let (clock, stamps) = log_of(&[0, year, 20, 30, 29, 40].map(|seconds| START + seconds * SECOND));
    assert_eq!(stamps[4].time, stamps[3].time);
    let entries_before = |seconds: u64| {
        let moment = clock.moment(START + seconds * SECOND, START + 60 * SECOND).expect("no doubt");
        stamps.iter().filter(|stamp| moment.follows(**stamp)).count()
    };
    assert_eq!([5, 25, 35, 45].map(entries_before), [1, 3, 5, 6]);
}

#[test]
fn ranges_reach_back_exactly_as_far_as_no_entry_is_missing() {
    for seed in 0..2000 {
        let mut below = numbers(seed);
        let ranges = Vec::from_iter((0..below(7)).map(|_| {
            let index = below(30);
            NotedRange { from: Stamp { index, time: index * 10 }, to: index + below(12) }
        }));
        let last = below(35);
        let is_noted =
            |index: u64| ranges.iter().any(|range| (range.from.index + 1..=range.to).contains(&index));
        let is_reached = ranges.iter().any(|range| (range.from.index..=range.to).contains(&last));
        let expected = (0..=last).rev().find(|index| !is_noted(*index)).filter(|_| is_reached);
        let expected = expected.map(|index| Stamp { index, time: index * 10 });
        assert_eq!(reach(ranges.iter().copied(), last), expected, "seed {seed}");
    }
}

#[test]
fn a_key_and_a_record_name_their_bucket_and_a_plain_file_names_none() {
    let paths = ["lake/t/1", ".ringway-buckets/lake", "lake"];
    assert_eq!(paths.map(bucket_of), [Some("lake"), Some("lake"), None]);
}

#[test]
fn the_times_that_a_slow_or_a_fast_leader_has_misdated_are_doubted() {
    let minutes = |count: u64| START + count * 60 * SECOND;
    // From minute 120 to minute 150, the leader's clock is an hour behind, or an hour ahead.
    for readings in [[0, 119, 60, 80, 150], [0, 119, 180, 209, 150]] {
        let (clock, _) = log_of(&readings.map(minutes));
        assert!(clock.moment(minutes(130), minutes(300)).is_err(), "{readings:?}");
        assert!(clock.moment(minutes(290), minutes(300)).is_ok(), "{readings:?}");
    }
}
