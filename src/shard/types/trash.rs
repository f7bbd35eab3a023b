//! Files in the trashes of a cluster, results of a restore, and errors, as plain values.

use std::fmt;

use super::change::ChangeError;
use super::reply::NoAnswer;
use crate::base::error::{Classified, Error, ErrorKind, convertible};
use crate::base::ids::{Digest, SegmentId};
use crate::store::segment::{SegmentVersion, TrashCause};

/// Most files that the result of a restore names.
const NAMED_MAX: usize = 1000;

/// Version of a file that nodes have removed.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct TrashedFile {
    /// Shard of the file.
    pub shard: u32,
    /// Path in the shard's directory. It is empty if no node knows it any more.
    pub path: String,
    /// Id that the segment had: log index and ordinal.
    pub segment: String,
    /// Root of the digest tree, in hexadecimal.
    pub root: String,
    /// Size in bytes.
    pub bytes: u64,
    /// Reason of the removal.
    pub cause: TrashCause,
    /// Time at which the first node learnt of the removal, in seconds since 1970. In a bucket it is the leader's time.
    pub removed_at: u64,
    /// Storage tier that the segment had.
    pub tier: u8,
    /// Labels that the segment had, as names and values.
    pub labels: Vec<(String, String)>,
    /// Time of the put in nanoseconds since 1970, if the segment was an object.
    pub put_at: Option<u64>,
    /// Nodes whose trash has the file. It is empty if all have dropped it, or have not removed it yet.
    pub nodes: Vec<u64>,
    /// Whether some node is still to move the file to its trash.
    pub pending: bool,
    /// Id under which the manifest keeps the file, if it is an earlier version of a key. `nodes` then has the holders
    /// that store it, and it is pending while none does.
    #[cfg_attr(feature = "serde", serde(default, skip_serializing_if = "Option::is_none"))]
    pub kept_as: Option<String>,
}

/// Files in the trashes of all members that have answered.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct TrashListing {
    /// Files in the order of their segments' ids. The kept versions of keys follow, in the order of their removal.
    pub files: Vec<TrashedFile>,
    /// Position after a page. `None` at the end.
    pub next: Option<String>,
    /// Members whose trash is not in the listing.
    pub unasked: Vec<UnaskedNode>,
    /// Members on which an engine owns the shard's directory.
    pub watched_by: Vec<u64>,
    /// Number of shards in the cluster.
    pub shards: u32,
}

/// Member whose trash could not be read.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct UnaskedNode {
    /// Id of the member.
    pub node: u64,
    /// Reason.
    pub why: String,
}

/// Result of a restore from the trash.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct TrashRestored {
    /// Number of files that the call has brought back.
    pub restored: u64,
    /// Number of files that were there already.
    pub present: u64,
    /// Number of files that were not restored.
    pub failed: u64,
    /// The first 1000 of these files.
    pub failures: Vec<NotRestored>,
    /// Members whose trash could not be read.
    pub unasked: Vec<UnaskedNode>,
    /// Other members on which an engine owns the shard's directory. Files that are missing only there are in no trash.
    pub watched_by: Vec<u64>,
    /// The first 1000 paths whose files were overwritten although they were not registered. The node's quarantine has
    /// these files.
    #[cfg_attr(feature = "serde", serde(default, skip_serializing_if = "Vec::is_empty"))]
    pub quarantined: Vec<String>,
}

/// File that a restore has not brought back.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct NotRestored {
    /// Path of the file.
    pub path: String,
    /// Reason, with what helps.
    pub why: String,
    /// Kind of the reason. A node of version 0.1.19 tells none.
    pub kind: Option<ErrorKind>,
}

/// Error of a call about the trash.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TrashError {
    /// This node cannot change the shard now.
    #[error(transparent)]
    Change(#[from] ChangeError),
    /// An engine on other nodes owns the shard's directory, so the files have to be restored there.
    #[error(fmt = watched)]
    Watched {
        /// Ids of those nodes.
        nodes: Vec<u64>,
    },
    /// A disk or a node has refused.
    #[error("{why}")]
    Failed {
        /// Reason.
        why: String,
    },
    /// The disk that is to get the files is full.
    #[error("{why}")]
    DiskFull {
        /// Reason.
        why: String,
    },
    /// This node did not answer.
    #[error(transparent)]
    NoAnswer(#[from] NoAnswer),
}

impl Classified for TrashError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Change(error) => error.kind(),
            Self::Watched { .. } => ErrorKind::Conflict,
            Self::NoAnswer(_) => ErrorKind::Unavailable,
            Self::DiskFull { .. } => ErrorKind::DiskFull,
            Self::Failed { .. } => ErrorKind::Other,
        }
    }
}

convertible!(TrashError);

impl TrashedFile {
    /// Returns the path, or a name made from the id if the path is not known.
    #[must_use]
    pub fn name(&self) -> String {
        if self.path.is_empty() { format!("unnamed-{}", self.segment) } else { self.path.clone() }
    }

    pub(crate) fn version(&self) -> Option<SegmentVersion> {
        Some(SegmentVersion { id: SegmentId::parse(&self.segment)?, root: Digest::from_hex(&self.root)? })
    }
}

impl TrashRestored {
    /// Counts a file that was not restored.
    pub fn fail(&mut self, path: impl Into<String>, why: impl fmt::Display) {
        self.fail_with(path, Error::new(ErrorKind::Other, why));
    }

    /// Counts a file that an error has kept from being restored.
    pub(crate) fn fail_with(&mut self, path: impl Into<String>, error: impl Into<Error>) {
        let error: Error = error.into();
        self.failed += 1;
        if self.failures.len() < NAMED_MAX {
            self.failures.push(NotRestored {
                path: path.into(),
                why: error.to_string(),
                kind: Some(error.kind()),
            });
        }
    }
}

impl TrashError {
    /// Returns the error for a refusal with this reason.
    #[must_use]
    pub fn failed(why: impl fmt::Display) -> Self {
        Self::Failed { why: why.to_string() }
    }

    /// Returns the error for a disk that refuses.
    pub(crate) fn disk(error: impl Into<Error>) -> Self {
        let error: Error = error.into();
        let why = error.to_string();
        if error.kind() == ErrorKind::DiskFull { Self::DiskFull { why } } else { Self::Failed { why } }
    }
}

fn watched(nodes: &[u64], f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let nodes: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    write!(f, "node {} registers the files of this shard; restore them there", nodes.join(" or "))
}
