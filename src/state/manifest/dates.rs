//! Time of the log in the state, which exists from level 17 of the cluster on. Each new entry of the manifest gets it.
//!
//! The archived types never change. A change needs a new format version, with new types beside these.

use rkyv::{Archive, Deserialize, Serialize};

use super::changes::Effect;
use super::state::State;
use crate::base::buckets::{LogClock, Setback, Stamp};
use crate::base::ids::{LogIndex, UnixNanos};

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
        if let Some(UnixNanos(time)) = reading {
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
