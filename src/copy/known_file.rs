//! Row of the one table that `serve` has of its files. The scanner and the catalog share the table, and the source of
//! the transfers shares each row's `Served`. So a path and its digests exist once, also across scans.

use std::sync::Arc;

use crate::segment::Attributes;
use crate::transfer::Served;

/// File whose digests are known. A table has such files in the order of their paths.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct KnownFile {
    pub(super) served: Arc<Served>,
    /// Whether every later write changes the metadata. If not, the digests must not be used for a later list.
    pub(super) lasts: bool,
    /// Mode of a listed file. An `Option<Attributes>` would double the row.
    mode: Option<u16>,
    modified: i128,
}

const _: () = assert!(size_of::<KnownFile>() == 32, "a million files have a row each");

impl KnownFile {
    /// Returns a file that is not listed: its digests come from the cache file, or it is left out now.
    pub(super) fn unlisted(served: Arc<Served>, lasts: bool) -> Self {
        Self { served, lasts, mode: None, modified: 0 }
    }

    /// Lists the file with these attributes.
    pub(super) fn list(&mut self, attributes: Attributes) {
        self.mode = Some(u16::try_from(attributes.mode).expect("a mode has twelve bits"));
        self.modified = attributes.modified;
    }

    /// Returns the attributes of a listed file.
    pub(super) fn attributes(&self) -> Option<Attributes> {
        Some(Attributes { mode: self.mode?.into(), modified: self.modified })
    }

    pub(super) fn is_listed(&self) -> bool {
        self.mode.is_some()
    }

    pub(super) fn path(&self) -> &[u8] {
        self.served.path.as_bytes()
    }
}

/// Returns the position of a path in a table.
pub(super) fn position(table: &[KnownFile], path: &[u8]) -> Option<usize> {
    table.binary_search_by(|file| file.path().cmp(path)).ok()
}
