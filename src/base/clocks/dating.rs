//! Dates that a leader gives to entries after the shard's switch. Pure.
//!
//! The log's time follows a jump ahead at once, because that is how a clock is set after a start or a sleep. It follows
//! a fall only after an hour, or if the fall undoes such a jump. Meanwhile it runs on by the steady clock.

use crate::base::broken::{self, Broken};
use crate::base::buckets::{Jump, LogClock, Stamp};
use crate::base::ids::{LogIndex, Nanos, UnixNanos};
use crate::base::limits::CLOCK_TOLERANCE;

/// Time for which a fall has to last.
const FALL_LASTS: Nanos = Nanos::from_secs(3600);
/// Difference up to which two measures of a fall count as one. Each lacks the time in which the last entry has arrived.
const MEASURES_DIFFER: Nanos = Nanos::SECOND;

/// Date of an entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Date {
    pub(crate) time: UnixNanos,
    /// Time that the entry would have had, if the time jumps with it.
    pub(crate) jumped_from: Option<UnixNanos>,
}

/// Time of a log between its entries, as one replica carries it.
#[derive(Debug)]
pub(crate) struct Dating {
    /// Time of the log that was noted last.
    noted: Option<u64>,
    /// Steady time at which the log got that time, or at which the replica was opened.
    noted_at: Nanos,
    fall: Option<Fall>,
    /// Length of the fall for readers. The same time has to give them the same entry again.
    told: Option<u64>,
}

/// Fall that the log's time does not follow yet.
#[derive(Clone, Copy, Debug)]
struct Fall {
    length: u64,
    /// Time of the log when the fall was noticed.
    from: u64,
    /// Steady time then.
    since: Nanos,
}

impl Dating {
    pub(crate) fn new(steady: Nanos) -> Self {
        Self { noted: None, noted_at: steady, fall: None, told: None }
    }

    /// Notes the time of the log after an entry or a snapshot.
    pub(crate) fn note(&mut self, clock: &LogClock, steady: Nanos) {
        if self.noted.replace(clock.now) != Some(clock.now) {
            self.noted_at = steady;
        }
    }

    /// Returns the date of the next entry. `present` is the time that the clocks give.
    pub(crate) fn date(&mut self, clock: &LogClock, present: UnixNanos, steady: Nanos) -> Date {
        let carried = self.carried(clock, steady);
        let earlier = self.fall.take();
        if present.0.abs_diff(carried.0) <= CLOCK_TOLERANCE.0 {
            return Date { time: present, jumped_from: None };
        }
        let jump = Date { time: present, jumped_from: Some(carried) };
        if present > carried || clock.would_return(carried.0, present.0) || broken::is(Broken::FallFollowed) {
            return jump;
        }
        let length = carried.0 - present.0;
        let same = earlier.filter(|fall| fall.length.abs_diff(length) <= CLOCK_TOLERANCE.0);
        let fall = *self.fall.insert(same.unwrap_or(Fall { length, from: carried.0, since: steady }));
        self.told = Some(fall.length);
        let lasted = steady.since(fall.since);
        if lasted >= FALL_LASTS {
            return jump;
        }
        // The carried time alone would lose the duration of each commit.
        Date { time: UnixNanos(fall.from.saturating_add(lasted.0)).max(carried), jumped_from: None }
    }

    /// Returns the time of the log for readers. A fall to `present` counts at once, after the last applied entry.
    pub(crate) fn for_readers(
        &mut self,
        clock: &LogClock,
        applied: LogIndex,
        present: UnixNanos,
        steady: Nanos,
    ) -> LogClock {
        let measured = self.carried(clock, steady).0.saturating_sub(present.0);
        let told = self.told.filter(|told| told.abs_diff(measured) <= MEASURES_DIFFER.0);
        let length = *self.told.insert(told.unwrap_or(measured));
        let mut clock = clock.clone();
        if length > CLOCK_TOLERANCE.0 {
            let from = present.0.saturating_add(length).max(clock.now);
            clock.jump(Jump { from, to: Stamp { index: applied.0 + 1, time: from - length } });
        }
        clock
    }

    /// Returns the length of a fall that the dates do not follow yet.
    pub(crate) fn fall(&self) -> Option<Nanos> {
        self.fall.map(|fall| Nanos(fall.length))
    }

    /// Returns the time that the log has now, unless it jumps.
    pub(crate) fn carried(&self, clock: &LogClock, steady: Nanos) -> UnixNanos {
        UnixNanos(clock.now.saturating_add(steady.since(self.noted_at).0))
    }
}
