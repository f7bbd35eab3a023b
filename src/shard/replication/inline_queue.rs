//! Queue of the small files that land from the log. Each file that the disk refuses has a back-off of its own. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};

use crate::base::broken::{self, Broken};
use crate::base::ids::{Nanos, SegmentId};
use crate::base::limits::BACKOFF;
use crate::base::limits::FETCH_ATTEMPTS_MAX;

/// Segments whose content is in the log, and that have not landed yet.
#[derive(Debug, Default)]
pub(crate) struct InlineQueue {
    /// Segments without a failure.
    fresh: BTreeSet<SegmentId>,
    /// Number of failures of each other segment, and the time of its next attempt.
    failed: BTreeMap<SegmentId, (u32, Nanos)>,
    by_time: BTreeSet<(Nanos, SegmentId)>,
}

impl InlineQueue {
    /// Adds a segment. One that rests after a failure is due at once.
    pub(super) fn add(&mut self, id: SegmentId) {
        match self.failed.get(&id) {
            Some((failures, _)) => self.rest(id, *failures, Nanos(0)),
            None => drop(self.fresh.insert(id)),
        }
    }

    pub(super) fn remove(&mut self, id: SegmentId) {
        self.fresh.remove(&id);
        if let Some((_, at)) = self.failed.remove(&id) {
            self.by_time.remove(&(at, id));
        }
    }

    /// Forgets the failed segments that are not wanted any more.
    pub(super) fn retain(&mut self, is_wanted: impl Fn(SegmentId) -> bool) {
        self.failed.retain(|id, _| is_wanted(*id));
        self.by_time.retain(|(_, id)| self.failed.contains_key(id));
    }

    /// Counts a failure of a segment, which rests longer after each.
    pub(super) fn fail(&mut self, id: SegmentId, now: Nanos) {
        let failures = self.failed.get(&id).map_or(0, |(failures, _)| *failures);
        self.rest(id, failures.saturating_add(1), now.plus(BACKOFF.nth_delay(failures)));
    }

    /// Returns at most `most` segments that are due. Segments without a failure come first, and leave a quarter of the
    /// places to the others.
    pub(super) fn due(&self, now: Nanos, most: usize) -> Vec<SegmentId> {
        let rested = self.by_time.iter().take_while(|(at, _)| *at <= now).map(|(_, id)| *id);
        let rested: Vec<SegmentId> =
            rested.take(most.saturating_sub(self.fresh.len()).max(most / 4)).collect();
        let is_open = self.failed.is_empty() || !broken::is(Broken::SmallFilesQueued);
        self.fresh.iter().copied().filter(|_| is_open).take(most - rested.len()).chain(rested).collect()
    }

    /// Returns the segments without a failure, from the one after `last` on.
    pub(super) fn fresh_after(&self, last: Option<SegmentId>) -> impl Iterator<Item = SegmentId> {
        self.fresh.range((last.map_or(Unbounded, Excluded), Unbounded)).copied()
    }

    /// Returns whether a failed segment is due, or more than `taken` others wait up to `last`.
    pub(super) fn has_others_to(&self, last: SegmentId, taken: usize, now: Nanos) -> bool {
        self.next_attempt().is_some_and(|at| at <= now) || self.fresh.range(..=last).nth(taken).is_some()
    }

    /// Returns the number of segments without a failure.
    pub(super) fn waiting(&self) -> usize {
        self.fresh.len()
    }

    /// Returns whether a segment waits to land.
    pub(super) fn contains(&self, id: &SegmentId) -> bool {
        self.fresh.contains(id) || self.failed.contains_key(id)
    }

    /// Returns the time at which the first failed segment is due.
    pub(super) fn next_attempt(&self) -> Option<Nanos> {
        self.by_time.first().map(|(at, _)| *at)
    }

    /// Returns whether the disk has refused a segment several times.
    pub(super) fn is_refused(&self, id: SegmentId) -> bool {
        self.failed.get(&id).is_some_and(|(failures, _)| *failures >= FETCH_ATTEMPTS_MAX)
    }

    /// Returns the segments that the disk has refused several times.
    pub(super) fn refused(&self) -> impl Iterator<Item = SegmentId> {
        self.failed.keys().copied().filter(|id| self.is_refused(*id))
    }

    fn rest(&mut self, id: SegmentId, failures: u32, until: Nanos) {
        self.remove(id);
        self.failed.insert(id, (failures, until));
        self.by_time.insert((until, id));
        debug_assert_eq!(self.by_time.len(), self.failed.len(), "a failed segment has one next attempt");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::limits::BACKOFF_MAX;

    #[test]
    fn no_number_of_refused_files_delays_another_file_and_each_is_tried_again() {
        let id = |ordinal| SegmentId { ordinal, ..SegmentId::default() };
        for seed in 1..=20_u32 {
            let mut queue = InlineQueue::default();
            let blocked = seed * 17;
            let mut now = Nanos(0);
            for ordinal in 0..blocked {
                queue.add(id(ordinal));
                queue.fail(id(ordinal), now);
            }
            for round in 0..100 {
                now = now.plus(Nanos::from_millis(u64::from(seed * round % 900)));
                queue.add(id(blocked + round));
                let due = queue.due(now, 64);
                assert!(due.len() <= 64 && due[0] == id(blocked + round), "seed {seed}");
                queue.remove(due[0]);
                due[1..].iter().for_each(|id| queue.fail(*id, now));
            }
            now = now.plus(BACKOFF_MAX);
            let mut landed = 0;
            while let Some(first) = queue.due(now, 64).pop() {
                queue.remove(first);
                landed += 1;
            }
            assert_eq!((landed, queue.next_attempt()), (blocked, None), "seed {seed}");
        }
    }
}
