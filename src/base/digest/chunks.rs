//! Chunk list of a segment. The list is untrusted until it was checked against the segment's root.

use std::sync::Arc;

use crate::base::digest::tree::{chunk_digest, root_digest};
use crate::base::digest::{Kernel, LeafRecords};
use crate::base::ids::Digest;
use crate::base::limits::{CHUNK_BYTES, SEGMENT_BYTES_MAX, SEGMENT_CHUNKS_MAX};

const CHUNK: u64 = CHUNK_BYTES as u64;
const _: () = assert!(SEGMENT_CHUNKS_MAX <= u32::MAX as u64, "a chunk's index is a u32");

/// Returns the number of chunks of a segment of `len` bytes, or `None` above `SEGMENT_BYTES_MAX`.
#[must_use]
pub fn chunk_count(len: u64) -> Option<u32> {
    if len > SEGMENT_BYTES_MAX {
        return None;
    }
    u32::try_from(len.div_ceil(CHUNK)).ok()
}

/// Returns the offset of chunk `index` in bytes.
#[must_use]
pub fn chunk_offset(index: u32) -> u64 {
    u64::from(index) * CHUNK
}

/// Returns the size of chunk `index` of a segment of `len` bytes, or `None` after the last chunk. Only the last chunk
/// can be shorter than `CHUNK_BYTES`.
#[must_use]
pub fn chunk_bytes(len: u64, index: u32) -> Option<usize> {
    let left = len.checked_sub(chunk_offset(index)).filter(|left| *left > 0)?;
    Some(usize::try_from(left.min(CHUNK)).expect("a chunk's size fits usize"))
}

/// Length and chunk digests of a segment, which nothing has checked yet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChunkList {
    /// Length of the segment in bytes.
    pub len: u64,
    /// Digest of each chunk, in order.
    pub chunks: Vec<Digest>,
}

impl ChunkList {
    /// Checks the list against the committed root. The result can be trusted for each single chunk.
    ///
    /// # Errors
    /// If the length exceeds the limit, the count does not match the length, or the root differs.
    pub fn verify(self, root: Digest) -> Result<VerifiedChunks, ChunkListError> {
        let Some(expected) = chunk_count(self.len) else {
            return Err(ChunkListError::TooLong { len: self.len });
        };
        if u32::try_from(self.chunks.len()) != Ok(expected) {
            return Err(ChunkListError::Count { len: self.len, expected, found: self.chunks.len() });
        }
        let found = root_digest(self.len, &self.chunks);
        if found != root {
            return Err(ChunkListError::Root { expected: root, found });
        }
        Ok(VerifiedChunks { len: self.len, count: expected, root, chunks: self.chunks, leaves: None })
    }
}

/// Chunk list that hashes to its root. It proves that a chunk with a digest of the list belongs to the segment.
#[derive(Clone, Eq, Debug)]
pub struct VerifiedChunks {
    len: u64,
    count: u32,
    root: Digest,
    chunks: Vec<Digest>,
    /// Digests of leaves that are stored together with the list.
    leaves: Option<Arc<LeafRecords>>,
}

impl PartialEq for VerifiedChunks {
    fn eq(&self, other: &Self) -> bool {
        self.root == other.root
    }
}

impl VerifiedChunks {
    /// Returns the list of a segment of at most one chunk, computed from its content. Such a segment needs no stored
    /// list.
    ///
    /// # Errors
    /// If the content is longer than a chunk or has another root.
    pub fn of_content(kernel: Kernel, content: &[u8], root: Digest) -> Result<Self, ChunkListError> {
        let len = u64::try_from(content.len()).expect("usize fits u64");
        if content.len() > CHUNK_BYTES {
            return Err(ChunkListError::Count {
                len,
                expected: 1,
                found: content.len().div_ceil(CHUNK_BYTES),
            });
        }
        let chunks = if content.is_empty() { Vec::new() } else { vec![chunk_digest(kernel, content)] };
        ChunkList { len, chunks }.verify(root)
    }

    pub(crate) fn with_leaves(self, records: LeafRecords) -> Self {
        Self { leaves: Some(Arc::new(records)), ..self }
    }

    /// Returns the records of the first chunks' leaves, if the list has come from the content.
    pub(crate) fn leaf_records(&self) -> &[u8] {
        self.leaves.as_deref().map_or(&[], LeafRecords::bytes)
    }

    /// Returns the length of the segment in bytes.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Returns whether the segment is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the root that the list was checked against.
    #[must_use]
    pub fn root(&self) -> Digest {
        self.root
    }

    /// Returns the number of chunks.
    #[must_use]
    pub fn chunk_count(&self) -> u32 {
        self.count
    }

    /// Returns the digest of chunk `index`, or `None` after the last chunk.
    #[must_use]
    pub fn digest(&self, index: u32) -> Option<Digest> {
        self.chunks.get(usize::try_from(index).ok()?).copied()
    }

    /// Returns all digests, in order.
    #[must_use]
    pub fn digests(&self) -> &[Digest] {
        &self.chunks
    }

    /// Returns the size of chunk `index`, or `None` after the last chunk. Only the last chunk can be shorter than
    /// `CHUNK_BYTES`.
    #[must_use]
    pub fn chunk_bytes(&self, index: u32) -> Option<usize> {
        chunk_bytes(self.len, index)
    }

    /// Checks the content of one chunk.
    ///
    /// # Errors
    /// If there is no such chunk, or the content has another length or digest.
    pub fn check(&self, kernel: Kernel, index: u32, content: &[u8]) -> Result<(), ChunkError> {
        let (Some(bytes), Some(expected)) = (self.chunk_bytes(index), self.digest(index)) else {
            return Err(ChunkError::Range { index, count: self.count });
        };
        if content.len() != bytes {
            return Err(ChunkError::Length { index, expected: bytes, found: content.len() });
        }
        let found = chunk_digest(kernel, content);
        if found != expected {
            return Err(ChunkError::Digest { index, expected, found });
        }
        Ok(())
    }
}

/// Reason why a chunk list does not belong to its segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ChunkListError {
    /// The length exceeds `SEGMENT_BYTES_MAX`.
    #[error("a segment of {len} bytes is past the limit of {SEGMENT_BYTES_MAX}")]
    TooLong {
        /// Length in bytes.
        len: u64,
    },
    /// The number of digests does not match the length.
    #[error("a segment of {len} bytes has {expected} chunks, the list has {found}")]
    Count {
        /// Length in bytes.
        len: u64,
        /// Number of chunks of a segment of that length.
        expected: u32,
        /// Number of digests in the list.
        found: usize,
    },
    /// Length and digests hash to another root.
    #[error("the chunk list is of root {found}, not {expected}")]
    Root {
        /// Requested root.
        expected: Digest,
        /// Root of this list.
        found: Digest,
    },
}

/// Reason why content is not the expected chunk.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ChunkError {
    /// The segment has no such chunk.
    #[error("no chunk {index} in a segment of {count} chunks")]
    Range {
        /// Requested chunk.
        index: u32,
        /// Number of chunks of the segment.
        count: u32,
    },
    /// The content has another length.
    #[error("chunk {index} has {expected} bytes, {found} came")]
    Length {
        /// Position of the chunk in the segment.
        index: u32,
        /// Size of the chunk in bytes.
        expected: usize,
        /// Size of the content in bytes.
        found: usize,
    },
    /// The content has another digest. It was damaged on the way or at the source.
    #[error("chunk {index} has digest {expected}, the content that came has {found}")]
    Digest {
        /// Position of the chunk in the segment.
        index: u32,
        /// Digest of the chunk.
        expected: Digest,
        /// Digest of the content.
        found: Digest,
    },
}

#[cfg(test)]
#[path = "chunks_tests.rs"]
mod tests;
