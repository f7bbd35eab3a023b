//! Disk of a placer: one directory, in which no link is followed, and whose owner gets the new entries.

use std::ffi::{OsStr, OsString};
use std::fs::{File, Metadata, Permissions, TryLockError};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{AtFlags, Dir, Mode, OFlags, mkdirat, openat, unlinkat};
use rustix::io::Errno;

use super::direct::DirectFile;
use super::disk::{Existing, NamingDisk, PathError, StagingDisk};
use super::host_disk::{flush_in_groups, flush_open_files, group_files_max, rename_at};
use super::placer::{PlaceError, set_modified};
use super::placing::{Append, PlacingDisk};
use super::random::new_cluster_id;
use crate::state::manifest::RESERVED_COMPONENT;
use crate::store::segment::{Attributes, CUTS_FOLDER};

/// Flags that open a file for reading. Opening a FIFO would otherwise wait for a writer.
const READ: OFlags = OFlags::RDONLY.union(OFlags::NOFOLLOW).union(OFlags::NONBLOCK).union(OFlags::CLOEXEC);

/// Directory, with paths relative to it.
///
/// The calls that change the value keep folders open, and would reach one that another process has moved since. So each
/// pass over a group of files takes its own clone.
#[derive(Clone, Debug)]
pub(crate) struct PlacerDisk {
    pub(super) top: Arc<File>,
    pub(super) facts: Arc<Metadata>,
    /// Whether the directory's group gets the entries without a recorded mode. No other user ever does.
    pub(super) is_for_group: bool,
    /// Folder of the staged files.
    private: Option<Arc<File>>,
    /// Other folder that was opened last, with its path. The files of a group are mostly in the same folder.
    last: Option<(PathBuf, Arc<File>)>,
}

impl PlacerDisk {
    pub(super) fn open(directory: &Path) -> io::Result<Self> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let top = File::from(rustix::fs::open(directory, flags, Mode::empty())?);
        let facts = Arc::new(top.metadata()?);
        // An engine of another user works in the directory through its group.
        let is_for_group = facts.mode() & 0o020 != 0;
        Ok(Self { top: Arc::new(top), facts, is_for_group, private: None, last: None })
    }

    /// Opens a folder below the directory.
    pub(super) fn folder(&self, path: impl AsRef<Path>, creates: bool) -> io::Result<File> {
        let mut names = path.as_ref().iter().filter(|name| *name != "/");
        names.try_fold(self.top.try_clone()?, |above, name| match creates {
            true => self.make_folder(&above, name),
            false => open_folder(&above, name),
        })
    }

    /// Opens a folder, and creates it if it is missing.
    pub(super) fn make_folder(&self, above: &File, name: impl AsRef<OsStr>) -> io::Result<File> {
        let name = name.as_ref();
        let mode = if name == CUTS_FOLDER { 0o700 } else { self.unrecorded_mode() };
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
        let user = Some(self.facts.uid());
        let group = Some(self.facts.gid());
        let _refused = fchown(file, user, group).or_else(|_| fchown(file, None, group));
        let _refused = file.set_permissions(Permissions::from_mode(mode));
    }

    /// Returns the mode of a new folder whose own mode is not recorded. It may have been private.
    fn unrecorded_mode(&self) -> u32 {
        0o700 | (self.facts.mode() & if self.is_for_group { 0o3070 } else { 0o2000 })
    }

    /// Opens whatever has a path, for reading.
    fn open_entry(&mut self, path: &Path) -> io::Result<File> {
        let (above, name) = split(path);
        Ok(openat(self.folder_again(above, false)?, name, READ, Mode::empty())?.into())
    }

    /// Opens a folder like `folder`, unless it is still open.
    fn folder_again(&mut self, path: &Path, creates: bool) -> io::Result<Arc<File>> {
        let is_private = path.as_os_str() == RESERVED_COMPONENT;
        let kept = match &self.last {
            _ if is_private => self.private.as_ref(),
            Some((known, folder)) if known.as_os_str() == path.as_os_str() => Some(folder),
            Some(_) | None => None,
        };
        if let Some(folder) = kept {
            return Ok(Arc::clone(folder));
        }
        let folder = Arc::new(self.folder(path, creates)?);
        match is_private {
            true => self.private = Some(Arc::clone(&folder)),
            false => self.last = Some((path.to_owned(), Arc::clone(&folder))),
        }
        Ok(folder)
    }
}

impl NamingDisk for PlacerDisk {
    type File = File;

    fn flush_files(&mut self, files: &[&File]) -> Vec<io::Result<()>> {
        flush_open_files(files)
    }

    fn rename(&mut self, temporary: &Path, path: &Path, existing: Existing) -> io::Result<()> {
        let (private, old) = split(temporary);
        let (above, new) = split(path);
        let from = self.folder_again(private, false)?;
        let to = self.folder_again(above, false)?;
        rename_at(from, old, to, new, existing)
    }

    fn flush_folders(&mut self, folders: &[&Path]) -> Result<(), PathError> {
        flush_in_groups(folders, group_files_max(), |path| self.folder(path, false))
    }
}

impl StagingDisk for PlacerDisk {
    fn create(&mut self, path: &Path, mode: u32) -> io::Result<File> {
        let (above, name) = split(path);
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let file =
            File::from(openat(self.folder_again(above, true)?, name, flags, Mode::from_raw_mode(mode))?);
        // Without locks another placer may remove the file. The rename then fails, which is safe.
        let _unsupported = file.try_lock();
        Ok(file)
    }

    fn have_folders(&mut self, path: &Path) -> io::Result<()> {
        // The open folder may be the one that has gone.
        self.last = None;
        self.folder_again(path, true).map(drop)
    }

    fn list(&mut self, folder: &Path) -> io::Result<Vec<OsString>> {
        let mut names = Vec::new();
        for entry in Dir::read_from(self.folder_again(folder, false)?)? {
            names.push(OsStr::from_bytes(entry?.file_name().to_bytes()).to_owned());
        }
        names.retain(|name| name != "." && name != "..");
        Ok(names)
    }

    fn is_in_use(&self, path: &Path) -> bool {
        let file = self.clone().open_entry(path);
        file.is_ok_and(|file| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)))
    }

    fn remove(&mut self, path: &Path) -> io::Result<()> {
        let (above, name) = split(path);
        Ok(unlinkat(self.folder_again(above, false)?, name, AtFlags::empty())?)
    }
}

impl PlacingDisk for PlacerDisk {
    fn open_regular(&mut self, path: &Path) -> io::Result<Option<File>> {
        let found = self.open_entry(path)?;
        Ok(found.metadata()?.is_file().then_some(found))
    }

    fn new_id(&mut self) -> String {
        new_cluster_id().to_string()
    }

    fn fill<T>(
        file: &File,
        expected_bytes: u64,
        write: impl FnOnce(&mut Append<'_>) -> Result<T, PlaceError>,
    ) -> Result<T, PlaceError> {
        let mut file = DirectFile::new(file, expected_bytes);
        let written = write(&mut |bytes| file.append(bytes))?;
        file.finish().map_err(PlaceError::Write)?;
        Ok(written)
    }

    fn mode_of(&self, attributes: Option<Attributes>) -> u32 {
        attributes.map_or(self.unrecorded_mode() & 0o660, Attributes::mode_of_copy)
    }

    fn give_attributes(&self, file: &File, attributes: Option<Attributes>) -> io::Result<()> {
        self.hand_over(file, self.mode_of(attributes));
        attributes.map_or(Ok(()), |attributes| set_modified(file, attributes.modified))
    }
}

/// Returns the folder of a path, and the name in that folder.
fn split(path: &Path) -> (&Path, &Path) {
    (path.parent().unwrap_or(path), Path::new(path.file_name().unwrap_or_default()))
}

fn open_folder(above: &File, name: &OsStr) -> io::Result<File> {
    Ok(File::from(openat(above, name, READ | OFlags::DIRECTORY, Mode::empty())?))
}
