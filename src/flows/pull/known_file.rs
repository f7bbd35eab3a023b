//! Row of the one table that `serve` has of its files. The scanner and the catalog share the table, and the source of
//! the transfers shares each row's `Served`. So a path and its digests exist once, also across scans.

use std::sync::Arc;

use crate::flows::directory::entry::SECOND;
use crate::net::transfer::Served;
use crate::store::segment::Attributes;

/// File whose digests are known. A table has such files in the order of their paths.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct KnownFile {
    pub(super) served: Arc<Served>,
    /// Whether every later write changes the metadata. If not, the digests must not be used for a later list.
    pub(super) lasts: bool,
    is_listed: bool,
    /// Attributes of a listed file. An `Option<Attributes>` would make the row nearly three times as large.
    mode: u16,
    modified_seconds: i64,
    modified_nanos: u32,
}

const _: () = assert!(size_of::<KnownFile>() == 24, "a million files have a row each");

impl KnownFile {
    /// Returns a file that is not listed: its digests come from the cache file, or it is left out now.
    pub(super) fn unlisted(served: Arc<Served>, lasts: bool) -> Self {
        Self { served, lasts, is_listed: false, mode: 0, modified_seconds: 0, modified_nanos: 0 }
    }

    /// Lists the file with these attributes.
    pub(super) fn list(&mut self, attributes: Attributes) {
        let seconds = attributes.modified.div_euclid(SECOND);
        let nanos = attributes.modified.rem_euclid(SECOND);
        self.is_listed = true;
        self.mode = u16::try_from(attributes.mode).expect("a mode has twelve bits");
        // A damaged inode may have more nanoseconds than a second has.
        self.modified_seconds = i64::try_from(seconds).unwrap_or(i64::MAX);
        self.modified_nanos = u32::try_from(nanos).expect("they are less than a second");
    }

    /// Returns the attributes of a listed file.
    pub(super) fn attributes(&self) -> Option<Attributes> {
        let modified = i128::from(self.modified_seconds) * SECOND + i128::from(self.modified_nanos);
        self.is_listed.then_some(Attributes { mode: self.mode.into(), modified })
    }

    pub(super) fn is_listed(&self) -> bool {
        self.is_listed
    }

    pub(super) fn path(&self) -> &[u8] {
        self.served.path_bytes()
    }
}

/// Returns the position of a path in a table.
pub(super) fn position(table: &[KnownFile], path: &[u8]) -> Option<usize> {
    table.binary_search_by(|file| file.path().cmp(path)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::digest::{ChunkList, root_digest};
    use crate::base::ids::UnixNanos;
    use crate::net::transfer::Stamp;

    #[test]
    fn a_listed_file_keeps_every_time_that_the_kernel_has() {
        let chunks =
            ChunkList { len: 0, chunks: Vec::new() }.verify(root_digest(0, &[])).expect("its own root");
        let stamp = Stamp { bytes: 0, inode: 1, modified: UnixNanos(1), changed: UnixNanos(1) };
        let mut file = KnownFile::unlisted(Arc::new(Served::new("a".into(), &chunks, stamp)), true);
        assert_eq!(file.attributes(), None);
        for modified in [i128::from(i64::MIN) * SECOND, -1, 0, (i128::from(i64::MAX) + 1) * SECOND - 1] {
            let attributes = Attributes { mode: 0o1777, modified };
            file.list(attributes);
            assert_eq!(file.attributes(), Some(attributes));
        }
    }
}
