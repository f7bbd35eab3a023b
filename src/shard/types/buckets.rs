//! Plain values about the buckets of one node, and their past. The program joins those of all members.

use crate::base::buckets::{Life, LogClock, NotedRange, Stamp};
use crate::base::ids::{LogIndex, SegmentId};

/// Log index and ordinal of a segment.
pub type VersionId = (u64, u32);

pub(crate) fn segment_id(id: VersionId) -> SegmentId {
    SegmentId { index: LogIndex(id.0), ordinal: id.1 }
}

pub(crate) fn version_id(id: SegmentId) -> VersionId {
    (id.index.0, id.ordinal)
}

/// Version of a key, or of a bucket's record.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct BucketVersion {
    /// Path in the shard.
    pub path: String,
    /// Log index and ordinal of the segment.
    pub id: (u64, u32),
    /// Root of the digest tree, in hexadecimal.
    pub root: String,
    /// Size in bytes.
    pub bytes: u64,
    /// Names and values of the labels.
    pub labels: Vec<(String, String)>,
}

/// Page of the versions that a manifest has now.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct LivePage {
    /// Versions in the order of their paths, each with the time of its entry.
    pub versions: Vec<(BucketVersion, u64)>,
    /// Whether further versions follow.
    pub has_more: bool,
    /// Log index of the manifest.
    pub index: u64,
    /// Time of the log. `None` until an entry has brought one.
    pub clock: Option<LogClock>,
    /// Horizon of the bucket. `None` until the shard keeps versions in its manifest.
    pub horizon: Option<Horizon>,
}

/// Beginning of the past that a manifest has of one bucket.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Horizon {
    /// Earliest entry after which the manifest gives the exact state.
    pub earliest: Stamp,
    /// Whether the manifest has every version that has gone since it keeps any. The trashes have the time before.
    pub is_first: bool,
}

/// Version that has left a bucket, and that the manifest keeps.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct KeptVersion {
    /// Object that has the content and the labels now. Its id has the index of the removal.
    pub version: BucketVersion,
    /// Path that the version had.
    pub key: String,
    /// Id that the version had.
    pub born: VersionId,
    /// Time of the log at the version's entry.
    pub born_at: u64,
    /// Time of the log at the removal.
    pub removed_at: u64,
}

/// Page of the versions that a manifest keeps of one bucket.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct KeptPage {
    /// Versions in the order of their removals. A page may have none.
    pub versions: Vec<KeptVersion>,
    /// Id after which further versions follow.
    pub next: Option<VersionId>,
    /// Horizon of the bucket.
    pub horizon: Horizon,
}

/// Page of the removed versions that a node's trash knows.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct NotePage {
    /// Notes in the order of their ids. A page may have none.
    pub notes: Vec<BucketNote>,
    /// Position of the next page.
    pub next: Option<String>,
    /// Era of the ranges.
    pub era: u64,
    /// Ranges in which the trash has lacked no note of the bucket, before and after it made this page.
    pub ranges: [Vec<NotedRange>; 2],
}

/// Removed version in a node's trash.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct BucketNote {
    /// The version.
    pub version: BucketVersion,
    /// Time for which it was in the bucket, if the node knows that.
    pub life: Option<Life>,
    /// Whether the trash has the content.
    pub is_kept: bool,
    /// Whether the content is on its way to the trash.
    pub is_pending: bool,
}

/// Room of a node for a restore into a bucket. Each amount has bytes and files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct BucketRoom {
    /// Room that writes may take.
    pub free: [u64; 2],
    /// Room of the replaced versions that the trash would keep. `None` if the bucket has no trash on this node.
    pub for_undoing: Option<[u64; 2]>,
    /// Room that writes may take before the trash drops those versions.
    pub beside_undoing: [u64; 2],
}

/// Buckets of one shard on one node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ShardBuckets {
    /// Number of the shard.
    pub shard: u32,
    /// Log index of the manifest. `None` if the node does not have the shard open.
    pub applied: Option<u64>,
    /// First time of the manifest's era, if its log has a time.
    pub era: Option<u64>,
    /// Buckets that the manifest has.
    pub live: Vec<LiveBucket>,
    /// Past of each of these buckets, and of the deleted ones that have versions, once the manifest keeps any.
    #[cfg_attr(feature = "serde", serde(default))]
    pub pasts: Vec<KeptPast>,
    /// Era of the ranges in the trash.
    pub noted_era: u64,
    /// Ranges of the buckets that `trashed` lacks.
    pub noted: Vec<NotedRange>,
    /// Buckets of which the trash knows removed versions.
    pub trashed: Vec<TrashedBucket>,
}

/// Bucket in a manifest.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct LiveBucket {
    /// Name of the bucket.
    pub name: String,
    /// Number of keys.
    pub objects: u64,
    /// Size of the keys in bytes.
    pub bytes: u64,
    /// Number of open uploads.
    pub uploads: u64,
    /// Time of the log at the creation. It is 0 if the log had no time then.
    pub created: u64,
    /// Seconds for which the trash keeps its versions, if it has a time of its own.
    pub keep_seconds: Option<u64>,
    /// Whether a restore into the bucket has begun, and has not ended.
    pub is_restoring: bool,
    /// Most bytes of its keys and parts.
    pub quota_bytes: Option<u64>,
    /// Size of the parts of its open uploads.
    pub upload_bytes: u64,
    /// Number of its rules of expiry that are enabled.
    pub expiry_rules: u64,
}

/// Past that a manifest has of one bucket.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct KeptPast {
    /// Name of the bucket, which may be deleted.
    pub name: String,
    /// Number of kept versions.
    pub versions: u64,
    /// Bytes that are charged for them.
    pub bytes: u64,
    /// Seconds for which the versions stay, if the bucket has a time of its own.
    pub keep_seconds: Option<u64>,
    /// Horizon of the bucket.
    pub horizon: Horizon,
    /// Earliest time, from the horizon on, at which the bucket existed.
    pub since: u64,
    /// Time at which its oldest known record was made.
    pub created: u64,
}

/// Part of a node's trash that belongs to one bucket.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct TrashedBucket {
    /// Name of the bucket, which may be deleted.
    pub name: String,
    /// Number of files.
    pub files: u64,
    /// Space of the files in bytes.
    pub bytes: u64,
    /// Seconds for which the trash keeps the versions, if the bucket has a time of its own.
    pub keep_seconds: Option<u64>,
    /// Time of the log at which the bucket had one of these versions.
    pub existed_at: Option<u64>,
    /// Ranges for which the node has every note and every content.
    pub whole: Vec<NotedRange>,
}
