//! Digests of a segment's chunks, by which a reader can verify any part of the segment without the rest.

use super::digests::kernel;
use crate::base::digest::{ChunkList, VerifiedChunks, chunk_digest};
use crate::base::ids::{Digest, SegmentId};
use crate::base::limits::CHUNK_BYTES;

/// Digests of a segment's chunks. The list was checked against the root that the manifest has for the segment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SegmentChunks {
    id: SegmentId,
    chunks: VerifiedChunks,
}

impl SegmentChunks {
    /// Size of every chunk but the last one, in bytes.
    pub const CHUNK_BYTES: usize = CHUNK_BYTES;

    /// Checks a list that comes from elsewhere against a segment's root. Returns `None` if it is not the list of the
    /// segment.
    #[must_use]
    pub fn verify(id: SegmentId, root: Digest, bytes: u64, digests: Vec<Digest>) -> Option<Self> {
        let chunks = ChunkList { len: bytes, chunks: digests }.verify(root).ok()?;
        Some(Self { id, chunks })
    }

    pub(crate) fn new(id: SegmentId, chunks: VerifiedChunks) -> Self {
        Self { id, chunks }
    }

    /// Returns the id of the segment.
    #[must_use]
    pub fn id(&self) -> SegmentId {
        self.id
    }

    /// Returns the size of the segment in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.chunks.len()
    }

    /// Returns the root of the segment's digest tree.
    #[must_use]
    pub fn root(&self) -> Digest {
        self.chunks.root()
    }

    /// Returns the number of chunks.
    #[must_use]
    pub fn count(&self) -> u32 {
        self.chunks.chunk_count()
    }

    /// Returns the digest of each chunk, in order.
    pub fn digests(&self) -> impl Iterator<Item = Digest> {
        (0..self.count()).filter_map(|index| self.chunks.digest(index))
    }

    /// Returns whether this is the content of a chunk.
    #[must_use]
    pub fn is_chunk(&self, index: u32, content: &[u8]) -> bool {
        // No chunk is empty, and a digest exists only for the sizes of chunks.
        (1..=CHUNK_BYTES).contains(&content.len())
            && self.chunks.digest(index) == Some(chunk_digest(kernel(), content))
    }
}
