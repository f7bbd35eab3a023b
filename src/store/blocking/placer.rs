//! Puts restored files into a directory, by ordinary system calls.
//!
//! A file is written below `.ringway`, verified and flushed before it gets its name. No file is replaced and no link is
//! followed: root may restore into a directory that another user controls.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{
    AtFlags, FileType, Gid, Timespec, Timestamps, UTIME_OMIT, Uid, chownat, futimens, linkat, readlinkat,
    renameat, statat, symlinkat, unlinkat,
};
use rustix::io::Errno;

use super::disk::Existing;
use super::host_disk::{flush_folder, rename_at};
use super::new_file::create_flushed;
use super::outline::Shape;
use super::paths::split;
use super::placer_disk::PlacerDisk;
use super::placing::Placer;
use super::random::new_cluster_id;
use crate::base::error::{Classified, ErrorKind, convertible};
use crate::base::ids::{Digest, Nanos};
use crate::state::manifest::RESERVED_COMPONENT;
use crate::store::segment::Attributes;

/// Beginning of the name of a file that is being written.
pub(super) const UNFINISHED: &str = "restoring-";

/// Content and attributes that a file is to have.
#[derive(Clone, Copy)]
pub struct Wanted {
    /// Root of the content's digest tree.
    pub root: Digest,
    /// Expected size, or 0. It chooses the way of writing, and only the root judges the content.
    pub bytes: u64,
    /// Mode and time. Without them, the file gets the permissions of the directory.
    pub attributes: Option<Attributes>,
}

/// File that a path is to get.
pub struct Incoming<R> {
    /// Path in the directory.
    pub path: String,
    /// Digest and attributes.
    pub wanted: Wanted,
    /// Reader of the content.
    pub content: R,
}

/// Writer of restored files into one directory. New files and folders get the owner, the group and the permissions of
/// that directory, as far as this process and the file system can give them. The calls block.
#[derive(Debug)]
pub struct FilePlacer {
    files: Placer<PlacerDisk>,
    /// Quarantine for the next file that `replace` replaces. That file takes it.
    pub(crate) quarantine: Option<PathBuf>,
}

/// Result of placing a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Placed {
    /// The file was written.
    Written,
    /// The path had this content already.
    Present,
}

/// Reason why a file was not placed. The path is as it was before.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PlaceError {
    /// A manifest would not accept the path.
    #[error("the path is not valid: {why}")]
    Path {
        /// Reason.
        why: String,
    },
    /// Another file has the path, or the name of one of its folders.
    #[error("another file is in its place; move that away, or restore elsewhere")]
    Occupied,
    /// The content does not have its digest.
    #[error("the stored content is damaged")]
    Damaged,
    /// The content cannot be read.
    #[error("the stored content cannot be read: {0}")]
    Read(#[source] io::Error),
    /// The directory refuses the file.
    #[error("it cannot be written: {0}")]
    Write(#[source] io::Error),
}

impl Classified for PlaceError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Path { .. } => ErrorKind::InvalidInput,
            Self::Occupied => ErrorKind::Conflict,
            Self::Damaged => ErrorKind::Damaged,
            Self::Read(error) | Self::Write(error) => ErrorKind::of_io(error),
        }
    }

    fn errno(&self) -> Option<i32> {
        crate::uring::Errno::behind(self).map(|errno| errno.0)
    }
}

convertible!(PlaceError);

impl FilePlacer {
    /// Opens a directory that exists, and removes the unfinished files of earlier placers.
    ///
    /// # Errors
    /// The directory cannot be opened.
    pub fn open(directory: &Path) -> io::Result<Self> {
        Ok(Self { files: Placer::open(PlacerDisk::open(directory)?), quarantine: None })
    }

    /// Opens a directory that is no shard's. Only its owner gets the entries that have no recorded mode.
    pub(crate) fn open_for_copies(directory: &Path) -> io::Result<Self> {
        let mut disk = PlacerDisk::open(directory)?;
        disk.is_for_group = false;
        Ok(Self { files: Placer::open(disk), quarantine: None })
    }

    /// Gives `path` the content, whose digest tree must have this root. The content is not read if the path has it.
    ///
    /// # Errors
    /// [`PlaceError`].
    pub fn place(&mut self, path: &str, root: Digest, content: &mut dyn Read) -> Result<Placed, PlaceError> {
        self.place_with(path, Wanted { root, bytes: 0, attributes: None }, content)
    }

    /// Gives `path` the content like `place`. A new file gets the attributes.
    pub(crate) fn place_with(
        &mut self,
        path: &str,
        wanted: Wanted,
        content: &mut dyn Read,
    ) -> Result<Placed, PlaceError> {
        let file = Incoming { path: path.to_owned(), wanted, content };
        self.files.place_in_turn(vec![file]).remove(0)
    }

    /// Gives `path` the content like `place`, and replaces the file that has the path.
    pub(crate) fn replace(
        &mut self,
        path: &str,
        wanted: Wanted,
        content: &mut dyn Read,
    ) -> Result<Placed, PlaceError> {
        let file = Incoming { path: path.to_owned(), wanted, content };
        let disk = self.files.disk.clone();
        let before_name = |path: &str| set_aside(&disk, &mut self.quarantine, path);
        self.files.place_by(vec![file], Existing::Replace, Placer::stage_in_turn, before_name).remove(0)
    }

    /// Places files like `place_with`, and returns the result of each.
    #[cfg(any(test, feature = "backup"))]
    pub(crate) fn place_group(
        &mut self,
        files: Vec<Incoming<impl Read + Send>>,
    ) -> Vec<Result<Placed, PlaceError>> {
        self.files.place_by(files, Existing::Keep, Placer::stage_group, |_| Ok(()))
    }

    /// Returns whether `path` names something that `replace` can replace: no folder, and nothing below a file.
    pub(crate) fn has_file(&self, path: &str) -> bool {
        has_file(&self.files.disk, path)
    }

    /// Gives `path` a folder or a link. An entry for which `is_outdated` holds gets the new mode or target.
    ///
    /// # Errors
    /// [`PlaceError`].
    #[doc(hidden)]
    pub fn place_shape(
        &mut self,
        path: &str,
        shape: &Shape,
        is_outdated: &dyn Fn(&Shape) -> bool,
    ) -> Result<(), PlaceError> {
        if !shape.is_allowed_at(path) {
            return Err(PlaceError::Path { why: "it leads out of the directory".to_owned() });
        }
        let (above, name) = split(path);
        let place = || {
            let folder = self.files.disk.folder(above, true)?;
            match (shape, shape_at(&folder, name)?) {
                (Shape::Link(_), Some(found)) if found == *shape => return Ok(false),
                (Shape::Folder(mode), Some(Shape::Folder(found)))
                    if found == mode | 0o700 || !is_outdated(&Shape::Folder(found)) =>
                {
                    return Ok(false);
                }
                (Shape::Folder(mode), _) => self.files.disk.hand_over(
                    &self.files.disk.make_folder(&folder, name)?,
                    mode | 0o700 | (self.files.disk.facts.mode() & 0o2000),
                ),
                (Shape::Link(target), Some(found @ Shape::Link(_))) if is_outdated(&found) => {
                    let private = self.files.disk.make_folder(&self.files.disk.top, RESERVED_COMPONENT)?;
                    let unfinished = format!("{UNFINISHED}{}", new_cluster_id());
                    self.make_link(target, &private, &unfinished)?;
                    renameat(&private, &unfinished, &folder, name)?;
                }
                (Shape::Link(target), _) => {
                    // Deleted files may have left their folder behind.
                    let _no_empty_folder = unlinkat(&folder, name, AtFlags::REMOVEDIR);
                    self.make_link(target, &folder, name)?;
                }
            }
            Ok(true)
        };
        let has_changed = place().map_err(refused)?;
        if has_changed {
            self.files.names.note_folder(Path::new(above));
        }
        Ok(())
    }

    /// Removes an empty folder, or a link with this very target. Returns whether the path is free.
    ///
    /// # Errors
    /// The directory refuses the removal.
    #[doc(hidden)]
    pub fn remove_shape(&mut self, path: &str, shape: &Shape) -> io::Result<bool> {
        let (above, name) = split(path);
        let removed = self.files.disk.folder(above, false).and_then(|folder| {
            match shape {
                Shape::Folder(_) => unlinkat(&folder, name, AtFlags::REMOVEDIR)?,
                Shape::Link(_) if shape_at(&folder, name)?.is_some_and(|found| found != *shape) => {
                    return Ok(false);
                }
                Shape::Link(_) => unlinkat(&folder, name, AtFlags::empty())?,
            }
            flush_folder(&folder).map(|()| true)
        });
        removed.or_else(|error| match Errno::from_io_error(&error) {
            Some(Errno::NOENT) => Ok(true),
            Some(Errno::NOTEMPTY | Errno::EXIST | Errno::NOTDIR | Errno::LOOP | Errno::BUSY) => Ok(false),
            _ => Err(error),
        })
    }

    /// Sets the time of a folder whose entries are complete.
    #[cfg(feature = "backup")]
    pub(crate) fn date_folder(&self, path: &str, modified: i128) -> io::Result<()> {
        set_modified(&self.files.disk.folder(path, false)?, modified)
    }

    fn make_link(&self, target: &str, folder: &File, name: &str) -> io::Result<()> {
        symlinkat(target, folder, name)?;
        let user = Uid::from_raw(self.files.disk.facts.uid());
        let group = Gid::from_raw(self.files.disk.facts.gid());
        let _grants_nothing = chownat(folder, name, Some(user), Some(group), AtFlags::SYMLINK_NOFOLLOW);
        Ok(())
    }

    /// Makes the names of the placed files durable.
    ///
    /// # Errors
    /// A folder cannot be flushed.
    pub fn flush(&mut self) -> io::Result<()> {
        self.files.flush()
    }
}

fn has_file(disk: &PlacerDisk, path: &str) -> bool {
    let (above, name) = split(path);
    let found =
        disk.folder(above, false).and_then(|folder| Ok(statat(&folder, name, AtFlags::SYMLINK_NOFOLLOW)?));
    found.is_ok_and(|found| FileType::from_raw_mode(found.st_mode) != FileType::Directory)
}

/// Gives the file at a path a name in the quarantine, durably, if there are both. That uses the quarantine up. The file
/// keeps its path until it is replaced, because a watcher would take a free path for a deletion.
fn set_aside(disk: &PlacerDisk, unused: &mut Option<PathBuf>, path: &str) -> io::Result<()> {
    let Some(quarantine) = unused.as_ref().filter(|_| has_file(disk, path)) else { return Ok(()) };
    let (above, name) = split(path);
    let label = format!("replaced-{}", new_cluster_id());
    let why = format!("{path}\na restore from the trash has replaced this file, which was not registered\n");
    let folder = File::open(quarantine)?;
    let from = disk.folder(above, false)?;
    match linkat(&from, name, &folder, &label, AtFlags::empty()) {
        // The file is another user's, or its file system has no links.
        Err(Errno::PERM | Errno::OPNOTSUPP | Errno::MLINK) => {
            rename_at(&from, Path::new(name), &folder, Path::new(&label), Existing::Keep)?
        }
        linked => linked?,
    }
    let _file_is_safe = create_flushed(&quarantine.join(format!("{label}.why")), why.as_bytes(), 0o600);
    *unused = None;
    flush_folder(&folder)
}

/// Returns whether a name is that of a staged file.
pub(crate) fn is_staged_name(name: &str) -> bool {
    name.strip_prefix(UNFINISHED).is_some_and(|id| id.bytes().all(|digit| digit.is_ascii_hexdigit()))
}

impl Drop for FilePlacer {
    fn drop(&mut self) {
        let _not_empty = unlinkat(&self.files.disk.top, RESERVED_COMPONENT, AtFlags::REMOVEDIR);
    }
}

/// Returns the folder or link that has a name. Fails with `EEXIST` for any other entry.
fn shape_at(folder: &File, name: &str) -> io::Result<Option<Shape>> {
    let mode = match statat(folder, name, AtFlags::SYMLINK_NOFOLLOW) {
        Err(Errno::NOENT) => return Ok(None),
        found => found?.st_mode,
    };
    if FileType::from_raw_mode(mode) == FileType::Directory {
        return Ok(Some(Shape::Folder(mode & 0o777)));
    }
    let target = readlinkat(folder, name, Vec::new())
        .map_err(|errno| if errno == Errno::INVAL { Errno::EXIST } else { errno })?;
    Ok(Some(Shape::Link(target.to_string_lossy().into_owned())))
}

/// Sets the time of a file, if its file system lets this process.
pub(super) fn set_modified(file: &File, nanos: i128) -> io::Result<()> {
    let second = i128::from(Nanos::SECOND.0);
    let last_modification = Timespec {
        tv_sec: nanos.div_euclid(second).try_into().map_err(io::Error::other)?,
        tv_nsec: nanos.rem_euclid(second).try_into().map_err(io::Error::other)?,
    };
    match futimens(
        file,
        &Timestamps { last_access: Timespec { tv_sec: 0, tv_nsec: UTIME_OMIT }, last_modification },
    ) {
        Err(Errno::PERM | Errno::OPNOTSUPP) => Ok(()),
        set => Ok(set?),
    }
}

pub(super) fn refused(error: io::Error) -> PlaceError {
    match Errno::from_io_error(&error) {
        Some(Errno::EXIST | Errno::NOTDIR | Errno::LOOP) => PlaceError::Occupied,
        _ => PlaceError::Write(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::blocking::digests::tree_digest_of;

    /// Content during whose first read another writer puts a file at the path.
    struct Raced<'a> {
        content: &'a [u8],
        other: Option<(&'a Path, &'a [u8])>,
    }

    impl Read for Raced<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            self.other.take().map_or(Ok(()), |(path, bytes)| std::fs::write(path, bytes))?;
            self.content.read(buffer)
        }
    }

    /// A repeated restore called an object occupied that the node had landed during its write. With `replace`, the
    /// content was then read a second time, and counted as damaged.
    #[test]
    fn a_file_that_appears_during_the_write_counts_by_its_content() {
        let root = tree_digest_of(&b"ours"[..]).expect("it is in memory").0;
        let outcome = |other: &[u8], replaces: bool| {
            let dir = tempfile::tempdir().expect("made");
            let path = dir.path().join("a");
            let wanted = Wanted { root, bytes: 0, attributes: None };
            let mut placer = FilePlacer::open(dir.path()).expect("it exists");
            let mut content = Raced { content: b"ours", other: Some((&path, other)) };
            let placed = match replaces {
                true => placer.replace("a", wanted, &mut content),
                false => placer.place_with("a", wanted, &mut content),
            };
            (placed.map_err(|error| error.to_string()), std::fs::read_to_string(&path).expect("it is there"))
        };
        assert_eq!(outcome(b"ours", false), (Ok(Placed::Present), "ours".to_owned()));
        assert_eq!(outcome(b"theirs", false), (Err(PlaceError::Occupied.to_string()), "theirs".to_owned()));
        assert_eq!(outcome(b"theirs", true), (Ok(Placed::Written), "ours".to_owned()));
    }

    #[test]
    fn each_file_of_a_group_has_its_own_result() {
        let dir = tempfile::tempdir().expect("made");
        // The files fill the buffer more than once, and two of them are verified as streams.
        let sizes = [0, 5, 700_000, 700_000, 1 << 20, 1_100_000, 900].into_iter().chain(100..130);
        let contents = Vec::from_iter(sizes.zip(1_u8..).map(|(bytes, value)| vec![value; bytes]));
        let path = |at: usize| format!("{}/{at}", at / 4);
        let damaged = [2, 5, 20];
        let unreadable = 9;
        let occupied = 12;
        let present = 13;
        std::fs::create_dir(dir.path().join("3")).expect("made");
        std::fs::write(dir.path().join(path(occupied)), b"other").expect("written");
        std::fs::write(dir.path().join(path(present)), &contents[present]).expect("written");
        let files = contents.iter().enumerate().map(|(at, bytes)| {
            let wanted = Wanted {
                root: tree_digest_of(&bytes[..]).expect("it is in memory").0,
                bytes: bytes.len() as u64,
                attributes: None,
            };
            let content: Box<dyn Read + Send> = match at == unreadable {
                true => Box::new(File::open(dir.path()).expect("a folder can be opened, and not read")),
                false => Box::new(io::Cursor::new(bytes[usize::from(damaged.contains(&at))..].to_vec())),
            };
            Incoming { path: path(at), wanted, content }
        });
        let results = FilePlacer::open(dir.path()).expect("it exists").place_group(files.collect());
        assert_eq!(results.len(), contents.len());
        for (at, result) in results.into_iter().enumerate() {
            let found = std::fs::read(dir.path().join(path(at))).ok();
            let is_right = match &result {
                Ok(placed) => {
                    (*placed == Placed::Present) == (at == present) && found.as_ref() == Some(&contents[at])
                }
                Err(PlaceError::Damaged) => damaged.contains(&at) && found.is_none(),
                Err(PlaceError::Read(_)) => at == unreadable && found.is_none(),
                Err(PlaceError::Occupied) => at == occupied && found == Some(b"other".to_vec()),
                Err(PlaceError::Path { .. } | PlaceError::Write(_)) => false,
            };
            assert!(is_right, "file {at}: {result:?}");
        }
        assert!(!dir.path().join(RESERVED_COMPONENT).exists(), "no staged file stays");
    }
}
