//! Adds the versions of the keys that a batch has removed.

use std::collections::BTreeMap;
use std::rc::Rc;

use super::changes::{Change, Changes};
use super::entry::{Entry, Extras, NO_ORIGIN};
use super::kept::{Kept, VERSIONS_PREFIX, can_have_past, path_of};
use super::outcome::{Reason, Refusal};
use super::state::State;
use crate::base::broken::{self, Broken};
use crate::base::buckets::{BUCKET_RECORDS, bucket_of};
use crate::base::ids::{LogIndex, Nanos, SegmentId, UnixNanos};
use crate::base::limits::{BATCH_OPERATIONS_MAX, ENTRIES_MAX};

const _: () = assert!(BATCH_OPERATIONS_MAX <= SegmentId::KEPT_ORDINALS_FROM as usize);

/// Treatment of the segments that leave a folder.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Keeping {
    NoBucket,
    Off,
    On,
}

impl State {
    /// Keeps what the operations of a batch have removed, and returns the versions. After an error, nothing is kept.
    /// `live_before` is the number of live entries before the batch.
    pub(super) fn keep_removed(
        &mut self,
        index: LogIndex,
        changes: &Changes,
        live_before: usize,
    ) -> Result<Vec<Rc<Entry>>, Refusal> {
        if self.past.switched.is_none() {
            return Ok(Vec::new());
        }
        let records = changes.went().filter_map(|entry| entry.path.strip_prefix(BUCKET_RECORDS));
        let mut folders = BTreeMap::from_iter(records.map(|bucket| (bucket, self.keeping(bucket))));
        let mut versions = Vec::new();
        for (ordinal, change) in (SegmentId::KEPT_ORDINALS_FROM..).zip(&changes.of_operations) {
            // No state has had a segment that its own entry removes.
            let Some(entry) = change.removed().filter(|entry| entry.id.index < index) else { continue };
            let Some(bucket) = bucket_of(&entry.path).filter(|name| can_have_past(name)) else { continue };
            let keeping = || if self.has_bucket(bucket) { self.keeping(bucket) } else { Keeping::NoBucket };
            if *folders.entry(bucket).or_insert_with(keeping) == Keeping::On {
                let is_replaced = matches!(change, Change::Updated { .. });
                versions.push(Rc::new(self.version_of(
                    entry,
                    bucket,
                    SegmentId { index, ordinal },
                    is_replaced,
                )));
            }
        }
        if let Some(last) = versions.last().filter(|_| self.len() + versions.len() > ENTRIES_MAX) {
            let ordinal = last.id.ordinal - SegmentId::KEPT_ORDINALS_FROM;
            return Err(Refusal::Operation { ordinal, reason: Reason::ManifestFull });
        }
        let earlier_peak = if self.past.versions.is_empty() { 0 } else { self.past.live_peak };
        self.past.live_peak = earlier_peak.max(live_before.max(self.live_len()) as u64);
        for version in &versions {
            self.insert(Rc::clone(version));
        }
        for (bucket, keeping) in folders {
            if keeping == Keeping::Off && !broken::is(Broken::HorizonStays) {
                self.raise_horizon(bucket, self.stamp(index));
            }
        }
        Ok(versions)
    }

    /// Returns whether only the rules of the past may change a path.
    pub(super) fn is_path_of_past(&self, path: &str) -> bool {
        self.past.switched.is_some() && path.starts_with(VERSIONS_PREFIX)
    }

    /// Returns whether a bucket has its record.
    pub(crate) fn has_bucket(&self, bucket: &str) -> bool {
        self.by_path(&format!("{BUCKET_RECORDS}{bucket}")).is_some()
    }

    /// A held bucket keeps its versions whatever its setting, because its horizon has to stay.
    fn keeping(&self, bucket: &str) -> Keeping {
        let is_off = self.keep_of(bucket) == Some(Nanos(0)) && self.held_at(bucket).is_none();
        if is_off { Keeping::Off } else { Keeping::On }
    }

    fn version_of(&self, entry: &Entry, bucket: &str, id: SegmentId, is_replaced: bool) -> Entry {
        let ran = self.running_time();
        let kept =
            Kept { key: entry.shared_path(), born: entry.id, born_at: entry.dated_at, ran, is_replaced };
        Entry {
            id,
            path: path_of(bucket, id).into(),
            origin: NO_ORIGIN,
            dated_at: UnixNanos(self.stamp(id.index).time),
            extras: Extras::of_version(entry.flat(), entry.label_refs().into(), kept),
            own_labels: entry.own_labels.clone(),
            ..*entry
        }
    }
}
