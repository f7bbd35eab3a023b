//! One flush of a file system for many of its files. See kernel-notes/syncfs.md.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;

use rustix::fs;

use crate::uring::flushes::FILE_WORTH_BYTES;
use crate::uring::op::Synced;

use super::call::{borrowed, errno};
use super::finish::stat;
use super::mapped::{EXT4, XFS};
use super::{page_cache, sys};

/// Fewest files for which a shared flush is cheaper than their own ones.
pub(super) const FILES_MIN: usize = 8;

/// FS_IOC_FSGETXATTR and FS_XFLAG_REALTIME of linux/fs.h, which are not in libc.
const GET_ATTRIBUTES: u32 = 0x801c_581f;
const REALTIME: u32 = 1;

/// Makes files or directories durable, with one flush for all where that is cheaper. For threads without a core.
///
/// # Errors
/// The first error of a file.
pub fn sync_together(files: &[File]) -> io::Result<()> {
    let raw = Vec::from_iter(files.iter().map(File::as_raw_fd));
    let results = sync_all(&raw, files.len() as u64 * FILE_WORTH_BYTES);
    files
        .iter()
        .zip(results)
        .try_for_each(|(file, result)| result.map_or_else(|| file.sync_all(), |result| Ok(result?)))
}

/// Makes open files and directories durable, unless the host has more than `unwritten_max` bytes to write.
pub(super) fn sync_all(files: &[i32], unwritten_max: u64) -> Vec<Synced> {
    let mut results = vec![None; files.len()];
    if unwritten_bytes().is_none_or(|bytes| bytes > unwritten_max) {
        return results;
    }
    let mut by_device = BTreeMap::<u64, Vec<(i32, &mut Synced)>>::new();
    for (file, result) in files.iter().zip(&mut results) {
        if let Ok(facts) = sys::facts(*file) {
            by_device.entry(stat(&facts).device).or_default().push((*file, result));
        }
    }
    by_device.into_values().for_each(sync_file_system);
    results
}

fn sync_file_system(mut files: Vec<(i32, &mut Synced)>) {
    match fs::fstatfs(borrowed(files[0].0)).map(|facts| facts.f_type as u32) {
        Ok(EXT4) => {}
        Ok(XFS) => files.retain(|(file, _)| is_on_main_device(*file)),
        Ok(_) | Err(_) => return,
    }
    // An error may be that of any file. It stays with that file until its own flush reports it.
    if files.len() < FILES_MIN || fs::syncfs(borrowed(files[0].0)).is_err() {
        return;
    }
    files.retain(|(file, _)| !page_cache::unwritten(*file).is_ok_and(|pages| pages > 0));
    let Some((last, result)) = files.pop() else { return };
    // syncfs(2) may write metadata after it has flushed the disk's cache.
    if result.insert(fs::fsync(borrowed(last)).map_err(errno)).is_err() {
        return;
    }
    for (file, result) in files {
        // SAFETY: the call takes no pointers. It reports the file's own failed writes, as fsync(2) does.
        let waited =
            sys::check(unsafe { libc::sync_file_range(file, 0, 0, libc::SYNC_FILE_RANGE_WAIT_BEFORE) });
        // A filter of system calls may refuse it.
        *result = Some(waited.map(drop))
            .filter(|waited| !waited.is_err_and(|errno| matches!(errno.0, libc::ENOSYS | libc::EPERM)));
    }
}

/// Returns false for a file on the realtime device of XFS, which has a cache of its own.
fn is_on_main_device(file: i32) -> bool {
    let mut attributes = [0_u32; 7];
    // SAFETY: `attributes` has the size and the alignment of an fsxattr, whose first field has the flags.
    let result = unsafe { libc::ioctl(file, GET_ATTRIBUTES as libc::Ioctl, attributes.as_mut_ptr()) };
    result == 0 && attributes[0] & REALTIME == 0
}

/// Returns the bytes that the page cache has yet to write, to all disks.
fn unwritten_bytes() -> Option<u64> {
    let text = std::fs::read_to_string("/proc/meminfo").ok()?;
    let kib = |name: &str| -> Option<u64> {
        text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()
    };
    Some((kib("Dirty:")? + kib("Writeback:")?) << 10)
}
