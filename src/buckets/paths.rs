//! Paths of the objects that make up a bucket (docs/internals/formats.md).

/// Folder with the record of each bucket. A bucket exists while its record does.
pub const BUCKET_RECORDS: &str = ".ringway-buckets/";
/// Folder with the settings of each bucket. They outlast the bucket, because its trash does.
pub const BUCKET_SETTINGS: &str = ".ringway-bucket-settings/";
/// Folder with an object for each bucket whose restore has begun and has not ended.
pub const BUCKET_RESTORES: &str = ".ringway-bucket-restores/";
/// Label of the file that a deleted bucket leaves under its folder's name.
pub const DELETED_BUCKET: &str = "s3.deleted-bucket";
/// Label of a bucket's settings: the seconds for which the trash keeps its versions.
pub const KEEP_LABEL: &str = "keep";

/// Returns the bucket whose record or key a path would be. The bucket may not exist.
#[must_use]
pub fn bucket_of(path: &str) -> Option<&str> {
    path.strip_prefix(BUCKET_RECORDS).or_else(|| Some(path.split_once('/')?.0))
}

/// Returns the bucket whose record or settings have this path.
pub(crate) fn describes_bucket(path: &str) -> Option<&str> {
    path.strip_prefix(BUCKET_RECORDS).or_else(|| path.strip_prefix(BUCKET_SETTINGS))
}

/// Returns whether a path has the settings or the restore of a bucket. Their earlier versions must not return.
pub(crate) fn is_bucket_state(path: &str) -> bool {
    path.starts_with(BUCKET_SETTINGS) || path.starts_with(BUCKET_RESTORES)
}
