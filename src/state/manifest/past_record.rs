//! Past of the buckets in a snapshot. The head has its figures. Parts after the entries have the horizons, and then the
//! versions.
//!
//! The archived types never change. A change needs a new format version, with new types beside these.

use std::sync::Arc;

use rkyv::{Archive, Deserialize, Serialize};

use super::format::{AsText, DatedEntries};
use super::kept::{Kept, can_have_past};
use super::past::{Hold, Past};
use crate::base::buckets::Stamp;
use crate::base::ids::{LogIndex, Nanos, SegmentId, UnixNanos};
use crate::base::limits::{HOLDS_MAX, LABEL_BYTES_MAX};

/// Horizons in one part.
const HORIZONS_MAX: usize = 1024;

/// Past in the head of a snapshot. An entry is its index and its time.
#[derive(Debug, Archive, Serialize, Deserialize)]
pub(super) struct PastRecord {
    switched: [u64; 2],
    ticked: [u64; 2],
    ran: u64,
    live_peak: u64,
    erased_at: LogIndex,
    holds: Vec<HoldRecord>,
}

#[derive(Debug, Archive, Serialize, Deserialize)]
struct HoldRecord {
    bucket: String,
    holder: String,
    index: LogIndex,
    until: u64,
}

/// Payload of a part of version `PAST_VERSION`.
#[derive(Debug, Archive, Serialize, Deserialize)]
pub(super) enum PastPart {
    /// Horizons in the order of their buckets.
    Horizons(Vec<(String, [u64; 2])>),
    /// Versions in the order of their paths, and what each keeps.
    Versions(DatedEntries, Vec<KeptRecord>),
}

#[derive(Debug, Archive, Serialize, Deserialize)]
pub(super) struct KeptRecord {
    #[rkyv(with = AsText)]
    key: Arc<str>,
    born: SegmentId,
    born_at: UnixNanos,
    ran: u64,
    is_replaced: bool,
}

/// Past of a state that a snapshot has begun with, but for its versions.
#[derive(Debug, Default)]
pub(super) struct FrozenPast {
    pub(super) head: Option<PastRecord>,
    horizons: std::vec::IntoIter<(String, [u64; 2])>,
}

impl Past {
    pub(super) fn freeze(&self) -> FrozenPast {
        let holds = self.holds.iter().flat_map(|(bucket, holds)| {
            holds.iter().map(|(holder, hold)| HoldRecord {
                bucket: bucket.to_string(),
                holder: holder.to_string(),
                index: hold.index,
                until: hold.until.0,
            })
        });
        let head = self.switched.map(|switched| PastRecord {
            switched: pair_of(switched),
            ticked: pair_of(self.ticked),
            ran: self.ran.0,
            live_peak: self.live_peak,
            erased_at: self.erased_at,
            holds: holds.collect(),
        });
        let horizons = self.horizons.iter().map(|(bucket, at)| (bucket.to_string(), pair_of(*at)));
        FrozenPast { head, horizons: Vec::from_iter(horizons).into_iter() }
    }

    /// Adds the next horizon of a snapshot. Returns false if it is out of order or beyond the snapshot.
    pub(super) fn restore_horizon(
        &mut self,
        bucket: &str,
        at: &[rkyv::Archived<u64>; 2],
        snapshot: LogIndex,
    ) -> bool {
        let at = stamp_of(at);
        let follows = self.horizons.last_key_value().is_none_or(|(last, _)| **last < *bucket);
        self.horizons.insert(bucket.into(), at);
        follows && self.switched.is_some_and(|switched| (switched.index..=snapshot.0).contains(&at.index))
    }

    /// Returns whether a version of this id is from after the switch.
    pub(super) fn may_have(&self, id: SegmentId) -> bool {
        self.switched.is_some_and(|switched| switched.index <= id.index.0)
    }
}

impl FrozenPast {
    /// Returns whether horizons are left for a part.
    pub(super) fn has_horizons(&self) -> bool {
        self.horizons.len() > 0
    }

    pub(super) fn next_horizons(&mut self) -> PastPart {
        PastPart::Horizons(self.horizons.by_ref().take(HORIZONS_MAX).collect())
    }
}

impl ArchivedPastRecord {
    /// Returns a past without horizons and versions, unless the record breaks a rule.
    pub(super) fn restore(&self, snapshot: LogIndex) -> Option<Past> {
        let mut past = Past {
            switched: Some(stamp_of(&self.switched)),
            ticked: stamp_of(&self.ticked),
            ran: Nanos(self.ran.to_native()),
            live_peak: self.live_peak.to_native(),
            erased_at: self.erased_at.native(),
            ..Past::default()
        };
        let mut is_valid = [stamp_of(&self.switched).index, past.ticked.index, snapshot.0].is_sorted()
            && past.erased_at <= snapshot
            && self.holds.len() <= HOLDS_MAX;
        for ArchivedHoldRecord { bucket, holder, index, until } in self.holds.iter() {
            let hold = Hold { index: index.native(), until: Nanos(until.to_native()) };
            let of_bucket = past.holds.entry(bucket.as_str().into()).or_default();
            is_valid &= of_bucket.insert(holder.as_str().into(), hold).is_none()
                && can_have_past(bucket)
                && holder.len() <= LABEL_BYTES_MAX
                && hold.index <= snapshot;
        }
        is_valid.then_some(past)
    }
}

impl KeptRecord {
    pub(super) fn new(kept: &Kept) -> Self {
        Self {
            key: Arc::clone(&kept.key),
            born: kept.born,
            born_at: kept.born_at,
            ran: kept.ran.0,
            is_replaced: kept.is_replaced,
        }
    }

    /// Size of a version's record in an archive, in bytes.
    pub(super) fn bytes(kept: &Kept) -> usize {
        size_of::<ArchivedKeptRecord>() + kept.key.len()
    }
}

impl ArchivedKeptRecord {
    pub(super) fn native(&self) -> Kept {
        Kept {
            key: self.key.as_str().into(),
            born: self.born.native(),
            born_at: self.born_at.native(),
            ran: Nanos(self.ran.to_native()),
            is_replaced: self.is_replaced,
        }
    }
}

fn pair_of(stamp: Stamp) -> [u64; 2] {
    [stamp.index, stamp.time]
}

fn stamp_of(pair: &[rkyv::Archived<u64>; 2]) -> Stamp {
    Stamp { index: pair[0].to_native(), time: pair[1].to_native() }
}
