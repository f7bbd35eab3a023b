//! Disk of this host for the blocking landing, by ordinary paths. A `mode` is that of open(2), so the umask applies.
//! New folders are closed to other users, because they hold copies.

use std::ffi::OsString;
use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use rustix::fs::{AtFlags, CWD, RenameFlags, linkat, renameat, renameat_with, statat, syncfs};
use rustix::io::Errno;

use super::digests::open_regular;
use super::disk::{Existing, FoundEntry, NamingDisk, PathDisk, PathError, StagingDisk};
use crate::store::segment::Attributes;
use crate::uring::{DESCRIPTORS, open_files_max, sync_each};

/// File systems of this host. The links in the folders of a path are followed.
#[derive(Clone, Debug, Default)]
pub struct HostDisk {
    /// Most folders that share a flush. `None` stands for `group_files_max`.
    folders_max: Option<usize>,
    /// File on the file system that is flushed as a whole.
    whole: Option<Arc<File>>,
}

impl HostDisk {
    /// Returns a disk on which up to this number of folders share a flush.
    #[must_use]
    pub fn with_groups_of(folders_max: usize) -> Self {
        Self { folders_max: Some(folders_max), ..Self::default() }
    }

    /// Returns a disk that flushes the file system of this file as a whole. The file is open before the first write,
    /// because syncfs(2) reports only later failures.
    #[must_use]
    pub fn with_whole_flush(file: File) -> Self {
        Self { whole: Some(Arc::new(file)), ..Self::default() }
    }
}

impl NamingDisk for HostDisk {
    type File = File;

    fn flush_files(&mut self, files: &[&File]) -> Vec<io::Result<()>> {
        flush_open_files(files)
    }

    fn rename(&mut self, temporary: &Path, path: &Path, existing: Existing) -> io::Result<()> {
        rename_at(CWD, temporary, CWD, path, existing)
    }

    fn flush_folders(&mut self, folders: &[&Path]) -> Result<(), PathError> {
        let most = self.folders_max.unwrap_or_else(group_files_max);
        flush_in_groups(folders, most, |folder| self.open_folder(folder))
    }
}

impl StagingDisk for HostDisk {
    fn create(&mut self, path: &Path, mode: u32) -> io::Result<File> {
        for_new_file(mode).create_new(true).open(path)
    }

    fn have_folders(&mut self, path: &Path) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(path)
    }

    fn list(&mut self, folder: &Path) -> io::Result<Vec<OsString>> {
        fs::read_dir(folder)?.map(|entry| Ok(entry?.file_name())).collect()
    }

    fn remove(&mut self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }
}

impl PathDisk for HostDisk {
    fn create_unnamed(&mut self, folder: &Path, mode: u32) -> Option<File> {
        let file = for_new_file(mode).custom_flags(libc::O_TMPFILE).open(folder).ok()?;
        // Without /proc the file could not be linked.
        descriptor_path(&file).exists().then_some(file)
    }

    fn link(&mut self, file: &File, path: &Path) -> io::Result<()> {
        Ok(linkat(CWD, descriptor_path(file), CWD, path, AtFlags::SYMLINK_FOLLOW)?)
    }

    fn find(&self, path: &Path) -> io::Result<Option<FoundEntry>> {
        let facts = match fs::symlink_metadata(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            facts => facts?,
        };
        Ok(Some(match facts.file_type() {
            kind if kind.is_file() => FoundEntry::File,
            kind if kind.is_dir() => FoundEntry::Folder,
            kind if kind.is_symlink() => FoundEntry::Link(fs::read_link(path)?),
            _ => FoundEntry::Special,
        }))
    }

    fn open_file(&mut self, path: &Path) -> io::Result<File> {
        open_regular(path)
    }

    fn open_folder(&mut self, path: &Path) -> io::Result<File> {
        // The folder of a bare name is the empty path.
        File::open(if path.as_os_str().is_empty() { Path::new(".") } else { path })
    }

    fn set_attributes(&mut self, file: &File, attributes: Attributes) -> io::Result<()> {
        let Attributes { mode, modified } = attributes;
        let distance = Duration::from_nanos(u64::try_from(modified.unsigned_abs()).unwrap_or(u64::MAX));
        file.set_modified(if modified < 0 { UNIX_EPOCH - distance } else { UNIX_EPOCH + distance })?;
        file.set_permissions(Permissions::from_mode(mode))
    }

    fn symlink(&mut self, target: &str, path: &Path) -> io::Result<()> {
        symlink(target, path)
    }

    fn remove_folder(&mut self, path: &Path) -> io::Result<()> {
        fs::remove_dir(path)
    }

    fn has_whole_flush(&self) -> bool {
        self.whole.is_some()
    }

    fn flush_whole(&mut self) -> io::Result<bool> {
        let Some(file) = &self.whole else { return Ok(false) };
        match syncfs(file) {
            Ok(()) => Ok(true),
            // The host refuses the call. Any other error may be that of a write, which is reported only once.
            Err(Errno::NOSYS | Errno::PERM | Errno::INVAL) => Ok(false),
            Err(errno) => Err(errno.into()),
        }
    }
}

/// Returns the largest number of files or folders that share a flush. Each has a descriptor until then.
pub(crate) fn group_files_max() -> usize {
    (open_files_max() / 8).clamp(1, 128)
}

/// Flushes files together (kernel-notes/syncfs.md), and returns the result of each.
pub(super) fn flush_open_files(files: &[&File]) -> Vec<io::Result<()>> {
    match files {
        // A shared flush first asks for the size of each file.
        [file] => vec![file.sync_all()],
        _ => sync_each(files),
    }
}

/// Flushes folders, `most` at a time. It begins with the last path, so a folder is durable before its name.
pub(super) fn flush_in_groups(
    folders: &[&Path],
    most: usize,
    mut open: impl FnMut(&Path) -> io::Result<File>,
) -> Result<(), PathError> {
    for group in folders.rchunks(most) {
        let mut opened = Vec::new();
        for path in group.iter().rev() {
            opened.push(open(path).map_err(PathError::at(path))?);
        }
        let results = flush_open_files(&Vec::from_iter(&opened));
        for (path, flushed) in group.iter().rev().zip(results) {
            unless_unsupported(flushed).map_err(PathError::at(path))?;
        }
    }
    Ok(())
}

/// Makes the names in an open folder durable.
pub(crate) fn flush_folder(folder: &File) -> io::Result<()> {
    unless_unsupported(folder.sync_all())
}

/// Renames a file, with each name relative to a folder.
pub(super) fn rename_at(
    from: impl AsFd,
    old: &Path,
    to: impl AsFd,
    new: &Path,
    existing: Existing,
) -> io::Result<()> {
    if existing == Existing::Replace {
        return Ok(renameat(from, old, to, new)?);
    }
    match renameat_with(&from, old, &to, new, RenameFlags::NOREPLACE) {
        // Network file systems do not know the flag.
        Err(Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP) => {
            match statat(&to, new, AtFlags::SYMLINK_NOFOLLOW) {
                Ok(_) => Err(Errno::EXIST.into()),
                Err(Errno::NOENT) => Ok(renameat(from, old, to, new)?),
                Err(errno) => Err(errno.into()),
            }
        }
        done => Ok(done?),
    }
}

/// Returns the result of a folder's flush. Some network file systems have no such call, because their server stores
/// each name at once.
fn unless_unsupported(flushed: io::Result<()>) -> io::Result<()> {
    match flushed {
        Err(error) if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported) => Ok(()),
        done => done,
    }
}

/// Returns the options of a staging file. It is readable, so its content can go elsewhere if the rename is refused.
fn for_new_file(mode: u32) -> OpenOptions {
    let mut options = OpenOptions::new();
    options.read(true).write(true).mode(mode);
    options
}

fn descriptor_path(file: &File) -> PathBuf {
    Path::new(DESCRIPTORS).join(file.as_raw_fd().to_string())
}
