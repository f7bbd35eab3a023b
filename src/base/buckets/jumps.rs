//! Jumps of a log's time after the shard's switch, and the places in the log that a time names.
//!
//! The jumps divide the log into *stretches*, in each of which the time runs evenly. A jump that undoes the one before
//! shows that the stretch between them was misdated, and by how much. That stretch then counts at its true time.
//!
//! After a fall that lasts, nothing tells whether the clocks were wrong before it or are wrong since. So each earlier
//! entry has two times: its date, and the time that the fallen clocks would have shown.

use super::clock::{LogClock, Moment, Stamp};
use crate::base::broken::{self, Broken};
use crate::base::ids::Nanos;
use crate::base::limits::CLOCK_TOLERANCE;

/// Time for which a leader may mark further entries with a jump that it has not applied yet.
const REPEATED_FOR: u64 = 300 * Nanos::SECOND.0;

/// Entry at which the time of a log has jumped, in either direction. A pause of all nodes looks like a jump ahead.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Jump {
    /// Time that the entry would have had without the jump.
    pub from: u64,
    /// Entry with the new time.
    pub to: Stamp,
}

/// Entries between two jumps.
#[derive(Clone, Copy)]
struct Stretch {
    first: Stamp,
    last: Stamp,
    /// Difference from a date of these entries to their true time.
    correction: i128,
}

impl Jump {
    fn length(self) -> i128 {
        i128::from(self.to.time) - i128::from(self.from)
    }

    /// Returns the place of the earlier jump that this one undoes. The node may have paused for a small part of its
    /// length, at both jumps and between them.
    fn undoes(self, earlier: &[Self]) -> Option<usize> {
        let tolerance = i128::from(CLOCK_TOLERANCE.0);
        let mut pause_left = tolerance.max(self.length().abs() / 100);
        for (at, other) in earlier.iter().enumerate().rev() {
            if (-tolerance..=pause_left).contains(&(self.length() + other.length())) {
                return (!broken::is(Broken::ReturnUnnoticed)).then_some(at);
            }
            pause_left -= other.length().abs();
            if pause_left < 0 {
                break;
            }
        }
        None
    }

    /// Returns whether both entries tell of one jump.
    fn repeats(self, earlier: Self) -> bool {
        self.from.checked_sub(earlier.from).is_some_and(|later| later <= REPEATED_FOR)
            && self.length().abs_diff(earlier.length()) <= CLOCK_TOLERANCE.0.into()
    }
}

impl LogClock {
    /// Number of jumps that a clock remembers.
    pub const JUMPS_MAX: usize = 64;

    /// Takes the date of the next entry. The time stands still until a lower date has caught up.
    pub fn follow(&mut self, date: u64) {
        self.now = self.now.max(date);
    }

    /// Takes the jump of which the next entry tells. A leader repeats it until it has applied the first such entry.
    pub fn jump(&mut self, told: Jump) {
        let jump = Jump { from: told.from.max(self.now), ..told };
        if self.jumps.last().is_some_and(|last| told.repeats(*last))
            || jump.length().unsigned_abs() <= CLOCK_TOLERANCE.0.into()
        {
            return;
        }
        self.now = jump.to.time;
        self.jumps.push(jump);
        if self.jumps.len() > Self::JUMPS_MAX {
            // A forgotten jump ahead only counts as time that has passed. Most are pauses.
            let older = self.jumps[..Self::JUMPS_MAX / 2].iter().enumerate();
            let ahead = older.filter(|(_, jump)| jump.length() > 0).min_by_key(|(_, jump)| jump.length());
            self.jumps.remove(ahead.map_or(0, |(at, _)| at));
        }
    }

    /// Returns the places of the log at a time, in the order of the log. There is one, unless the time has fallen for
    /// good. The clocks before and after each such fall may then give one each. The present ones count only for a
    /// time that the log has reached, so an idle log needs an entry first.
    #[must_use]
    pub fn moments(&self, time: u64) -> Vec<Moment> {
        let (mut found, stretches) = self.by_earlier_clocks(time);
        if time <= self.now.saturating_add(CLOCK_TOLERANCE.0) || found.is_empty() {
            found.extend(places(&stretches, time));
        }
        found
    }

    /// Returns whether the log has reached a time, by its present clocks or by those before a fall.
    pub(crate) fn has_reached(&self, time: u64) -> bool {
        time <= self.now || !self.by_earlier_clocks(time).0.is_empty()
    }

    /// Returns the time of an entry. It differs from the date if the clock was wrong then, and has come back since.
    #[must_use]
    pub fn true_time(&self, entry: Stamp) -> u64 {
        self.true_times()(entry)
    }

    /// Returns `true_time` as a function for many entries.
    pub(crate) fn true_times(&self) -> impl Fn(Stamp) -> u64 + use<> {
        let stretches = self.stretches();
        move |entry| time_in(&stretches, entry)
    }

    /// Returns the earliest time that names a place from an entry on. It is that of the entry by the present clocks.
    #[must_use]
    pub fn earliest_from(&self, entry: Stamp) -> u64 {
        let (_, stretches) = self.by_earlier_clocks(entry.time);
        time_in(&stretches, entry)
    }

    /// Returns the date of an entry, moved by each later jump. The log has run for the time from there to its present.
    pub(crate) fn without_jumps(&self, entry: Stamp) -> u64 {
        let later = self.jumps.iter().rev().take_while(|jump| jump.to.index > entry.index);
        shifted(entry.time, later.map(|jump| jump.length()).sum())
    }

    /// Returns whether a jump between two times would undo an earlier one.
    pub(crate) fn would_return(&self, from: u64, to: u64) -> bool {
        let open =
            self.stretches().iter().rposition(|stretch| stretch.correction != 0).map_or(0, |at| at + 1);
        Jump { from, to: Stamp { index: u64::MAX, time: to } }.undoes(&self.jumps[open..]).is_some()
    }

    /// Returns the places of a time by the clocks before each lasting fall, and the stretches by the present clocks.
    fn by_earlier_clocks(&self, time: u64) -> (Vec<Moment>, Vec<Stretch>) {
        let mut stretches = self.stretches();
        let mut found = Vec::new();
        for (at, jump) in self.jumps.iter().enumerate() {
            let has_lasted = stretches[at].correction == 0 && stretches[at + 1].correction == 0;
            if jump.length() > 0 || !has_lasted {
                continue;
            }
            let earlier = &mut stretches[..=at];
            if (time_in(earlier, earlier[0].first)..=jump.from).contains(&time) {
                found.extend(places(earlier, time));
            }
            if !broken::is(Broken::FallenClocksIgnored) {
                earlier.iter_mut().for_each(|stretch| stretch.correction += jump.length());
            }
        }
        (found, stretches)
    }

    /// Returns the stretch before each jump, and the present one.
    fn stretches(&self) -> Vec<Stretch> {
        let earliest = self.setbacks.iter().map(|setback| setback.to.time).fold(self.era.time, u64::min);
        let mut first = Stamp { index: 0, time: earliest };
        let mut stretches = Vec::with_capacity(self.jumps.len() + 1);
        // A jump that has led back is not undone, and neither is one before it.
        let mut open = 0;
        for (at, jump) in self.jumps.iter().enumerate() {
            let last = Stamp { index: jump.to.index.saturating_sub(1), time: jump.from };
            stretches.push(Stretch { first, last, correction: 0 });
            if let Some(undone) = jump.undoes(&self.jumps[open..at]) {
                stretches[open + undone + 1..].iter_mut().for_each(|one| one.correction = jump.length());
                open = at + 1;
            }
            first = jump.to;
        }
        stretches.push(Stretch { first, last: Stamp { index: u64::MAX, time: u64::MAX }, correction: 0 });
        stretches
    }
}

/// Returns the places of a time among stretches that one clock has timed.
fn places(stretches: &[Stretch], time: u64) -> Vec<Moment> {
    let mut found = Vec::<(Moment, i128)>::new();
    // No stretch has a time at which all nodes paused.
    let mut before = None;
    for &Stretch { first, last, correction } in stretches {
        let date = shifted(time, -correction);
        let moment = Moment { time: date, floor: first.index, ceiling: last.index };
        if (first.time..=last.time).contains(&date) {
            // The ends of a corrected stretch may overlap its neighbours a little.
            found.pop_if(|(other, by)| other.ceiling + 1 == first.index && *by != correction);
            found.push((moment, correction));
        } else if date > last.time || before.is_none() {
            before = Some(moment);
        }
    }
    let pause = before.filter(|_| found.is_empty());
    found.into_iter().map(|(moment, _)| moment).chain(pause).collect()
}

fn time_in(stretches: &[Stretch], entry: Stamp) -> u64 {
    let at = stretches.partition_point(|stretch| stretch.last.index < entry.index);
    shifted(entry.time, stretches[at].correction)
}

fn shifted(time: u64, by: i128) -> u64 {
    u64::try_from((i128::from(time) + by).max(0)).unwrap_or(u64::MAX)
}
