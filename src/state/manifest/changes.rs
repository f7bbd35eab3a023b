//! Result of one applied command: the changes to the set of segments, in the order of the command's operations.
//!
//! A list of changes grows with the command, not with the manifest. Planning a transfer from it costs no more than
//! that.

use std::rc::Rc;

use super::entry::Entry;
use super::outcome::Outcome;
use crate::base::ids::SegmentId;

/// Result of applying one command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Effect {
    /// Answer to the proposer.
    pub outcome: Outcome,
    /// Whether the command was performed before. `outcome` is then the stored one.
    pub repeated: bool,
    /// Changes that this application of the command made.
    pub changes: Changes,
}

/// Changes of one command.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Changes {
    /// One change for each operation, in their order.
    pub of_operations: Vec<Change>,
    /// Versions that keep the removed keys of buckets, in the same order.
    pub kept: Vec<Rc<Entry>>,
}

/// Change that one operation made.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Change {
    /// A path was registered with its first content.
    Registered(Rc<Entry>),
    /// A path got new content.
    Updated {
        /// Entry that the path has now.
        entry: Rc<Entry>,
        /// Entry that the path had before.
        previous: Rc<Entry>,
    },
    /// A path was deleted.
    Deleted {
        /// Entry that the path had.
        entry: Rc<Entry>,
        /// Reason that the proposer gave.
        reason: Box<str>,
    },
    /// The state was already as the operation demands.
    Unchanged {
        /// Position of the operation in the batch.
        ordinal: u32,
        /// Segment at the path. `None` after a delete.
        id: Option<SegmentId>,
    },
}

impl Change {
    /// Returns the entry that the operation has removed.
    #[must_use]
    pub fn removed(&self) -> Option<&Rc<Entry>> {
        match self {
            Self::Updated { previous: entry, .. } | Self::Deleted { entry, .. } => Some(entry),
            Self::Registered(_) | Self::Unchanged { .. } => None,
        }
    }
}

impl Changes {
    /// Returns the entries that were added, in order. An entry that one batch adds and removes is also in `went`.
    pub fn came(&self) -> impl Iterator<Item = &Rc<Entry>> {
        let live = self.of_operations.iter().filter_map(|change| match change {
            Change::Registered(entry) | Change::Updated { entry, .. } => Some(entry),
            Change::Deleted { .. } | Change::Unchanged { .. } => None,
        });
        live.chain(&self.kept)
    }

    /// Returns the entries that were removed, in order.
    pub fn went(&self) -> impl Iterator<Item = &Rc<Entry>> {
        self.of_operations.iter().filter_map(Change::removed)
    }

    /// Returns for each operation the id of the segment that it left at its path, in order. `None` after a delete.
    pub fn ids(&self) -> impl Iterator<Item = Option<SegmentId>> {
        self.of_operations.iter().map(|change| match change {
            Change::Registered(entry) | Change::Updated { entry, .. } => Some(entry.id),
            Change::Deleted { .. } => None,
            Change::Unchanged { id, .. } => *id,
        })
    }

    /// Number of operations that changed something.
    pub(super) fn changed(&self) -> usize {
        self.of_operations.iter().filter(|change| !matches!(change, Change::Unchanged { .. })).count()
    }
}
