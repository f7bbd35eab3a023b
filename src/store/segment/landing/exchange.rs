//! Replaces the previous version of a segment: two files exchange their names, and the file that comes out is checked.
//!
//! The staged file takes part under a name of its own. That name tells which file is the staged one, and which one is
//! expected to come out. So a start recognises every file that a crash leaves under that name. A file that came out is
//! never taken for staged data. The cases are a table in ../README.md, under "Replacing an older version".

use crate::base::log_target;
use crate::store::segment::disk::identity::Identity;
use crate::store::segment::disk::look::look_at;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::path::RelativePath;
use crate::store::segment::private_names::SwapName;
use crate::store::segment::quarantine::state::Why;
use crate::uring::{Dir, Errno, FileKind};

use super::rename::Tried;
use super::state::Lander;

impl Lander {
    /// Gives the staged file the name of the previous version.
    pub(super) async fn name_instead(
        &self,
        swap: SwapName,
        folder: &Dir,
        path: &RelativePath,
    ) -> Result<Tried, DiskError> {
        let staging = &self.staging.folder;
        let version = swap.version();
        let staged = version.to_string();
        let name = swap.to_string();
        if self.base.disk.are_rename_flags_refused() {
            let named = staging.rename(&staged, folder, path.name()).await;
            return self.note_attempt(version, path, named);
        }
        let moved = self.base.disk.rename_to_free(staging, &staged, staging, &name).await;
        moved.map_err(failed(Doing::Rename, path))?;
        self.staging.forget_staged(&version);
        let Err(errno) = staging.exchange(&name, folder, path.name()).await else {
            return self.look_at_exchanged(swap, folder, path).await;
        };
        self.take_back(swap).await?;
        if errno == Errno::INVALID {
            self.base.disk.note_flags_refused();
            return Ok(Tried::Again(errno));
        }
        self.note_attempt(version, path, Err(errno))
    }

    /// Checks the file that came out of the exchange. The previous version is removed, and any other file is moved to
    /// quarantine.
    async fn look_at_exchanged(
        &self,
        swap: SwapName,
        folder: &Dir,
        path: &RelativePath,
    ) -> Result<Tried, DiskError> {
        let staging = &self.staging.folder;
        let name = swap.to_string();
        let aside = match look_at(staging, &name, &name).await {
            Ok(Some(out)) if swap.is_older(&out) => {
                self.trash.move_unpinned_to_trash(path, staging, &name).await;
                if let Err(errno) = staging.remove(&name).await {
                    tracing::warn!(
                        target: log_target::SEGMENT,
                        %path,
                        %errno,
                        "the previous version is removed at the next start"
                    );
                }
                return Ok(Tried::Named);
            }
            Ok(_) => self.set_exchanged_aside(&name, path).await,
            Err(error) => Err(error),
        };
        let Err(error) = aside else { return Ok(Tried::Named) };
        // Both files get their names back. A file that has got the final name meanwhile is not replaced either.
        let back = staging.exchange(&name, folder, path.name()).await;
        let ended = self.take_back(swap).await;
        tracing::warn!(
            target: log_target::SEGMENT,
            %path,
            ?back,
            ?ended,
            "a file under a final name could not be moved to quarantine"
        );
        Err(error)
    }

    /// Completes an exchange that was refused or undone. If the staged file is gone, its map is removed too.
    async fn take_back(&self, swap: SwapName) -> Result<(), DiskError> {
        let ended = self.end_exchange(swap).await;
        if self.staging.has_staged(&swap.version()) {
            return ended;
        }
        ended.and(self.staging.unlink_staged(swap.version()).await)
    }

    /// Moves a file to quarantine that came out from under a final name and is not the expected one. A directory is
    /// reported with the kernel's own error for it.
    pub(in crate::store::segment) async fn set_exchanged_aside(
        &self,
        from: &str,
        path: &RelativePath,
    ) -> Result<(), DiskError> {
        let staging = &self.staging.folder;
        let stat = staging.stat_name(from).await.map_err(failed(Doing::Stat, path))?;
        if stat.kind == FileKind::Directory {
            return Err(failed(Doing::Rename, path)(Errno::IS_A_DIRECTORY));
        }
        let found = Identity::from(stat);
        self.quarantine.set_aside_from(staging, from, path.as_str(), &found, &Why::Unknown(found)).await
    }

    /// Completes an exchange that was refused, undone or interrupted. The action depends on the file that has the
    /// exchange's name. The staged file is staged again, and the previous version is removed. Any other file is moved
    /// to quarantine.
    pub(in crate::store::segment) async fn end_exchange(&self, swap: SwapName) -> Result<(), DiskError> {
        let staging = &self.staging.folder;
        let version = swap.version();
        let name = swap.to_string();
        let stat = match staging.stat_name(&name).await {
            Ok(stat) => stat,
            Err(Errno::NOT_FOUND) => return Ok(()),
            Err(errno) => return Err(failed(Doing::Stat, &name)(errno)),
        };
        let found = Identity::from(stat);
        let is_file = stat.kind == FileKind::Regular;
        let mut is_useless = is_file && swap.is_older(&found);
        if is_file && swap.is_ours(&found) {
            match self.base.disk.rename_to_free(staging, &name, staging, &version.to_string()).await {
                Ok(()) => {
                    self.staging.note_staged(version);
                    return Ok(());
                }
                Err(Errno::EXISTS) => is_useless = true, // a later attempt has begun anew
                Err(errno) => return Err(failed(Doing::Rename, &name)(errno)),
            }
        }
        if is_useless {
            return staging.unlink(&name).await.map_err(failed(Doing::Unlink, &name));
        }
        let whence = self.base.inventory.path_of(version.id);
        if swap.is_older(&found.never_matched()) {
            let why = "the file was damaged or changed, and a repair has replaced it";
            return self.quarantine.set_aside_from(staging, &name, &whence, &found, &why).await;
        }
        self.quarantine.set_aside_from(staging, &name, &whence, &found, &Why::Unknown(found)).await
    }
}
