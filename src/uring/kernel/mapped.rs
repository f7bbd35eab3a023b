//! Flush of changes that were made through a mapping, so that the next one updates the file's times, and the question
//! whether a file has writers. See kernel-notes/file-times.md.

use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::os::fd::AsRawFd;

use super::sys::check;

/// Magic numbers of file systems whose pages belong to the file's own inode, and are protected when they are written:
/// ext2 to ext4, XFS, btrfs and F2FS (linux/magic.h).
const ON_DISK: [u32; 4] = [EXT4, XFS, BTRFS, 0xf2f5_2010];
pub(super) const EXT4: u32 = 0xef53;
pub(super) const XFS: u32 = 0x5846_5342;
pub(super) const BTRFS: u32 = 0x9123_683e;
const OVERLAY: u32 = 0x794c_7630;

/// FS_IOC_FIEMAP and FIEMAP_FLAG_SYNC of linux/fs.h and linux/fiemap.h, which are not in libc.
const FIEMAP: u32 = 0xc020_660b;
const FIEMAP_FLAG_SYNC: u32 = 1;

/// F_SETSIG of fcntl(2), which is not in libc.
const SET_SIGNAL: libc::c_int = 10;

/// Argument of FS_IOC_FIEMAP, without room for extents.
#[repr(C)]
#[derive(Default)]
struct ExtentMap {
    start: u64,
    bytes: u64,
    flags: u32,
    mapped_extents: u32,
    extent_count: u32,
    reserved: u32,
}

/// Writes the changed pages of a file to its disk and waits for them. Afterwards the next write through a mapping
/// changes the file's times. Returns false on a file system of which that is not known: there, such a write may not
/// change the times at all.
///
/// # Errors
/// The disk's error.
pub(crate) fn flush_mappings(file: &File) -> io::Result<bool> {
    let raw = file.as_raw_fd();
    match magic(file)? {
        OVERLAY => {
            // Only this call reaches the pages of the inode below on every kind of mount. It fails above a tmpfs.
            let mut map = ExtentMap { bytes: 1, flags: FIEMAP_FLAG_SYNC, ..ExtentMap::default() };
            // SAFETY: `map` is a live fiemap. With a count of 0, the kernel writes no extent after it.
            Ok(unsafe { libc::ioctl(raw, FIEMAP as libc::Ioctl, &raw mut map) } == 0)
        }
        magic if ON_DISK.contains(&magic) => {
            let flags = libc::SYNC_FILE_RANGE_WAIT_BEFORE
                | libc::SYNC_FILE_RANGE_WRITE
                | libc::SYNC_FILE_RANGE_WAIT_AFTER;
            // SAFETY: the call takes no pointers. A length of 0 means up to the end.
            check(unsafe { libc::sync_file_range(raw, 0, 0, flags) }).map_err(io::Error::from)?;
            Ok(true)
        }
        _ => Ok(false),
    }
}

/// Returns whether any process has a file open or mapped for writing, under any name. `file` is open for reading only.
/// Returns `None` if the kernel does not tell, as for a file of another user without CAP_LEASE.
pub(crate) fn has_writers(file: &File) -> Option<bool> {
    let control = |command: libc::c_int, value: libc::c_int| {
        // SAFETY: these commands take no pointers.
        check(unsafe { libc::fcntl(file.as_raw_fd(), command, value) }).map_err(io::Error::from)
    };
    // A writer that comes during the lease raises a signal. SIGIO would end the process, and SIGURG does nothing.
    control(SET_SIGNAL, libc::SIGURG).ok()?;
    match control(libc::F_SETLEASE, libc::F_RDLCK) {
        Ok(_) => control(libc::F_SETLEASE, libc::F_UNLCK).ok().map(|_| false),
        Err(error) => (error.kind() == io::ErrorKind::WouldBlock).then_some(true),
    }
}

/// Returns whether a file or directory is on a file system whose mappings sync_file_range(2) is known to flush.
pub(crate) fn is_on_plain_disk(file: &File) -> bool {
    magic(file).is_ok_and(|magic| ON_DISK.contains(&magic))
}

/// Returns whether a file is on ext4 or XFS.
pub(crate) fn is_on_ext4_or_xfs(file: impl AsFd) -> bool {
    matches!(magic(file), Ok(EXT4 | XFS))
}

pub(super) fn magic(file: impl AsFd) -> io::Result<u32> {
    // The field's type differs from architecture to architecture; the magic numbers have 32 bits.
    Ok(rustix::fs::fstatfs(file)?.f_type as u32)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;
    use std::thread::sleep;
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_mapping_is_a_writer_after_its_descriptor_and_its_name_have_gone() {
        let dir = tempfile::tempdir().expect("a directory");
        let [path, other] = ["file", "other"].map(|name| dir.path().join(name));
        std::fs::write(&other, [0; 4096]).and_then(|()| std::fs::hard_link(&other, &path)).expect("written");
        let writer = File::options().read(true).write(true).open(&other).expect("it exists");
        // SAFETY: nothing else writes to the file.
        let mapping = unsafe { memmap2::MmapMut::map_mut(&writer) }.expect("mapped");
        drop(writer);
        std::fs::remove_file(other).expect("removed");
        let file = File::open(path).expect("it exists");
        assert_eq!(has_writers(&file), Some(true));
        drop(mapping);
        // The child of another test may have the mapping for a moment.
        support::wait::until("the file has no writer", || has_writers(&file) == Some(false));
    }

    #[test]
    fn a_write_through_a_mapping_changes_the_times_only_after_a_flush() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("mapped");
        std::fs::write(&path, [0; 4096]).expect("written");
        let file = File::options().read(true).write(true).open(&path).expect("it exists");
        if !flush_mappings(&file).expect("flushed") {
            support::skip("a file system whose mappings can be flushed");
            return;
        }
        let changed = || {
            let facts = file.metadata().expect("it is open");
            (facts.mtime(), facts.mtime_nsec(), facts.ctime(), facts.ctime_nsec())
        };
        let pause = || sleep(Duration::from_millis(30));
        // SAFETY: nothing else uses the file.
        let mut mapping = unsafe { memmap2::MmapMut::map_mut(&file) }.expect("mapped");
        // The kernel's own writeback may flush the page during a pause, if other programs write much.
        let unchanged = (0..100).find_map(|_| {
            mapping[0] = 1;
            let first = changed();
            pause();
            mapping[0] = 2;
            (changed() == first).then_some(first)
        });
        let first = unchanged.expect("the page was writable already");
        assert!(flush_mappings(&file).expect("flushed"));
        pause();
        mapping[0] = 3;
        assert_ne!(changed(), first, "the page has to fault again");
    }
}
