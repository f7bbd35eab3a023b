//! Folders and symbolic links of a served directory.

use std::collections::BTreeMap;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;

use crate::store::blocking::paths::folders;
use crate::store::segment::Attributes;

/// Path of the served directory itself.
pub(crate) const ROOT: &str = ".";
/// Bits of a mode that are copied.
pub(crate) const MODE_BITS: u32 = STICKY | 0o777;
/// Bit of a folder in which only its owner may remove a file.
const STICKY: u32 = 0o1000;
/// Nanoseconds of a second.
pub(crate) const SECOND: i128 = 1_000_000_000;

/// Folder or symbolic link.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Entry {
    /// Target of a link; `None` for a folder.
    pub(crate) target: Option<String>,
    pub(crate) attributes: Attributes,
}

/// Folders and links by path.
pub(crate) type Entries = BTreeMap<String, Entry>;

impl Entry {
    pub(crate) fn is_folder(&self) -> bool {
        self.target.is_none()
    }

    /// Returns the entry's path, with a `/` at its end for a folder.
    pub(crate) fn marked(&self, path: &str) -> String {
        format!("{path}{}", if self.is_folder() { "/" } else { "" })
    }
}

pub(crate) fn attributes_of(facts: &Metadata) -> Attributes {
    let modified = i128::from(facts.mtime()) * SECOND + i128::from(facts.mtime_nsec());
    Attributes { mode: facts.mode() & MODE_BITS, modified }
}

/// Returns the folders that lead to a path, from the root on.
pub(crate) fn folders_above(path: &str) -> impl Iterator<Item = &str> {
    [ROOT].into_iter().chain(folders(path))
}
