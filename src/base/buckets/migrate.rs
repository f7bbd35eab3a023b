//! Time of a log up to its shard's switch, while each leader has dated entries by its own clock.
//!
//! A leader whose clock is a little behind does not move the time back. A larger difference does, and is remembered.
//! Otherwise one leader with a clock far ahead would give all later entries one time.
//!
//! The trashes have the past of that time. Each knows the ranges of the log for which it lacks no note.

use super::clock::{LogClock, Moment, Stamp};
use crate::base::ids::Nanos;

/// Largest difference of two leaders' clocks that the time absorbs.
const ABSORBED: u64 = Nanos::SECOND.0;
/// Lead over the present from which a reading is known to be wrong.
const LEAD_MAX: u64 = 15 * 60 * Nanos::SECOND.0;

/// Most time on each side of a setback that counts as doubtful.
const MARGIN_MAX: u64 = 86_400 * Nanos::SECOND.0;

/// Entry at which the time of a log has fallen.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Setback {
    /// Entry with the lower time.
    pub to: Stamp,
    /// Time before that entry.
    pub from: u64,
}

/// Times that name no single entry for certain.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Doubt {
    /// First such time.
    pub from: u64,
    /// First time after them.
    pub until: u64,
}

impl LogClock {
    /// Number of setbacks that a clock remembers.
    pub const SETBACKS_MAX: usize = 64;

    /// Notes the reading of the leader's clock in the next entry.
    pub fn advance(&mut self, reading: Stamp) {
        if reading.time.saturating_add(ABSORBED) >= self.now {
            self.now = self.now.max(reading.time);
            return;
        }
        self.setbacks.push(Setback { to: reading, from: self.now });
        self.now = reading.time;
        if self.setbacks.len() > Self::SETBACKS_MAX {
            let lowest = (0..self.setbacks.len()).min_by_key(|at| self.setbacks[*at].from);
            let lost = self.setbacks.remove(lowest.expect("the list is not empty"));
            self.doubted_until = self.doubted_until.max(lost.doubt().until);
        }
    }

    /// Returns the place of the log at a time. `present` is the time of the caller's clock.
    ///
    /// # Errors
    /// The time is near a setback, and neither clock is known to be wrong.
    pub fn moment(&self, time: u64, present: u64) -> Result<Moment, Doubt> {
        if time < self.doubted_until {
            return Err(Doubt { from: 0, until: self.doubted_until });
        }
        let mut floor = if time >= self.era.time { self.era.index } else { 0 };
        for setback in &self.setbacks {
            let doubt = setback.doubt();
            if setback.from > present.saturating_add(LEAD_MAX) {
                floor = if time >= setback.to.time { setback.to.index } else { floor };
            } else if (doubt.from..doubt.until).contains(&time) {
                return Err(doubt);
            }
        }
        Ok(Moment { time, floor, ceiling: u64::MAX })
    }
}

impl Setback {
    /// Returns the times that the log has passed twice, and as many on each side. The wrong clock was either ahead
    /// before the setback, or behind after it, and has misdated the entries of those times.
    fn doubt(self) -> Doubt {
        let margin = self.from.saturating_sub(self.to.time).min(MARGIN_MAX);
        Doubt { from: self.to.time.saturating_sub(margin), until: self.from.saturating_add(margin) }
    }
}

/// Entries after `from`, up to `to`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct NotedRange {
    /// Entry before the range. Its time may be that of the entry after it.
    pub from: Stamp,
    /// Index of the last entry.
    pub to: u64,
}

impl NotedRange {
    /// Returns the part after an entry. It is empty if the range ends with that entry.
    #[must_use]
    pub fn after(self, entry: Stamp) -> Option<Self> {
        let from = if entry.index > self.from.index { entry } else { self.from };
        (from.index <= self.to).then_some(Self { from, ..self })
    }
}

/// Returns the earliest entry after which the ranges together leave no gap up to an index. Returns `None` if no range
/// reaches that index.
#[must_use]
pub fn reach(ranges: impl IntoIterator<Item = NotedRange>, index: u64) -> Option<Stamp> {
    let mut ranges = Vec::from_iter(ranges.into_iter().filter(|range| range.from.index <= index));
    ranges.sort_unstable_by_key(|range| std::cmp::Reverse(range.to));
    let mut earliest: Option<Stamp> = None;
    for range in ranges {
        if range.to < earliest.map_or(index, |stamp| stamp.index) {
            break;
        }
        earliest = Some(earliest.map_or(range.from, |stamp| stamp.min(range.from)));
    }
    earliest
}
