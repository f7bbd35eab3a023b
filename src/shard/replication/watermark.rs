//! Watermarks of a shard on one node: proposed >= committed >= applied >= installed. [`Watermarks`] declares them once,
//! and `check` asserts their order.
//!
//! The installed watermark is the highest index up to which every segment is installed here, superseded or deleted. It
//! counts landings, not health. A segment that rots later is listed as damaged, which readiness reads too, and
//! moves no watermark. The kept versions of buckets are tracked apart: no watermark and no total counts them.

use std::collections::{BTreeMap, BTreeSet};
use std::iter;
use std::ops::Bound;

use crate::base::ids::{LogIndex, Nanos, SegmentId};
use crate::base::limits::ANNOUNCE_EXCEPTIONS_MAX;
use crate::net::transfer::Announced;

/// Watermarks at one moment.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Watermarks {
    /// Highest index in the leader's log; on other nodes the same as `committed`.
    pub proposed: LogIndex,
    /// Highest index known to be committed.
    pub committed: LogIndex,
    /// Highest index in this node's manifest.
    pub applied: LogIndex,
    /// Highest index up to which every segment is installed here.
    pub installed: LogIndex,
}

impl Watermarks {
    /// Asserts the order of the watermarks.
    ///
    /// # Panics
    /// Panics if they are out of order, which is a bug.
    pub fn check(&self) {
        assert!(self.proposed >= self.committed, "proposed {} < committed {}", self.proposed, self.committed);
        assert!(self.committed >= self.applied, "committed {} < applied {}", self.committed, self.applied);
        assert!(self.applied >= self.installed, "applied {} < installed {}", self.applied, self.installed);
    }
}

/// Segment that is missing here.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MissingSegment {
    /// Size of the segment.
    pub bytes: u64,
    /// Time since which the segment is known to be missing.
    pub since: Nanos,
    /// Whether a walk through the manifest has found the segment missing, and not an applied entry.
    pub by_walk: bool,
}

/// Totals of the missing segments.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ReplicationLag {
    /// Number of missing segments.
    pub segments: u64,
    /// Number of missing segments that a walk through the manifest has found.
    pub by_walk: u64,
    /// Bytes of all missing segments.
    pub bytes: u64,
    /// Time since which the oldest missing segment is missing.
    pub since: Option<Nanos>,
}

/// Tracks which applied entries have their segments installed here.
#[derive(Debug, Default)]
pub struct Installed {
    applied: LogIndex,
    missing: BTreeMap<SegmentId, MissingSegment>,
    /// Number of missing segments by the time since which they are missing. Segments that one page of a walk finds
    /// share an entry.
    since: BTreeMap<Nanos, u64>,
    lag: ReplicationLag,
    damaged: BTreeSet<SegmentId>,
    /// Kept versions that are missing, and those that are damaged.
    missing_versions: BTreeMap<SegmentId, MissingSegment>,
    damaged_versions: BTreeSet<SegmentId>,
    reached: LogIndex,
    /// Whether the missing segments were derived since the start, and since the last snapshot.
    known: bool,
}

impl Installed {
    /// Notes that the manifest has been applied up to `index`.
    pub fn applied(&mut self, index: LogIndex) {
        assert!(index >= self.applied, "applied goes from {} back to {index}", self.applied);
        self.applied = index;
        self.raise();
    }

    /// Notes that a segment of the manifest is missing here. Must be called before `applied` reaches its index. A
    /// segment that is known to be missing keeps its record.
    pub fn lacks(&mut self, id: SegmentId, lack: MissingSegment) {
        if id.is_kept() {
            self.missing_versions.entry(id).or_insert(lack);
            return;
        }
        if self.missing.contains_key(&id) {
            return;
        }
        self.missing.insert(id, lack);
        *self.since.entry(lack.since).or_default() += 1;
        self.lag.segments += 1;
        self.lag.by_walk += u64::from(lack.by_walk);
        self.lag.bytes = self.lag.bytes.saturating_add(lack.bytes);
        debug_assert_eq!(self.lag.segments, self.missing.len() as u64);
    }

    /// Notes that a segment is no longer missing.
    fn has(&mut self, id: SegmentId) {
        self.missing_versions.remove(&id);
        let Some(lack) = self.missing.remove(&id) else { return };
        self.lag.segments -= 1;
        self.lag.by_walk -= u64::from(lack.by_walk);
        self.lag.bytes = self.lag.bytes.saturating_sub(lack.bytes);
        let count = self.since.get_mut(&lack.since).expect("it was counted when it went missing");
        *count -= 1;
        if *count == 0 {
            self.since.remove(&lack.since);
        }
        debug_assert_eq!(self.since.is_empty(), self.missing.is_empty());
        debug_assert!(self.lag.by_walk <= self.lag.segments);
    }

    /// Notes that a snapshot has replaced the manifest. Until the missing segments are derived from it, the watermark
    /// does not rise, and the node claims to hold nothing.
    pub fn unknown(&mut self) {
        self.known = false;
    }

    /// Replaces the missing segments in one range of the manifest, which begins after `after` and ends at `to`.
    /// `missing` has the ids and sizes of all missing segments in the range. Returns the number of those that were not
    /// known to be missing.
    pub fn derived(
        &mut self,
        after: Option<SegmentId>,
        to: Option<SegmentId>,
        missing: impl IntoIterator<Item = (SegmentId, u64)>,
        now: Nanos,
    ) -> u64 {
        let range =
            (after.map_or(Bound::Unbounded, Bound::Excluded), to.map_or(Bound::Unbounded, Bound::Included));
        let before = self.missing.range(range).chain(self.missing_versions.range(range));
        let mut before: BTreeSet<SegmentId> = before.map(|(id, _)| *id).collect();
        let mut found = 0;
        for (id, bytes) in missing {
            found += u64::from(!before.remove(&id));
            self.lacks(id, MissingSegment { bytes, since: now, by_walk: true });
        }
        before.into_iter().for_each(|id| self.has(id));
        found
    }

    /// Notes that the missing segments of the whole manifest are derived. The caller calls `applied` next.
    pub fn all_derived(&mut self) {
        self.known = true;
    }

    /// Notes that a missing segment is installed here, superseded or deleted.
    pub fn settled(&mut self, id: SegmentId) {
        self.has(id);
        self.damaged.remove(&id);
        self.damaged_versions.remove(&id);
        self.raise();
    }

    /// Notes that an installed segment is damaged. Moves no watermark.
    pub fn damage(&mut self, id: SegmentId) {
        let damaged = if id.is_kept() { &mut self.damaged_versions } else { &mut self.damaged };
        damaged.insert(id);
    }

    fn raise(&mut self) {
        if !self.known {
            return;
        }
        let reached = match self.missing.keys().next() {
            Some(first) => LogIndex(first.index.0.saturating_sub(1)).min(self.applied),
            None => self.applied,
        };
        // The watermark never falls while the process runs. A restart may find segments missing below the watermark
        // that the earlier process had reached.
        self.reached = self.reached.max(reached);
    }

    /// Returns the highest index below which no listed segment is missing, or `None` until the missing segments are
    /// derived.
    #[must_use]
    pub fn complete_to(&self) -> Option<LogIndex> {
        let first = self.missing.keys().next().map(|first| LogIndex(first.index.0.saturating_sub(1)));
        self.known.then(|| first.unwrap_or(self.applied).min(self.applied))
    }

    /// Returns the highest applied index.
    #[must_use]
    pub fn applied_to(&self) -> LogIndex {
        self.applied
    }

    /// Returns the installed watermark.
    #[must_use]
    pub fn installed(&self) -> LogIndex {
        self.reached
    }

    /// Returns the ids and sizes of the missing segments, in the order of the ids.
    pub fn missing(&self) -> impl Iterator<Item = (SegmentId, u64)> {
        self.missing.iter().map(|(id, lack)| (*id, lack.bytes))
    }

    /// Returns the totals of the missing segments.
    #[must_use]
    pub fn lag(&self) -> ReplicationLag {
        ReplicationLag { since: self.since.keys().next().copied(), ..self.lag }
    }

    /// Returns whether a walk has found the segment missing, and it still is.
    #[must_use]
    pub fn lacks_by_walk(&self, id: SegmentId) -> bool {
        self.lack_of(id).is_some_and(|lack| lack.by_walk)
    }

    /// Returns whether the segment is missing since this node has applied its entry.
    pub(super) fn lacks_by_entry(&self, id: SegmentId) -> bool {
        self.lack_of(id).is_some_and(|lack| !lack.by_walk)
    }

    /// Returns whether the segment is known to be missing.
    #[must_use]
    pub fn lacks_now(&self, id: SegmentId) -> bool {
        self.lack_of(id).is_some()
    }

    /// Returns whether a segment or a kept version is missing or damaged.
    pub(super) fn lacks_sound(&self, id: SegmentId) -> bool {
        self.lacks_now(id) || self.damaged.contains(&id) || self.damaged_versions.contains(&id)
    }

    /// Returns the first kept version that is missing or damaged.
    pub(super) fn first_lacked_version(&self) -> Option<SegmentId> {
        self.missing_versions.keys().next().into_iter().chain(self.damaged_versions.first()).min().copied()
    }

    /// Returns the number of those versions.
    pub(super) fn lacked_versions(&self) -> u64 {
        let damaged = self.damaged_versions.iter().filter(|id| !self.missing_versions.contains_key(id));
        (self.missing_versions.len() + damaged.count()) as u64
    }

    /// Number of missing segments that were committed up to `index`.
    #[must_use]
    pub fn missing_to(&self, index: LogIndex) -> u64 {
        // The segments after `index` are few: usually most of the missing ones are before it, or none.
        let behind = (Bound::Excluded(SegmentId { index, ordinal: u32::MAX }), Bound::Unbounded);
        if self.lacks_to(index) { self.lag.segments - self.missing.range(behind).count() as u64 } else { 0 }
    }

    /// Returns whether any segment is missing that was committed up to `index`.
    #[must_use]
    pub fn lacks_to(&self, index: LogIndex) -> bool {
        self.missing.first_key_value().is_some_and(|(first, _)| first.index <= index)
    }

    /// Returns the segments that were found damaged and are not repaired yet.
    #[must_use]
    pub fn damaged(&self) -> &BTreeSet<SegmentId> {
        &self.damaged
    }

    /// Returns whether the segment is installed here and sound, provided that a segment with this id exists.
    #[must_use]
    pub fn holds(&self, id: SegmentId) -> bool {
        let is_applied = self.known && id.index <= self.applied;
        is_applied && !self.lacks_sound(id)
    }

    /// Returns what other nodes are told: an index, and the few indexes up to it whose segments this node cannot serve.
    #[must_use]
    pub fn held(&self) -> (LogIndex, Vec<u64>) {
        self.held_around(None)
    }

    /// Returns the same as `held`. All exceptions up to `stuck` become one range, so that later segments are announced
    /// too.
    #[must_use]
    pub fn held_around(&self, stuck: Option<LogIndex>) -> (LogIndex, Vec<u64>) {
        if !self.known {
            return (LogIndex(0), Vec::new());
        }
        // The exceptions are limited, because very many segments may be missing and announcements are frequent.
        let first = self.exception_behind(None);
        let range = first.zip(stuck).filter(|(first, last)| first < last);
        let first = range.map_or(first, |(_, last)| self.exception_behind(Some(last)));
        let single = iter::successors(first, |last| self.exception_behind(Some(*last))).map(|index| index.0);
        let range = range.into_iter().flat_map(|(first, last)| [first.0, last.0 | Announced::RANGE_END]);
        let mut exceptions: Vec<u64> = range.chain(single).take(ANNOUNCE_EXCEPTIONS_MAX + 1).collect();
        match exceptions.get(ANNOUNCE_EXCEPTIONS_MAX) {
            Some(first_left_out) => {
                let held_to = LogIndex(first_left_out - 1);
                exceptions.truncate(ANNOUNCE_EXCEPTIONS_MAX);
                (held_to, exceptions)
            }
            None => (self.applied, exceptions),
        }
    }

    fn lack_of(&self, id: SegmentId) -> Option<&MissingSegment> {
        if id.is_kept() { self.missing_versions.get(&id) } else { self.missing.get(&id) }
    }

    /// Returns the next index after `last` with a segment that is missing or damaged.
    fn exception_behind(&self, last: Option<LogIndex>) -> Option<LogIndex> {
        let last = last.map(|index| SegmentId { index, ordinal: u32::MAX });
        let behind = (last.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let missing = self.missing.range(behind).next().map(|(id, _)| id);
        let damaged = self.damaged.range(behind).next();
        missing.into_iter().chain(damaged).min().map(|id| id.index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LACK: MissingSegment = MissingSegment { bytes: 10, since: Nanos(7), by_walk: false };

    fn id(index: u64, ordinal: u32) -> SegmentId {
        SegmentId { index: LogIndex(index), ordinal }
    }

    /// Derives all missing segments in one page.
    fn all(installed: &mut Installed, missing: &[(SegmentId, u64)], now: Nanos) -> u64 {
        let found = installed.derived(None, None, missing.iter().copied(), now);
        installed.all_derived();
        found
    }

    #[test]
    fn a_page_updates_the_missing_segments_of_its_own_range_only() {
        let mut installed = Installed::default();
        all(&mut installed, &[(id(2, 0), 1), (id(4, 0), 1), (id(6, 0), 1)], Nanos(0));
        installed.unknown();
        let found = installed.derived(Some(id(2, 0)), Some(id(4, 0)), [(id(3, 0), 1)], Nanos(1));
        assert_eq!(found, 1);
        let missing = |installed: &Installed| [2, 3, 4, 6].map(|at| installed.lacks_now(id(at, 0)));
        assert_eq!(missing(&installed), [true, true, false, true]);
        assert_eq!(installed.derived(None, Some(id(2, 0)), [], Nanos(1)), 0);
        assert_eq!(installed.derived(Some(id(4, 0)), None, [(id(6, 0), 1)], Nanos(1)), 0);
        assert_eq!(missing(&installed), [false, true, false, true]);
        installed.applied(LogIndex(7));
        assert_eq!(installed.installed(), LogIndex(0), "other pages may lack something");
        installed.all_derived();
        installed.applied(LogIndex(7));
        assert_eq!(installed.installed(), LogIndex(2));
    }

    #[test]
    fn installed_waits_for_the_first_missing_segment_and_for_all_of_its_entry() {
        let mut installed = Installed { known: true, ..Installed::default() };
        installed.lacks(id(3, 0), LACK);
        installed.lacks(id(3, 1), LACK);
        installed.lacks(id(5, 0), LACK);
        installed.applied(LogIndex(6));
        assert_eq!(installed.installed(), LogIndex(2));
        assert_eq!([2, 3, 4, 5].map(|to| installed.missing_to(LogIndex(to))), [0, 2, 2, 3]);
        installed.settled(id(5, 0));
        installed.settled(id(3, 1));
        assert_eq!(installed.installed(), LogIndex(2));
        installed.settled(id(3, 0));
        assert_eq!(installed.installed(), LogIndex(6));
    }

    #[test]
    fn no_watermark_rises_and_nothing_is_announced_before_the_missing_segments_are_known() {
        let mut installed = Installed::default();
        installed.applied(LogIndex(6));
        assert_eq!((installed.installed(), installed.held()), (LogIndex(0), (LogIndex(0), vec![])));
        all(&mut installed, &[(id(5, 0), 1)], Nanos(0));
        installed.applied(LogIndex(6));
        assert_eq!(installed.installed(), LogIndex(4));
        installed.unknown();
        installed.settled(id(5, 0));
        installed.applied(LogIndex(9));
        assert_eq!(installed.installed(), LogIndex(4), "a snapshot came, and nobody has looked yet");
    }

    #[test]
    fn a_segment_that_is_settled_twice_settles_no_other_of_its_batch() {
        let mut installed = Installed { known: true, ..Installed::default() };
        installed.lacks(id(3, 0), LACK);
        installed.lacks(id(3, 1), LACK);
        installed.applied(LogIndex(3));
        installed.settled(id(3, 0));
        installed.settled(id(3, 0));
        assert_eq!(installed.installed(), LogIndex(2));
    }

    #[test]
    fn lag_has_the_count_the_bytes_and_the_longest_wait_of_the_missing_segments() {
        let mut installed = Installed::default();
        assert_eq!(installed.lag(), ReplicationLag::default());
        all(&mut installed, &[(id(3, 0), 100), (id(5, 0), 20)], Nanos(50));
        installed.lacks(id(6, 0), MissingSegment { bytes: 3, since: Nanos(60), by_walk: false });
        installed.lacks(id(6, 0), MissingSegment { bytes: 9, since: Nanos(70), by_walk: false });
        let lag = |segments, by_walk, bytes, since: u64| ReplicationLag {
            segments,
            by_walk,
            bytes,
            since: Some(Nanos(since)),
        };
        assert_eq!(installed.lag(), lag(3, 2, 123, 50));
        // A segment that a later walk finds again keeps its time, and does not count as found.
        let again = [(id(3, 0), 100), (id(6, 0), 3), (id(7, 0), 1)];
        assert_eq!(all(&mut installed, &again, Nanos(80)), 1);
        assert_eq!(installed.lag(), lag(3, 2, 104, 50));
        installed.settled(id(3, 0));
        installed.settled(id(3, 0));
        assert_eq!(installed.lag(), lag(2, 1, 4, 60));
        assert!(installed.lacks_by_walk(id(7, 0)) && !installed.lacks_by_walk(id(6, 0)));
        installed.settled(id(6, 0));
        installed.settled(id(7, 0));
        assert_eq!(installed.lag(), ReplicationLag::default());
    }

    #[test]
    fn damage_moves_no_watermark_but_is_announced_to_others() {
        let mut installed = Installed { known: true, ..Installed::default() };
        installed.applied(LogIndex(6));
        installed.damage(id(4, 0));
        assert_eq!(installed.installed(), LogIndex(6));
        assert_eq!(installed.held(), (LogIndex(6), vec![4]));
        installed.settled(id(4, 0));
        assert_eq!(installed.held(), (LogIndex(6), vec![]));
    }

    #[test]
    fn an_announcement_is_bounded_and_never_claims_too_much() {
        let mut installed = Installed { known: true, ..Installed::default() };
        for index in 1..=200 {
            installed.lacks(id(index * 2, 0), LACK);
            installed.lacks(id(index * 2, 7), LACK);
        }
        installed.applied(LogIndex(1000));
        installed.damage(id(2, 1));
        installed.damage(id(3, 0));
        let (held_to, exceptions) = installed.held();
        let told = [2, 3].into_iter().chain((2..=ANNOUNCE_EXCEPTIONS_MAX as u64 - 1).map(|index| index * 2));
        assert_eq!(exceptions, told.collect::<Vec<_>>());
        let first_left_out = ANNOUNCE_EXCEPTIONS_MAX as u64 * 2;
        assert_eq!(held_to, LogIndex(first_left_out - 1));
    }

    #[test]
    fn a_range_claims_no_missing_segment_and_lets_later_ones_be_announced() {
        for seed in 1..=100_u64 {
            let mut installed = Installed { known: true, ..Installed::default() };
            let is_missing =
                |index: u64| index < 900 && (index * seed).wrapping_mul(0x9e37_79b9) >> 7 & 3 == 0;
            (1..900).filter(|index| is_missing(*index)).for_each(|index| installed.lacks(id(index, 0), LACK));
            installed.applied(LogIndex(1000));
            for stuck in [seed * 9, 899] {
                let (held_to, exceptions) = installed.held_around(Some(LogIndex(stuck)));
                assert!(exceptions.len() <= ANNOUNCE_EXCEPTIONS_MAX);
                let told = Announced { held_to, exceptions, ..Announced::default() };
                assert!(
                    (1..=1000).all(|index| !(is_missing(index) && told.holds(id(index, 0)))),
                    "seed {seed}"
                );
                assert!(stuck < 899 || told.holds(id(950, 0)), "seed {seed}");
            }
        }
    }

    #[test]
    #[should_panic(expected = "applied 3 < installed 4")]
    fn watermarks_out_of_order_are_a_bug() {
        let at = LogIndex;
        Watermarks { proposed: at(5), committed: at(5), applied: at(3), installed: at(4) }.check();
    }
}
