//! Paths of the objects that make up a bucket (docs/internals/formats.md).

/// Folder with the record of each bucket. A bucket exists while its record does.
pub const BUCKET_RECORDS: &str = ".ringway-buckets/";
/// Folder with the settings of each bucket. They outlast the bucket, because its trash does.
pub const BUCKET_SETTINGS: &str = ".ringway-bucket-settings/";
/// Folder with the rules of expiry of each bucket. They end with the bucket.
pub const BUCKET_EXPIRY: &str = ".ringway-bucket-expiry/";
/// Folder with an object for each bucket whose restore has begun and has not ended.
pub const BUCKET_RESTORES: &str = ".ringway-bucket-restores/";
/// Label of the file that a deleted bucket leaves under its folder's name.
pub const DELETED_BUCKET: &str = "s3.deleted-bucket";
/// Label of a bucket's settings: the seconds for which the trash keeps its versions.
pub const KEEP_LABEL: &str = "keep";
/// Label of a bucket's settings: the most bytes of its keys and parts.
pub const QUOTA_LABEL: &str = "quota";
/// Label of a bucket's rules of expiry: the number of those that are enabled.
pub const RULES_LABEL: &str = "rules";

/// Returns the position of a bucket's shard in the list of the shards for buckets.
#[must_use]
pub fn place_of(bucket: &str, shards: usize) -> usize {
    let digest = ring::digest::digest(&ring::digest::SHA256, bucket.as_bytes());
    let first = digest.as_ref().iter().take(8).fold(0, |number, byte| number << 8 | u64::from(*byte));
    (first % shards as u64) as usize
}

/// Returns the bucket whose record or key a path would be. The bucket may not exist.
#[must_use]
pub fn bucket_of(path: &str) -> Option<&str> {
    path.strip_prefix(BUCKET_RECORDS).or_else(|| Some(path.split_once('/')?.0))
}

/// Returns the bucket whose record, settings or rules have this path.
pub(crate) fn describes_bucket(path: &str) -> Option<&str> {
    [BUCKET_RECORDS, BUCKET_SETTINGS, BUCKET_EXPIRY].into_iter().find_map(|folder| path.strip_prefix(folder))
}

/// Returns whether a path has the settings, the rules or the restore of a bucket. No earlier version may return.
pub(crate) fn is_bucket_state(path: &str) -> bool {
    [BUCKET_SETTINGS, BUCKET_EXPIRY, BUCKET_RESTORES].into_iter().any(|folder| path.starts_with(folder))
}
