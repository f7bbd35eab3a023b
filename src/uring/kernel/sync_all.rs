//! One flush of a file system for many of its files. See kernel-notes/syncfs.md.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::sync::LazyLock;

use rustix::fs;

use crate::uring::errno::Errno;
use crate::uring::flushes::{FILE_WORTH_BYTES, UNWRITTEN_BYTES_MAX};
use crate::uring::op::Synced;

use super::call::{borrowed, errno};
use super::finish::stat;
use super::mapped::{EXT4, XFS};
use super::setup::release_of_kernel;
use super::{page_cache, sys};

/// Fewest files for which a shared flush is cheaper than their own ones.
pub(super) const FILES_MIN: usize = 8;

/// Multiple of a group's own bytes that its flush may write. Some other threads are writing their groups too.
const WRITERS: u64 = 8;

/// FS_IOC_FSGETXATTR, FS_XFLAG_REALTIME and FS_XFLAG_PROJINHERIT of linux/fs.h, which are not in libc.
const GET_ATTRIBUTES: u32 = 0x801c_581f;
const REALTIME: u32 = 1;
const PASSES_PROJECT: u32 = 0x200;

/// Whether syncfs(2) reports the errors of metadata, as it does from Linux 5.17 on.
static REPORTS_ERRORS: LazyLock<bool> = LazyLock::new(|| {
    let release = release_of_kernel();
    release.split(['.', '-']).map_while(|number| number.parse::<u32>().ok()).ge([5, 17])
});

/// Returns whether syncfs(2) reports every failed write on this kernel.
#[cfg(feature = "backup")]
pub(crate) fn syncfs_reports_errors() -> bool {
    *REPORTS_ERRORS
}

/// Makes files or directories durable, with one flush for all where that is cheaper. For threads without a core.
///
/// # Errors
/// The first error of a file.
pub fn sync_together(files: &[File]) -> io::Result<()> {
    sync_each(&Vec::from_iter(files)).into_iter().collect()
}

/// Makes files durable as `sync_together` does, and returns the result of each.
pub(crate) fn sync_each(files: &[&File]) -> Vec<io::Result<()>> {
    let stats =
        Vec::from_iter(files.iter().map(|file| sys::facts(file.as_raw_fd()).ok().map(|one| stat(&one))));
    let bytes = stats.iter().map(|stat| stat.map_or(0, |stat| stat.bytes));
    let worth = bytes.map(|bytes| FILE_WORTH_BYTES.saturating_add(bytes.saturating_mul(WRITERS)));
    let devices = stats.iter().map(|stat| stat.map(|stat| stat.device));
    let raw = Vec::from_iter(files.iter().map(|file| file.as_raw_fd()).zip(devices));
    let results = match files.len() < FILES_MIN {
        true => vec![None; files.len()],
        false => sync_all(&raw, worth.fold(0, u64::saturating_add).min(UNWRITTEN_BYTES_MAX)),
    };
    let each = files.iter().zip(results);
    each.map(|(file, result)| result.map_or_else(|| file.sync_all(), |result| Ok(result?))).collect()
}

/// Makes open files and directories durable, unless the host has more than `unwritten_max` bytes to write.
/// Each comes with its device, if that is known.
pub(super) fn sync_all(files: &[(i32, Option<u64>)], unwritten_max: u64) -> Vec<Synced> {
    let mut results = vec![None; files.len()];
    if !*REPORTS_ERRORS || unwritten_bytes().is_none_or(|bytes| bytes > unwritten_max) {
        return results;
    }
    let mut by_device = BTreeMap::<u64, Vec<(i32, &mut Synced)>>::new();
    for ((file, device), result) in files.iter().zip(&mut results) {
        if let Some(device) = device.or_else(|| Some(stat(&sys::facts(*file).ok()?).device)) {
            by_device.entry(device).or_default().push((*file, result));
        }
    }
    by_device.into_iter().for_each(|(device, files)| sync_file_system(device, files));
    results
}

fn sync_file_system(device: u64, mut files: Vec<(i32, &mut Synced)>) {
    let Ok(kind @ (EXT4 | XFS)) = fs::fstatfs(borrowed(files[0].0)).map(|facts| facts.f_type as u32) else {
        return;
    };
    files.retain(|(file, _)| kind == EXT4 || is_on_main_device(*file));
    if files.len() < FILES_MIN {
        return;
    }
    if let Err(errno) = fs::syncfs(borrowed(files[0].0)).map_err(errno) {
        // An error of content stays with its file, and one of metadata stops the file system's journal. So each file's
        // own flush tells. Without that journal, this was the only report of a lost inode.
        if kind == EXT4 && !is_filtered(errno) && has_journal(device) != Some(true) {
            files.into_iter().for_each(|(_, result)| *result = Some(Err(errno)));
        }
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
        *result = Some(waited.map(drop)).filter(|waited| !waited.is_err_and(is_filtered));
    }
}

/// Returns whether a filter of system calls has refused a call.
fn is_filtered(errno: Errno) -> bool {
    matches!(errno.0, libc::ENOSYS | libc::EPERM)
}

/// Returns whether the ext4 on a device has a journal. Returns `None` for other file systems, and without sysfs.
pub(crate) fn has_journal(device: u64) -> Option<bool> {
    let link = std::fs::read_link(format!("/sys/dev/block/{}:{}", device >> 32, device as u32)).ok()?;
    let task = std::fs::read_to_string(format!("/sys/fs/ext4/{}/journal_task", link.file_name()?.display()));
    Some(task.ok()?.trim().parse::<u32>().is_ok())
}

/// Returns false for a file on the realtime device of XFS, which has a cache of its own.
fn is_on_main_device(file: i32) -> bool {
    attributes(file).is_some_and(|attributes| attributes[0] & REALTIME == 0)
}

/// Returns the project quota that a folder passes on. No file can be linked or renamed into it from another project.
#[must_use]
pub fn project_of(folder: &File) -> Option<u32> {
    attributes(folder.as_raw_fd())
        .filter(|attributes| attributes[0] & PASSES_PROJECT != 0)
        .map(|attributes| attributes[3])
}

/// Returns the fsxattr of a file. It begins with the flags, and its fourth field is the project.
fn attributes(file: i32) -> Option<[u32; 7]> {
    let mut attributes = [0_u32; 7];
    // SAFETY: `attributes` has the size and the alignment of an fsxattr.
    let result = unsafe { libc::ioctl(file, GET_ATTRIBUTES as libc::Ioctl, attributes.as_mut_ptr()) };
    (result == 0).then_some(attributes)
}

/// Returns the bytes that the page cache has yet to write, to all disks.
fn unwritten_bytes() -> Option<u64> {
    let text = std::fs::read_to_string("/proc/meminfo").ok()?;
    let kib = |name: &str| -> Option<u64> {
        text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()
    };
    Some((kib("Dirty:")? + kib("Writeback:")?) << 10)
}
