//! Time of new objects before the shard's switch, while their proposers date them. Readers take an earlier time for an
//! older version, so a slow clock must not show in it.

use std::cell::Cell;

use crate::base::ids::{Nanos, UnixNanos};

/// Largest lead of another node's clock that is followed, and the time for which it is. A clock that is further ahead
/// is broken, and S3 would refuse its node's clients.
const LEAD_MAX: Nanos = Nanos::from_secs(15 * 60);

/// Wall clock that keeps up with the fastest one among the writers of a shard.
///
/// The clock follows the readings in applied entries, and never the times of objects. So no lead feeds itself.
#[derive(Default)]
pub(super) struct WritersClock {
    /// Reading of the fastest clock, and the monotonic time of its arrival.
    fastest: Cell<Option<(UnixNanos, Nanos)>>,
}

impl WritersClock {
    /// Notes the reading of a writer's clock. `wall` and `now` are those of this node's clocks.
    pub(super) fn note(&self, reading: UnixNanos, wall: UnixNanos, now: Nanos) {
        if reading.0 > self.read(wall, now).0 && reading.0 - wall.0 <= LEAD_MAX.0 {
            self.fastest.set(Some((reading, now)));
        }
    }

    /// Returns the present time.
    pub(super) fn read(&self, wall: UnixNanos, now: Nanos) -> UnixNanos {
        let recent = self.fastest.get().filter(|(_, arrival)| now.since(*arrival) <= LEAD_MAX);
        let fastest = recent.map_or(0, |(reading, arrival)| reading.0 + now.since(arrival).0);
        UnixNanos(wall.0.max(fastest))
    }
}

/// Returns the time of a version that replaces one of this time.
pub(super) fn following(replaced: UnixNanos, now: UnixNanos) -> UnixNanos {
    if replaced.0 <= now.0.saturating_add(LEAD_MAX.0) {
        return now.max(replaced);
    }
    // After a broken clock, all versions would have one time until that comes. Readers compare whole seconds.
    UnixNanos(replaced.0.saturating_add(Nanos::SECOND.0))
}
