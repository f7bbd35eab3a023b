//! Reads an open file chunk by chunk: with direct I/O if it is cold, and through the page cache if it is cached.

use crate::base::digest::{chunk_bytes, chunk_count, chunk_offset};
use crate::base::limits::{CACHED_BYTES_MIN, CHUNK_BYTES, IO_ALIGNMENT};
use crate::uring::{Buffer, Errno, Extent, File};

/// Divisor of a file's length. A file is read from the page cache if at least this part of it is there.
const RESIDENT_PART: u64 = 2;
/// Size of the beginning and of the middle of a file, which stand for all of it. The kernel looks at each page.
const SAMPLE_BYTES: u64 = 4 << 20;

/// File of at most `SEGMENT_BYTES_MAX` bytes, open for reading.
#[derive(Debug)]
pub struct ChunkedFile {
    file: File,
    direct: bool,
    bytes: u64,
    count: u32,
}

/// Reasons why a chunk was not read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ChunkUnread {
    /// There is no such chunk. The value is the number of chunks in the file.
    Range(u32),
    /// The file ends within the chunk.
    Short {
        /// Number of bytes in the chunk.
        expected: usize,
        /// Number of bytes that the file has of the chunk.
        found: usize,
    },
    /// Error of the kernel.
    Disk(Errno),
}

/// Returns whether enough of a file of `len` bytes is in the page cache to read the file from there.
pub async fn is_resident(file: &File, len: u64) -> bool {
    let has = async |at, len| file.resident(at, len).await.unwrap_or(0) >= len / RESIDENT_PART;
    if len <= 2 * SAMPLE_BYTES {
        return has(0, len).await;
    }
    has(0, SAMPLE_BYTES).await && has(len / 2 / SAMPLE_BYTES * SAMPLE_BYTES, SAMPLE_BYTES).await
}

impl ChunkedFile {
    /// Returns a reader for a file of `bytes` bytes, opened with `O_DIRECT` or not. Returns `None` above
    /// `SEGMENT_BYTES_MAX`.
    #[must_use]
    pub fn new(file: File, direct: bool, bytes: u64) -> Option<Self> {
        let count = chunk_count(bytes)?;
        Some(Self { file, direct, bytes, count })
    }

    /// Returns the number of chunks in the file.
    #[must_use]
    pub fn chunk_count(&self) -> u32 {
        self.count
    }

    /// Returns whether the file is read with direct I/O.
    #[must_use]
    pub fn is_direct(&self) -> bool {
        self.direct
    }

    /// Returns chunk `index` if it is in the page cache. Returns `None` if it is not there, if there is no such chunk,
    /// or if the file is read with direct I/O.
    pub async fn cached(&self, index: u32) -> Option<Extent> {
        let bytes = chunk_bytes(self.bytes, index)?;
        if self.direct || bytes < CACHED_BYTES_MIN {
            return None;
        }
        self.file.cached(chunk_offset(index), bytes).await
    }

    /// Returns the number of bytes in the buffer that chunk `index` is read into.
    #[must_use]
    pub fn span(&self, index: u32) -> usize {
        let bytes = chunk_bytes(self.bytes, index).unwrap_or(CHUNK_BYTES);
        if self.direct { bytes.next_multiple_of(IO_ALIGNMENT) } else { bytes }
    }

    /// Reads chunk `index` into the buffer. The bytes are not hashed here, because their receiver hashes them.
    ///
    /// # Errors
    /// There is no such chunk, the file is shorter than it was, or a disk operation fails.
    ///
    /// # Panics
    /// If the buffer is smaller than the chunk.
    pub async fn read(&self, index: u32, buffer: Buffer) -> (Result<usize, ChunkUnread>, Buffer) {
        let Some(bytes) = chunk_bytes(self.bytes, index) else {
            return (Err(ChunkUnread::Range(self.count)), buffer);
        };
        let span = self.span(index);
        assert!(buffer.capacity() >= span, "a buffer of {} bytes for {span}", buffer.capacity());
        let (read, mut buffer) = self.file.read_at(buffer, 0..span, chunk_offset(index)).await;
        let found = match read {
            Ok(count) => count.min(bytes),
            Err(errno) => return (Err(ChunkUnread::Disk(errno)), buffer),
        };
        buffer.set_filled(found);
        let read =
            if found == bytes { Ok(bytes) } else { Err(ChunkUnread::Short { expected: bytes, found }) };
        (read, buffer)
    }
}
