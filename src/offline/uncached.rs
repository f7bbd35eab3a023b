//! Reads files that are needed once, without displacing other data from the page cache (kernel-notes/direct-io.md).

use std::fs::File;
use std::io::{self, IoSliceMut, Read};

use rustix::io::{Errno, ReadWriteFlags, preadv2};

/// RWF_DONTCACHE (Linux 6.14): pages that a read has to load are dropped after it.
const DONT_CACHE: ReadWriteFlags = ReadWriteFlags::from_bits_retain(0x80);
/// Offset that stands for the file's own position.
const OWN_POSITION: u64 = u64::MAX;

/// File whose reads leave the page cache as it was, where the kernel and the file system can do that.
pub(super) struct Uncached {
    file: File,
    is_refused: bool,
}

impl Uncached {
    pub(super) fn new(file: File) -> Self {
        Self { file, is_refused: false }
    }
}

impl Read for Uncached {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if !self.is_refused {
            match preadv2(&self.file, &mut [IoSliceMut::new(buffer)], OWN_POSITION, DONT_CACHE) {
                Err(Errno::OPNOTSUPP | Errno::INVAL | Errno::NOSYS | Errno::PERM) => self.is_refused = true,
                done => return Ok(done?),
            }
        }
        self.file.read(buffer)
    }
}
