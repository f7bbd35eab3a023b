//! Work on files that takes several calls of a `Disk`.

use std::io::{self, ErrorKind};
use std::ops::Range;

use super::host::{At, Disk, Kind, Stat};
use crate::base::limits::CHUNK_BYTES;
use crate::store::blocking::paths::{join, parent, with_folders};

/// Private folder for files on their way into or out of the directory. Nothing in it outlasts a start.
pub(super) const STAGING: &str = "cuts/staging";
/// Bytes of one read, which is one chunk of a segment.
const READ_BYTES: u64 = CHUNK_BYTES as u64;

/// Returns the private path at which an entry of a cut waits for its name.
pub(super) fn staged_path(path: &str) -> String {
    format!("{STAGING}/new/{path}")
}

pub(super) fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}

/// Turns the error of a missing path into `None`.
pub(super) fn present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    result.map(Some).or_else(|error| if is_absent(&error) { Ok(None) } else { Err(error) })
}

impl Stat {
    pub(super) fn is_folder(&self) -> bool {
        matches!(self.kind, Kind::Folder { .. })
    }

    /// Returns whether both describe one file, which was not written to in between.
    pub(super) fn is_same_file(&self, other: &Self) -> bool {
        (self.inode, self.bytes, self.modified) == (other.inode, other.bytes, other.modified)
    }
}

/// Splits a range into reads.
pub(super) fn reads(Range { start, end }: Range<u64>) -> impl Iterator<Item = Range<u64>> {
    (start..end).step_by(READ_BYTES as usize).map(move |at| at..end.min(at + READ_BYTES))
}

/// Appends a range of a file to another one.
pub(super) fn copy<D: Disk>(disk: &mut D, from: &D::File, range: Range<u64>, to: At<'_>) -> io::Result<()> {
    reads(range).try_for_each(|range| disk.read(from, range).and_then(|bytes| disk.append(to, &bytes)))
}

/// Creates a folder unless it exists.
pub(super) fn have_folder(disk: &mut impl Disk, at: At<'_>) -> io::Result<()> {
    disk.make_folder(at)
        .or_else(|error| if error.kind() == ErrorKind::AlreadyExists { Ok(()) } else { Err(error) })
}

/// Creates a private folder, and those above it.
pub(super) fn make_private(disk: &mut impl Disk, path: &str) -> io::Result<()> {
    with_folders(path).try_for_each(|folder| have_folder(disk, At::Private(folder)))
}

/// Returns whether a private folder can take a free path of the directory, and then is like one that was made there.
pub(super) fn may_move_folder(disk: &mut impl Disk, private: &str, path: &str) -> bool {
    disk.stat(At::Directory(path)).is_err_and(|error| error.kind() == ErrorKind::NotFound)
        && disk.pass_on_alike(At::Private(parent(private)), At::Directory(parent(path)))
}

/// Removes a private path with everything below it.
pub(super) fn remove_private(disk: &mut impl Disk, path: &str) -> io::Result<()> {
    if present(disk.stat(At::Private(path)))?.is_some_and(|stat| stat.is_folder()) {
        empty_private(disk, path)?;
    }
    present(disk.remove(At::Private(path))).map(drop)
}

/// Removes everything in a private folder, or creates the folder.
pub(super) fn empty_private(disk: &mut impl Disk, folder: &str) -> io::Result<()> {
    let Some(names) = present(disk.list(At::Private(folder)))? else { return make_private(disk, folder) };
    names.iter().try_for_each(|name| remove_private(disk, &join(folder, &String::from_utf8_lossy(name))))
}

/// Empties a private folder if it exists and may have files.
pub(super) fn clear_private(disk: &mut impl Disk, path: &str, may_have_files: &mut bool) -> io::Result<()> {
    if *may_have_files && present(disk.stat(At::Private(path)))?.is_some() {
        empty_private(disk, path)?;
    }
    *may_have_files = false;
    Ok(())
}
