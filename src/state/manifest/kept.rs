//! Kept version of a key, and its path.

use std::sync::Arc;

use crate::base::buckets::bucket_of;
use crate::base::ids::{Nanos, SegmentId, UnixNanos};

/// Beginning of the paths of versions. One folder has them all, so that their landings share its flushes.
pub const VERSIONS_PREFIX: &str = ".ringway-puts/versions/";

/// End of the bucket's name in a path. It sorts before every character of such a name.
const SEPARATOR: char = '+';
/// Longest name of a bucket with which the name of a version fits a file system. S3 allows 63 bytes.
const BUCKET_BYTES_MAX: usize = 200;

/// Facts that a version has of the segment that it keeps.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Kept {
    /// Path of the segment.
    pub key: Arc<str>,
    /// Id of the segment.
    pub born: SegmentId,
    /// Time of the log at the entry that made the segment. It is 0 below level 17.
    pub born_at: UnixNanos,
    /// Running time of the shard at the removal.
    pub ran: Nanos,
    /// Whether an update has removed the segment, and not a deletion.
    pub is_replaced: bool,
}

impl Kept {
    /// Returns the bucket of the key.
    #[must_use]
    pub fn bucket(&self) -> &str {
        bucket_of(&self.key).expect("only keys and records of buckets are kept")
    }

    /// Returns whether a version with this id may have this path.
    pub(super) fn fits(&self, id: SegmentId, path: &str) -> bool {
        let is_its_path = |bucket| can_have_past(bucket) && path_of(bucket, id) == path;
        self.born.index < id.index && bucket_of(&self.key).is_some_and(is_its_path)
    }
}

/// Returns whether the versions of a bucket with this name have paths.
pub(super) fn can_have_past(bucket: &str) -> bool {
    bucket.len() <= BUCKET_BYTES_MAX && !bucket.starts_with('.') && !bucket.contains([SEPARATOR, '/'])
}

/// Returns the path of a version. The paths of a bucket sort as their ids do.
pub(crate) fn path_of(bucket: &str, id: SegmentId) -> String {
    format!("{VERSIONS_PREFIX}{bucket}{SEPARATOR}{:020}.{:05}", id.index.0, id.ordinal)
}

/// Returns a text that sorts after the paths of a bucket's versions, and before those of the next bucket.
pub(super) fn end_of(bucket: &str) -> String {
    format!("{VERSIONS_PREFIX}{bucket}{SEPARATOR}:")
}
