//! Entries as members of ordered sets.
//!
//! A member finds its key in the entry, so a tree needs 8 bytes for it. A map with a key of its own needs 24. Trees
//! that grow at their end are half empty, which doubles both figures.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::rc::Rc;

use super::entry::Entry;
use crate::base::ids::SegmentId;

/// Defines a member that is compared and found by one field of its entry.
macro_rules! member {
    ($(#[$doc:meta])* $name:ident, $field:ident: $key:ty) => {
        $(#[$doc])*
        #[derive(Debug)]
        pub(super) struct $name(pub(super) Rc<Entry>);

        impl Borrow<$key> for $name {
            fn borrow(&self) -> &$key {
                &self.0.$field
            }
        }

        impl Ord for $name {
            fn cmp(&self, other: &Self) -> Ordering {
                self.0.$field.cmp(&other.0.$field)
            }
        }

        impl PartialOrd for $name {
            fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
                Some(self.cmp(other))
            }
        }

        impl PartialEq for $name {
            fn eq(&self, other: &Self) -> bool {
                self.0.$field == other.0.$field
            }
        }

        impl Eq for $name {}
    };
}

member! {
    /// Entry in the byte order of paths.
    ByPath, path: str
}

member! {
    /// Entry in the order of ids.
    ById, id: SegmentId
}
