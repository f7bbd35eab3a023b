//! Time of a shard's log. From level 17 on, the leader writes a date into each entry.

use super::jumps::Jump;
use super::migrate::Setback;

/// Entry of a log, with the log's time there.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Stamp {
    /// Index of the entry.
    pub index: u64,
    /// Time of the log after the entry.
    pub time: u64,
}

/// Time for which a removed version was in the manifest. Its id has the index of its creation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Life {
    /// Time of the first entry of the era in which the version was removed.
    pub era: u64,
    /// Time of the version's entry. It is 0 below level 17.
    pub began: u64,
    /// Entry that has removed the version.
    pub ended: Stamp,
}

/// Time of a log in one *era*. An era begins with its first dated entry. Only before the switch does one end.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct LogClock {
    /// First entry of the era. Its time tells the era from those of other logs with the same indexes.
    pub era: Stamp,
    /// Time after the last entry.
    pub now: u64,
    /// Latest setbacks up to the shard's switch, in the order of the log.
    pub setbacks: Vec<Setback>,
    /// Highest time before a setback that the list has lost.
    pub doubted_until: u64,
    /// Latest jumps since the shard's switch, in the order of the log.
    #[cfg_attr(feature = "serde", serde(default))]
    pub jumps: Vec<Jump>,
}

/// Place between two entries of a log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Moment {
    pub(super) time: u64,
    /// Entries below this index precede the moment, whatever their times.
    pub(super) floor: u64,
    /// Last index that may precede the moment.
    pub(super) ceiling: u64,
}

impl LogClock {
    /// Begins an era with this entry.
    #[must_use]
    pub fn new(era: Stamp) -> Self {
        Self { era, now: era.time, setbacks: Vec::new(), doubted_until: 0, jumps: Vec::new() }
    }
}

impl Moment {
    /// Returns the place that the times of the entries alone give. It may divide the log at several places.
    #[must_use]
    pub fn by_time(time: u64) -> Self {
        Self { time, floor: 0, ceiling: u64::MAX }
    }

    /// Returns this moment, or the one after an index if that is earlier.
    #[must_use]
    pub fn at_most(self, index: u64) -> Self {
        Self { ceiling: self.ceiling.min(index), ..self }
    }

    /// Returns whether an entry precedes the moment.
    #[must_use]
    pub fn follows(self, entry: Stamp) -> bool {
        entry.index <= self.ceiling && (entry.index < self.floor || entry.time <= self.time)
    }
}
