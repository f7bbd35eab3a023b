//! Jumps of a log's time after the shard's switch, and the places in the log that a time names.
//!
//! The jumps divide the log into *stretches*, in each of which the time runs evenly. A jump that undoes the one before
//! shows that the stretch between them was misdated, and by how much. That stretch then counts at its true time.

use super::clock::{LogClock, Moment, Stamp};
use crate::base::broken::{self, Broken};
use crate::base::clocks::TOLERANCE;
use crate::base::ids::Nanos;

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

    /// Returns whether this jump leads back to the time before an earlier one. The node may have paused for each.
    fn undoes(self, earlier: Self) -> bool {
        let tolerance = i128::from(TOLERANCE.0);
        let paused_max = tolerance.max(self.length().abs() / 100);
        (-tolerance..=paused_max).contains(&(self.length() + earlier.length()))
    }

    /// Returns whether both entries tell of one jump.
    fn repeats(self, earlier: Self) -> bool {
        self.from.checked_sub(earlier.from).is_some_and(|later| later <= REPEATED_FOR)
            && self.length().abs_diff(earlier.length()) <= TOLERANCE.0.into()
    }
}

impl LogClock {
    /// Number of jumps that a clock remembers.
    pub const JUMPS_MAX: usize = 64;

    /// Takes the date of the next entry. The time falls only if the leader tells from which time it has jumped.
    pub fn follow(&mut self, date: Stamp, jumped_from: Option<u64>) {
        let told = jumped_from.map(|from| Jump { from, to: date });
        // A leader marks each entry until it has applied the first one.
        let new = told.filter(|told| self.jumps.last().is_none_or(|last| !told.repeats(*last)));
        let jump = new.map(|told| Jump { from: told.from.max(self.now), ..told });
        let Some(jump) = jump.filter(|jump| jump.length().unsigned_abs() > TOLERANCE.0.into()) else {
            self.now = self.now.max(date.time);
            return;
        };
        self.now = date.time;
        self.jumps.push(jump);
        if self.jumps.len() > Self::JUMPS_MAX {
            // A forgotten jump ahead only counts as time that has passed. Most are pauses.
            let older = self.jumps[..Self::JUMPS_MAX / 2].iter().enumerate();
            let ahead = older.filter(|(_, jump)| jump.length() > 0).min_by_key(|(_, jump)| jump.length());
            self.jumps.remove(ahead.map_or(0, |(at, _)| at));
        }
    }

    /// Returns the places of the log at a time, in the order of the log. There is one, unless the time has fallen for
    /// good and has passed this time again.
    #[must_use]
    pub fn moments(&self, time: u64) -> Vec<Moment> {
        let mut found = Vec::<Moment>::new();
        // No stretch has a time at which all nodes paused.
        let mut before = None;
        for stretch in self.stretches() {
            let date = shifted(time, -stretch.correction);
            let moment = Moment { time: date, floor: stretch.first.index, ceiling: stretch.last.index };
            if (stretch.first.time..=stretch.last.time).contains(&date) {
                // The ends of a corrected stretch may overlap its neighbours a little.
                found.pop_if(|last| last.ceiling + 1 == moment.floor && self.is_joint(moment.floor));
                found.push(moment);
            } else if date > stretch.last.time || before.is_none() {
                before = Some(moment);
            }
        }
        found.extend(before.filter(|_| found.is_empty()));
        found
    }

    /// Returns the time of an entry. It differs from the date if the clock was wrong then, and has come back since.
    #[must_use]
    pub fn true_time(&self, entry: Stamp) -> u64 {
        let stretch = self.stretches().find(|stretch| entry.index <= stretch.last.index);
        shifted(entry.time, stretch.map_or(0, |stretch| stretch.correction))
    }

    /// Returns the date of an entry, moved by each later jump. The log has run for the time from there to its present.
    #[must_use]
    pub fn without_jumps(&self, entry: Stamp) -> u64 {
        let later = self.jumps.iter().rev().take_while(|jump| jump.to.index > entry.index);
        shifted(entry.time, later.map(|jump| jump.length()).sum())
    }

    /// Returns whether a jump between two times would undo the last one.
    pub(crate) fn would_return(&self, from: u64, to: u64) -> bool {
        let jump = Jump { from, to: Stamp { index: u64::MAX, time: to } };
        let is_back = self.returns().last().unwrap_or_default();
        !is_back && self.jumps.last().is_some_and(|last| jump.undoes(*last))
    }

    /// Returns for each jump whether it undoes the one before. A jump that has led back is not undone.
    fn returns(&self) -> impl Iterator<Item = bool> {
        self.jumps.iter().scan(None, |open: &mut Option<Jump>, jump| {
            let is_back = open.is_some_and(|open| jump.undoes(open)) && !broken::is(Broken::ReturnUnnoticed);
            *open = (!is_back).then_some(*jump);
            Some(is_back)
        })
    }

    /// Returns whether the jump at an index is one of two that undo each other.
    fn is_joint(&self, index: u64) -> bool {
        let at = self.jumps.iter().take_while(|jump| jump.to.index < index).count();
        self.returns().skip(at).take(2).any(|is_back| is_back)
    }

    fn stretches(&self) -> impl Iterator<Item = Stretch> {
        let earliest = self.setbacks.iter().map(|setback| setback.to.time).fold(self.era.time, u64::min);
        let firsts =
            [Stamp { index: 0, time: earliest }].into_iter().chain(self.jumps.iter().map(|jump| jump.to));
        let ends = self.jumps.iter().zip(self.returns()).map(|(jump, is_back)| {
            let last = Stamp { index: jump.to.index.saturating_sub(1), time: jump.from };
            (last, if is_back { jump.length() } else { 0 })
        });
        let ends = ends.chain([(Stamp { index: u64::MAX, time: u64::MAX }, 0)]);
        firsts.zip(ends).map(|(first, (last, correction))| Stretch { first, last, correction })
    }
}

fn shifted(time: u64, by: i128) -> u64 {
    u64::try_from((i128::from(time) + by).max(0)).unwrap_or(u64::MAX)
}
