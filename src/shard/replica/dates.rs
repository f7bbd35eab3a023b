//! Agreed time as a replica sees it, and the dates of the entries that it logs while it leads.

use std::cell::{Cell, RefCell};

use super::context::Replica;
use crate::base::broken::{self, Broken};
use crate::base::buckets::{LogClock, Stamp};
use crate::base::clocks::{Clocks, Date, Dating};
use crate::base::ids::{Nanos, UnixNanos};
use crate::base::limits::CLOCK_TOLERANCE;
use crate::state::manifest::{Entry, State};
use crate::uring::{Core, sleep};

/// Longest wait of a leader for the voters' readings. It begins again only after they have come.
const READINGS_WAIT: Nanos = Nanos::from_secs(1);
/// Interval between two looks at the readings, which another core may write.
const LOOK_INTERVAL: Nanos = Nanos::from_millis(2);

/// Clocks by which a replica dates entries.
pub(crate) struct Dates {
    clocks: Clocks,
    dating: RefCell<Dating>,
    /// End of the present wait for readings.
    waits_until: Cell<Option<Nanos>>,
}

impl Dates {
    pub(crate) fn new(clocks: Clocks) -> Self {
        let dating = RefCell::new(Dating::new(Core::current().clocks().steady));
        Self { clocks, dating, waits_until: Cell::new(None) }
    }

    /// Notes the time of the log after an entry or a snapshot.
    pub(crate) fn note(&self, state: &State) {
        if let Some(clock) = state.clock() {
            self.dating.borrow_mut().note(clock, Core::current().clocks().steady);
        }
    }

    /// Waits a moment if the voters have not told their time yet, as just after a start or the founding.
    pub(super) async fn await_readings(&self) {
        while !self.clocks.is_decided(Core::current().clocks()) {
            let now = Core::current().now();
            let until = self.waits_until.get().unwrap_or(now.plus(READINGS_WAIT));
            self.waits_until.set(Some(until));
            if now >= until || broken::is(Broken::ReadingsNotAwaited) {
                return;
            }
            // The wait is boxed, to keep the future of a proposal small.
            Box::pin(sleep(LOOK_INTERVAL)).await;
        }
        self.waits_until.set(None);
    }

    /// Returns the date of the next entry. Without an agreed time, it is the lowest reading that is not in the log's
    /// past.
    pub(super) fn next(&self, state: &State) -> Date {
        let now = Core::current().clocks();
        let mut dating = self.dating.borrow_mut();
        // Before the switch, one wrong leader may have given the log any time.
        let clock = state.clock().filter(|_| state.switched().is_some());
        let present = self.clocks.agreed(now).map(|agreed| agreed.time).unwrap_or_else(|| {
            let carried = clock.map(|clock| dating.carried(clock, now.steady));
            let floor = carried.map(|time| UnixNanos(time.0.saturating_sub(CLOCK_TOLERANCE.0)));
            self.clocks.lowest_from(floor, now).or(carried).unwrap_or(now.wall)
        });
        let Some(clock) = clock else { return Date { time: present, jumped_from: None } };
        let earlier = dating.fall();
        let date = dating.date(clock, present, now.steady);
        if let Some(fall) = dating.fall().filter(|_| earlier.is_none()) {
            let seconds = fall.0 / Nanos::SECOND.0;
            tracing::warn!(seconds, "the clocks have fallen; the dates of changes follow them in an hour");
        }
        date
    }
}

impl Replica {
    /// Returns the time on which the voters of the cluster agree, if there is one.
    pub(crate) fn agreed_time(&self) -> Option<UnixNanos> {
        Some(self.dates.clocks.agreed(Core::current().clocks())?.time)
    }

    /// Returns the time of the log by which a restore finds a state. It has a fall that the log does not follow yet.
    pub(crate) fn clock_for_readers(&self, state: &State) -> Option<LogClock> {
        let clock = state.clock()?;
        let now = Core::current().clocks();
        let Some(agreed) = self.dates.clocks.agreed(now).filter(|_| state.switched().is_some()) else {
            return Some(clock.clone());
        };
        Some(self.dates.dating.borrow_mut().for_readers(clock, state.applied(), agreed.time, now.steady))
    }

    /// Returns a function that gives the time from which an entry ages until `present`.
    ///
    /// Nothing confirms a jump of a sole voter's clock, so only the time for which the shard has run counts there.
    pub(crate) fn ages_from<'a>(
        &self,
        state: &'a State,
        present: UnixNanos,
    ) -> impl Fn(&Entry) -> UnixNanos + use<'a> {
        let now = Core::current().clocks();
        let is_confirmed = self.dates.clocks.agreed(now).is_some_and(|agreed| !agreed.is_of_one_clock)
            || !self.has_new_formats()
            || broken::is(Broken::JumpsAge);
        let unconfirmed = state.clock().filter(|_| !is_confirmed).map(|clock| {
            // No entry may tell of the latest jump yet.
            (clock, present.0.saturating_sub(self.dates.dating.borrow().carried(clock, now.steady).0))
        });
        let true_time = state.clock().map(LogClock::true_times);
        move |entry: &Entry| {
            let written = Stamp { index: entry.id.index.0, time: state.written_at(entry).0 };
            UnixNanos(match (unconfirmed, &true_time) {
                (Some((clock, unlogged)), _) => clock.without_jumps(written).saturating_add(unlogged),
                (None, Some(true_time)) => true_time(written),
                (None, None) => written.time,
            })
        }
    }
}
