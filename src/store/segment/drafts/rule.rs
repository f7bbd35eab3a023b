//! Tells whether a log entry may still count on a draft. Pure.
//!
//! The entry of a put carries the `since` of its confirmations, and the manifest refuses it if that is below `floor`.
//! So the log ends a promise, and no time does.

use crate::base::broken::{self, Broken};
use crate::base::ids::LogIndex;

/// Position of this node's manifest.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Applied {
    pub(crate) index: LogIndex,
    pub(crate) floor: Option<LogIndex>,
    /// Commit index that a leader has told since the store was opened. No earlier process has seen a higher `since`.
    pub(crate) barrier: Option<LogIndex>,
}

/// Promise that this node has given about a draft.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Promise {
    /// The draft was never confirmed.
    None,
    /// The draft was confirmed, with no `since` above this one.
    Confirmed { since: LogIndex },
    /// The proposer has no entry for the draft after `decided_by`.
    Released { since: LogIndex, decided_by: LogIndex },
    /// An earlier process may have confirmed the draft.
    Unknown,
}

impl Promise {
    /// Notes a confirmation. It takes the place of an earlier release.
    pub(super) fn confirm(&mut self, since: LogIndex) {
        *self = match *self {
            Self::None => Self::Confirmed { since },
            Self::Confirmed { since: last } | Self::Released { since: last, .. } => {
                Self::Confirmed { since: since.max(last) }
            }
            Self::Unknown => Self::Unknown,
        };
    }

    pub(super) fn release(&mut self, decided_by: LogIndex) {
        match self {
            Self::Confirmed { since } => *self = Self::Released { since: *since, decided_by },
            Self::Released { decided_by: last, .. } => *last = decided_by.max(*last),
            Self::None | Self::Unknown => {}
        }
    }

    /// Returns whether this node has applied every entry that can make an object by this promise.
    pub(super) fn has_ended(self, applied: Applied) -> bool {
        let is_swept = |since| applied.floor > Some(since);
        match self {
            Self::None => true,
            Self::Confirmed { since } => is_swept(since) || broken::is(Broken::DraftDroppedUnswept),
            Self::Released { since, decided_by } => {
                applied.index >= decided_by || is_swept(since) || broken::is(Broken::DraftReleasedEarly)
            }
            Self::Unknown => {
                applied.barrier.is_some_and(is_swept) || broken::is(Broken::DraftsDroppedAtStart)
            }
        }
    }

    /// Returns whether only a higher floor ends the promise.
    pub(super) fn needs_sweep(self, applied: Applied) -> bool {
        !matches!(self, Self::Released { .. }) && !self.has_ended(applied)
    }
}
