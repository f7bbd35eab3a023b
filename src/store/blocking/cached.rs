//! Parts of files that a socket can get from the page cache, without a copy (kernel-notes/sendfile.md).

use std::fs::File;
use std::io::{self, Write};
use std::net::TcpStream;
use std::os::unix::fs::FileExt;

use rustix::io::Errno;

use crate::base::limits::SEGMENT_BYTES_DIRECT_MIN;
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
    /// Gives the file back if the page cache lacks some of the range, or if the range is short.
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
    pub fn send(&self, mut socket: &TcpStream, sent: usize) -> io::Result<usize> {
        let mut offset = self.offset + sent as u64;
        let left = self.bytes - sent;
        match rustix::fs::sendfile(socket, &self.file, Some(&mut offset), left) {
            Ok(0) => Err(io::ErrorKind::UnexpectedEof.into()),
            // The file system or a filter refuses the call.
            Err(Errno::INVAL | Errno::NOSYS | Errno::PERM) => {
                let mut copy = vec![0; left];
                self.file.read_exact_at(&mut copy, offset).and_then(|()| socket.write(&copy))
            }
            sent => Ok(sent?),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::net::TcpListener;

    use super::*;

    /// sendfile(2) refuses a socket with O_APPEND.
    #[test]
    fn a_part_is_copied_where_the_call_is_refused_and_a_shorter_file_is_an_error() {
        for flags in [rustix::fs::OFlags::APPEND, rustix::fs::OFlags::empty()] {
            let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
            let socket = TcpStream::connect(listener.local_addr().expect("bound")).expect("it listens");
            rustix::fs::fcntl_setfl(&socket, flags).expect("set");
            let mut file = tempfile::tempfile().expect("made");
            file.write_all(b"0123456789").expect("written");
            let part = CachedPart { file, offset: 2, bytes: 6 };
            let mut received = [0; 5];
            assert_eq!(part.send(&socket, 1).expect("sent"), 5);
            listener.accept().and_then(|(mut other, _)| other.read_exact(&mut received)).expect("received");
            assert_eq!(&received, b"34567");
            part.file.set_len(2).expect("truncated");
            assert_eq!(part.send(&socket, 0).expect_err("no bytes").kind(), io::ErrorKind::UnexpectedEof);
        }
    }
}
