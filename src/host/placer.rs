//! Puts restored files into a directory, by ordinary system calls.
//!
//! A file is written below `.ringway`, verified and flushed before it gets its name. No file is replaced and no link is
//! followed: root may restore into a directory that another user controls.

use std::collections::BTreeSet;
use std::fs::{File, Metadata, Permissions, TryLockError};
use std::io::{self, Read};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::Path;

use rustix::fs::{
    AtFlags, Dir, FileType, Gid, Mode, OFlags, RenameFlags, Timespec, Timestamps, UTIME_OMIT, Uid, chownat,
    futimens, mkdirat, openat, readlinkat, renameat, renameat_with, statat, symlinkat, unlinkat,
};
use rustix::io::Errno;

use super::digests::tree_digest_of;
use super::outline::Shape;
use super::paths::{parent, split};
use super::random::new_cluster_id;
use super::staging::Staged;
use crate::ids::{Digest, Nanos};
use crate::manifest::{RESERVED_COMPONENT, SafePath};
use crate::segment::{Attributes, CUTS_FOLDER};
use crate::uring::{open_files_max, sync_each};

/// Beginning of the name of a file that is being written.
pub(super) const UNFINISHED: &str = "restoring-";
/// Flags that open a file for reading. Opening a FIFO would otherwise wait for a writer.
const READ: OFlags = OFlags::RDONLY.union(OFlags::NOFOLLOW).union(OFlags::NONBLOCK).union(OFlags::CLOEXEC);

/// Returns the largest number of files or folders that share a flush. Each has a descriptor until then.
pub(crate) fn group_files_max() -> usize {
    (open_files_max() / 8).clamp(1, 128)
}

/// Content and attributes that a file is to have.
#[derive(Clone, Copy)]
pub(crate) struct Wanted {
    /// Root of the content's digest tree.
    pub(crate) root: Digest,
    /// Expected size, or 0. It chooses the way of writing, and only the root judges the content.
    pub(crate) bytes: u64,
    pub(crate) attributes: Option<Attributes>,
}

/// File that a path is to get.
pub(crate) struct Incoming<R> {
    pub(crate) path: String,
    pub(crate) wanted: Wanted,
    pub(crate) content: R,
}

/// Folder that was opened last, with its path. The files of a group are mostly in the same folder.
type LastFolder = Option<(String, File)>;

/// Writer of restored files into one directory. New files and folders get the owner, the group and the permissions of
/// that directory, as far as this process and the file system can give them. The calls block.
#[derive(Debug)]
pub struct FilePlacer {
    pub(super) top: File,
    pub(super) facts: Metadata,
    /// Folders with new names since the last flush. The empty path is the directory itself.
    changed: BTreeSet<String>,
    /// Memory of each thread that has staged files.
    pub(super) buffers: Vec<Vec<u8>>,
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

impl FilePlacer {
    /// Opens a directory that exists, and removes the unfinished files of earlier placers.
    ///
    /// # Errors
    /// The directory cannot be opened.
    pub fn open(directory: &Path) -> io::Result<Self> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let top = File::from(rustix::fs::open(directory, flags, Mode::empty())?);
        let placer = Self { facts: top.metadata()?, top, changed: BTreeSet::new(), buffers: Vec::new() };
        if let Ok(private) = open_folder(&placer.top, RESERVED_COMPONENT) {
            remove_unfinished(&private)?;
        }
        Ok(placer)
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
        self.place_by(vec![file], false, Self::stage_in_turn).remove(0)
    }

    /// Gives `path` the content like `place`, and replaces the file that has the path.
    pub(crate) fn replace(
        &mut self,
        path: &str,
        wanted: Wanted,
        content: &mut dyn Read,
    ) -> Result<Placed, PlaceError> {
        let file = Incoming { path: path.to_owned(), wanted, content };
        self.place_by(vec![file], true, Self::stage_in_turn).remove(0)
    }

    /// Places files like `place_with`, and returns the result of each.
    #[cfg(any(test, feature = "backup"))]
    pub(crate) fn place_group(
        &mut self,
        files: Vec<Incoming<impl Read + Send>>,
    ) -> Vec<Result<Placed, PlaceError>> {
        self.place_by(files, false, Self::stage_group)
    }

    /// Has the files staged that their paths lack, and names them after that.
    fn place_by<R>(
        &mut self,
        files: Vec<Incoming<R>>,
        replaces: bool,
        stage: impl FnOnce(&mut Self, Vec<(Wanted, R)>) -> Vec<Result<Staged, PlaceError>>,
    ) -> Vec<Result<Placed, PlaceError>> {
        let (mut results, mut paths, mut contents, mut last) = (Vec::new(), Vec::new(), Vec::new(), None);
        for (at, Incoming { path, wanted, content }) in files.into_iter().enumerate() {
            let found = match self.look_at(&mut last, &path, wanted.root) {
                Err(PlaceError::Occupied) if replaces => None,
                found => found.transpose(),
            };
            if found.is_none() {
                paths.push((at, path));
                contents.push((wanted, content));
            }
            results.push(found);
        }
        // The folder may have been moved away while the files were written.
        last = None;
        for ((at, path), staged) in paths.into_iter().zip(stage(self, contents)) {
            results[at] = Some(staged.and_then(|staged| self.name(&mut last, staged, &path, replaces)));
        }
        results.into_iter().map(|result| result.expect("each file was found or staged")).collect()
    }

    /// Returns whether `path` names something that `replace` can replace: no folder, and nothing below a file.
    pub(crate) fn has_file(&self, path: &str) -> bool {
        let (above, name) = split(path);
        let found = self
            .folder(above, false)
            .and_then(|folder| Ok(statat(&folder, name, AtFlags::SYMLINK_NOFOLLOW)?));
        found.is_ok_and(|found| FileType::from_raw_mode(found.st_mode) != FileType::Directory)
    }

    /// Gives a staged file its path.
    fn name(
        &mut self,
        last: &mut LastFolder,
        staged: Staged,
        path: &str,
        replaces: bool,
    ) -> Result<Placed, PlaceError> {
        let ((above, name), root) = (split(path), staged.wanted.root);
        let renamed = self.folder_again(last, above, true).and_then(|folder| {
            staged.rename(|private, staged| match replaces {
                true => Ok(renameat(private, staged, folder, name)?),
                false => rename_new(private, staged, folder, name),
            })
        });
        match renamed.map_err(refused) {
            Ok(()) => {
                self.note_changed(above);
                Ok(Placed::Written)
            }
            // A running node may have landed the same content while this copy was written.
            Err(PlaceError::Occupied) if !replaces => {
                self.look_at(last, path, root)?.ok_or(PlaceError::Occupied)
            }
            Err(error) => Err(error),
        }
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
            let folder = self.folder(above, true)?;
            match (shape, shape_at(&folder, name)?) {
                (Shape::Link(_), Some(found)) if found == *shape => return Ok(false),
                (Shape::Folder(mode), Some(Shape::Folder(found)))
                    if found == mode | 0o700 || !is_outdated(&Shape::Folder(found)) =>
                {
                    return Ok(false);
                }
                (Shape::Folder(mode), _) => self.hand_over(
                    &self.make_folder(&folder, name)?,
                    mode | 0o700 | (self.facts.mode() & 0o2000),
                ),
                (Shape::Link(target), Some(found @ Shape::Link(_))) if is_outdated(&found) => {
                    let private = self.make_folder(&self.top, RESERVED_COMPONENT)?;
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
        if place().map_err(refused)? {
            self.note_changed(above);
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
        let removed = self.folder(above, false).and_then(|folder| {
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
        set_modified(&self.folder(path, false)?, modified)
    }

    fn make_link(&self, target: &str, folder: &File, name: &str) -> io::Result<()> {
        symlinkat(target, folder, name)?;
        let (user, group) = (Uid::from_raw(self.facts.uid()), Gid::from_raw(self.facts.gid()));
        let _grants_nothing = chownat(folder, name, Some(user), Some(group), AtFlags::SYMLINK_NOFOLLOW);
        Ok(())
    }

    /// Makes the names of the placed files durable.
    ///
    /// # Errors
    /// A folder cannot be flushed.
    pub fn flush(&mut self) -> io::Result<()> {
        let changed = std::mem::take(&mut self.changed);
        Vec::from_iter(changed).chunks(group_files_max()).try_for_each(|paths| {
            let folders =
                paths.iter().map(|path| self.folder(path, false)).collect::<io::Result<Vec<_>>>()?;
            sync_each(&Vec::from_iter(&folders)).into_iter().try_for_each(unless_unsupported)
        })
    }

    /// Returns `None` if nothing has the path, and `Placed::Present` if the path has this content.
    fn look_at(
        &mut self,
        last: &mut LastFolder,
        path: &str,
        root: Digest,
    ) -> Result<Option<Placed>, PlaceError> {
        SafePath::parse(path).map_err(|error| PlaceError::Path { why: error.to_string() })?;
        let (above, name) = split(path);
        let folder = self.folder_again(last, above, false);
        match folder.and_then(|folder| Ok(openat(folder, name, READ, Mode::empty())?)) {
            Ok(found) => self.compare(File::from(found), above, root).map(Some),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(refused(error)),
        }
    }

    /// Compares an existing file with the content that it should have. An interrupted run may not have flushed it.
    fn compare(&mut self, found: File, above: &str, root: Digest) -> Result<Placed, PlaceError> {
        let is_file = found.metadata().map_err(PlaceError::Write)?.is_file();
        if !is_file || tree_digest_of(&found).map_err(PlaceError::Write)?.0 != root {
            return Err(PlaceError::Occupied);
        }
        self.note_changed(above);
        Ok(Placed::Present)
    }

    fn note_changed(&mut self, mut folder: &str) {
        while self.changed.insert(folder.to_owned()) && !folder.is_empty() {
            folder = parent(folder);
        }
    }

    /// Opens a folder below the directory.
    fn folder(&self, path: &str, creates: bool) -> io::Result<File> {
        let mut names = path.split('/').filter(|name| !name.is_empty());
        names.try_fold(self.top.try_clone()?, |above, name| match creates {
            true => self.make_folder(&above, name),
            false => open_folder(&above, name),
        })
    }

    /// Opens a folder like `folder`, unless it is the last one.
    fn folder_again<'a>(&self, last: &'a mut LastFolder, path: &str, creates: bool) -> io::Result<&'a File> {
        let folder = match last.take().filter(|(known, _)| known == path) {
            Some(known) => known,
            None => (path.to_owned(), self.folder(path, creates)?),
        };
        Ok(&last.insert(folder).1)
    }

    pub(super) fn make_folder(&self, above: &File, name: &str) -> io::Result<File> {
        let mode = if name == CUTS_FOLDER { 0o700 } else { self.facts.mode() & 0o3777 };
        let is_new = match mkdirat(above, name, Mode::from_raw_mode(mode)) {
            Ok(()) => true,
            Err(Errno::EXIST) => false,
            Err(errno) => return Err(errno.into()),
        };
        let folder = open_folder(above, name)?;
        if is_new {
            self.hand_over(&folder, mode);
        }
        Ok(folder)
    }

    /// Gives a new file the owner of the directory. Only root may do that, and some file systems have neither owners
    /// nor permissions. A node that cannot read the file refuses its registration.
    pub(super) fn hand_over(&self, file: &File, mode: u32) {
        let (user, group) = (Some(self.facts.uid()), Some(self.facts.gid()));
        let _refused = fchown(file, user, group).or_else(|_| fchown(file, None, group));
        let _refused = file.set_permissions(Permissions::from_mode(mode));
    }
}

/// Returns whether a name is that of a staged file.
pub(crate) fn is_staged_name(name: &str) -> bool {
    name.strip_prefix(UNFINISHED).is_some_and(|id| id.bytes().all(|digit| digit.is_ascii_hexdigit()))
}

impl Drop for FilePlacer {
    fn drop(&mut self) {
        let _not_empty = unlinkat(&self.top, RESERVED_COMPONENT, AtFlags::REMOVEDIR);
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

fn open_folder(above: &File, name: &str) -> io::Result<File> {
    Ok(File::from(openat(above, name, READ | OFlags::DIRECTORY, Mode::empty())?))
}

fn remove_unfinished(private: &File) -> io::Result<()> {
    for entry in Dir::read_from(private)? {
        let entry = entry?;
        let name = entry.file_name();
        if !name.to_bytes().starts_with(UNFINISHED.as_bytes()) {
            continue;
        }
        let file = openat(private, name, READ, Mode::empty()).map(File::from);
        if !file.is_ok_and(|file| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock))) {
            let _harmless = unlinkat(private, name, AtFlags::empty());
        }
    }
    Ok(())
}

/// Renames a file unless the new name exists.
fn rename_new(from: &File, old: &str, to: &File, new: &str) -> io::Result<()> {
    match renameat_with(from, old, to, new, RenameFlags::NOREPLACE) {
        // Network file systems do not know the flag.
        Err(Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP) => {
            match statat(to, new, AtFlags::SYMLINK_NOFOLLOW) {
                Ok(_) => Err(Errno::EXIST.into()),
                Err(Errno::NOENT) => Ok(renameat(from, old, to, new)?),
                Err(errno) => Err(errno.into()),
            }
        }
        done => Ok(done?),
    }
}

pub(crate) fn flush_folder(folder: &File) -> io::Result<()> {
    unless_unsupported(folder.sync_all())
}

/// Returns the result of a folder's flush. Some network file systems have no such call, because their server stores
/// each name at once.
fn unless_unsupported(flushed: io::Result<()>) -> io::Result<()> {
    match flushed {
        Err(error) if matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported) => {
            Ok(())
        }
        done => done,
    }
}

fn refused(error: io::Error) -> PlaceError {
    match Errno::from_io_error(&error) {
        Some(Errno::EXIST | Errno::NOTDIR | Errno::LOOP) => PlaceError::Occupied,
        _ => PlaceError::Write(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
            let (path, wanted) = (dir.path().join("a"), Wanted { root, bytes: 0, attributes: None });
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
        let (damaged, unreadable, occupied, present) = ([2, 5, 20], 9, 12, 13);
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
