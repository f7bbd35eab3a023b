//! Files of the manifest that are not on this node, and the reasons.

use std::fmt;

use crate::base::ids::SegmentId;

/// Reason why a file is not on this node, and is not expected soon. The node keeps trying to get the file.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub enum Absence {
    /// Every other node of the shard has applied the file's entry, and lacks the file or has sent damaged content.
    Lost,
    /// No node has served the file, although one may have it.
    Unavailable,
    /// This node cannot store the file, for example because a folder has its name.
    Blocked,
    /// The file on this node is damaged, and no node has served the sound content.
    Damaged,
    /// This node's disk is full.
    DiskFull,
}

impl Absence {
    /// Returns the name in JSON, such as `lost`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Lost => "lost",
            Self::Unavailable => "unavailable",
            Self::Blocked => "blocked",
            Self::Damaged => "damaged",
            Self::DiskFull => "disk_full",
        }
    }
}

impl fmt::Display for Absence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Lost => "no node has the content of the file",
            Self::Unavailable => "no node that answers has served the file",
            Self::Blocked => "the file cannot be stored on this node",
            Self::Damaged => "the file is damaged on this node, and not repaired yet",
            Self::DiskFull => "the disk of this node is full",
        })
    }
}

/// File of a view that was not on this node when the view was made.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct AbsentFile {
    /// Id of the segment.
    pub id: SegmentId,
    /// Path in the shard's directory.
    pub path: String,
    /// Size in bytes.
    pub bytes: u64,
    /// Reason.
    pub why: Absence,
}

/// Result of bringing back files that were removed from a shard's directory.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct MissingFiles {
    /// Paths that have their registered content now.
    pub restored: Vec<String>,
    /// Other paths, each with the reason.
    pub failed: Vec<(String, String)>,
}
