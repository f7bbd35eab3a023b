//! Removes folders without files: those that a removed segment leaves, and one that has the name of a new segment.
//!
//! A tree with a folder for each hour would otherwise fill the disk with empty folders.
//!
//! A path can be a file today and a folder tomorrow. The removal of `a/b` leaves the folder `a`, and no manifest knows
//! of folders. So a folder that contains only folders is no content of any user. Any other entry in it keeps the
//! folder.

use crate::limits::HOLLOW_FOLDERS_MAX;
use crate::uring::{Dir, Errno};

use crate::segment::disk_error::{DiskError, Doing, failed};
use crate::segment::path::RelativePath;
use crate::segment::store::Inner;

impl Inner {
    /// Removes the directory under a segment's name, if no file is in it or below.
    pub(in crate::segment) async fn remove_hollow(
        &self,
        folder: &Dir,
        path: &RelativePath,
    ) -> Result<(), DiskError> {
        // Whether the removal succeeds or not, no folder there is known to be durable any more.
        self.forget_durable(path.as_str());
        let folders = hollow(folder, path.name()).await.map_err(failed(Doing::Rename, path))?;
        for (above, name) in folders.into_iter().rev() {
            match above.remove_dir(&name).await {
                Ok(()) | Err(Errno::NOT_FOUND) => {}
                Err(errno) => return Err(failed(Doing::Rename, path)(errno)),
            }
        }
        Ok(())
    }
}

impl Inner {
    /// Removes the folders above a removed file in which nothing is left, unless an engine writes here. A folder that
    /// cannot be removed stays.
    pub(in crate::segment) async fn remove_empty_folders(&self, path: &RelativePath) {
        if self.has_engine.get() || self.leaves_folders.get() {
            return;
        }
        let _alone = self.folder_removal.lock(()).await;
        let mut folder = path.folder();
        while !folder.is_empty() && !self.is_folder_used(folder) {
            let (above, name) = folder.rsplit_once('/').unwrap_or(("", folder));
            let opened = match above {
                "" => Ok(self.segments()),
                above => self.segments().open_dir(above).await,
            };
            let Ok(opened) = opened else { return };
            if opened.remove_dir(name).await.is_err() {
                return;
            }
            self.forget_durable(folder);
            folder = above;
        }
    }

    /// Returns whether a segment is recorded below a folder, or an operation on a name below it is in progress.
    fn is_folder_used(&self, folder: &str) -> bool {
        let is_below = |path: &RelativePath| {
            path.as_str().strip_prefix(folder).is_some_and(|rest| rest.starts_with('/'))
        };
        self.names.any_locked(is_below) || self.inventory.table().has_below(folder)
    }
}

/// Returns the directory and all directories below it. Each comes after the one that contains it.
async fn hollow(folder: &Dir, name: &str) -> Result<Vec<(Dir, String)>, Errno> {
    let mut found = vec![(folder.clone(), name.to_owned())];
    let mut next = 0;
    while let Some((above, name)) = found.get(next).cloned() {
        let dir = above.open_dir(&name).await?;
        for name in dir.list().await? {
            let text = String::from_utf8(name.bytes)
                .ok()
                .filter(|_| name.is_dir && found.len() < HOLLOW_FOLDERS_MAX);
            found.push((dir.clone(), text.ok_or(Errno::IS_A_DIRECTORY)?));
        }
        next += 1;
    }
    Ok(found)
}
