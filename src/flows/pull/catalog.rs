//! Catalog of a served directory. It returns the list of entries page by page, in all formats
//! (docs/internals/formats.md, section 16).

use std::sync::Arc;

use super::known_file::{KnownFile, position};
use super::left_out::{LeftOutReason, Omitted};
use super::listing::{ListRequest, Listed, Row};
use crate::base::limits::{FRAME_BODY_BYTES_MAX, PAGE_ENTRIES_MAX};
use crate::flows::pull::archive::entry::Entries;
use crate::flows::pull::listing;
use crate::net::transfer::Page;
use crate::state::manifest::SafePath;

/// Size after which a page takes no further row, so that it fits a frame.
const PAGE_BYTES: usize = FRAME_BODY_BYTES_MAX / 2;

/// Rows of a served directory in format 3, in the order of their paths.
#[derive(Debug, Default)]
pub(crate) struct Catalog {
    /// Table of the scanner. A row is made of a file only for a page.
    files: Arc<Vec<KnownFile>>,
    /// Folders, links, and entries that are left out.
    others: Vec<Row>,
    /// Number of rows that format 1 does not list.
    skipped: u32,
}

impl Catalog {
    pub(super) fn new(files: Arc<Vec<KnownFile>>, entries: Entries, left_out: Vec<Omitted>) -> Self {
        // A link is also among those left out. The first row of a path stays.
        let mut others = Vec::from_iter(entries.into_iter().map(|(path, entry)| Row::Entry(path, entry)));
        others.extend(left_out.into_iter().map(Row::LeftOut));
        others.retain(|row| position(&files, row.path()).is_none_or(|at| !files[at].is_listed()));
        others.sort_by(|one, other| one.path().cmp(other.path()));
        others.dedup_by(|later, kept| later.path() == kept.path());
        let catalog = Self { files, others, skipped: 0 };
        let skipped = catalog.after(b"").filter(|row| !is_in_format_1(row)).filter_map(in_format_2).count();
        Self { skipped: u32::try_from(skipped).unwrap_or(u32::MAX), ..catalog }
    }

    /// Returns the page that follows a path, of at most `limit` rows.
    pub(crate) fn page(&self, request: ListRequest<'_>, limit: usize) -> Page {
        let limit = limit.clamp(1, PAGE_ENTRIES_MAX);
        match request {
            ListRequest::Files(after) => self.files(after, limit),
            ListRequest::Rows(after) | ListRequest::Name(after) => {
                page_of(self.after(after).filter_map(in_format_2), limit, |last| ListRequest::Rows(last))
            }
            ListRequest::Archive(after) => {
                page_of(self.after(after), limit, |last| ListRequest::Archive(last))
            }
        }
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

    /// Returns a page of format 1. A file that is changing now is listed by its last digest. So a pull of level 1
    /// keeps the copy that it has.
    fn files(&self, after: &[u8], limit: usize) -> Page {
        let mut rest = self.after(after).filter(is_in_format_1).peekable();
        let mut entries = listing::begin_files(self.skipped);
        let mut next = Vec::new();
        for row in rest.by_ref().take(limit) {
            let (bytes, root) = match &row {
                Row::File(file) => (file.bytes, file.root),
                Row::LeftOut(omitted) => omitted.last.expect("else it is not in format 1"),
                Row::Entry(..) => unreachable!("format 1 has no folders and links"),
            };
            listing::put_file(row.path(), bytes, root, &mut entries).expect("a surveyed path fits");
            next = row.path().to_vec();
        }
        if rest.peek().is_none() {
            next.clear();
        }
        Page { entries, next }
    }
}

/// Returns a page of the first rows. `after` makes the request for the next page.
fn page_of(rows: impl Iterator<Item = Row>, limit: usize, after: fn(&[u8]) -> ListRequest<'_>) -> Page {
    let has_modes = matches!(after(b""), ListRequest::Archive(_));
    let mut rows = rows.zip(1..);
    let mut entries = listing::begin_rows(has_modes);
    let last = rows.find(|(row, count)| {
        listing::put_row(row, &mut entries).expect("a surveyed path fits");
        *count == limit || entries.len() >= PAGE_BYTES
    });
    let next = last.filter(|_| rows.next().is_some()).map(|(row, _)| after(row.path()).encode());
    Page { entries, next: next.unwrap_or_default() }
}

/// Returns the row of a listed file.
fn row_of(file: &KnownFile) -> Option<Row> {
    let served = &file.served;
    let attributes = Some(file.attributes()?);
    let path = served.path().to_owned();
    Some(Row::File(Listed { path, bytes: served.stamp.bytes, root: served.root(), attributes }))
}

fn in_format_2(row: Row) -> Option<Row> {
    match row {
        Row::File(file) => Some(Row::File(Listed { attributes: None, ..file })),
        Row::LeftOut(_) => Some(row),
        Row::Entry(_, entry) if entry.is_folder() => None,
        Row::Entry(path, _) => Some(Row::LeftOut(Omitted {
            path: path.into_bytes(),
            reason: LeftOutReason::Symlink,
            last: None,
        })),
    }
}

fn is_in_format_1(row: &Row) -> bool {
    let is_listed = match row {
        Row::File(_) => true,
        Row::LeftOut(omitted) => omitted.last.is_some(),
        Row::Entry(..) => false,
    };
    is_listed && SafePath::parse_bytes(row.path()).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::digest::{Kernel, VerifiedChunks, chunk_digest, root_digest};
    use crate::base::ids::{Digest, UnixNanos};
    use crate::flows::pull::archive::entry::Entry;
    use crate::flows::pull::listing::{Answer, decode};
    use crate::net::transfer::{Served, Stamp};
    use crate::store::segment::Attributes;

    fn unlisted(path: &str) -> KnownFile {
        let root = root_digest(1, &[chunk_digest(Kernel::Ring, b"x")]);
        let chunks = VerifiedChunks::of_content(Kernel::Ring, b"x", root).expect("its own root");
        let stamp = Stamp { bytes: 1, inode: 1, modified: UnixNanos(1), changed: UnixNanos(1) };
        KnownFile::unlisted(Arc::new(Served::new(path.into(), &chunks, stamp)), true)
    }

    /// Reads all pages, from the first one on.
    fn all(catalog: &Catalog, first: ListRequest<'_>, limit: usize) -> (Vec<String>, Option<u32>) {
        let mut paths = Vec::new();
        let mut skipped = None;
        let mut cursor = first.encode();
        loop {
            let page = catalog.page(ListRequest::decode(&cursor), limit);
            let rows = match decode(&page.entries).expect("it reads back") {
                Answer::Files(count, rows) => {
                    skipped = Some(count);
                    rows
                }
                Answer::Rows(rows, _) => rows,
                Answer::Wait(_) | Answer::Name(_) => panic!("a page of rows was asked for"),
            };
            paths.extend(rows.iter().map(|row| row.path().escape_ascii().to_string()));
            if page.next.is_empty() {
                return (paths, skipped);
            }
            cursor = page.next;
        }
    }

    /// The released pull fails as a whole on a path that begins with a letter and a colon.
    #[test]
    fn format_1_lists_what_the_released_pull_takes_and_format_2_everything() {
        let omitted =
            |path: &[u8], last| Omitted { path: path.to_vec(), reason: LeftOutReason::Changing, last };
        let attributes = Attributes { mode: 0, modified: 0 };
        let mut files = ["a", "b/c", "busy", "unread", "x:1", "z"].map(unlisted);
        for at in [0, 1, 4, 5] {
            files[at].list(attributes);
        }
        let folders = ["b", "zz"].map(|path| (path.to_owned(), Entry { target: None, attributes }));
        let left_out = vec![omitted(b"busy", Some((1, Digest([1; 32])))), omitted(b"link\xff", None)];
        let catalog = Catalog::new(Arc::new(files.into()), folders.into(), left_out);
        for limit in [1, 2, 3, 100] {
            let (paths, skipped) = all(&catalog, ListRequest::Files(b""), limit);
            assert_eq!((paths, skipped), (["a", "b/c", "busy", "z"].map(str::to_owned).to_vec(), Some(2)));
            let (paths, _) = all(&catalog, ListRequest::Rows(b""), limit);
            assert_eq!(paths, ["a", "b/c", "busy", "link\\xff", "x:1", "z"]);
            let (paths, _) = all(&catalog, ListRequest::Archive(b""), limit);
            assert_eq!(paths, ["a", "b", "b/c", "busy", "link\\xff", "x:1", "z", "zz"]);
        }
        assert_eq!(all(&Catalog::default(), ListRequest::Files(b""), 9), (vec![], Some(0)));
    }
}
