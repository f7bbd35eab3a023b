//! Gives the buckets of a backup the shards that their names choose in the cluster that is restored.

use std::collections::{BTreeMap, BTreeSet};

use super::document::{Entry, ShardPart};
use super::error::NodeError;
use super::settings::Settings;
use super::target::RestoreTarget;
use crate::base::buckets::{
    BUCKET_EXPIRY, BUCKET_RECORDS, BUCKET_RESTORES, DELETED_BUCKET, describes_bucket, place_of,
};

/// Files to restore, by the shards that get them.
pub(super) type ByShard<'a> = BTreeMap<u32, Vec<&'a Entry>>;

/// Returns the chosen files of each part by the target's shards. Files outside of buckets keep their shard. The inner
/// error says why the target cannot take the files.
pub(super) fn by_shard<'a>(
    target: &dyn RestoreTarget,
    settings: &Settings,
    chosen: Vec<(&'a ShardPart, Vec<&'a Entry>)>,
) -> Result<Result<ByShard<'a>, String>, NodeError> {
    let saved = &settings.bucket_shards;
    let mut sorted = Vec::new();
    for (part, files) in chosen {
        let records = part.segments.iter().filter_map(|entry| entry.path.strip_prefix(BUCKET_RECORDS));
        let buckets = BTreeSet::from_iter(records);
        let bucket = |entry| bucket_with(entry, &buckets).filter(|_| saved.contains(&part.shard));
        sorted.extend(files.into_iter().map(|entry| (part.shard, bucket(entry), entry)));
    }
    let count = target.node_config().shards;
    // The list of shards for buckets is fixed for good, so this refusal comes first.
    if let Some((shard, ..)) = sorted.iter().find(|(shard, bucket, _)| *shard >= count && bucket.is_none()) {
        return Ok(Err(format!("the backup has shard {shard}, and the cluster does not")));
    }
    let mut fixed = Vec::new();
    if sorted.iter().any(|(shard, ..)| saved.contains(shard)) {
        fixed = target.fix_bucket_shards(&wanted(settings, count))?;
    }
    if let Some((shard, ..)) =
        sorted.iter().find(|(shard, ..)| !saved.contains(shard) && fixed.contains(shard))
    {
        return Ok(Err(format!(
            "the backup has other files than buckets in shard {shard}, and the cluster has its buckets in {fixed:?}; \
             found a cluster whose `s3.shards` leaves that shard out, or restore to a directory"
        )));
    }
    // The rules of a bucket come only while it has no record.
    sorted.sort_by_key(|(.., entry)| !entry.path.starts_with(BUCKET_EXPIRY));
    let mut parts = ByShard::new();
    for (shard, bucket, entry) in sorted {
        let bucket = bucket.filter(|_| !fixed.is_empty());
        let shard = bucket.map_or(shard, |bucket| fixed[place_of(bucket, fixed.len())]);
        parts.entry(shard).or_default().push(entry);
    }
    Ok(Ok(parts))
}

/// Returns the shards for buckets in a cluster of so many shards: all that the backed-up cluster had for nothing else.
/// An empty list lets the cluster take all without an engine's directory.
fn wanted(settings: &Settings, count: u32) -> Vec<u32> {
    let saved = &settings.bucket_shards;
    match settings.shard_count {
        Some(before) if before != count && saved.len() == before as usize => Vec::new(),
        Some(before) => (0..count).filter(|shard| *shard >= before || saved.contains(shard)).collect(),
        None => saved.clone(),
    }
}

/// Returns the bucket to which a file belongs. `buckets` are those that exist in its shard.
fn bucket_with<'a>(entry: &'a Entry, buckets: &BTreeSet<&str>) -> Option<&'a str> {
    let path = entry.path.as_str();
    let is_left = entry.labels.iter().any(|(name, _)| name == DELETED_BUCKET);
    let of_key = || path.split_once('/').map(|(bucket, _)| bucket).filter(|bucket| buckets.contains(bucket));
    describes_bucket(path).or(path.strip_prefix(BUCKET_RESTORES)).or(is_left.then_some(path)).or_else(of_key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_get_the_new_shards_and_none_that_had_another_use() {
        let wanted = |saved: &[u32], before, count| {
            let json =
                format!(r#"{{"leases":[],"pins":[],"bucket_shards":{saved:?},"shard_count":{before}}}"#);
            wanted(&serde_json::from_str(&json).unwrap(), count)
        };
        assert_eq!(wanted(&[0], "1", 16), [0; 0]);
        assert_eq!(wanted(&[0], "3", 3), [0]);
        assert_eq!(wanted(&[1], "3", 5), [1, 3, 4]);
        assert_eq!(wanted(&[0], "null", 3), [0]);
    }
}
