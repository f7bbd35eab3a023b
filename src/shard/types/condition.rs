//! Conditions of a batch.

use crate::base::ids::{LogIndex, SegmentId};
use crate::state::manifest;

/// Condition on the manifest before a batch. The batch is applied only if all of its conditions hold.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Condition {
    /// No segment was registered, updated or deleted after this log index. The index may be that of a view, or of an
    /// earlier change of the caller.
    Unchanged {
        /// Log index that the caller knows the manifest at.
        since: LogIndex,
    },
    /// The path has this segment.
    Segment {
        /// Path of the segment.
        path: String,
        /// Id of the segment.
        id: SegmentId,
    },
    /// The path is registered. With this condition, a deletion fails if the path is gone already.
    Registered {
        /// Path of the segment.
        path: String,
    },
    /// The path is not registered.
    NotRegistered {
        /// The path.
        path: String,
    },
}

impl Condition {
    /// Returns the condition that no segment has changed after a log index.
    #[must_use]
    pub fn unchanged_since(since: LogIndex) -> Self {
        Self::Unchanged { since }
    }

    /// Returns the condition that a path has this segment.
    #[must_use]
    pub fn segment(path: impl Into<String>, id: SegmentId) -> Self {
        Self::Segment { path: path.into(), id }
    }

    /// Returns the condition that a path is registered.
    #[must_use]
    pub fn registered(path: impl Into<String>) -> Self {
        Self::Registered { path: path.into() }
    }

    /// Returns the condition that a path is not registered.
    #[must_use]
    pub fn not_registered(path: impl Into<String>) -> Self {
        Self::NotRegistered { path: path.into() }
    }

    pub(super) fn path_mut(&mut self) -> Option<&mut String> {
        match self {
            Self::Unchanged { .. } => None,
            Self::Segment { path, .. } | Self::Registered { path } | Self::NotRegistered { path } => {
                Some(path)
            }
        }
    }
}

impl From<Condition> for manifest::Condition {
    fn from(condition: Condition) -> Self {
        match condition {
            Condition::Unchanged { since } => Self::Unchanged { since },
            Condition::Segment { path, id } => Self::Segment { path, id },
            Condition::Registered { path } => Self::Registered { path },
            Condition::NotRegistered { path } => Self::NotRegistered { path },
        }
    }
}
