//! Description of a wanted version, which the callers of a store take from the manifest.

use crate::base::ids::{Digest, SegmentId};

use super::path::RelativePath;
use super::private_names::SegmentVersion;

/// Version of a segment that is wanted on this node, as the manifest describes it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Want {
    /// Id of the segment.
    pub id: SegmentId,
    /// Path of the file below the segments' root.
    pub path: RelativePath,
    /// Length in bytes.
    pub len: u64,
    /// Root of the content.
    pub root: Digest,
}

impl Want {
    /// Returns the name of this version in the private folders.
    #[must_use]
    pub(super) fn version(&self) -> SegmentVersion {
        SegmentVersion { id: self.id, root: self.root }
    }
}
