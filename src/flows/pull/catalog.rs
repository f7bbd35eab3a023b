//! Catalog of a served directory. It returns the list of entries page by page
//! (docs/internals/formats.md, section 16).

use std::sync::Arc;

use super::known_file::{KnownFile, position};
use super::listing::{ListRequest, Listed, Row};
use crate::base::limits::{FRAME_BODY_BYTES_MAX, PAGE_ENTRIES_MAX};
use crate::flows::directory::entry::Entries;
use crate::flows::directory::left_out::Omitted;
use crate::flows::pull::listing;
use crate::net::transfer::Page;

/// Size after which a page takes no further row, so that it fits a frame.
const PAGE_BYTES: usize = FRAME_BODY_BYTES_MAX / 2;

/// Rows of a served directory, in the order of their paths.
#[derive(Debug, Default)]
pub(crate) struct Catalog {
    /// Table of the scanner. A row is made of a file only for a page.
    files: Arc<Vec<KnownFile>>,
    /// Folders, links, and entries that are left out.
    others: Vec<Row>,
}

impl Catalog {
    pub(super) fn new(files: Arc<Vec<KnownFile>>, entries: Entries, left_out: Vec<Omitted>) -> Self {
        // A link is also among those left out. The first row of a path stays.
        let mut others = Vec::from_iter(entries.into_iter().map(|(path, entry)| Row::Entry(path, entry)));
        others.extend(left_out.into_iter().map(Row::LeftOut));
        others.retain(|row| position(&files, row.path()).is_none_or(|at| !files[at].is_listed()));
        others.sort_by(|one, other| one.path().cmp(other.path()));
        others.dedup_by(|later, kept| later.path() == kept.path());
        Self { files, others }
    }

    /// Returns the page that follows a path, of at most `limit` rows.
    pub(crate) fn page(&self, after: &[u8], limit: usize) -> Page {
        let limit = limit.clamp(1, PAGE_ENTRIES_MAX);
        let mut rows = self.after(after).zip(1..);
        let mut entries = listing::begin_rows();
        let last = rows.find(|(row, count)| {
            listing::put_row(row, &mut entries).expect("a surveyed path fits");
            *count == limit || entries.len() >= PAGE_BYTES
        });
        let next =
            last.filter(|_| rows.next().is_some()).map(|(row, _)| ListRequest::Rows(row.path()).encode());
        Page { entries, next: next.unwrap_or_default() }
    }

    /// Returns the rows after a path.
    fn after(&self, path: &[u8]) -> impl Iterator<Item = Row> {
        let files = &self.files[self.files.partition_point(|file| file.path() <= path)..];
        let others = &self.others[self.others.partition_point(|row| row.path() <= path)..];
        let mut files = files.iter().filter_map(row_of).peekable();
        let mut others = others.iter().peekable();
        std::iter::from_fn(move || {
            let other = others.next_if(|other| files.peek().is_none_or(|file| other.path() < file.path()));
            other.cloned().or_else(|| files.next())
        })
    }
}

/// Returns the row of a listed file.
fn row_of(file: &KnownFile) -> Option<Row> {
    let served = &file.served;
    let attributes = file.attributes()?;
    let path = served.path().to_owned();
    Some(Row::File(Listed { path, bytes: served.stamp.bytes, root: served.root(), attributes }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::digest::{Kernel, VerifiedChunks, chunk_digest, root_digest};
    use crate::base::ids::UnixNanos;
    use crate::flows::directory::entry::Entry;
    use crate::flows::directory::left_out::LeftOutReason;
    use crate::flows::pull::listing::{Answer, decode};
    use crate::net::transfer::{Served, Stamp};
    use crate::store::segment::Attributes;

    fn unlisted(path: &str) -> KnownFile {
        let root = root_digest(1, &[chunk_digest(Kernel::Ring, b"x")]);
        let chunks = VerifiedChunks::of_content(Kernel::Ring, b"x", root).expect("its own root");
        let stamp = Stamp { bytes: 1, inode: 1, modified: UnixNanos(1), changed: UnixNanos(1) };
        KnownFile::unlisted(Arc::new(Served::new(path.into(), &chunks, stamp)), true)
    }

    /// Reads the paths of all pages.
    fn all(catalog: &Catalog, limit: usize) -> Vec<String> {
        let mut paths = Vec::new();
        let mut cursor = ListRequest::Rows(b"").encode();
        while let Some(ListRequest::Rows(after)) = ListRequest::decode(&cursor) {
            let page = catalog.page(after, limit);
            let Ok(Answer::Rows(rows)) = decode(&page.entries) else {
                panic!("a page of rows was asked for")
            };
            paths.extend(rows.iter().map(|row| row.path().escape_ascii().to_string()));
            cursor = page.next;
        }
        paths
    }

    #[test]
    fn pages_of_any_size_have_each_row_once_and_in_order() {
        let omitted = |path: &[u8]| Omitted { path: path.to_vec(), reason: LeftOutReason::Changing };
        let attributes = Attributes { mode: 0, modified: 0 };
        let mut files = ["a", "b/c", "busy", "unread", "x:1", "z"].map(unlisted);
        for at in [0, 1, 4, 5] {
            files[at].list(attributes);
        }
        let folders = ["b", "zz"].map(|path| (path.to_owned(), Entry { target: None, attributes }));
        let left_out = vec![omitted(b"busy"), omitted(b"link\xff")];
        let catalog = Catalog::new(Arc::new(files.into()), folders.into(), left_out);
        for limit in [1, 2, 3, 100] {
            let paths = all(&catalog, limit);
            assert_eq!(paths, ["a", "b", "b/c", "busy", "link\\xff", "x:1", "z", "zz"]);
        }
        assert!(all(&Catalog::default(), 9).is_empty());
    }
}
