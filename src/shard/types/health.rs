//! Health of a shard's segments on one node, as scrubs, repairs and comparisons report it.

use crate::base::ids::{NodeId, ShardId};

/// Health of a shard on one node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ShardHealth {
    /// Number of the shard.
    pub shard: u32,
    /// Time of the oldest verification of a segment here, in seconds since 1970. `None` if there is no segment, or if
    /// the node has just started.
    pub oldest_verification: Option<u64>,
    /// Number of segments that requested scrubs have read since the node started.
    pub scrubbed: u64,
    /// Segments whose requested scrub still waits.
    pub waiting: u64,
    /// Bytes that scrubs have read since the node started.
    pub bytes_scrubbed: u64,
    /// Damaged chunks that were found since the node started.
    pub damaged_chunks: u64,
    /// Damaged segments that were found since the node started.
    pub damaged_segments: u64,
    /// Segments that were repaired since the node started.
    pub repaired_segments: u64,
    /// Engine's files on this node whose names have other content than was registered.
    pub changed_files: Vec<String>,
    /// Nodes whose manifests differ from this node's although both have applied the same log entries.
    pub parted: Vec<u64>,
    /// Log index of the version that readers have.
    pub readable: Option<u64>,
    /// Number of open uploads in parts.
    pub uploads: u64,
    /// Bytes of the parts of uploads.
    pub upload_bytes: u64,
}

/// Segment that was found damaged.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct DamagedSegment {
    /// Id of the segment.
    pub segment: String,
    /// Path of the segment.
    pub path: String,
    /// Number of damaged chunks. 0 if the file was gone or had changed.
    pub chunks: u32,
    /// Whether the segment is repaired, or no longer needed.
    pub repaired: bool,
}

/// Result of a requested scrub.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ScrubReport {
    /// Number of segments that the request selected.
    pub segments: u64,
    /// Number of these that were not read within the time limit. Their scrub goes on.
    pub unread: u64,
    /// Segments that were found damaged meanwhile, at most 1000.
    pub damaged: Vec<DamagedSegment>,
}

/// Engine's part in the comparison of replicas. Its methods run on the threads of the node's cores and must not block.
pub trait OwnData: Send + Sync {
    /// Returns what the engine wants the other replicas to know of its own data of a shard, such as digests of ranges
    /// of keys. At most `limits::SUMMARY_BYTES_MAX` bytes are sent.
    fn summary(&self, shard: ShardId) -> Vec<u8>;

    /// Takes the summary of another replica. If it differs, the engine repairs its data in its own way.
    fn compare(&self, shard: ShardId, node: NodeId, summary: &[u8]);
}
