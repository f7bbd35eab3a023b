//! Ages of the wall clock's readings, in the time for which the node has run. Pure.
//!
//! Notes and holds have readings of the wall clock, which may jump. The clock here remembers the *spans* of readings
//! between the jumps, and how long each has lasted. A reading is as old as the latest span that has it says. The time
//! between two processes does not count, because a node cannot tell it from a jump.
//!
//! A kept cut has no reading of this node's clock, so it gets a *timer*, which counts the same running time.

use std::collections::BTreeMap;

use super::fields::{after_checksum, numbers, put_numbers, seal};
use crate::base::ids::{Nanos, UnixNanos};

const MARK: [u8; 4] = *b"RWC1";
const SPANS_MAX: usize = 64;
/// Difference between the two clocks from which on the wall clock has jumped. Every age is less by this time.
const TOLERANCE: u64 = Nanos::from_millis(100).0;
/// Longest running time between two records. A kill makes the files younger by as much.
pub(super) const SAVE_INTERVAL_MAX: Nanos = Nanos::from_secs(300);
/// Longest running time after a record that could not be stored. Each failed write makes the trash look for space.
const RETRY: Nanos = Nanos::from_secs(10);

/// Readings from `from` to `to`. After a running time `x` of the span, each reading was at least `from + x`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Span {
    from: u64,
    to: u64,
    ran: u64,
}

/// Past of a node's wall clock.
#[derive(Debug, Default)]
pub(super) struct Clock {
    /// Spans, the oldest one first.
    spans: Vec<Span>,
    /// Reading that the wall clock has at the last look if it has not jumped, and the monotonic time of that look.
    last: Option<(u64, Nanos)>,
    /// Running time of this process.
    ran: u64,
    /// Running time of each timer, by its shard and its key.
    timers: BTreeMap<(u64, u64), u64>,
    /// Whether the disk may have a record. It has to stay current, or it could make new readings look old.
    has_record: bool,
    /// Running time of this process at its last record, unless the wall clock has jumped since.
    recorded: Option<u64>,
    /// Whether the last record could not be stored.
    has_failed: bool,
}

impl Span {
    fn has(self, at: u64) -> bool {
        (self.from.saturating_sub(TOLERANCE)..=self.end()).contains(&at)
    }

    fn end(self) -> u64 {
        self.to.saturating_add(TOLERANCE)
    }

    /// Returns a span in which no reading of this one and of the next is older.
    fn join(self, next: Self) -> Self {
        let from = self.from.min(next.from.saturating_sub(self.ran));
        let ran = next.ran.saturating_add(self.ran.min(next.from));
        Self { from, to: self.to.max(next.to), ran }
    }
}

impl Clock {
    /// Returns the clock of a record, or `None` if that is damaged.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut rest = bytes.strip_prefix(&MARK)?;
        let [count] = numbers(&mut rest)?;
        let span = |_| numbers(&mut rest).map(|[from, to, ran]| Span { from, to, ran });
        let spans: Vec<Span> = (0..count.min(SPANS_MAX as u64)).map(span).collect::<Option<_>>()?;
        let [count] = numbers(&mut rest)?;
        let timer = |_| numbers(&mut rest).map(|[shard, key, ran]| ((shard, key), ran));
        let timers = (0..count).map(timer).collect::<Option<_>>()?;
        after_checksum(bytes, rest)?;
        Some(Self { spans, timers, has_record: true, ..Self::default() })
    }

    /// Notes the readings of the wall clock and of the monotonic one.
    pub(super) fn advance(&mut self, wall: UnixNanos, now: Nanos) {
        let Some((before, then)) = self.last else {
            // The last process has gone on after its record.
            let from = self.spans.last().map_or(0, |span| span.to);
            let to = wall.0.max(from.saturating_add(2 * SAVE_INTERVAL_MAX.0));
            self.push(Span { from, to, ran: 0 });
            self.push(Span { from: wall.0, to: wall.0, ran: 0 });
            self.last = Some((wall.0, now));
            return;
        };
        let passed = now.since(then).0;
        let expected = before.saturating_add(passed);
        self.ran += passed;
        self.timers.values_mut().for_each(|ran| *ran = ran.saturating_add(passed));
        let span = self.spans.last_mut().expect("the first look has made one");
        span.ran += passed;
        span.to = span.to.max(expected);
        self.last = Some((expected, now));
        if wall.0.abs_diff(expected) > TOLERANCE {
            self.push(Span { from: wall.0.saturating_sub(passed), to: wall.0, ran: 0 });
            self.last = Some((wall.0, now));
            self.recorded = None;
        }
    }

    /// Gives a span to those readings of earlier processes that have none, so that their ages outlast this process.
    pub(super) fn cover(&mut self, readings: impl Iterator<Item = UnixNanos>) {
        let mut between = BTreeMap::new();
        for at in readings.filter(|at| !self.spans.iter().rev().any(|span| span.has(at.0))) {
            let span = between.entry(self.next_older(at)).or_insert(Span { from: at.0, to: at.0, ran: 0 });
            span.from = span.from.min(at.0);
            span.to = span.to.max(at.0);
        }
        let Some(present) = self.spans.pop() else { return };
        between.into_values().chain([present]).for_each(|span| self.push(span));
    }

    /// Gives a shard exactly the timers with these keys, and returns their running times.
    pub(super) fn set_timers(&mut self, shard: u64, keys: &[u64]) -> Vec<Nanos> {
        self.timers.retain(|(of, key), _| *of != shard || keys.contains(key));
        Vec::from_iter(keys.iter().map(|key| Nanos(*self.timers.entry((shard, *key)).or_default())))
    }

    /// Returns whether a later process needs a record, even if the trash is empty.
    pub(super) fn needs_record(&self) -> bool {
        self.has_record || !self.timers.is_empty()
    }

    /// Notes that the last record could not be stored.
    pub(super) fn note_failure(&mut self) {
        self.has_failed = true;
    }

    /// Returns a record if one is due: at the start, after a jump, and after an interval. The first intervals of a
    /// process double from a second on, so that a kill costs at most half of its time.
    pub(super) fn take_record(&mut self, interval: Nanos) -> Option<Vec<u8>> {
        let interval = if self.has_failed { interval.min(RETRY) } else { interval };
        if self.recorded.is_some_and(|ran| self.ran - ran < interval.0.min(ran.max(Nanos::SECOND.0))) {
            return None;
        }
        self.recorded = Some(self.ran);
        self.has_record = true;
        self.has_failed = false;
        let mut bytes = MARK.to_vec();
        put_numbers(&mut bytes, [self.spans.len() as u64]);
        self.spans.iter().for_each(|span| put_numbers(&mut bytes, [span.from, span.to, span.ran]));
        put_numbers(&mut bytes, [self.timers.len() as u64]);
        self.timers.iter().for_each(|((shard, key), ran)| put_numbers(&mut bytes, [*shard, *key, *ran]));
        seal(&mut bytes, 0);
        Some(bytes)
    }

    /// Returns the time for which the node has run at least since the wall clock last had a reading.
    pub(super) fn age(&self, at: UnixNanos) -> Nanos {
        let mut later = 0_u64;
        for span in self.spans.iter().rev() {
            if span.has(at.0) {
                let before = at.0.saturating_add(TOLERANCE).saturating_sub(span.from);
                return Nanos(later.saturating_add(span.ran.saturating_sub(before)));
            }
            later = later.saturating_add(span.ran);
        }
        // The reading is one of an earlier process that has left no record.
        Nanos(self.ran)
    }

    /// Returns the next higher reading that may be older than this one.
    pub(super) fn next_older(&self, at: UnixNanos) -> Option<UnixNanos> {
        let next = match self.spans.iter().rev().find(|span| span.has(at.0)) {
            Some(span) => span.end().checked_add(1),
            None => {
                let starts = self.spans.iter().map(|span| span.from.saturating_sub(TOLERANCE));
                starts.filter(|start| *start > at.0).min()
            }
        };
        next.map(UnixNanos)
    }

    /// Returns the lowest reading within the last running time of this length. It is 0 if the spans are shorter.
    pub(super) fn lowest_within(&self, time: Nanos) -> UnixNanos {
        let mut lowest = u64::MAX;
        let mut rest = time.0;
        for span in self.spans.iter().rev() {
            lowest = lowest.min(span.from.saturating_add(span.ran.saturating_sub(rest)));
            if span.ran >= rest {
                return UnixNanos(lowest);
            }
            rest -= span.ran;
        }
        UnixNanos(0)
    }

    /// Adds a span, after making room for it.
    fn push(&mut self, span: Span) {
        if self.spans.len() >= SPANS_MAX {
            self.shorten();
        }
        self.spans.push(span);
    }

    /// Removes a span whose readings a later one has too, as after each boot at 1970. Without such a span, those two
    /// become one whose join costs the least time in relation to their age.
    fn shorten(&mut self) {
        let is_repeated = |at: &usize| {
            let one = self.spans[*at];
            self.spans[at + 1..].iter().any(|later| later.from <= one.from && one.to <= later.to)
        };
        if let Some(at) = (1..self.spans.len()).find(is_repeated) {
            let ran = self.spans.remove(at).ran;
            self.spans[at - 1].ran = self.spans[at - 1].ran.saturating_add(ran);
            return;
        }
        let mut age = 1_u128;
        let share = |at: usize| {
            let share = (self.cost_of_join(at) << 32) / age;
            age += u128::from(self.spans[at + 1].ran);
            (share, at)
        };
        let (_, at) = (0..self.spans.len() - 1).rev().map(share).min().expect("there are many");
        let next = self.spans.remove(at + 1);
        self.spans[at] = self.spans[at].join(next);
    }

    /// Returns the most time by which readings get younger if a span is joined with the next one. The join also takes
    /// the readings between the two, which older spans may have.
    fn cost_of_join(&self, at: usize) -> u128 {
        let [one, next] = [self.spans[at], self.spans[at + 1]];
        let between = one.to.min(next.to)..one.from.max(next.from);
        let is_taken = |older: &Span| older.from.max(between.start) < older.end().min(between.end);
        let oldest = self.spans[..at].iter().position(is_taken).unwrap_or(at);
        self.spans[oldest..=at + 1].iter().map(|span| u128::from(span.ran)).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::super::index_tests::numbers;
    use super::*;

    const MINUTE: u64 = 60 * Nanos::SECOND.0;
    const DAY: u64 = 1440 * MINUTE;

    #[test]
    fn no_jump_and_no_kill_makes_a_reading_older_than_it_is_and_each_one_gets_old() {
        for seed in 0..6 {
            let mut below = numbers(seed);
            let mut clock = Clock::default();
            let mut record = Vec::new();
            let mut readings = Vec::new();
            let mut wall = 20_000 * DAY;
            for now in (0..600).map(|step| step * MINUTE) {
                let jump_max = [10 * MINUTE, 300 * DAY][below(2) as usize];
                let jump = below(jump_max);
                wall = [wall + jump, wall - jump].get(below(12) as usize).copied().unwrap_or(wall) + MINUTE;
                if below(20) == 0 {
                    clock = Clock::decode(&record).unwrap_or_default();
                }
                clock.advance(UnixNanos(wall), Nanos(now));
                record = clock.take_record(Nanos(MINUTE)).unwrap_or(record);
                if clock.ran > 0 {
                    readings.push((UnixNanos(wall), now));
                }
                assert!(readings.iter().all(|(at, then)| clock.age(*at).0 <= now - then), "seed {seed}");
            }
            clock.advance(UnixNanos(wall + 2 * DAY), Nanos(599 * MINUTE + 2 * DAY));
            let lowest = clock.lowest_within(Nanos(DAY));
            assert!(lowest.0.abs_diff(wall + DAY) <= MINUTE, "seed {seed}");
            let is_repeated = |at: UnixNanos| (wall..=wall + 2 * DAY).contains(&at.0);
            assert!(
                readings.iter().all(|(at, _)| is_repeated(*at) || clock.age(*at).0 >= DAY),
                "seed {seed}"
            );
            let at = below(record.len() as u64) as usize;
            assert!(Clock::decode(&record).is_some() && Clock::decode(&record[..at]).is_none());
            record[at] ^= 1;
            assert!(Clock::decode(&record).is_none());
        }
    }

    #[test]
    fn the_running_times_of_many_processes_add_up() {
        let mut clock = Clock::default();
        for day in 1..=500 {
            clock.advance(UnixNanos(day * DAY), Nanos(0));
            clock.advance(UnixNanos(day * DAY + 60 * MINUTE), Nanos(60 * MINUTE));
            clock = Clock::decode(&clock.take_record(Nanos(MINUTE)).unwrap()).unwrap();
        }
        let hours = clock.age(UnixNanos(471 * DAY)).0 / (60 * MINUTE);
        assert!((24..30).contains(&hours), "{hours}");
    }

    fn restarted(mut clock: Clock) -> Clock {
        Clock::decode(&clock.take_record(Nanos(0)).unwrap()).unwrap()
    }

    #[test]
    fn readings_get_old_on_a_host_that_boots_at_1970() {
        let mut below = numbers(1);
        let mut clock = Clock::default();
        for day in 20_001..=20_300 {
            let start = MINUTE / 4 + below(MINUTE / 4);
            let unset = below(MINUTE);
            clock.advance(UnixNanos(start), Nanos(0));
            clock.advance(UnixNanos(start + unset), Nanos(unset));
            clock.advance(UnixNanos(day * DAY), Nanos(unset));
            clock.advance(UnixNanos(day * DAY + 60 * MINUTE - unset), Nanos(60 * MINUTE));
            clock = restarted(clock);
            for boots in [10, 40, 100].into_iter().filter(|boots| day > 20_000 + boots) {
                let hours = clock.age(UnixNanos((day - boots) * DAY)).0 / (60 * MINUTE);
                assert!((boots / 2..=boots).contains(&hours), "{hours} of {boots} hours on day {day}");
            }
        }
    }

    #[test]
    fn readings_outside_of_every_span_and_timers_get_old_across_restarts() {
        let ahead = UnixNanos(400 * DAY);
        let mut clock = Clock::default();
        for day in 1..=5 {
            clock.advance(UnixNanos(day * DAY), Nanos(0));
            clock.cover([ahead, UnixNanos(DAY)].into_iter());
            assert_eq!(clock.set_timers(0, &[7, 10 + day]), [Nanos((day - 1) * 60 * MINUTE), Nanos(0)]);
            clock.advance(UnixNanos(day * DAY + 60 * MINUTE), Nanos(60 * MINUTE));
            clock = restarted(clock);
        }
        assert_eq!(clock.age(ahead), Nanos(300 * MINUTE));
        assert_eq!(clock.timers.len(), 2);
    }

    #[test]
    fn a_record_is_due_at_doubling_intervals_after_a_jump_ahead_and_soon_after_a_failure() {
        let mut clock = Clock::default();
        let mut due = Vec::new();
        for second in 0..1000 {
            let now = Nanos::from_secs(second);
            clock.advance(UnixNanos(now.0 + if second < 900 { DAY } else { 2 * DAY }), now);
            due.extend(clock.take_record(SAVE_INTERVAL_MAX).map(|_| second));
            if second == 900 {
                clock.note_failure();
            }
        }
        assert_eq!(due, [0, 1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 812, 900, 910]);
    }
}
