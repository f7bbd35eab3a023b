//! Gives folders the owner and the mode with which the files in them can be read.

use crate::base::ids::SegmentId;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::path::{RelativePath, is_cut_file};
use crate::store::segment::permissions::folder_modes::FolderModes;
use crate::uring::{Dir, Errno, Stat};

use super::state::Directory;

impl Directory {
    /// Makes the folders of a file with attributes. Without `modes`, the shard's directory and the file's own mode
    /// decide who reads it, and a node without an engine opens the folders of earlier files too. The name is locked.
    pub(in crate::store::segment) async fn make_open_folders(
        &self,
        path: &RelativePath,
        modes: Option<&FolderModes>,
    ) -> Result<(), DiskError> {
        let folder = path.folder();
        if folder.is_empty() || is_cut_file(path.as_str()) || self.leaves_folders.get() {
            return Ok(());
        }
        drop(self.folder_removal.lock(()).await);
        if let Some(modes) = modes {
            return self.make_with_modes(folder, modes).await.map_err(failed(Doing::Create, folder));
        }
        let is_closed = async |dir: &Dir| {
            let is_private = |stat: Stat| stat.mode & 0o777 == 0o700 || !self.permissions.has_owner(&stat);
            Ok::<_, Errno>(!self.may_have_engine() && is_private(dir.stat().await?))
        };
        let make = async {
            let mut at = self.segments();
            match at.open_dir(folder).await {
                Ok(last) if !is_closed(&last).await? => return Ok(()),
                Ok(_) | Err(_) => self.forget_durable(folder),
            }
            // A group that may write to the directory may write to its folders.
            let mode = 0o755 | (at.stat().await?.mode & 0o2020);
            for name in folder.split('/') {
                let (next, is_new) = match at.open_dir(name).await {
                    Err(Errno::NOT_FOUND) => (at.make_dir(name).await?, true),
                    opened => (opened?, false),
                };
                if is_new || is_closed(&next).await? {
                    self.permissions
                        .accept_unsupported(next.set_attributes(self.permissions.owner(), mode).await)?;
                }
                at = next;
            }
            Ok(())
        };
        make.await.map_err(failed(Doing::Create, folder))
    }

    /// Makes folders with the modes of their originals. An existing folder that may be an engine's only loses rights.
    async fn make_with_modes(&self, folder: &str, modes: &FolderModes) -> Result<(), Errno> {
        let mut at = self.segments();
        let set_group = at.stat().await?.mode & 0o2000;
        for (depth, name) in folder.split('/').enumerate() {
            let (next, is_new) = match at.open_dir(name).await {
                Err(Errno::NOT_FOUND) => {
                    self.forget_durable(folder);
                    (at.make_dir(name).await?, true)
                }
                opened => (opened?, false),
            };
            let found = next.stat().await?;
            let is_own = is_new || !self.may_have_engine();
            let (owner, mode) = match is_own {
                true => (self.permissions.owner(), modes.mode_of_copy(depth) | set_group),
                false => ((None, None), found.mode & (modes.mode_of_copy(depth) | 0o7000)),
            };
            if found.mode & 0o7777 != mode || (is_own && !self.permissions.has_owner(&found)) {
                self.permissions.accept_unsupported(next.set_attributes(owner, mode).await)?;
            }
            at = next;
        }
        Ok(())
    }

    /// Gives the file of a held segment and its folders to the owner, if the segment is an object.
    pub(crate) async fn give_held_object(&self, id: SegmentId) -> Result<(), DiskError> {
        let Some(record) =
            self.inventory.record(id).filter(|record| self.permissions.is_for_owner(&record.path))
        else {
            return Ok(());
        };
        let path = &record.path;
        let _name = self.names.lock(path.clone()).await;
        let Some((file, _)) = self.open_named(path, 0, false).await? else { return Ok(()) };
        let stat = file.stat().await.map_err(failed(Doing::Stat, path))?;
        // The owner may have put a link to a file of somebody else there.
        if record.identity != stat.into() {
            return Ok(());
        }
        if !self.permissions.has_owner(&stat)
            || stat.mode & self.permissions.object_mode() != self.permissions.object_mode()
        {
            self.permissions.give_object(&file, path).await?;
        }
        self.give_folders(path).await
    }

    /// Gives the existing folders of such an object to the owner. Other users gain no right. The name is locked.
    pub(in crate::store::segment) async fn give_folders(&self, path: &RelativePath) -> Result<(), DiskError> {
        let owner = self.permissions.owner();
        let for_group = if owner.1.is_some() { 0o050 } else { 0 };
        let is_given = |stat: &Stat| self.permissions.has_owner(stat) && stat.mode & for_group == for_group;
        let give = async |folder: &Dir| match folder.stat().await? {
            stat if is_given(&stat) => Ok(()),
            stat => folder.set_attributes(owner, (stat.mode & 0o7777) | for_group).await,
        };
        let all = async {
            // The walk goes downwards, so the last folder stands for all.
            if is_given(&self.folder_of(path).await?.stat().await?) {
                return Ok(());
            }
            let mut at = self.segments();
            // The directory of another user is as that user wants it.
            if self.permissions.has_owner(&at.stat().await?) {
                give(&at).await?;
            }
            for name in path.folder().split_terminator('/') {
                at = at.open_dir(name).await?;
                give(&at).await?;
            }
            Ok::<_, Errno>(())
        };
        all.await.map_err(failed(Doing::SetAttributes, path.folder()))
    }
}
