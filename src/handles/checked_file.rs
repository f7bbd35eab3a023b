//! File of a segment that verifies what is read from it.

use std::fmt;
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt;

use super::shard::{Segment, Shard};
use crate::host::segment_chunks::SegmentChunks;

/// Open file of a segment. Every chunk is compared with its digest before any of its bytes are returned.
///
/// A read of damaged bytes fails with `InvalidData`, and the node reads the segment again and repairs it. A file that
/// is opened after the repair is sound.
pub struct CheckedFile {
    segment: Segment,
    chunks: SegmentChunks,
    shard: Shard,
    position: u64,
    /// Last verified chunk, with its index.
    chunk: Option<(u32, Vec<u8>)>,
}

impl CheckedFile {
    pub(crate) fn new(segment: Segment, chunks: SegmentChunks, shard: Shard) -> Self {
        Self { segment, chunks, shard, position: 0, chunk: None }
    }

    /// Returns the segment.
    #[must_use]
    pub fn segment(&self) -> &Segment {
        &self.segment
    }

    /// Returns the verified bytes of the chunk that contains an offset, from that offset on.
    fn chunk_from(&mut self, offset: u64) -> io::Result<&[u8]> {
        let index = u32::try_from(offset / SegmentChunks::CHUNK_BYTES as u64).map_err(io::Error::other)?;
        let start = u64::from(index) * SegmentChunks::CHUNK_BYTES as u64;
        if self.chunk.as_ref().is_none_or(|(last, _)| *last != index) {
            self.chunk = Some((index, self.read_chunk(index, start)?));
        }
        let (_, bytes) = self.chunk.as_ref().expect("it was just read");
        let skipped = usize::try_from(offset - start).map_err(io::Error::other)?;
        Ok(&bytes[skipped.min(bytes.len())..])
    }

    fn read_chunk(&self, index: u32, start: u64) -> io::Result<Vec<u8>> {
        let left = self.chunks.bytes() - start;
        let len = usize::try_from(left).unwrap_or(usize::MAX).min(SegmentChunks::CHUNK_BYTES);
        let mut bytes = vec![0; len];
        let read = self.segment.file.read_exact_at(&mut bytes, start);
        if read.is_ok() && self.chunks.is_chunk(index, &bytes) {
            return Ok(bytes);
        }
        // Nobody waits for the scrub: the reader opens the segment again.
        drop(self.shard.scrub_segment(self.segment.id));
        let why = read.map_or_else(|error| error.to_string(), |()| "its digest differs".to_owned());
        let path = &self.segment.path;
        Err(io::Error::new(io::ErrorKind::InvalidData, format!("{path}: chunk {index} is damaged: {why}")))
    }
}

impl Read for CheckedFile {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.position >= self.chunks.bytes() || out.is_empty() {
            return Ok(0);
        }
        let bytes = self.chunk_from(self.position)?;
        let count = bytes.len().min(out.len());
        out[..count].copy_from_slice(&bytes[..count]);
        self.position += count as u64;
        Ok(count)
    }
}

impl Seek for CheckedFile {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let (from, by) = match to {
            SeekFrom::Start(position) => (position, 0),
            SeekFrom::End(by) => (self.chunks.bytes(), by),
            SeekFrom::Current(by) => (self.position, by),
        };
        let position = from.checked_add_signed(by);
        let before = || io::Error::new(io::ErrorKind::InvalidInput, "the position is before the start");
        self.position = position.ok_or_else(before)?;
        Ok(self.position)
    }
}

impl fmt::Debug for CheckedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CheckedFile({} at {})", self.segment.path, self.position)
    }
}
