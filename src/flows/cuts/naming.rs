//! Lets the blocking landing work on the disk of a keeper. Staged paths are private, and final ones the directory's.

use std::io;
use std::path::Path;

use super::files::staged_path;
use super::host::{At, Disk};
use crate::store::blocking::disk::{Existing, NamingDisk, PathError};
use crate::store::blocking::landing::Names;

/// Disk of a keeper, as the landing sees it.
pub(super) struct KeeperDisk<'a, D>(pub(super) &'a mut D);

impl<'a, D: Disk> NamingDisk for KeeperDisk<'a, D> {
    type File = At<'a>;

    fn flush_files(&mut self, files: &[&At<'a>]) -> Vec<io::Result<()>> {
        files.iter().map(|at| self.0.sync(**at)).collect()
    }

    fn rename(&mut self, temporary: &Path, path: &Path, existing: Existing) -> io::Result<()> {
        assert_eq!(existing, Existing::Replace, "a keeper sets a file aside before it takes its name");
        self.0.rename(At::Private(text(temporary)), At::Directory(text(path)))
    }

    fn flush_folders(&mut self, folders: &[&Path]) -> Result<(), PathError> {
        let folders = Vec::from_iter(folders.iter().map(|folder| text(folder).to_owned()));
        self.0.sync_all(&folders).map_err(|(path, error)| PathError { path: path.into(), error })
    }
}

/// Gives the staged entry of a path that name.
pub(super) fn name_staged(disk: &mut impl Disk, names: &mut Names, path: &str) -> io::Result<()> {
    names.rename(&mut KeeperDisk(disk), Path::new(&staged_path(path)), Path::new(path), Existing::Replace)
}

/// Returns a path that the landing has got from the keeper.
pub(super) fn text(path: &Path) -> &str {
    path.to_str().expect("the paths of a cut are text")
}
