//! Reads and writes bulk data past the page cache, as a pull does, but by blocking calls (kernel-notes/direct-io.md).

use std::borrow::Borrow;
use std::fs::File;
use std::io::{self, Read, Write};

use rustix::fs::{FallocateFlags, OFlags, fallocate, fcntl_setfl};

use crate::base::limits::{CHUNK_BYTES, IO_ALIGNMENT, SEGMENT_BYTES_DIRECT_MIN};
use crate::uring::{Buffer, is_on_ext4_or_xfs};

/// Bytes that are allocated ahead of the writes. An expected size may be wrong, and must not take the whole disk.
const ALLOCATION_BYTES: u64 = 32 << 20;

/// File that is read or written in order. From the first call that direct I/O cannot serve, it uses the page cache.
pub(crate) struct DirectFile<F> {
    file: F,
    is_direct: bool,
    /// Bytes that were read or written.
    position: u64,
    expected_bytes: u64,
    /// Size that the file may have got before its content.
    allocated: u64,
}

impl<F: Borrow<File>> DirectFile<F> {
    /// Takes a file to read, or an empty one to write. A wrong number of expected bytes only costs time.
    pub(crate) fn new(file: F, expected_bytes: u64) -> Self {
        // Other file systems would wait for a server, or stop compressing.
        let is_direct = expected_bytes >= SEGMENT_BYTES_DIRECT_MIN
            && is_on_ext4_or_xfs(file.borrow())
            && fcntl_setfl(file.borrow(), OFlags::DIRECT).is_ok();
        Self { file, is_direct, position: 0, expected_bytes, allocated: 0 }
    }

    /// Allocates the next blocks of a file of several chunks, so that those of other files lie elsewhere.
    fn allocate(&mut self) {
        let from = self.position;
        let end = self.position.saturating_add(ALLOCATION_BYTES).min(self.expected_bytes);
        if self.is_direct && self.expected_bytes > CHUNK_BYTES as u64 && (self.allocated..end).contains(&from)
        {
            self.allocated = end;
            let _the_writes_meet_it_again =
                fallocate(self.file.borrow(), FallocateFlags::empty(), from, end - from);
        }
    }

    /// Writes the next bytes. Memory that is not aligned is copied first.
    pub(crate) fn append(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        self.allocate();
        self.position += bytes.len() as u64;
        while self.is_direct && bytes.len() >= IO_ALIGNMENT {
            let pages = &bytes[..(bytes.len() - bytes.len() % IO_ALIGNMENT).min(CHUNK_BYTES)];
            let written = if pages.as_ptr().addr().is_multiple_of(IO_ALIGNMENT) {
                self.file.borrow().write(pages)
            } else {
                let mut aligned = Buffer::scratch(pages.len());
                aligned.append(pages);
                self.file.borrow().write(aligned.filled())
            };
            match written {
                Ok(count @ 1..) => bytes = &bytes[count..],
                Err(error) if !is_cured_by_the_cache(&error) => return Err(error),
                Ok(0) | Err(_) => break,
            }
        }
        if !bytes.is_empty() {
            self.use_page_cache()?;
        }
        self.file.borrow().write_all(bytes)
    }

    /// Returns the file, with just the bytes that were appended. It is not flushed.
    pub(crate) fn finish(self) -> io::Result<F> {
        if self.allocated > self.position {
            self.file.borrow().set_len(self.position)?;
        }
        Ok(self.file)
    }

    fn use_page_cache(&mut self) -> io::Result<()> {
        if std::mem::take(&mut self.is_direct) {
            fcntl_setfl(self.file.borrow(), OFlags::empty())?;
        }
        Ok(())
    }
}

impl<F: Borrow<File>> Read for DirectFile<F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        // The kernel fills the memory after a file's end with zeros, so a direct read asks only for the rest.
        let left = usize::try_from(self.expected_bytes.saturating_sub(self.position)).unwrap_or(usize::MAX);
        let most =
            if self.is_direct && left > 0 { left.saturating_add(IO_ALIGNMENT - 1) } else { usize::MAX };
        let asked = buffer.len().min(most - most % IO_ALIGNMENT);
        let count = match self.file.borrow().read(&mut buffer[..asked]) {
            Err(error) if self.is_direct && is_cured_by_the_cache(&error) => {
                self.use_page_cache().and_then(|()| self.file.borrow().read(buffer))
            }
            read => read,
        }?;
        self.position += count as u64;
        Ok(count)
    }
}

/// Returns whether a direct call has changed nothing, and may work as a plain one. EINVAL refuses an alignment.
fn is_cured_by_the_cache(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::Interrupted)
}

/// Returns the part of some memory that begins at an aligned address. It lacks less than `IO_ALIGNMENT` bytes.
pub(crate) fn aligned(memory: &mut [u8]) -> &mut [u8] {
    let skipped = memory.as_ptr().addr().wrapping_neg() % IO_ALIGNMENT;
    &mut memory[skipped..]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The temporary directory may be a tmpfs, and the build's directory rarely is.
    #[test]
    fn any_pieces_and_any_expected_size_give_the_same_content() {
        let program = std::env::current_exe().expect("this test");
        let dir = tempfile::tempdir_in(program.parent().expect("it has a folder")).expect("made");
        let path = dir.path().join("file");
        let mut state = 1_u64;
        let mut below = |bound: usize| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) as usize % bound
        };
        let mut memory = Vec::from_iter((0..3 * CHUNK_BYTES).map(|at| (at % 251) as u8));
        let memory = aligned(&mut memory);
        let mut into = vec![0; 2 * CHUNK_BYTES];
        for round in 0..60 {
            let mut size =
                |most: usize| below(most / IO_ALIGNMENT) * IO_ALIGNMENT + below(3) / 2 * below(5000);
            let content = &memory[size(2 * IO_ALIGNMENT)..][..size(2 * CHUNK_BYTES)];
            let written = size(2 * CHUNK_BYTES).max(512);
            let read = size(CHUNK_BYTES).max(512);
            let expected = [content.len(), 0, CHUNK_BYTES + 1, usize::MAX][round % 4] as u64;
            let mut file = DirectFile::new(File::create(&path).expect("made"), expected);
            assert_eq!(file.is_direct, expected >= SEGMENT_BYTES_DIRECT_MIN && is_on_ext4_or_xfs(&file.file));
            content.chunks(written).for_each(|piece| file.append(piece).expect("written"));
            assert!(file.file.metadata().expect("there").len() <= ALLOCATION_BYTES, "round {round}");
            file.finish().expect("sized");
            let mut file = DirectFile::new(File::open(&path).expect("there"), expected);
            let mut found = Vec::new();
            let into = &mut aligned(&mut into)[size(2 * IO_ALIGNMENT)..][..read];
            while let count @ 1.. = file.read(into).expect("read") {
                found.extend_from_slice(&into[..count]);
            }
            assert!(found == content && std::fs::read(&path).expect("read") == content, "round {round}");
        }
    }
}
