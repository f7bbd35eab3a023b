//! Plain values about the erasure of a bucket's past.

use std::fmt;

use crate::base::buckets::bucket_of;
use crate::base::ids::LogIndex;

/// Past that is to be erased: that of a bucket, or of one of its keys.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ErasureScope {
    /// Name of the bucket.
    pub bucket: String,
    /// Path of the key in the shard. `None` for all keys, and for the bucket's record.
    pub path: Option<String>,
}

/// Kept versions of a scope in a shard's manifest.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ScopePast {
    /// Number of versions.
    pub versions: u64,
    /// Size of the versions.
    pub bytes: u64,
    /// Whether the scope is a key that has a present version. No erasure touches that one.
    pub has_present: bool,
    /// Log index of the entry that has erased the versions, if one has.
    pub erased_at: Option<u64>,
}

/// Step of an erasure that a replica has not finished, in the order of the steps.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ErasureStep {
    /// The manifest is older than the erasure, or still has some of its versions.
    #[error("it has not applied all of the erasure")]
    Manifest,
    /// The log needs a new file.
    #[error("it has not begun a new file of its log, which needs room on its disk")]
    NewLogFile,
    /// The files of the log wait for a snapshot, or for the landing of small files.
    #[error("its log still has earlier entries; they go after a snapshot, once their files are stored")]
    Log,
    /// The store still has files of removed segments.
    #[error("it still has removed files; a download, a backup or another reader may hold them")]
    Files,
    /// The store still has drafts of streams that have ended.
    #[error("it still has the drafts of earlier puts; they go once the shard takes an entry")]
    Drafts,
    /// The inventory or the events still have paths.
    #[error("it has not written its inventory and its events anew, which needs room on its disk")]
    Records,
}

/// Part of one node in an erasure.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct NodeErasure {
    /// Number of the scope's files that the node's trash had.
    pub trash_files: u64,
    /// Size of these files.
    pub trash_bytes: u64,
    /// Reason why the node cannot confirm the erasure.
    pub remains: Option<Remains>,
}

/// Reason why a node may still have erased versions.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Remains {
    /// Text for an operator.
    pub why: String,
    /// Whether only an operator can end that.
    pub is_lasting: bool,
}

impl Remains {
    /// Returns a reason that the node works on.
    pub(crate) fn passing(why: impl fmt::Display) -> Self {
        Self { why: why.to_string(), is_lasting: false }
    }
}

impl ErasureScope {
    /// Returns whether the versions of a path belong to the scope.
    #[must_use]
    pub fn has(&self, path: &str) -> bool {
        self.path.as_ref().map_or_else(|| bucket_of(path) == Some(&self.bucket), |own| own == path)
    }
}

impl ScopePast {
    pub(crate) fn erased(self, index: LogIndex) -> Self {
        Self { erased_at: Some(index.0), ..self }
    }
}
