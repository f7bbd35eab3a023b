//! Past of the buckets, which a manifest keeps from level 20 of the cluster on (decision D46).
//!
//! A batch that removes a key or the record of a bucket leaves a *version*: an object with the same content under a
//! path of its own. So the past is fetched, moved, scrubbed and recovered as all objects are. Only an entry forgets it.
//!
//! The *horizon* of a bucket is the entry from which on no version is missing. The state after a later entry `I` has
//! the live keys with ids up to `I`, and the versions that were born up to `I` and removed after it.
//!
//! A wall clock can jump. So a version ages by the *running time* too, which only the leaders' monotonic clocks feed.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::rc::Rc;

use super::entry::Entry;
use super::kept::{end_of, path_of};
use super::keys::ByPath;
use super::state::State;
use crate::base::broken::{self, Broken};
use crate::base::buckets::{BUCKET_SETTINGS, KEEP_LABEL, Stamp};
use crate::base::ids::{LogIndex, Nanos, SegmentId, UnixNanos};

/// Most running time that one tick adds. The leader of a shard with buckets ticks more often.
pub const TICK_GAP_MAX: Nanos = Nanos::from_secs(3900);

/// Past of all buckets of a shard.
#[derive(Debug, Default)]
pub(super) struct Past {
    /// First entry under the rules of level 20.
    pub(super) switched: Option<Stamp>,
    /// Versions, apart from the other paths so that no list walks them.
    pub(super) versions: BTreeSet<ByPath>,
    pub(super) version_bytes: u64,
    /// Horizons after the switch. One ends with the last version of a deleted bucket.
    pub(super) horizons: BTreeMap<Box<str>, Stamp>,
    /// Holds by their buckets and their names.
    pub(super) holds: BTreeMap<Box<str>, BTreeMap<Box<str>, Hold>>,
    /// Running time at the last tick, and that entry.
    pub(super) ran: Nanos,
    pub(super) ticked: Stamp,
    /// Most live entries since the manifest last had no version.
    pub(super) live_peak: u64,
    pub(super) erased_at: LogIndex,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Hold {
    pub(super) index: LogIndex,
    /// Running time at which the hold ends.
    pub(super) until: Nanos,
}

/// Two readings by which versions age.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Ages {
    /// Time of the log.
    pub now: UnixNanos,
    /// Running time of the shard.
    pub ran: Nanos,
}

impl Ages {
    /// Returns whether both readings say that a version was removed at least so long ago. A date in the future is that
    /// of a wrong clock, and says nothing.
    #[must_use]
    pub fn has_aged(self, version: &Entry, keep: Nanos) -> bool {
        let by_date = self.now.0.checked_sub(version.dated_at.0).is_none_or(|age| age >= keep.0);
        let by_running = version.kept().is_some_and(|kept| self.ran.since(kept.ran) >= keep);
        by_date && (by_running || broken::is(Broken::VersionsAgeByDate))
    }
}

impl State {
    /// Lets the rules of level 20 hold from the entry at this index on. The log must have that entry's time.
    pub(super) fn switch(&mut self, index: LogIndex) {
        if self.past.switched.is_none() {
            self.past.ticked = self.stamp(index);
            self.past.switched = Some(self.past.ticked);
        }
    }

    /// Returns the first entry under the rules of level 20.
    #[must_use]
    pub fn switched(&self) -> Option<Stamp> {
        self.past.switched
    }

    /// Returns the entry from which on the states of a bucket are known. Returns `None` before the switch.
    #[must_use]
    pub fn horizon(&self, bucket: &str) -> Option<Stamp> {
        self.past.horizons.get(bucket).copied().or(self.past.switched)
    }

    /// Returns the last entry whose versions no known state of a bucket needs, or 0. Those of the switch itself are
    /// needed, because they lead back to the past that the trashes have.
    #[must_use]
    pub fn given_up_to(&self, bucket: &str) -> LogIndex {
        LogIndex(self.past.horizons.get(bucket).map_or(0, |horizon| horizon.index))
    }

    /// Returns whether a bucket has lost no version since the switch, not even one of that entry.
    #[must_use]
    pub fn is_whole_since_switch(&self, bucket: &str) -> bool {
        self.past.switched.is_some() && !self.past.horizons.contains_key(bucket)
    }

    /// Returns the versions of a bucket after an id, in the order of their removal.
    pub fn kept(
        &self,
        bucket: &str,
        after: Option<SegmentId>,
    ) -> impl DoubleEndedIterator<Item = &Rc<Entry>> + use<'_> {
        let start = path_of(bucket, after.unwrap_or_default());
        let range = self.past.versions.range::<str, _>((Excluded(&*start), Excluded(&*end_of(bucket))));
        range.map(|ByPath(entry)| entry)
    }

    /// Returns the names of the buckets that have versions. A bucket may be deleted.
    pub fn buckets_with_past(&self) -> impl Iterator<Item = &str> {
        let first_after = |path: &str| {
            let ByPath(entry) = self.past.versions.range::<str, _>((Excluded(path), Unbounded)).next()?;
            Some(entry.kept()?.bucket())
        };
        std::iter::successors(first_after(""), move |bucket| first_after(&end_of(bucket)))
    }

    /// Number of the segments that are no versions.
    #[must_use]
    pub fn live_len(&self) -> usize {
        self.by_path.len()
    }

    /// Total size of the segments that are no versions, in bytes.
    #[must_use]
    pub fn live_bytes(&self) -> u64 {
        self.bytes_total - self.past.version_bytes
    }

    /// Number of live entries that the manifest has had more than now. Versions up to that number take no new memory.
    #[must_use]
    pub fn below_live_peak(&self) -> u64 {
        self.past.live_peak.saturating_sub(self.live_len() as u64)
    }

    /// Returns the time for which a bucket is promised its versions. With zero, it keeps none.
    #[must_use]
    pub fn keep_of(&self, bucket: &str) -> Option<Nanos> {
        let settings = self.by_path(&format!("{BUCKET_SETTINGS}{bucket}"))?;
        let seconds: u64 = settings.label(KEEP_LABEL)?.parse().ok()?;
        Some(Nanos(seconds.saturating_mul(Nanos::SECOND.0)))
    }

    /// Returns the index that the horizon of a bucket may not pass, if a restore holds it.
    #[must_use]
    pub fn held_at(&self, bucket: &str) -> Option<LogIndex> {
        self.past.holds.get(bucket)?.values().map(|hold| hold.index).min()
    }

    /// Returns the running time at which the first hold ends.
    #[must_use]
    pub fn first_hold_ends(&self) -> Option<Nanos> {
        self.past.holds.values().flat_map(BTreeMap::values).map(|hold| hold.until).min()
    }

    /// Returns the last tick or the switch, and the running time there.
    #[must_use]
    pub fn last_tick(&self) -> (Stamp, Nanos) {
        (self.past.ticked, self.past.ran)
    }

    /// Log index of the last entry that has erased versions on an operator's word; 0 before the first.
    #[must_use]
    pub fn erased_at(&self) -> LogIndex {
        self.past.erased_at
    }

    /// Returns the entry at this index, which is being applied.
    pub(super) fn stamp(&self, index: LogIndex) -> Stamp {
        Stamp { index: index.0, time: self.clock.as_ref().map_or(0, |clock| clock.now) }
    }

    /// Returns the running time at the entry that is being applied. The next tick may add less than the log's time
    /// suggests, which only makes a version stay longer.
    pub(super) fn running_time(&self) -> Nanos {
        let since_tick = self.stamp(self.applied).time.saturating_sub(self.past.ticked.time);
        self.past.ran.plus(Nanos(since_tick).min(TICK_GAP_MAX))
    }
}
