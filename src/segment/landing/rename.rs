//! Gives staged files their final names. A file that another process has put there is moved to quarantine, never
//! replaced.
//!
//! Another process may create a file between a check of the name and a rename to it. So the kernel is asked for a
//! rename that requires a free name, or for an exchange with the version before (`exchange.rs`). See
//! kernel-notes/fsync-and-rename.md.
//!
//! Some file systems do not support the flags of renameat2(2) that this needs. There a plain rename is used, which
//! replaces a file that was created after the check.

use crate::limits::RENAME_ATTEMPTS_MAX;
use crate::uring::{Dir, Errno, FileKind};

use crate::segment::disk::identity::Identity;
use crate::segment::disk_error::{DiskError, Doing, failed};
use crate::segment::file::stat::absent;
use crate::segment::path::RelativePath;
use crate::segment::private_names::{SegmentVersion, SwapName};
use crate::segment::quarantine::Why;
use crate::segment::store::{Inner, Store};

/// Result of one attempt.
pub(in crate::segment) enum Tried {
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

impl Store {
    /// Frees a name as a landing does: an unknown file goes to quarantine, and a folder without files is removed. The
    /// caller syncs the name's folder.
    ///
    /// # Errors
    /// A segment or a folder with files has the name, or a disk operation fails.
    pub async fn free_name(&self, path: &RelativePath) -> Result<(), DiskError> {
        let _name = self.0.names.lock(path.clone()).await;
        let folder = self.0.folder_of(path).await.map_err(failed(Doing::Open, path))?;
        match self.0.there(&folder, path).await? {
            There::Nothing => Ok(()),
            There::Ours(_) => Err(failed(Doing::Create, path)(Errno::EXISTS)),
            There::Stranger(found) => self.0.set_aside(&folder, path, &found, &Why::Unknown(found)).await,
        }
    }
}

impl Inner {
    /// Gives the staged file, `ours`, its final name in `folder`. An unknown file that has the name is moved to
    /// quarantine. The caller holds the name's lock, and keeps the staged file open.
    pub(in crate::segment) async fn give_name(
        &self,
        version: SegmentVersion,
        ours: &Identity,
        folder: &Dir,
        path: &RelativePath,
    ) -> Result<(), DiskError> {
        let mut is_likely_free = self.inventory.table().at_path(path).is_none();
        let mut last = Errno::EXISTS;
        for _ in 0..RENAME_ATTEMPTS_MAX {
            let there = match std::mem::take(&mut is_likely_free) {
                true => There::Nothing,
                false => Box::pin(self.there(folder, path)).await?,
            };
            let tried = match there {
                There::Nothing => self.name_new(version, folder, path).await?,
                There::Ours(older) => {
                    Box::pin(self.name_instead(SwapName::new(version, ours, &older), folder, path)).await?
                }
                There::Stranger(found) => {
                    Box::pin(self.set_aside(folder, path, &found, &Why::Unknown(found))).await?;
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

    /// Checks a final name. Anything but a regular file or a directory is a stranger. A directory without files in it
    /// is removed, and one with files is reported with the kernel's own error for it.
    async fn there(&self, folder: &Dir, path: &RelativePath) -> Result<There, DiskError> {
        let stat = match folder.stat_name(path.name()).await {
            Ok(stat) => stat,
            Err(errno) => return absent::<()>(errno, Doing::Stat, path.as_str()).map(|_| There::Nothing),
        };
        let found = Identity::from(stat);
        match stat.kind {
            FileKind::Directory => self.remove_hollow(folder, path).await.map(|()| There::Nothing),
            FileKind::Regular if self.is_known(path, &found) => Ok(There::Ours(found)),
            FileKind::Regular | FileKind::Symlink | FileKind::Other => Ok(There::Stranger(found)),
        }
    }

    /// Returns whether Ringway has put a file under its name. Such a file has a record, or an intent of a landing that
    /// failed later.
    pub(in crate::segment) fn is_known(&self, path: &RelativePath, found: &Identity) -> bool {
        let recorded = self.inventory.table().at_path(path).map(|(record, _)| record.identity);
        recorded == Some(*found) || self.is_landing(path, found)
    }

    /// Returns whether a file has the intent of a landing without a record.
    pub(in crate::segment) fn is_landing(&self, path: &RelativePath, found: &Identity) -> bool {
        self.inventory.table().intents_at(path).iter().any(|intent| intent.identity == *found)
    }

    async fn name_new(
        &self,
        version: SegmentVersion,
        folder: &Dir,
        path: &RelativePath,
    ) -> Result<Tried, DiskError> {
        let from = version.to_string();
        let named = self.rename_to_free(&self.folders.staging, &from, folder, path.name()).await;
        self.tried(version, path, named)
    }

    /// Renames a file to a free name. Returns `EXISTS` if the name is taken.
    pub(in crate::segment) async fn rename_to_free(
        &self,
        from_dir: &Dir,
        from: &str,
        to_dir: &Dir,
        to: &str,
    ) -> Result<(), Errno> {
        if !self.rename_flags_refused.get() {
            match from_dir.rename_new(from, to_dir, to).await {
                Err(Errno::INVALID) => self.note_flags_refused(),
                named => return named,
            }
        }
        match to_dir.stat_name(to).await {
            Ok(_) => Err(Errno::EXISTS),
            Err(Errno::NOT_FOUND) => from_dir.rename(from, to_dir, to).await,
            Err(errno) => Err(errno),
        }
    }

    /// Returns the outcome of an attempt to give the staged file its final name.
    pub(in crate::segment) fn tried(
        &self,
        version: SegmentVersion,
        path: &RelativePath,
        named: Result<(), Errno>,
    ) -> Result<Tried, DiskError> {
        match named {
            Ok(()) => {
                self.staged.borrow_mut().remove(&version);
                Ok(Tried::Named)
            }
            Err(errno @ (Errno::EXISTS | Errno::NOT_FOUND)) => Ok(Tried::Again(errno)),
            Err(errno) => Err(failed(Doing::Rename, path)(errno)),
        }
    }

    /// Notes that the file system does not support the flags of renameat2(2).
    pub(in crate::segment) fn note_flags_refused(&self) {
        if !self.rename_flags_refused.replace(true) {
            tracing::warn!(
                "this file system renames without flags: what comes under a name meanwhile is replaced"
            );
        }
    }
}
