//! The blocking way to land a file (kernel-notes/fsync-and-rename.md). The types keep the steps in their order:
//!
//! 1. A [`StagingFile`] has a temporary name. The caller gives it content and attributes.
//! 2. A flush makes it durable, alone or with its group. That gives a [`Ready`] name. Only a backup defers this.
//! 3. [`Names::give`] takes such a name, and renames the file. The caller chooses the order of its files.
//! 4. [`Names::flush`] flushes the folders. The files have landed when it returns.
//!
//! A staging file that is dropped removes its name. After a crash, the next run reuses the name or removes it.
//!
//! The staged files of cuts outlast a failed attempt on purpose, so the cuts create and remove them. They take the
//! other steps through `flush_staged` and `Names::rename`.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io::{self, ErrorKind};
use std::mem;
use std::path::{Path, PathBuf};

use super::disk::{Existing, NamingDisk, PathDisk, PathError, StagingDisk};
use crate::base::broken::{self, Broken};

/// Number of times that a rename has its missing folders made. A node removes empty folders, also a new one.
const FOLDER_ATTEMPTS: usize = 2;

/// File under a temporary name, which is not flushed yet.
pub struct StagingFile<D: StagingDisk> {
    name: Temporary<D>,
    /// Handle for the content and the attributes.
    pub file: D::File,
}

/// Staging file that has no name before its flush, where the file system allows that. A kill then leaves nothing.
pub struct UnnamedFile<D: PathDisk> {
    name: Temporary<D>,
    /// Handle for the content and the attributes.
    pub file: D::File,
}

/// File whose content and attributes are durable, and that is still open.
pub struct Flushed<D: StagingDisk> {
    /// Temporary name.
    pub name: Ready<D>,
    /// Handle, which keeps the file's locks.
    pub file: D::File,
}

/// Temporary name of a file that may get its final name.
pub struct Ready<D: StagingDisk>(Temporary<D>);

/// Folders with names that are not durable yet.
#[derive(Debug)]
pub struct Names {
    /// Folder whose own name is durable. `None` if the caller makes the folders, and notes their names.
    top: Option<PathBuf>,
    /// Paths in the order of their bytes, which is cheaper to compare than that of their components.
    changed: BTreeSet<OsString>,
}

/// Name that is removed with this value.
struct Temporary<D: StagingDisk> {
    disk: D,
    path: PathBuf,
    exists: bool,
}

impl<D: StagingDisk> StagingFile<D> {
    /// Creates an empty file. A leftover that has the name loses it, and keeps its content: after a power cut, the name
    /// may be a second link to a file that has landed.
    pub fn create(disk: &mut D, temporary: PathBuf, mode: u32) -> io::Result<Self> {
        let file = match disk.create(&temporary, mode) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                disk.remove(&temporary)?;
                disk.create(&temporary, mode)?
            }
            created => created?,
        };
        Ok(Self { name: Temporary { disk: disk.clone(), path: temporary, exists: true }, file })
    }

    /// Flushes the file. A file whose flush fails is removed.
    pub fn flush(mut self) -> io::Result<Flushed<D>> {
        flush_staged(&mut self.name.disk, &self.file)?;
        Ok(self.into_flushed())
    }

    /// Flushes files together. Returns the result of each.
    pub fn flush_group(disk: &mut D, unflushed: Vec<Self>) -> Vec<io::Result<Flushed<D>>> {
        let files = Vec::from_iter(unflushed.iter().map(|staging| &staging.file));
        let results = flush_contents(disk, &files);
        assert_eq!(results.len(), unflushed.len(), "each file has a result");
        unflushed
            .into_iter()
            .zip(results)
            .map(|(staging, flushed)| flushed.map(|()| staging.into_flushed()))
            .collect()
    }

    /// Closes the file without a flush. A power cut may leave a part of it under its final name. So nothing may rely on
    /// that name before [`Names::flush_with_contents`].
    pub fn defer_flush(self) -> Ready<D> {
        Ready(self.name)
    }

    /// Returns the temporary name.
    pub fn path(&self) -> &Path {
        &self.name.path
    }

    fn into_flushed(self) -> Flushed<D> {
        Flushed { name: Ready(self.name), file: self.file }
    }
}

impl<D: PathDisk> UnnamedFile<D> {
    /// Creates an empty file in the folder of its temporary name.
    pub fn create(disk: &mut D, temporary: PathBuf, mode: u32) -> io::Result<Self> {
        let Some(file) = disk.create_unnamed(folder_of(&temporary), mode) else {
            let StagingFile { name, file } = StagingFile::create(disk, temporary, mode)?;
            return Ok(Self { name, file });
        };
        Ok(Self { name: Temporary { disk: disk.clone(), path: temporary, exists: false }, file })
    }

    /// Gives the file its temporary name, and flushes it. In this order the flush covers the inode's count of links.
    pub fn flush(self) -> io::Result<Flushed<D>> {
        let Self { mut name, file } = self;
        if !name.exists {
            name.disk.link(&file, &name.path)?;
            name.exists = true;
        }
        StagingFile { name, file }.flush()
    }
}

impl<D: StagingDisk> Flushed<D> {
    /// Closes the file, and keeps its name.
    pub fn close(self) -> Ready<D> {
        self.name
    }
}

impl<D: StagingDisk> Drop for Temporary<D> {
    fn drop(&mut self) {
        if self.exists {
            let _left_to_the_next_run = self.disk.remove(&self.path);
        }
    }
}

impl Names {
    /// Begins the names below a folder. Each name has all folders up to that one flushed, because an interrupted run
    /// may have made any of them.
    #[must_use]
    pub fn below(top: &Path) -> Self {
        Self { top: Some(top.to_owned()), changed: BTreeSet::new() }
    }

    /// Begins names of which each has only its own folder flushed. The caller notes the folders that it makes.
    #[must_use]
    pub fn in_known_folders() -> Self {
        Self { top: None, changed: BTreeSet::new() }
    }

    /// Gives a file its final name, and creates the missing folders below the top. After an error the file is removed.
    pub fn give<D: StagingDisk>(
        &mut self,
        disk: &mut D,
        mut file: Ready<D>,
        path: &Path,
        existing: Existing,
    ) -> io::Result<()> {
        let temporary = &file.0.path;
        let mut renamed = self.rename(disk, temporary, path, existing);
        for _ in 0..FOLDER_ATTEMPTS {
            if !renamed.as_ref().is_err_and(lacks_folder) || !self.is_below_top(folder_of(path)) {
                break;
            }
            renamed = disk
                .have_folders(folder_of(path))
                .and_then(|()| self.rename(disk, temporary, path, existing));
        }
        file.0.exists = renamed.is_err();
        renamed
    }

    /// Gives a staged file its final name. Its content is durable, and the folder exists.
    pub(crate) fn rename(
        &mut self,
        disk: &mut impl NamingDisk,
        temporary: &Path,
        path: &Path,
        existing: Existing,
    ) -> io::Result<()> {
        disk.rename(temporary, path, existing)?;
        self.note(path);
        Ok(())
    }

    /// Notes a name that the caller has made or removed, or that it has found: an interrupted run has not flushed it.
    pub fn note(&mut self, path: &Path) {
        self.note_folder(folder_of(path));
    }

    /// Notes a folder whose entries have changed.
    pub fn note_folder(&mut self, folder: &Path) {
        for folder in folder.ancestors() {
            // The folders above a noted one are noted too.
            if self.changed.contains(folder.as_os_str()) {
                break;
            }
            self.changed.insert(folder.into());
            if !self.is_below_top(folder) || broken::is(Broken::LandingParentsUnflushed) {
                break;
            }
        }
    }

    /// Takes over the names that another thread has given.
    pub fn merge(&mut self, other: Self) {
        self.changed.extend(other.changed);
    }

    /// Makes all names durable. A failure is final: a second flush could succeed without them, so none is tried.
    pub fn flush(&mut self, disk: &mut impl NamingDisk) -> Result<(), PathError> {
        let changed = mem::take(&mut self.changed);
        if broken::is(Broken::LandingNamesUnflushed) {
            return Ok(());
        }
        disk.flush_folders(&Vec::from_iter(changed.iter().map(Path::new)))
    }

    /// Makes all names durable, and with them the files at these paths, whose flush was deferred.
    pub fn flush_with_contents(
        &mut self,
        disk: &mut impl PathDisk,
        paths: &[PathBuf],
    ) -> Result<(), PathError> {
        let top = self.top.clone().unwrap_or_default();
        let is_flushed = disk.flush_whole().map_err(PathError::at(&top))?;
        if is_flushed {
            self.changed.clear();
            return Ok(());
        }
        for path in paths {
            let file = disk.open_file(path).map_err(PathError::at(path))?;
            flush_staged(disk, &file).map_err(PathError::at(path))?;
            self.note(path);
        }
        self.flush(disk)
    }

    /// Returns the folders that the next flush covers, in ascending order.
    pub fn folders(&self) -> impl Iterator<Item = &Path> {
        self.changed.iter().map(Path::new)
    }

    fn is_below_top(&self, folder: &Path) -> bool {
        self.top.as_ref().is_some_and(|top| folder != top && folder.starts_with(top))
    }
}

/// Takes one file through the steps up to its rename, which replaces a file at `path`. Returns its unflushed name.
pub(crate) fn replace_file<D: StagingDisk>(
    disk: &mut D,
    path: &Path,
    temporary: &Path,
    mode: u32,
    write: impl FnOnce(&mut D::File) -> io::Result<()>,
) -> io::Result<Names> {
    let mut staging = StagingFile::create(disk, temporary.to_owned(), mode)?;
    write(&mut staging.file)?;
    let ready = staging.flush()?.close();
    let mut names = Names::in_known_folders();
    names.give(disk, ready, path, Existing::Replace)?;
    Ok(names)
}

/// Creates the directory that files are to land in, unless it exists, and makes its name durable.
pub fn have_directory(disk: &mut impl PathDisk, directory: &Path) -> io::Result<()> {
    let Some(above) = directory.parent() else { return Ok(()) };
    // Each new folder is durable before the next one is made. So an interrupted run leaves only its last one unflushed.
    let is_there = !matches!(disk.find(directory), Ok(None));
    if !is_there {
        have_directory(disk, above)?;
    }
    disk.have_folders(directory)?;
    // The folder above may be another user's.
    if disk.open_folder(above).is_err_and(|error| error.kind() == ErrorKind::PermissionDenied) {
        return Ok(());
    }
    let mut names = Names::in_known_folders();
    names.note(directory);
    match names.flush(disk).map_err(|failed| failed.error) {
        // The directory is a mount point on such a file system, so its name is old.
        Err(error) if error.kind() == ErrorKind::ReadOnlyFilesystem && is_there => Ok(()),
        flushed => flushed,
    }
}

/// Removes the staging files that interrupted runs have left in a folder. Their names begin with `prefix`.
pub(crate) fn remove_leftovers(disk: &mut impl StagingDisk, folder: &Path, prefix: &str) -> io::Result<()> {
    for name in disk.list(folder)? {
        let path = folder.join(&name);
        if name.as_encoded_bytes().starts_with(prefix.as_bytes()) && !disk.is_in_use(&path) {
            let _only_takes_space = disk.remove(&path);
        }
    }
    Ok(())
}

/// Makes the content and the attributes of one file durable.
pub(crate) fn flush_staged<D: NamingDisk>(disk: &mut D, file: &D::File) -> io::Result<()> {
    flush_contents(disk, &[file]).pop().expect("each file has a result")
}

fn flush_contents<D: NamingDisk>(disk: &mut D, files: &[&D::File]) -> Vec<io::Result<()>> {
    if broken::is(Broken::LandingContentUnflushed) {
        return files.iter().map(|_| Ok(())).collect();
    }
    disk.flush_files(files)
}

fn lacks_folder(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}

fn folder_of(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}
