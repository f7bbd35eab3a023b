//! File of a segment that verifies what is read from it.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use super::shard::{Segment, Shard};
use crate::base::digest::{LEAF_RECORD_BYTES, Leaves, VerifiedChunks, chunk_offset, leaves_around};
use crate::base::limits::CHUNK_BYTES;
use crate::store::blocking::digests::kernel;

/// Open file of a segment. Every byte is compared with a digest before it is returned.
///
/// A read of damaged bytes fails with `InvalidData`, and the node reads the segment again and repairs it. A file that
/// is opened after the repair is sound.
pub struct CheckedFile {
    segment: Segment,
    chunks: VerifiedChunks,
    /// File in which the node may have the digests of the leaves.
    stored_leaves: PathBuf,
    /// Verified digests of the leaves of each chunk that was read.
    leaves: BTreeMap<u32, Leaves>,
    shard: Shard,
    position: u64,
    /// Last verified bytes, and their range in the file.
    verified: Vec<u8>,
    verified_range: Range<u64>,
}

impl CheckedFile {
    pub(crate) fn new(
        segment: Segment,
        chunks: VerifiedChunks,
        stored_leaves: PathBuf,
        shard: Shard,
    ) -> Self {
        Self {
            segment,
            chunks,
            stored_leaves,
            leaves: BTreeMap::new(),
            shard,
            position: 0,
            verified: Vec::new(),
            verified_range: 0..0,
        }
    }

    /// Returns the segment.
    #[must_use]
    pub fn segment(&self) -> &Segment {
        &self.segment
    }

    /// Reads and verifies the leaves of so many bytes from the position on, up to the end of their chunk.
    fn fill(&mut self, wanted: usize) -> io::Result<()> {
        let index = u32::try_from(self.position / CHUNK_BYTES as u64).map_err(io::Error::other)?;
        let offset = chunk_offset(index);
        let chunk_bytes = self.chunks.chunk_bytes(index).expect("the position is before the end");
        let start = (self.position - offset) as usize;
        let known = self.known_leaves(index, chunk_bytes);
        let span = match known {
            Some(_) => leaves_around(&(start..start + wanted.min(chunk_bytes - start)), chunk_bytes),
            None => 0..chunk_bytes,
        };
        let mut bytes = vec![0; span.len()];
        let read = self.segment.file.read_exact_at(&mut bytes, offset + span.start as u64);
        read.map_err(|error| self.damaged(index, &error.to_string()))?;
        let sound = match known {
            Some(leaves) => leaves.vouch_for(kernel(), span.start, &bytes).then_some(leaves),
            None => Some(Leaves::of_content(kernel(), &bytes)).filter(|leaves| self.belong_to(leaves, index)),
        };
        let leaves = sound.ok_or_else(|| self.damaged(index, "its digest differs"))?;
        self.leaves.insert(index, leaves);
        self.verified = bytes;
        self.verified_range = offset + span.start as u64..offset + span.end as u64;
        Ok(())
    }

    fn known_leaves(&self, index: u32, chunk_bytes: usize) -> Option<Leaves> {
        if let Some(leaves) = self.leaves.get(&index) {
            return Some(leaves.clone());
        }
        let mut record = [0; LEAF_RECORD_BYTES];
        let stored = File::open(&self.stored_leaves).ok()?;
        stored.read_exact_at(&mut record, u64::from(index) * LEAF_RECORD_BYTES as u64).ok()?;
        Some(Leaves::of_record(&record, chunk_bytes)).filter(|leaves| self.belong_to(leaves, index))
    }

    fn belong_to(&self, leaves: &Leaves, index: u32) -> bool {
        self.chunks.digest(index) == Some(leaves.chunk_digest())
    }

    /// Has the segment repaired, and returns the error.
    fn damaged(&self, index: u32, why: &str) -> io::Error {
        // Nobody waits for the scrub: the reader opens the segment again.
        drop(self.shard.scrub_segment(self.segment.id));
        let path = &self.segment.path;
        io::Error::new(io::ErrorKind::InvalidData, format!("{path}: chunk {index} is damaged: {why}"))
    }
}

impl Read for CheckedFile {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.position >= self.chunks.len() || out.is_empty() {
            return Ok(0);
        }
        if !self.verified_range.contains(&self.position) {
            // A reader that goes on gets more and more leaves, which are hashed side by side.
            let goes_on = self.position == self.verified_range.end;
            self.fill(out.len().max(if goes_on { 2 * self.verified.len() } else { 0 }))?;
        }
        let bytes = &self.verified[(self.position - self.verified_range.start) as usize..];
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
            SeekFrom::End(by) => (self.chunks.len(), by),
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
