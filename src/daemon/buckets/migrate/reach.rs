//! Joins what the trashes of the members have of one bucket.

use crate::base::buckets::reach;
use crate::shard::types::buckets::{Horizon, ShardBuckets, TrashedBucket};

/// Past of a bucket in the trashes.
pub(crate) struct NotedPast<'a> {
    /// Part of the trash that has most.
    pub(crate) fullest: Option<&'a TrashedBucket>,
    /// Earliest time from which the trashes lack nothing.
    pub(crate) since: Option<u64>,
    /// Earliest time at which the bucket had one of these versions.
    pub(crate) existed_at: Option<u64>,
}

/// Returns the last entry that the notes have. They end where the manifest begins to keep versions, and count only
/// while it has all.
pub(crate) fn last_noted(horizon: Horizon) -> Option<u64> {
    horizon.is_first.then(|| horizon.earliest.index.saturating_sub(1))
}

/// Returns the past up to the entry `last` of a manifest. Each node comes with its part of the bucket.
pub(crate) fn noted_past<'a>(
    manifest: &ShardBuckets,
    last: Option<u64>,
    trashes: &[(&'a ShardBuckets, Option<&'a TrashedBucket>)],
) -> NotedPast<'a> {
    let trashed = || trashes.iter().filter_map(|(_, trashed)| *trashed);
    let of_era = trashes.iter().filter(|(node, _)| Some(node.noted_era) == manifest.era);
    let ranges = of_era.flat_map(|(node, trashed)| trashed.map_or(&node.noted, |one| &one.whole));
    NotedPast {
        fullest: trashed().max_by_key(|one| (one.bytes, one.files)),
        since: last.and_then(|last| reach(ranges.copied(), last)).map(|stamp| stamp.time),
        existed_at: last.and_then(|_| trashed().filter_map(|one| one.existed_at).min()),
    }
}
