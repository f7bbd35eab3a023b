//! Removes folders without files: those that a removed segment leaves, and one that has the name of a new segment.
//!
//! A tree with a folder for each hour would otherwise fill the disk with empty folders.
//!
//! A path can be a file today and a folder tomorrow. The removal of `a/b` leaves the folder `a`, and no manifest knows
//! of folders. So a folder that contains only folders is no content of any user. Any other entry in it keeps the
//! folder.

use crate::base::limits::HOLLOW_FOLDERS_MAX;
use crate::base::log_target;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::path::{RelativePath, parent_folder};
use crate::uring::{Dir, Errno};

use super::state::Directory;

/// Folders of an engine that a store remembers. A forgotten one goes with the last object in it.
const ENGINE_FOLDERS_MAX: usize = 4096;

impl Directory {
    /// Removes the directory under a segment's name, if no file is in it or below.
    pub(in crate::store::segment) async fn remove_hollow(
        &self,
        folder: &Dir,
        path: &RelativePath,
    ) -> Result<(), DiskError> {
        // Whether the removal succeeds or not, no folder there is known to be durable any more.
        self.forget_durable(path.as_str());
        let refused = |errno| failed(Doing::Rename, path)(errno);
        for inner in hollow(folder, path.name()).await.map_err(refused)?.iter().rev() {
            remove_below(folder, inner).await.map_err(refused)?;
        }
        Ok(())
    }

    /// Notes that an engine has had a file in the folder of this path. It may be about to write the next one there.
    pub(in crate::store::segment) fn note_engine_folder(&self, path: &RelativePath) {
        let mut folders = self.engine_folders.borrow_mut();
        if folders.insert(format!("{}/", path.folder())) && folders.len() > ENGINE_FOLDERS_MAX {
            folders.pop_first();
        }
    }

    /// Removes the folders above a removed file in which nothing is left. Beside an engine, only an object takes its
    /// folders with it, and only those that the engine has not used.
    pub(in crate::store::segment) async fn remove_empty_folders(&self, path: &RelativePath, is_object: bool) {
        if (self.has_engine.get() && !is_object) || self.leaves_folders.get() {
            return;
        }
        let _alone = self.folder_removal.lock(()).await;
        let mut folder = path.folder();
        while !folder.is_empty() && !self.is_folder_used(folder) {
            match remove_below(&self.segments(), folder).await {
                Ok(()) => self.forget_durable(folder),
                Err(Errno::NOT_EMPTY | Errno::EXISTS | Errno::NOT_A_DIRECTORY) => return,
                Err(errno) => {
                    return tracing::warn!(
                        target: log_target::SEGMENT,
                        %errno,
                        folder,
                        "an empty folder cannot be removed, and stays"
                    );
                }
            }
            folder = parent_folder(folder);
        }
    }

    /// Returns whether a segment is recorded below a folder, an operation on a name below it is in progress, or an
    /// engine has had a file there.
    fn is_folder_used(&self, folder: &str) -> bool {
        let prefix = format!("{folder}/");
        let has_had_engine = self
            .engine_folders
            .borrow()
            .range(prefix.clone()..)
            .next()
            .is_some_and(|next| next.starts_with(&prefix));
        has_had_engine
            || self.names.any_locked(|path: &RelativePath| path.as_str().starts_with(&prefix))
            || self.inventory.table().has_below(folder)
    }
}

/// Removes an empty directory below another one. One that is gone already is no error.
async fn remove_below(root: &Dir, path: &str) -> Result<(), Errno> {
    let removed = match path.rsplit_once('/') {
        Some((above, name)) => async { root.open_dir(above).await?.remove_dir(name).await }.await,
        None => root.remove_dir(path).await,
    };
    removed.or_else(|errno| if errno == Errno::NOT_FOUND { Ok(()) } else { Err(errno) })
}

/// Returns the paths of a directory and of all directories below it. Each comes after the one that contains it.
async fn hollow(folder: &Dir, name: &str) -> Result<Vec<String>, Errno> {
    let mut found = vec![name.to_owned()];
    let mut next = 0;
    while let Some(above) = found.get(next).cloned() {
        let names = match async { folder.open_dir(&above).await?.list().await }.await {
            // The removal of its last file takes a folder with it, at any moment.
            Err(Errno::NOT_FOUND) => Vec::new(),
            names => names?,
        };
        for name in names {
            let text = String::from_utf8(name.bytes)
                .ok()
                .filter(|_| name.is_dir && found.len() < HOLLOW_FOLDERS_MAX);
            found.push(format!("{above}/{}", text.ok_or(Errno::IS_A_DIRECTORY)?));
        }
        next += 1;
    }
    Ok(found)
}
