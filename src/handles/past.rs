//! Pages of a bucket's keys and kept versions in this node's manifest, and the holds on those. All calls block.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;

use super::repeat::repeat;
use super::shard::Shard;
use super::uploads::look;
use crate::base::buckets::{BUCKET_RECORDS, Stamp, bucket_of};
use crate::base::ids::{LogIndex, Nanos, SegmentId, ShardId};
use crate::base::limits::PAGE_ENTRIES_MAX;
use crate::shard;
use crate::shard::types::buckets::{
    BucketVersion, Horizon, KeptPage, KeptPast, KeptVersion, LivePage, VersionId, segment_id, version_id,
};
use crate::shard::types::change::ChangeError;
use crate::shard::types::error::LocateError;
use crate::state::manifest::{Entry, State};
use crate::uring::{Core, block_on};

/// Bytes of paths and labels after which a page ends.
pub(super) const PAGE_BYTES: usize = 256 << 10;
/// Versions that one page looks at. The shard's core waits meanwhile.
const LOOKS_MAX: usize = 8192;

/// Oldest kept record of the buckets of each shard. Only a walk through a bucket's versions finds it.
#[derive(Default)]
pub(super) struct OldestRecords(Mutex<BTreeMap<ShardId, BTreeMap<String, SegmentId>>>);

/// Returns the page of [`live_page`]. It is as current as a `get`, and has its errors.
pub(crate) fn live_versions(shard: &Shard, prefix: String, from: String) -> Result<LivePage, LocateError> {
    block_on(look(shard, move |shard| {
        let state = shard.replica.manifest();
        LivePage { clock: shard.replica.clock_for_readers(&state), ..live_page(&state, &prefix, &from) }
    }))
}

/// Returns the page of [`kept_page`]. It is as current as a `get`, and has its errors.
pub(crate) fn kept_versions(
    shard: &Shard,
    bucket: String,
    prefix: String,
    after: VersionId,
) -> Result<KeptPage, LocateError> {
    let page = look(shard, move |shard| kept_page(&shard.replica.manifest(), &bucket, &prefix, after));
    block_on(page)?.ok_or(LocateError::NotFound)
}

/// Returns those of some segments that the manifest lists, and whose contents this node lacks.
pub(crate) fn absent_versions(shard: &Shard, mut ids: Vec<VersionId>) -> Result<Vec<VersionId>, LocateError> {
    block_on(look(shard, move |shard| {
        let state = shard.replica.manifest();
        ids.retain(|id| state.entry(&segment_id(*id)).is_some_and(|entry| !shard.health.is_here(entry)));
        ids
    }))
}

/// Keeps the horizon of a bucket from passing an index. Without one, ends that. Returns false if it has passed it.
pub(crate) fn hold_past(
    shard: &Shard,
    bucket: &str,
    holder: &str,
    index: Option<u64>,
) -> Result<bool, ChangeError> {
    let timeout = shard.timeout;
    let attempt = |_| {
        let bucket = bucket.to_owned();
        let holder = holder.to_owned();
        shard.ask(async move |shard| {
            let until = Core::current().now().plus(timeout);
            match index {
                Some(index) => shard.proposals.hold(bucket, holder, LogIndex(index), until).await,
                None => shard.proposals.release(bucket, holder, until).await.map(|()| true),
            }
        })
    };
    block_on(repeat(shard, attempt))
}

/// Returns the first live versions whose paths begin with a text, from a path on. The text names the bucket.
#[must_use]
pub fn live_page(state: &State, prefix: &str, from: &str) -> LivePage {
    let entries = state.by_path(from).into_iter().chain(state.after_path(Some(from)));
    let mut entries = entries.take_while(|entry| entry.path().as_str().starts_with(prefix));
    let mut versions = Vec::new();
    let mut bytes = 0;
    while bytes < PAGE_BYTES && versions.len() < PAGE_ENTRIES_MAX {
        let Some(entry) = entries.next() else { break };
        let version = version_of(entry);
        bytes += text_bytes(&version);
        versions.push((version, entry.dated_at.0));
    }
    LivePage {
        versions,
        has_more: entries.next().is_some(),
        index: state.applied().0,
        clock: state.clock().cloned(),
        horizon: bucket_of(prefix).and_then(|bucket| horizon_of(state, bucket)),
    }
}

/// Returns the first kept versions of a bucket's record and of its keys with a prefix, after an id. Returns `None` if
/// the manifest keeps no versions yet.
#[must_use]
pub fn kept_page(state: &State, bucket: &str, prefix: &str, after: VersionId) -> Option<KeptPage> {
    let keys = format!("{bucket}/{prefix}");
    let mut page = KeptPage { versions: Vec::new(), next: None, horizon: horizon_of(state, bucket)? };
    let mut bytes = 0;
    // A path has five digits for the ordinal.
    let after = segment_id((after.0, after.1.min(99_999)));
    for (looks, entry) in (1..).zip(state.kept(bucket, Some(after))) {
        let is_wanted = |key: &str| key.starts_with(&keys) || key.starts_with(BUCKET_RECORDS);
        if let Some(kept) = entry.kept().filter(|kept| is_wanted(&kept.key)) {
            let version = version_of(entry);
            bytes += text_bytes(&version) + kept.key.len();
            page.versions.push(KeptVersion {
                version,
                key: kept.key.to_string(),
                born: version_id(kept.born),
                born_at: kept.born_at.0,
                removed_at: entry.dated_at.0,
            });
        }
        if looks == LOOKS_MAX || bytes >= PAGE_BYTES || page.versions.len() == PAGE_ENTRIES_MAX {
            page.next = Some(version_id(entry.id));
            break;
        }
    }
    Some(page)
}

/// Returns the past of each bucket of a shard that exists, has versions, or is one of those in the trash.
pub(super) fn kept_pasts(
    shard: &shard::Shard,
    records: &OldestRecords,
    trashed: Vec<String>,
) -> Vec<KeptPast> {
    let state = shard.replica.manifest();
    let clock = shard.replica.clock_for_readers(&state);
    let known = records.0.lock().remove(&shard.id()).unwrap_or_default();
    let mut found = BTreeMap::new();
    let sizes = BTreeMap::from_iter(shard.buckets.pasts());
    let live = shard.buckets.sizes().into_iter().map(|(name, _)| name);
    let names = BTreeSet::from_iter(live.chain(state.buckets_with_past().map(str::to_owned)).chain(trashed));
    let pasts = Vec::from_iter(names.into_iter().filter_map(|name| {
        let horizon = horizon_of(&state, &name)?;
        let live = state.by_path(&format!("{BUCKET_RECORDS}{name}"));
        let kept = oldest_record(&state, &name, live.map(|record| record.id), known.get(&name));
        found.extend(kept.map(|record| (name.clone(), record.id)));
        let born = kept.and_then(Entry::kept).map(|kept| (kept.born, kept.born_at));
        let born = born.or(live.map(|record| (record.id, record.dated_at)));
        let created = born.map_or(horizon.earliest, |(id, time)| Stamp { index: id.index.0, time: time.0 });
        let first = created.max(horizon.earliest);
        let size = sizes.get(&name).copied().unwrap_or_default();
        Some(KeptPast {
            versions: size.inodes,
            bytes: size.bytes,
            keep_seconds: state.keep_of(&name).map(|keep| keep.0 / Nanos::SECOND.0),
            horizon,
            since: clock.as_ref().map_or(first.time, |clock| clock.earliest_from(first)),
            created: created.time,
            name,
        })
    }));
    records.0.lock().insert(shard.id(), found);
    pasts
}

pub(super) fn text_bytes(version: &BucketVersion) -> usize {
    version.path.len() + version.labels.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>()
}

/// Returns the oldest kept record of a bucket. `live` is the present record, and `known` the result of the last call.
fn oldest_record<'a>(
    state: &'a State,
    bucket: &str,
    live: Option<SegmentId>,
    known: Option<&SegmentId>,
) -> Option<&'a Entry> {
    let is_record = |entry: &&Entry| {
        entry.kept().is_some_and(|kept| kept.key.strip_prefix(BUCKET_RECORDS) == Some(bucket))
    };
    let is_earlier = |entry: &&Entry| live.is_none_or(|live| entry.id.index <= live.index);
    let walk = || state.kept(bucket, None).map(|entry| &**entry).take_while(is_earlier).find(is_record);
    known.and_then(|id| state.entry(id)).map(|entry| &**entry).filter(is_record).or_else(walk)
}

fn horizon_of(state: &State, bucket: &str) -> Option<Horizon> {
    let earliest = state.horizon(bucket)?;
    Some(Horizon { earliest, is_first: state.is_whole_since_switch(bucket) })
}

fn version_of(entry: &Entry) -> BucketVersion {
    BucketVersion {
        path: entry.path().as_str().to_owned(),
        id: version_id(entry.id),
        root: entry.root.to_string(),
        bytes: entry.bytes,
        labels: entry.labels().map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
    }
}
