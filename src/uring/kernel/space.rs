//! Free space of a file system. See kernel-notes/free-space.md.

use rustix::fs::syncfs;

use super::blocking::Reply;
use super::call::borrowed;
use super::mapped::{BTRFS, magic};
use super::sys;
use crate::uring::errno::Errno;

/// Returns the space of a folder's file system. btrfs shows writes and removals only after a commit.
pub(super) fn space(dir: i32, commits: bool) -> Result<Reply, Errno> {
    let space = sys::space(dir)?;
    if !matches!(magic(borrowed(dir)), Ok(BTRFS)) {
        return Ok(Reply::Space(space));
    }
    if !commits {
        return Ok(Reply::LateSpace(space));
    }
    // The call also reports the failed writes of other programs, and has committed all the same.
    let _each_file_reports_its_own = syncfs(borrowed(dir));
    sys::space(dir).map(Reply::Space)
}
