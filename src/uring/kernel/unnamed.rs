//! Files that are written before they have a name (O_TMPFILE). See kernel-notes/unnamed-files.md.

use std::fs::File;
use std::os::fd::{AsRawFd, IntoRawFd};
use std::os::unix::fs::FileExt;
use std::path::Path;

use rustix::fs::{self, Mode, OFlags};

use crate::uring::errno::Errno;

use super::call::{borrowed, errno};
use super::finish::stat;
use super::mapped::{EXT4, XFS, magic};
use super::sync_all::has_journal;
use super::sys;

/// Flushes that make the first name of an unnamed file durable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LinkFlush {
    /// The flush of the folder commits the name and the file's count of links together.
    Folder,
    /// No journal is known to join the two, so the file is flushed again.
    FolderAndFile,
}

impl LinkFlush {
    /// Returns the flushes for a folder, which need not exist yet. Returns `None` where files need a name from the
    /// start.
    #[must_use]
    pub fn of(folder: &Path) -> Option<Self> {
        let folder = std::path::absolute(folder).ok()?;
        let folder = File::open(folder.ancestors().find(|above| above.is_dir())?).ok()?;
        let raw = folder.as_raw_fd();
        // The kernel finds the new name taken only if the process may link by a descriptor.
        if sys::link((raw, c""), (raw, c".")) != Err(Errno::EXISTS) {
            return None;
        }
        match magic(&folder).ok()? {
            EXT4 if !has_journal(stat(&sys::facts(raw).ok()?).device) => Some(Self::FolderAndFile),
            EXT4 | XFS => Some(Self::Folder),
            _ => None,
        }
    }
}

/// Creates an unnamed file with this content. A failed call leaves nothing.
pub(super) fn create(dir: i32, mode: u32, content: &[u8]) -> Result<i32, Errno> {
    let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
    let file = File::from(fs::openat(borrowed(dir), c".", flags, Mode::from_raw_mode(mode)).map_err(errno)?);
    file.write_all_at(content, 0)?;
    Ok(file.into_raw_fd())
}
