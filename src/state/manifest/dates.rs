//! Time of the log in the state, which exists from level 17 of the cluster on. Each new entry of the manifest gets it.
//!
//! The archived types never change. A change needs a new format version, with new types beside these.

use rkyv::{Archive, Deserialize, Serialize};

use super::changes::Effect;
use super::entry::Entry;
use super::state::State;
use crate::base::broken::{self, Broken};
use crate::base::buckets::{Jump, LogClock, Setback, Stamp};
use crate::base::ids::{LogIndex, Nanos, UnixNanos};

/// Largest lead of an object's time over the log's that its next version keeps. A larger one is from a broken clock.
const LEAD_MAX: Nanos = Nanos::from_secs(15 * 60);

/// Time of the log in the head of a snapshot.
#[derive(Debug, Archive, Serialize, Deserialize)]
pub(super) struct ClockRecord {
    era_index: u64,
    era_time: u64,
    now: u64,
    doubted_until: u64,
    /// Index of each setback, the time before it, and the time after it.
    setbacks: Vec<[u64; 3]>,
}

/// Jumps of that time: the index of each, the time before it, and the time after it.
#[derive(Debug, Default, Archive, Serialize, Deserialize)]
pub(super) struct JumpsRecord(Vec<[u64; 3]>);

impl State {
    /// Applies the command of an entry by a function. `reading` is the leader's time in the entry. With
    /// `switches`, the leader has known that the cluster is at level 20.
    pub fn dated(
        &mut self,
        index: LogIndex,
        reading: Option<UnixNanos>,
        switches: bool,
        apply: impl FnOnce(&mut Self) -> Effect,
    ) -> Effect {
        if self.switched().is_some() {
            // A leader that does not know the level yet has only its own clock. Its entry takes the log's time.
            if let Some((clock, date)) = self.clock.as_mut().zip(reading.filter(|_| switches)) {
                clock.follow(date.0);
            }
        } else if let Some(UnixNanos(time)) = reading {
            let reading = Stamp { index: index.0, time };
            self.clock.get_or_insert_with(|| LogClock::new(reading)).advance(reading);
            if switches {
                self.switch(index);
            }
        }
        let effect = apply(self);
        // A leader that has just started may not date its entries yet. Its change would count as older than it is.
        if reading.is_none() && self.clock.is_some() && effect.changes.changed() > 0 {
            self.end_era();
        }
        effect
    }

    /// Takes the jump of which the entry at this index tells, before that entry is applied.
    pub fn jump(&mut self, index: LogIndex, from: UnixNanos, to: UnixNanos) {
        let has_switched = self.switched().is_some();
        if let Some(clock) = self.clock.as_mut().filter(|_| has_switched) {
            clock.jump(Jump { from: from.0, to: Stamp { index: index.0, time: to.0 } });
        }
    }

    /// Forgets the time of the log. The next dated entry begins another era. After the switch, no era ends.
    pub fn end_era(&mut self) {
        if self.switched().is_none() {
            self.clock = None;
        }
    }

    /// Returns the time of the log. `None` before the first dated entry of an era.
    #[must_use]
    pub fn clock(&self) -> Option<&LogClock> {
        self.clock.as_ref()
    }

    /// Returns the time at which a version was written. A restored one counts from its restore.
    #[must_use]
    pub fn written_at(&self, entry: &Entry) -> UnixNanos {
        if self.switched().is_some_and(|switch| switch.index <= entry.id.index.0) {
            return entry.dated_at;
        }
        // Before the switch, each of these came from a single clock, which may have been behind.
        entry.sealed_at.max(entry.proposed_at).max(entry.dated_at)
    }

    /// Returns the time of an object that its proposer has dated, and that may replace a version of another time.
    pub(super) fn time_of_put(&self, proposed: UnixNanos, replaced: Option<UnixNanos>) -> UnixNanos {
        let replaced = replaced.unwrap_or_default();
        match self.clock.as_ref().filter(|_| self.switched().is_some()) {
            _ if broken::is(Broken::ObjectTimeFalls) => proposed,
            Some(clock) if replaced.0 > clock.now.saturating_add(LEAD_MAX.0) => UnixNanos(clock.now.max(1)),
            // Readers take an earlier time for an older version. No segment has the time 0.
            Some(clock) => replaced.max(UnixNanos(clock.now.max(1))),
            // The proposer may have dated the object before it knew of the other version.
            None => replaced.max(proposed),
        }
    }
}

impl ClockRecord {
    pub(super) fn new(clock: &LogClock) -> Self {
        Self {
            era_index: clock.era.index,
            era_time: clock.era.time,
            now: clock.now,
            doubted_until: clock.doubted_until,
            setbacks: clock.setbacks.iter().map(|one| [one.to.index, one.from, one.to.time]).collect(),
        }
    }
}

impl JumpsRecord {
    pub(super) fn new(clock: &LogClock) -> Self {
        Self(clock.jumps.iter().map(|one| [one.to.index, one.from, one.to.time]).collect())
    }
}

impl ArchivedJumpsRecord {
    /// Returns the jumps, unless there are too many, or they are out of order or beyond the snapshot.
    pub(super) fn restore(&self, snapshot: LogIndex) -> Option<Vec<Jump>> {
        let jumps = Vec::from_iter(self.0.iter().map(|numbers| {
            let [index, from, time] = numbers.map(|number| number.to_native());
            Jump { from, to: Stamp { index, time } }
        }));
        let is_sorted = jumps.iter().map(|one| one.to.index).chain([snapshot.0]).is_sorted();
        (jumps.len() <= LogClock::JUMPS_MAX && is_sorted).then_some(jumps)
    }
}

impl ArchivedClockRecord {
    /// Returns the clock, unless it has too many setbacks, or entries that are out of order or beyond the snapshot.
    pub(super) fn restore(&self, snapshot: LogIndex) -> Option<LogClock> {
        let era = Stamp { index: self.era_index.to_native(), time: self.era_time.to_native() };
        let setbacks = Vec::from_iter(self.setbacks.iter().map(|numbers| {
            let [index, from, time] = numbers.map(|number| number.to_native());
            Setback { to: Stamp { index, time }, from }
        }));
        let indexes = [era.index].into_iter().chain(setbacks.iter().map(|one| one.to.index));
        let is_valid = setbacks.len() <= LogClock::SETBACKS_MAX && indexes.chain([snapshot.0]).is_sorted();
        is_valid.then(|| LogClock {
            era,
            now: self.now.to_native(),
            setbacks,
            doubted_until: self.doubted_until.to_native(),
            jumps: Vec::new(),
        })
    }
}
