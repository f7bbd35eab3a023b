//! Digests of files, read by ordinary system calls. The command line uses them, and engines that need a digest before
//! they register a file.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Seek};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::OnceLock;
use std::time::Instant;

use rustix::fs::{OFlags, fcntl_setfl};

use crate::base::digest::{FlatHasher, Kernel, TreeHasher};
use crate::base::ids::{Digest, Nanos};
use crate::base::limits::{CHUNK_BYTES, IO_ALIGNMENT};
use crate::uring::{Buffer, drop_cached, has_true_direct_io};

/// Smallest buffer of a read, because a file may be longer than it was expected to be.
const BUFFER_BYTES_MIN: usize = 4096;

/// Hasher of a content that arrives in pieces.
pub struct RootHasher(TreeHasher);

impl Default for RootHasher {
    fn default() -> Self {
        Self(TreeHasher::new(kernel()))
    }
}

impl RootHasher {
    /// Adds the next bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// Returns the root of the content's digest tree.
    #[must_use]
    pub fn finish(self) -> Digest {
        self.0.finish().root
    }
}

/// Returns the fastest digest kernel on this machine. The first call of a process measures all of them, in about 2 ms.
pub(crate) fn kernel() -> Kernel {
    static FASTEST: OnceLock<Kernel> = OnceLock::new();
    *FASTEST.get_or_init(|| {
        let begun = Instant::now();
        Kernel::fastest(|| Nanos(u64::try_from(begun.elapsed().as_nanos()).unwrap_or(u64::MAX)))
    })
}

/// Returns the root of a file's digest tree and the file's size in bytes, as a manifest has them for a segment.
///
/// # Errors
/// The file cannot be read.
pub fn tree_digest(path: &Path) -> io::Result<(Digest, u64)> {
    tree_digest_of(open_regular(path)?)
}

pub(crate) fn tree_digest_of(mut content: impl Read) -> io::Result<(Digest, u64)> {
    let mut hasher = TreeHasher::new(kernel());
    each_chunk_of(&mut content, u64::MAX, |bytes| hasher.update(bytes))?;
    let tree = hasher.finish();
    Ok((tree.root, tree.len))
}

/// Returns the SHA-256 of a file, as `sha256sum` prints it, and the file's size in bytes.
///
/// # Errors
/// The file cannot be read.
pub fn flat_digest(path: &Path) -> io::Result<(Digest, u64)> {
    let mut hasher = FlatHasher::new();
    let mut count = 0;
    let file = open_regular(path)?;
    each_chunk_of(&mut &file, file.metadata()?.len(), |bytes| {
        count += bytes.len() as u64;
        hasher.update(bytes);
    })?;
    Ok((hasher.finish(), count))
}

pub(crate) fn open_regular(path: &Path) -> io::Result<File> {
    // Without `O_NONBLOCK`, opening a FIFO would wait for its other end. A device has no end.
    let file = OpenOptions::new().read(true).custom_flags(libc::O_NONBLOCK).open(path)?;
    if !file.metadata()?.is_file() {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "not a regular file"));
    }
    Ok(file)
}

/// Reads what the disk has of a file. The page cache may have content that the disk has lost.
pub(crate) fn each_chunk_on_disk(path: &Path, mut take: impl FnMut(&[u8])) -> io::Result<()> {
    let mut file = open_regular(path)?;
    let expected = file.metadata()?.len();
    if has_true_direct_io(&file) && fcntl_setfl(&file, OFlags::DIRECT).is_ok() {
        let span = (expected.clamp(1, CHUNK_BYTES as u64) as usize).next_multiple_of(IO_ALIGNMENT);
        let mut buffer = Buffer::scratch(span);
        loop {
            match file.read(&mut buffer.memory_mut()[..span]) {
                Ok(0) => return Ok(()),
                Ok(count) => take(&buffer.memory()[..count]),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                // The disk refuses the alignment, as XFS may after the last bytes of a file.
                Err(error) if error.kind() == io::ErrorKind::InvalidInput => break,
                Err(error) => return Err(error),
            }
        }
        if file.stream_position()? >= expected {
            return Ok(());
        }
        fcntl_setfl(&file, OFlags::empty())?;
    }
    leave_cache(&file);
    each_chunk_of(&mut file, expected, take)
}

/// Lets the next reads of a file reach the disk.
pub(crate) fn leave_cache(file: &File) {
    let _the_reads_show_a_loss = file.sync_data();
    drop_cached(file, 0, 0);
}

/// Reads a content to its end. The buffer is no larger than `expected_bytes` need: to clear a whole chunk takes longer
/// than to read and hash a small file.
pub(crate) fn each_chunk_of(
    file: &mut impl Read,
    expected_bytes: u64,
    mut take: impl FnMut(&[u8]),
) -> io::Result<()> {
    let expected = usize::try_from(expected_bytes).unwrap_or(usize::MAX);
    let mut buffer = vec![0; expected.clamp(BUFFER_BYTES_MIN, CHUNK_BYTES)];
    loop {
        match file.read(&mut buffer) {
            Ok(0) => return Ok(()),
            Ok(count) => take(&buffer[..count]),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `serve` cleared a whole chunk for each small file, which took half of the time of its digests.
    #[test]
    fn the_buffer_of_a_read_has_the_expected_size_and_a_longer_content_is_read_to_its_end() {
        let mut parts = Vec::new();
        each_chunk_of(&mut &[7_u8; 12_000][..], 5000, |bytes| parts.push(bytes.len())).expect("no disk");
        assert_eq!(parts, [5000, 5000, 2000]);
    }
}
