//! Finds the file at a segment's path.

use std::cell::RefCell;
use std::collections::BTreeMap;

use crate::base::limits::PATH_BYTES_MAX;
use crate::store::segment::disk::identity::Identity;
use crate::store::segment::disk::look::{absent, look_at};
use crate::store::segment::disk_error::{DiskError, Doing};
use crate::store::segment::path::RelativePath;
use crate::uring::{Dir, Errno, File};

use super::folders::open_folders_max;
use super::state::Directory;

/// Open folders, for looking up many files. They are closed after the look-up, because a folder may be replaced.
#[derive(Default)]
pub(in crate::store::segment) struct Folders(RefCell<BTreeMap<String, Dir>>);

impl Folders {
    fn note(&self, name: &str, folder: Dir) -> Dir {
        let mut open = self.0.borrow_mut();
        if open.len() >= open_folders_max() {
            open.clear();
        }
        open.insert(name.to_owned(), folder.clone());
        folder
    }
}

impl Directory {
    /// Opens the file at a segment's path. The longest path is one byte too long for the kernel to take in one piece.
    pub(in crate::store::segment) async fn open_named(
        &self,
        path: &RelativePath,
        len: u64,
        may_be_resident: bool,
    ) -> Result<Option<(File, bool)>, DiskError> {
        if path.as_str().len() < PATH_BYTES_MAX {
            return self.disk.open_best(&self.segments(), path.as_str(), len, may_be_resident).await;
        }
        match self.folder_of(path).await {
            Ok(folder) => self.disk.open_best(&folder, path.name(), len, may_be_resident).await,
            Err(errno) => absent(errno, Doing::Open, path.as_str()),
        }
    }

    /// Returns the identity of the regular file at a path, unless Ringway has put it there or cannot look at it.
    pub async fn unknown_file_at(&self, path: &RelativePath) -> Option<Identity> {
        let found = self.look_at_path(path, &Folders::default()).await.ok()?;
        found.filter(|found| !self.inventory.is_known(path, found))
    }

    /// Returns the identity of the file at a path; `None` if no regular file is there.
    pub(in crate::store::segment) async fn look_at_path(
        &self,
        path: &RelativePath,
        folders: &Folders,
    ) -> Result<Option<Identity>, DiskError> {
        match self.known_folder(path, folders).await {
            Ok(folder) => look_at(&folder, path.name(), path.as_str()).await,
            Err(errno) => absent(errno, Doing::Open, path.as_str()),
        }
    }

    pub(in crate::store::segment) async fn known_folder(
        &self,
        path: &RelativePath,
        folders: &Folders,
    ) -> Result<Dir, Errno> {
        let known = folders.0.borrow().get(path.folder()).cloned();
        match known {
            Some(folder) => Ok(folder),
            None => self.folder_of(path).await.map(|folder| folders.note(path.folder(), folder)),
        }
    }
}
