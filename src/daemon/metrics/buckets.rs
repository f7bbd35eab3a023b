//! Metrics of the buckets in this node's shards, and of their pasts.

use super::family::{Family, Read, gauge};

pub(super) const FAMILIES: &[Family] = &[
    gauge(
        "ringway_bucket_objects",
        "Keys of a bucket.",
        Read::Bucket(|row| (!row.is_deleted).then_some(row.objects)),
    ),
    gauge(
        "ringway_bucket_bytes",
        "Size of a bucket's keys.",
        Read::Bucket(|row| (!row.is_deleted).then_some(row.bytes)),
    ),
    gauge(
        "ringway_bucket_uploads",
        "Open uploads in parts to a bucket.",
        Read::Bucket(|row| (!row.is_deleted).then_some(row.uploads)),
    ),
    gauge(
        "ringway_bucket_upload_bytes",
        "Size of the parts of those uploads.",
        Read::Bucket(|row| (!row.is_deleted).then_some(row.upload_bytes)),
    ),
    gauge(
        "ringway_bucket_quota_bytes",
        "Most bytes of a bucket's keys, parts and promised versions, if it has a quota.",
        Read::Bucket(|row| row.quota_bytes),
    ),
    gauge(
        "ringway_bucket_trash_files",
        "Deleted and replaced versions that a bucket keeps.",
        Read::Bucket(|row| Some(row.trash_files)),
    ),
    gauge(
        "ringway_bucket_trash_bytes",
        "Space that is charged for those versions.",
        Read::Bucket(|row| Some(row.trash_bytes)),
    ),
    gauge(
        "ringway_bucket_restorable_timestamp_seconds",
        "Earliest time to which a bucket can be restored, in seconds since 1970.",
        Read::Bucket(|row| row.restorable_since),
    ),
];
