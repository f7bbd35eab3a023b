//! Gives staged files their final names. A file that another process has put there is moved to quarantine, never
//! replaced.
//!
//! Another process may create a file between a check of the name and a rename to it. So the kernel is asked for a
//! rename that requires a free name, or for an exchange with the version before (`exchange.rs`). See
//! kernel-notes/fsync-and-rename.md.
//!
//! Some file systems do not support the flags of renameat2(2) that this needs. There a plain rename is used, which
//! replaces a file that was created after the check.

use crate::base::limits::RENAME_ATTEMPTS_MAX;
use crate::store::segment::disk::identity::Identity;
use crate::store::segment::disk::look::absent;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::path::RelativePath;
use crate::store::segment::private_names::{SegmentVersion, SwapName};
use crate::store::segment::quarantine::state::Why;
use crate::uring::{Dir, Errno, FileKind};

use super::state::Lander;

/// Result of one attempt.
pub(super) enum Tried {
    /// The file has its name.
    Named,
    /// The name was taken or freed meanwhile. The next check finds out.
    Again(Errno),
}

/// State of a final name.
enum There {
    /// No file has the name.
    Nothing,
    /// The very file that a record or an intent describes has the name.
    Ours(Identity),
    /// A file that no record and no intent describes has the name.
    Stranger(Identity),
}

impl Lander {
    /// Frees a name as a landing does: an unknown file goes to quarantine, and a folder without files is removed. The
    /// caller syncs the name's folder.
    ///
    /// # Errors
    /// A segment or a folder with files has the name, or a disk operation fails.
    pub async fn free_name(&self, path: &RelativePath) -> Result<(), DiskError> {
        let _name = self.base.directory.lock_name(path.clone()).await;
        let folder = self.base.directory.folder_of(path).await.map_err(failed(Doing::Open, path))?;
        match self.clear_name(&folder, path).await? {
            There::Nothing => Ok(()),
            There::Ours(_) => Err(failed(Doing::Create, path)(Errno::EXISTS)),
            There::Stranger(found) => {
                self.quarantine.set_aside(&folder, path, &found, &Why::Unknown(found)).await
            }
        }
    }

    /// Gives the staged file, `ours`, its final name in `folder`. An unknown file that has the name is moved to
    /// quarantine. The caller holds the name's lock, and keeps the staged file open.
    pub(super) async fn give_name(
        &self,
        version: SegmentVersion,
        ours: &Identity,
        folder: &Dir,
        path: &RelativePath,
    ) -> Result<(), DiskError> {
        let mut is_likely_free = self.base.inventory.table().at_path(path).is_none();
        let mut last = Errno::EXISTS;
        for _ in 0..RENAME_ATTEMPTS_MAX {
            let there = match std::mem::take(&mut is_likely_free) {
                true => There::Nothing,
                false => Box::pin(self.clear_name(folder, path)).await?,
            };
            let tried = match there {
                There::Nothing => self.name_new(version, folder, path).await?,
                There::Ours(older) => {
                    Box::pin(self.name_instead(SwapName::new(version, ours, &older), folder, path)).await?
                }
                There::Stranger(found) => {
                    Box::pin(self.quarantine.set_aside(folder, path, &found, &Why::Unknown(found))).await?;
                    continue;
                }
            };
            match tried {
                Tried::Named => return Ok(()),
                Tried::Again(errno) => last = errno,
            }
        }
        Err(failed(Doing::Rename, path)(last))
    }

    /// Removes a directory without files from a final name, and returns what has the name then. Anything but a regular
    /// file or a directory is a stranger. A directory with files is reported with the kernel's own error for it.
    async fn clear_name(&self, folder: &Dir, path: &RelativePath) -> Result<There, DiskError> {
        let stat = match folder.stat_name(path.name()).await {
            Ok(stat) => stat,
            Err(errno) => return absent::<()>(errno, Doing::Stat, path.as_str()).map(|_| There::Nothing),
        };
        let found = Identity::from(stat);
        match stat.kind {
            FileKind::Directory => {
                self.base.directory.remove_hollow(folder, path).await.map(|()| There::Nothing)
            }
            FileKind::Regular if self.base.inventory.is_known(path, &found) => Ok(There::Ours(found)),
            FileKind::Regular | FileKind::Symlink | FileKind::Other => Ok(There::Stranger(found)),
        }
    }

    async fn name_new(
        &self,
        version: SegmentVersion,
        folder: &Dir,
        path: &RelativePath,
    ) -> Result<Tried, DiskError> {
        let from = version.to_string();
        let named = self.base.disk.rename_to_free(&self.staging.folder, &from, folder, path.name()).await;
        self.note_attempt(version, path, named)
    }

    /// Notes that the staged file has left `staging/` if it has got its final name. Returns the outcome of the attempt.
    pub(super) fn note_attempt(
        &self,
        version: SegmentVersion,
        path: &RelativePath,
        named: Result<(), Errno>,
    ) -> Result<Tried, DiskError> {
        match named {
            Ok(()) => {
                self.staging.forget_staged(&version);
                Ok(Tried::Named)
            }
            Err(errno @ (Errno::EXISTS | Errno::NOT_FOUND)) => Ok(Tried::Again(errno)),
            Err(errno) => Err(failed(Doing::Rename, path)(errno)),
        }
    }
}
