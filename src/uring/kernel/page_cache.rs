//! State of a file in the page cache, by cachestat(2), and the ways past the cache. See kernel-notes/mappings.md and
//! kernel-notes/direct-io.md.

use std::num::NonZeroU64;
use std::os::fd::AsFd;

use rustix::fs::{Advice, AtFlags, Statx, StatxFlags, fadvise, statx};

use super::mapped::is_on_ext4_or_xfs;
use crate::uring::errno::Errno;

/// Number of cachestat(2) (Linux 6.5), the same on all architectures.
const CACHESTAT: libc::c_long = 451;

#[repr(C)]
struct CacheRange {
    offset: u64,
    bytes: u64,
}

#[repr(C)]
#[derive(Default)]
struct CacheFacts {
    cached: u64,
    dirty: u64,
    writeback: u64,
    evicted: u64,
    recently_evicted: u64,
}

/// Returns the number of bytes of a range that are in the page cache, in whole pages. Fails with `NOT_SUPPORTED` where
/// the kernel does not report it.
pub(super) fn resident(raw: i32, offset: u64, bytes: u64) -> Result<usize, Errno> {
    let cached = facts(raw, offset, bytes)?.cached.saturating_mul(page_bytes());
    usize::try_from(cached.min(bytes)).map_err(|_| Errno::INVALID)
}

/// Returns the number of pages of a file that are dirty or being written. Fails as `resident` does.
pub(super) fn unwritten(raw: i32) -> Result<usize, Errno> {
    // A length of 0 means the whole file.
    let facts = facts(raw, 0, 0)?;
    // Stacked file systems keep their pages with another inode, and report none. So no page at all proves nothing.
    if facts.cached == 0 {
        return Err(Errno::NOT_SUPPORTED);
    }
    usize::try_from(facts.dirty + facts.writeback).map_err(|_| Errno::INVALID)
}

/// Returns whether every direct read of a file is known to reach the disk. Some file systems accept O_DIRECT and use
/// the page cache: btrfs for compressed files, and ext4 with `data=journal`.
pub(crate) fn has_true_direct_io(file: impl AsFd) -> bool {
    let denies =
        |facts: Statx| facts.stx_mask & StatxFlags::DIOALIGN.bits() != 0 && facts.stx_dio_offset_align == 0;
    is_on_ext4_or_xfs(&file)
        && !statx(&file, c"", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN).is_ok_and(denies)
}

/// Drops the clean pages of a range that no process has mapped. A length of 0 reaches to the end of the file.
pub(crate) fn drop_cached(file: impl AsFd, offset: u64, bytes: u64) {
    let _fails_only_for_a_pipe = fadvise(file, offset, NonZeroU64::new(bytes), Advice::DontNeed);
}

fn facts(raw: i32, offset: u64, bytes: u64) -> Result<CacheFacts, Errno> {
    let range = CacheRange { offset, bytes };
    let mut facts = CacheFacts::default();
    // SAFETY: both structures are live and laid out as cachestat(2) says.
    let result = unsafe { libc::syscall(CACHESTAT, raw, &raw const range, &raw mut facts, 0_u32) };
    if result == 0 {
        return Ok(facts);
    }
    match Errno::from(std::io::Error::last_os_error()) {
        // Since CVE-2025-21691, the kernel answers only those that may write the file.
        Errno(libc::ENOSYS | libc::EPERM) => Err(Errno::NOT_SUPPORTED),
        errno => Err(errno),
    }
}

fn page_bytes() -> u64 {
    // SAFETY: the call takes no pointers.
    let bytes = unsafe { libc::sysconf(libc::_SC_PAGESIZE) };
    u64::try_from(bytes).expect("a page has a size")
}
