//! Permissions of the files that a store gives a final name.
//!
//! Staging files have mode 0600, and so have a node's segments without attributes. The destination of a pull is for
//! other users too. There a new file follows the umask, and an update keeps mode, owner and group of the older file.

use crate::uring::{Dir, Errno, File, FileKind, Stat};

use super::store::{Inner, Store};

impl Store {
    /// Makes new files and folders get their permissions by this file mode creation mask from now on.
    pub fn follow_umask(&self, umask: u32) {
        self.0.umask.set(Some(umask));
    }
}

impl Inner {
    /// Sets the permissions of a staged file that is about to get a name, which `older` has.
    pub(super) async fn set_mode(&self, file: &File, older: Option<Stat>, name: &str) {
        let Some(umask) = self.umask.get() else { return };
        let (mode, owner) = match older {
            Some(older) if older.kind == FileKind::Regular => {
                (older.mode & 0o777, Some((older.owner, older.group)))
            }
            Some(_) | None => (0o666 & !umask, None),
        };
        if let Err(errno) = file.set_mode(mode, owner).await {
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
