//! Takes over files that a checkpoint has linked or copied from an engine's active files. Such a file becomes a draft,
//! and gets its segment's name once the segment has an id.
//!
//! The file then belongs to Ringway, under its final name as on a replica. That name changes only when the change is
//! committed. A crash before the commit leaves a draft that the next start drops. A crash after the commit leaves a
//! draft that gets its name then.

use crate::base::limits::DRAFTS_OF_FILE_MAX;
use crate::base::log_target;
use crate::store::segment::directory::look::Folders;
use crate::store::segment::disk::identity::Identity;
use crate::store::segment::disk::look::look_at;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::path::RelativePath;
use crate::store::segment::private_files::private_name;
use crate::store::segment::private_names::taken_name;
use crate::store::segment::want::Want;
use crate::uring::{Errno, FileKind, OpenOptions};

use super::pin::{DigestError, Digested, PinnedFile};
use super::state::Registration;

impl Registration {
    /// Digests the file `from` in `checkpoints/` as the future content of `path`, and keeps it like `digest_file`. The
    /// name in `checkpoints/` still belongs to the caller.
    ///
    /// # Errors
    /// The errors of `digest_file`, a file at `path` that is not Ringway's, or a link that cannot be made.
    pub async fn digest_taken(
        &self,
        path: &RelativePath,
        from: &str,
        with_flat: bool,
    ) -> Result<Digested, DigestError> {
        {
            let _name = self.base.directory.lock_name(path.clone()).await;
            self.check_ours(path).await?;
        }
        let member = self.drafting.join([0]);
        self.digest_kept(path, self.keep_taken(from).await?, with_flat, member, None).await
    }

    /// Gives an engine's file a second name in `checkpoints/`, and returns that name. Returns `None` if the path has no
    /// regular file of at least `bytes_min` bytes, or if that file can have no further name.
    ///
    /// # Errors
    /// Space, descriptors or memory are lacking.
    pub(crate) async fn link_as_private(
        &self,
        path: &RelativePath,
        bytes_min: u64,
    ) -> Result<Option<String>, DiskError> {
        let link = async {
            let folder = self.base.directory.folder_of(path).await.map_err(failed(Doing::Open, path))?;
            if look_at(&folder, path.name(), path.as_str()).await?.is_none_or(|found| found.bytes < bytes_min)
            {
                return Ok(None);
            }
            let name = private_name();
            folder
                .link(path.name(), &self.private_files.folder, &name)
                .await
                .map_err(failed(Doing::Link, path))?;
            Ok::<_, DiskError>(Some(name))
        };
        link.await.or_else(|error| {
            if error.is_disk_full() || error.errno.is_shortage() {
                return Err(error);
            }
            tracing::warn!(target: log_target::SEGMENT, %error, "a file cannot be linked");
            Ok(None)
        })
    }

    async fn keep_taken(&self, from: &str) -> Result<PinnedFile, DigestError> {
        let folder = &self.private_files.folder;
        let pins = &self.pins.folder;
        let Some(identity) = look_at(folder, from, from).await? else {
            return Err(failed(Doing::Stat, from)(Errno::NOT_FOUND).into());
        };
        for number in 0..DRAFTS_OF_FILE_MAX {
            let name = taken_name(&identity, number);
            let is_free = self.pins.note_draft(&name, None);
            if !is_free {
                continue;
            }
            match folder.link(from, pins, &name).await {
                Ok(()) => return self.open_taken(name, identity).await,
                Err(Errno::EXISTS) => {}
                Err(errno) => {
                    self.pins.forget_draft_name(&name);
                    return Err(failed(Doing::Link, from)(errno).into());
                }
            }
        }
        Err(failed(Doing::Link, from)(Errno::EXISTS).into())
    }

    async fn open_taken(&self, name: String, identity: Identity) -> Result<PinnedFile, DigestError> {
        let options = OpenOptions::default();
        match self.base.disk.open_direct(&self.pins.folder, &name, identity.bytes, options).await {
            Ok((file, direct)) => Ok(PinnedFile { file, direct, identity, name: Some(name) }),
            Err(errno) => {
                self.pins.unlink_draft(Some(&name)).await;
                Err(failed(Doing::Open, name)(errno).into())
            }
        }
    }

    /// Checks that a name is free, or belongs to a file that has landed there.
    async fn check_ours(&self, path: &RelativePath) -> Result<(), DigestError> {
        let stat = match self.base.directory.folder_of(path).await {
            Ok(folder) => folder.stat_name(path.name()).await,
            Err(errno) => Err(errno),
        };
        match stat {
            Ok(stat) if stat.kind == FileKind::Regular && self.base.inventory.is_ours(path, &stat.into()) => {
                Ok(())
            }
            Ok(_) => Err(DigestError::Occupied),
            Err(Errno::NOT_FOUND) => Ok(()),
            Err(errno) => Err(failed(Doing::Open, path)(errno).into()),
        }
    }

    /// Returns whether a segment's name is free, or has this file from an attempt that failed. A file that the engine
    /// has put there since is left to the engine.
    pub(super) async fn may_name(&self, want: &Want, file: &Identity) -> Result<bool, DiskError> {
        let found = self.base.directory.look_at_path(&want.path, &Folders::default()).await?;
        Ok(found.is_none_or(|found| found == *file && self.base.inventory.is_landing(&want.path, file)))
    }
}
