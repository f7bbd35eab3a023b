//! Flush of changes that were made through a mapping, so that the next one updates the file's times. See
//! kernel-notes/file-times.md.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;

use super::sys::check;

/// Magic numbers of file systems that keep their content only in memory. RAMFS_MAGIC of linux/magic.h is not in libc.
const IN_MEMORY: [u32; 3] = [0x0102_1994, 0x8584_58f6, 0x9584_58f6];

/// Writes the changed pages of a file to its disk and waits for them. Afterwards the next write through a mapping
/// changes the file's times. Returns false if the file system has no disk: there, such a write may not change the times
/// at all.
///
/// # Errors
/// The disk's error.
pub(crate) fn flush_mappings(file: &File) -> io::Result<bool> {
    let raw = file.as_raw_fd();
    let flags =
        libc::SYNC_FILE_RANGE_WAIT_BEFORE | libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
    // SAFETY: the call takes no pointers. A length of 0 means up to the end.
    check(unsafe { libc::sync_file_range(raw, 0, 0, flags) }).map_err(io::Error::from)?;
    // SAFETY: a statfs consists of integers, for which zeroes are valid.
    let mut facts: libc::statfs = unsafe { std::mem::zeroed() };
    // SAFETY: `facts` is a live statfs.
    check(unsafe { libc::fstatfs(raw, &raw mut facts) }).map_err(io::Error::from)?;
    // The field's type differs from architecture to architecture; the magic numbers have 32 bits.
    Ok(!IN_MEMORY.contains(&(facts.f_type as u32)))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;
    use std::thread::sleep;
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_write_through_a_mapping_changes_the_times_only_after_a_flush() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("mapped");
        std::fs::write(&path, [0; 4096]).expect("written");
        let file = File::options().read(true).write(true).open(&path).expect("it exists");
        if !flush_mappings(&file).expect("flushed") {
            println!("skipped: the file system has no disk");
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
