//! Small files that one job creates and writes, without a name where that is safe. See kernel-notes/unnamed-files.md.

use std::ffi::CStr;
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

/// Name that a staged file gets first.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FirstName {
    /// The file is created with a temporary name, and renamed.
    Temporary,
    /// The file is created without a name, and linked.
    Final,
}

impl FirstName {
    /// Returns the choice for a folder, which need not exist yet.
    #[must_use]
    pub fn of(folder: &Path) -> Self {
        if has_durable_links(folder) == Some(true) { Self::Final } else { Self::Temporary }
    }
}

/// Returns whether unnamed files can be linked, and the file system's journal commits name and link count together.
fn has_durable_links(folder: &Path) -> Option<bool> {
    let folder = std::path::absolute(folder).ok()?;
    let folder = File::open(folder.ancestors().find(|above| above.is_dir())?).ok()?;
    let raw = folder.as_raw_fd();
    let is_journaled = match magic(&folder).ok()? {
        EXT4 => has_journal(stat(&sys::facts(raw).ok()?).device)?,
        other => other == XFS,
    };
    // The kernel finds the new name taken only if the process may link by a descriptor.
    Some(is_journaled && sys::link(raw, c"", raw, c".") == Err(Errno::EXISTS))
}

/// Creates a file with this content.
pub(super) fn create(dir: i32, name: Option<&CStr>, mode: u32, content: &[u8]) -> Result<i32, Errno> {
    let (name, flags) = name.map_or((c".", OFlags::TMPFILE), |name| (name, OFlags::CREATE | OFlags::EXCL));
    let opened =
        fs::openat(borrowed(dir), name, flags | OFlags::RDWR | OFlags::CLOEXEC, Mode::from_raw_mode(mode));
    let file = File::from(opened.map_err(errno)?);
    file.write_all_at(content, 0)?;
    Ok(file.into_raw_fd())
}
