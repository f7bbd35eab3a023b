//! Permissions of the files that a store gives a final name.
//!
//! A node's segments without attributes have mode 0600, and `staging/` has 0700. The destination of a pull is for
//! other users too. There a new file follows the umask, and an update keeps mode, owner and group of the older file.

use crate::ids::SegmentId;
use crate::uring::{Dir, Errno, File, FileKind};

use super::store::{Inner, Store, Want};

impl Store {
    /// Makes new files and folders get their permissions by this file mode creation mask from now on.
    pub async fn follow_umask(&self, umask: u32) {
        // Staged files have their final mode, and somebody may have opened the whole destination with `chmod -R`.
        if let Err(errno) = self.0.folders.staging.set_mode(0o700).await {
            tracing::debug!(%errno, "the file system takes no mode");
        }
        self.0.umask.set(Some(umask));
    }
}

impl Inner {
    /// Returns the mode with which a staging file is created. For most files that is their final one.
    pub(super) fn staged_mode(&self, id: SegmentId) -> u32 {
        let is_new = || !self.occupied.borrow().contains(&id) && self.attributes_of(id).is_none();
        self.umask.get().filter(|_| is_new()).map_or(0o600, |umask| 0o600 | (0o666 & !umask))
    }

    /// Sets the permissions of a staged file that has the mode `staged`, and is about to get a name in `folder`.
    pub(super) async fn set_mode(&self, (file, staged): (&File, u32), folder: &Dir, want: &Want) {
        let Some(umask) = self.umask.get() else { return };
        let (name, is_occupied) = (want.path.name(), self.occupied.borrow().contains(&want.id));
        let older = if is_occupied { folder.stat_name(name).await.ok() } else { None };
        let (mode, owner) = match older {
            Some(older) if older.kind == FileKind::Regular => {
                (older.mode & 0o777, Some((older.owner, older.group)))
            }
            Some(_) | None => (0o666 & !umask, None),
        };
        if (mode, owner) != (staged, None)
            && let Err(errno) = file.set_mode(mode, owner).await
        {
            tracing::debug!(name, %errno, "the file system takes no mode");
        }
    }

    /// Opens a folder of one component, and makes it if it is absent.
    pub(super) async fn make_one(&self, above: &Dir, name: &str) -> Result<Dir, Errno> {
        let Some(umask) = self.umask.get() else { return above.make_dir(name).await };
        match above.open_dir(name).await {
            Err(Errno::NOT_FOUND) => {}
            opened => return opened,
        }
        let made = above.make_dir(name).await?;
        if let Err(errno) = made.set_mode(0o777 & !umask).await {
            tracing::debug!(name, %errno, "the file system takes no mode");
        }
        Ok(made)
    }
}
