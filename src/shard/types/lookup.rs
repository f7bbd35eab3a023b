//! Look-ups in a shard's manifest: by path, by prefix and by label.

use crate::base::ids::{Digest, LogIndex, NodeId, SegmentId, UnixNanos};

/// Segments to find.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub enum SegmentFilter {
    /// All segments, in the order of their paths.
    #[default]
    All,
    /// Segments whose path begins with this text, in the order of their paths.
    Prefix(String),
    /// Segments with this label, in the order of their ids.
    Label {
        /// Name of the label.
        name: String,
        /// Value of the label.
        value: String,
    },
}

impl SegmentFilter {
    /// Returns a filter for segments whose path begins with `prefix`.
    #[must_use]
    pub fn prefix(prefix: impl Into<String>) -> Self {
        Self::Prefix(prefix.into())
    }

    /// Returns a filter for segments with a label.
    #[must_use]
    pub fn label(name: impl Into<String>, value: impl Into<String>) -> Self {
        Self::Label { name: name.into(), value: value.into() }
    }
}

impl From<&str> for SegmentFilter {
    fn from(prefix: &str) -> Self {
        Self::prefix(prefix)
    }
}

impl From<&String> for SegmentFilter {
    fn from(prefix: &String) -> Self {
        Self::prefix(prefix)
    }
}

impl From<String> for SegmentFilter {
    fn from(prefix: String) -> Self {
        Self::prefix(prefix)
    }
}

/// Segment of the manifest.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct SegmentInfo {
    /// Id of the segment.
    pub id: SegmentId,
    /// Path in the shard's directory.
    pub path: String,
    /// Size in bytes.
    pub bytes: u64,
    /// Root of the digest tree.
    pub root: Digest,
    /// SHA-256 of the whole file, if it was given at the registration.
    pub sha256: Option<Digest>,
    /// Storage tier that the engine chose.
    pub tier: u8,
    /// Labels that the engine gave, as names and values.
    pub labels: Vec<(String, String)>,
    /// Number of contents that the path has had, this one included.
    pub version: u32,
    /// Node that registered the segment. It is node 0 after a put, a copy or a rename.
    pub origin: NodeId,
    /// Time at which the origin digested the file, by its clock.
    pub sealed_at: UnixNanos,
    /// Whether the verified file is on this node.
    pub here: bool,
    /// Time in seconds since 1970 at which this node last verified the file. `None` if the file is not here.
    pub verified_at: Option<u64>,
}

impl SegmentInfo {
    /// Returns the time of the put in nanoseconds since 1970, if the segment is an object.
    #[doc(hidden)]
    #[must_use]
    pub fn put_at(&self) -> Option<u64> {
        (self.origin == NodeId(0)).then_some(self.sealed_at.0)
    }
}

/// Page of found segments.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct FoundSegments {
    /// Log index up to which this node has applied the manifest. Pages with the same index belong to one version.
    pub index: LogIndex,
    /// Segments of the page.
    pub segments: Vec<SegmentInfo>,
    /// Position after the page, or `None` at the end. It stays valid after any change of the manifest.
    pub next: Option<FindCursor>,
}

/// Position in the results of a look-up.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FindCursor(pub(crate) After);

impl FindCursor {
    /// Returns the position after a path, for results in the order of their paths.
    #[must_use]
    pub fn after_path(path: impl Into<String>) -> Self {
        Self(After::Path(path.into()))
    }
}

/// Last segment before a position.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum After {
    Path(String),
    Id(SegmentId),
}

/// Reference to a segment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SegmentRef {
    /// Id of the segment.
    Id(SegmentId),
    /// Path of the segment. It refers to the path's latest content.
    Path(String),
}

impl From<&str> for SegmentRef {
    fn from(path: &str) -> Self {
        Self::Path(path.to_owned())
    }
}

impl From<&String> for SegmentRef {
    fn from(path: &String) -> Self {
        Self::Path(path.clone())
    }
}

impl From<String> for SegmentRef {
    fn from(path: String) -> Self {
        Self::Path(path)
    }
}

impl From<SegmentId> for SegmentRef {
    fn from(id: SegmentId) -> Self {
        Self::Id(id)
    }
}
