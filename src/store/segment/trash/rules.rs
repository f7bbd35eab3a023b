//! Limits and figures of a trash, as plain values.

use std::time::Duration;

use crate::base::ids::ShardId;

/// Limits of a node's trash.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct TrashRules {
    /// Time for which a file stays. The default is a day. With zero, the node empties its trash and keeps nothing.
    pub keep: Duration,
    /// Largest share of the bytes and of the inodes of each file system, in percent. The default is 10.
    pub max_percent: u8,
    /// Share of each file system that is to stay free, in percent. The trash shrinks while less is. The default is 10.
    pub free_percent: u8,
    /// Largest size on each file system, in bytes. By default only `max_percent` limits the size.
    pub max_bytes: u64,
    /// Largest number of files on each file system. The default is a million. A file takes about 300 bytes of memory.
    /// As many old versions of buckets without a promise stay, each with about 800 bytes.
    pub max_files: usize,
    /// Shards whose directories an engine on this node owns. While this node answers, other nodes do not restore files
    /// into these shards, because the engine could not delete those files later.
    pub watched: Vec<ShardId>,
}

impl Default for TrashRules {
    fn default() -> Self {
        let keep = Duration::from_secs(24 * 3600);
        Self {
            keep,
            max_percent: 10,
            free_percent: 10,
            max_bytes: u64::MAX,
            max_files: 1_000_000,
            watched: Vec::new(),
        }
    }
}

/// Size of a node's trash.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct TrashStatus {
    /// Time for which a file stays, in seconds. 0 if the node has no trash.
    pub keep_seconds: u64,
    /// Number of files.
    pub files: u64,
    /// Space of the files in bytes. Each file counts with whole blocks of 4 KiB.
    pub bytes: u64,
    /// Number of files since the node's start that the trash has dropped before their time, or could not take.
    pub dropped_early: u64,
}
