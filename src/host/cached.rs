//! Parts of files that a socket can get from the page cache, without a copy (kernel-notes/sendfile.md).

use std::fs::File;
use std::io;
use std::net::TcpStream;
use std::os::unix::fs::FileExt;

use crate::limits::SEGMENT_BYTES_DIRECT_MIN;
use crate::uring::is_cached;

/// Range of a file that was in the page cache, so that no error of the disk is expected while it is sent.
#[derive(Debug)]
pub struct CachedPart {
    file: File,
    offset: u64,
    bytes: usize,
}

impl CachedPart {
    /// Returns the part.
    ///
    /// # Errors
    /// Gives the file back if the page cache lacks some of the range, or if the range is too short for a call of its own.
    pub fn new(file: File, offset: u64, bytes: usize) -> Result<Self, File> {
        match bytes as u64 >= SEGMENT_BYTES_DIRECT_MIN && is_cached(&file, offset, bytes) {
            true => Ok(Self { file, offset, bytes }),
            false => Err(file),
        }
    }

    /// Returns the size of the range.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Appends the range to a buffer.
    ///
    /// # Errors
    /// The file cannot be read, or has become shorter.
    pub fn append_to(&self, buffer: &mut Vec<u8>) -> io::Result<()> {
        let before = buffer.len();
        buffer.resize(before + self.bytes, 0);
        self.file.read_exact_at(&mut buffer[before..], self.offset)
    }

    /// Sends some of the bytes after the first `sent` ones, and returns their number.
    ///
    /// # Errors
    /// The errors of `append_to`, and those of the socket.
    pub fn send(&self, socket: &TcpStream, sent: usize) -> io::Result<usize> {
        match rustix::fs::sendfile(
            socket,
            &self.file,
            Some(&mut (self.offset + sent as u64)),
            self.bytes - sent,
        )? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            count => Ok(count),
        }
    }
}
