//! Opens and creates the folders below the segments' root, and makes their names durable.

use crate::base::limits::{PAGE_ENTRIES_MAX, STORE_OPERATIONS_MAX};
use crate::store::segment::disk::look::absent;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::path::{RelativePath, folders_above, parent_folder};
use crate::store::segment::permissions::folder_modes::FolderModes;
use crate::uring::{Core, Dir, Errno};

use super::state::Directory;

impl Directory {
    /// Opens the folder of a path, if it exists.
    pub(in crate::store::segment) async fn folder_of(&self, path: &RelativePath) -> Result<Dir, Errno> {
        match path.folder() {
            "" => Ok(self.segments()),
            folder => self.segments().open_dir(folder).await,
        }
    }

    /// Opens the folder of a path, or returns `None` if it has no file within reach. Only a shortage is an error.
    pub(in crate::store::segment) async fn reachable_folder_of(
        &self,
        path: &RelativePath,
    ) -> Result<Option<Dir>, DiskError> {
        match self.folder_of(path).await {
            Err(errno) if errno.is_shortage() => Err(failed(Doing::Open, path)(errno)),
            opened => Ok(opened.ok()),
        }
    }

    /// Opens a folder, creates it if it is absent, and makes its own name durable. Otherwise a power cut could remove a
    /// new folder, and with it a staged file that was just renamed into it.
    pub(in crate::store::segment) async fn make_folder(&self, folder: &str) -> Result<Dir, DiskError> {
        let at = self.open_or_make_folder(folder).await?;
        self.sync_above(folder).await?;
        Ok(at)
    }

    /// Opens a folder, and creates it if it is absent. The caller makes its name durable with `sync_above`.
    pub(in crate::store::segment) async fn open_or_make_folder(
        &self,
        folder: &str,
    ) -> Result<Dir, DiskError> {
        // The caller has locked its name in the folder, so no removal begins after this one has ended.
        drop(self.folder_removal.lock(()).await);
        let mut at = match folder {
            "" => return self.segments().open_dir(".").await.map_err(failed(Doing::Open, folder)),
            _ => self.segments().open_dir(folder).await,
        };
        if matches!(at, Err(Errno::NOT_FOUND)) {
            // The folder may have been durable, and may have been removed since.
            self.forget_durable(folder);
            at = self.make_all(folder).await;
        }
        at.map_err(failed(Doing::Create, folder))
    }

    /// Creates a folder below the nearest one that exists.
    async fn make_all(&self, folder: &str) -> Result<Dir, Errno> {
        let mut at = self.segments();
        let mut found = parent_folder(folder);
        while !found.is_empty() {
            match at.open_dir(found).await {
                Ok(dir) => {
                    at = dir;
                    break;
                }
                Err(_) => found = parent_folder(found),
            }
        }
        for path in folders_above(folder).chain([folder]).filter(|path| path.len() > found.len()) {
            at = self.permissions.make_one(&at, path).await?;
        }
        Ok(at)
    }

    /// Forgets that a folder, the folders above it and the folders below it are durable.
    pub(super) fn forget_durable(&self, folder: &str) {
        let mut durable = self.durable_folders.borrow_mut();
        // The sign after the slash is the zero.
        durable.extract_if(format!("{folder}/")..format!("{folder}0"), |_| true).for_each(drop);
        for near in folders_above(folder).chain([folder]) {
            durable.remove(near);
        }
    }

    /// Makes the names in a folder durable, and the folder's own name.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn sync_folder(&self, folder: &str) -> Result<(), DiskError> {
        self.sync_one(folder).await?;
        self.sync_above(folder).await
    }

    /// Makes durable that a name exists, or that it does not, before the record or intent of it is dropped. A kill may
    /// have come between a rename or a removal and its fsync. A power cut would then bring back a file that no record
    /// knows.
    pub(in crate::store::segment) async fn keep_name(&self, path: &RelativePath) -> Result<(), DiskError> {
        let mut folder = path.folder();
        loop {
            match self.sync_folder(folder).await {
                Err(error) if !folder.is_empty() => absent::<()>(error.errno, error.doing, folder)?,
                synced => return synced,
            };
            folder = parent_folder(folder);
        }
    }

    /// Makes a folder's own name and the names above it durable, from the bottom up, unless they are known to be
    /// durable. A folder that an earlier attempt created and did not sync is not known to be durable.
    pub(in crate::store::segment) async fn sync_above(&self, folder: &str) -> Result<(), DiskError> {
        for above in self.unsynced_above(folder) {
            self.sync_one(above).await?;
        }
        self.note_durable(folder);
        Ok(())
    }

    /// Returns the folders whose syncs make the name of a folder durable, from the bottom up.
    pub(super) fn unsynced_above<'a>(&self, folder: &'a str) -> impl Iterator<Item = &'a str> {
        self.not_durable(folder).map(parent_folder)
    }

    /// Returns a folder and those above it, up to the first one whose name is known to be durable.
    pub(in crate::store::segment) fn not_durable<'a>(
        &self,
        folder: &'a str,
    ) -> impl Iterator<Item = &'a str> {
        let upwards = std::iter::successors(Some(folder), |at| Some(parent_folder(at)));
        upwards.take_while(|at| !at.is_empty() && !self.durable_folders.borrow().contains(*at))
    }

    pub(super) async fn sync_one(&self, folder: &str) -> Result<(), DiskError> {
        let dir = match folder {
            "" => self.segments(),
            _ => self.segments().open_dir(folder).await.map_err(failed(Doing::Open, folder))?,
        };
        dir.sync_segments().await.map_err(failed(Doing::SyncFolder, folder))
    }

    pub(super) fn note_durable(&self, folder: &str) {
        let mut durable = self.durable_folders.borrow_mut();
        if durable.len() >= PAGE_ENTRIES_MAX {
            durable.clear(); // a forgotten folder is only synced once more
        }
        let mut at = folder;
        while !at.is_empty() && durable.insert(at.to_owned()) {
            at = parent_folder(at);
        }
    }

    /// Opens a folder. Those that have to be made get their `modes`, or else the mode of the directory, so that its
    /// engine can use them.
    pub(in crate::store::segment) async fn make_folder_like_root(
        &self,
        folder: &str,
        modes: Option<FolderModes>,
    ) -> Result<Dir, DiskError> {
        let make = async {
            let mut at = self.segments();
            for (depth, name) in folder.split('/').filter(|name| !name.is_empty()).enumerate() {
                at = match at.open_dir(name).await {
                    Err(Errno::NOT_FOUND) => {
                        self.forget_durable(folder);
                        let made = at.make_dir(name).await?;
                        let above = at.stat().await?.mode;
                        let rights = modes.as_ref().map_or(above & 0o777, |modes| modes.mode_of_copy(depth));
                        made.set_mode((above & 0o7000) | rights).await.map(|()| made)?
                    }
                    opened => opened?,
                };
            }
            Ok(at)
        };
        make.await.map_err(failed(Doing::Create, folder))
    }
}

/// Returns the number of folders that one request keeps open. It is lower than usual below 1,024 descriptors.
pub(in crate::store::segment) fn open_folders_max() -> usize {
    (Core::current().descriptors_max() / 16).clamp(1, STORE_OPERATIONS_MAX)
}
