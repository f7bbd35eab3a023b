//! Reads and verifies parts of a version's file on any core. Once the digests of a chunk's leaves are known, a part
//! costs only the leaves that it touches.

use std::ops::Range;
use std::rc::Rc;

use super::chunk_cache::ChunkCache;
use crate::base::broken::{self, Broken};
use crate::base::digest::{
    Kernel, Leaves, VerifiedChunks, chunk_bytes, chunk_offset, leaves_around, root_digest,
};
use crate::base::limits::{CHUNK_BYTES, LEAF_BYTES};
use crate::store::segment::{Lanes, ReadError, StoredDigests, VersionFile, Want};

/// Records of leaves that a core stores at a time. A later read or scrub stores those that find no place.
const STORES_MAX: usize = 32;

/// Part of one chunk.
#[derive(Clone)]
pub(super) struct ChunkPart {
    pub(super) index: u32,
    pub(super) bytes: Range<usize>,
}

/// Open file of a version, with the means to verify it.
pub(super) struct FileRead<'a> {
    pub(super) want: &'a Want,
    pub(super) file: &'a VersionFile,
    /// Chunk list. A version of one chunk has none, and no stored digests either.
    pub(super) list: Option<&'a VerifiedChunks>,
    pub(super) stored: &'a StoredDigests,
    pub(super) cache: &'a ChunkCache,
    pub(super) lanes: &'a Lanes,
    pub(super) kernel: Kernel,
}

impl ChunkPart {
    /// Returns the beginning of a range of a segment, up to the end of its first chunk.
    pub(super) fn first_of(range: &Range<u64>) -> Self {
        let index = u32::try_from(range.start / CHUNK_BYTES as u64).expect("a segment has fewer chunks");
        let inside = |at: u64| (at - chunk_offset(index)).min(CHUNK_BYTES as u64) as usize;
        Self { index, bytes: inside(range.start)..inside(range.end) }
    }

    /// Returns the part as a range of the segment.
    pub(super) fn range(&self) -> Range<u64> {
        let offset = chunk_offset(self.index);
        offset + self.bytes.start as u64..offset + self.bytes.end as u64
    }
}

impl FileRead<'_> {
    /// Appends a part to `out`. Returns false and appends nothing if the file is damaged.
    pub(super) async fn append(&self, part: &ChunkPart, out: &mut Vec<u8>) -> Result<bool, ReadError> {
        let offset = chunk_offset(part.index);
        let whole = 0..chunk_bytes(self.want.len, part.index).expect("the part lies within the version");
        if part.bytes == whole {
            return self.append_chunk(part, out).await;
        }
        if broken::is(Broken::RangesUnverified) {
            return self.file.read(offset, part.bytes.clone(), out).await.map(|()| true);
        }
        let known = self.known_leaves(part.index, whole.end).await;
        let touched = leaves_around(&part.bytes, whole.end);
        let span = if known.is_some() { touched.clone() } else { whole };
        let mut content = Vec::new();
        self.file.read(offset, span.clone(), &mut content).await?;
        let is_sound = match known {
            Some(leaves) => leaves.vouch_for(self.kernel, span.start, &content),
            None => self.learn_leaves(part.index, &content),
        };
        if is_sound {
            if span != touched {
                content = content[touched.clone()].to_vec();
            }
            out.extend_from_slice(&content[part.bytes.start - touched.start..][..part.bytes.len()]);
            // The rest of these leaves is likely to be read next.
            self.cache.keep_content(self.want.root, offset + touched.start as u64, content);
        }
        Ok(is_sound)
    }

    /// Appends a whole chunk. The cache does not keep it, because a scan would push everything else out.
    async fn append_chunk(&self, chunk: &ChunkPart, out: &mut Vec<u8>) -> Result<bool, ReadError> {
        if VersionFile::is_short(self.want) {
            return Box::pin(self.file.read_short(self.want, self.lanes, self.kernel, out)).await;
        }
        let before = out.len();
        self.file.read(chunk_offset(chunk.index), chunk.bytes.clone(), out).await?;
        let is_sound = self.learn_leaves(chunk.index, &out[before..]);
        if !is_sound {
            out.truncate(before);
        }
        Ok(is_sound)
    }

    /// Returns the verified digests of a chunk's leaves, from the cache or from the disk.
    async fn known_leaves(&self, index: u32, chunk_bytes: usize) -> Option<Rc<Leaves>> {
        if let Some(leaves) = self.cache.leaves(self.want.root, index) {
            return Some(leaves);
        }
        self.list?;
        let leaves = Rc::new(Leaves::of_record(&Box::pin(self.stored.leaves(index)).await?, chunk_bytes));
        if !self.belong_to(&leaves, index) && !broken::is(Broken::LeavesUnchecked) {
            return None;
        }
        self.cache.keep_leaves(self.want.root, index, Rc::clone(&leaves));
        Some(leaves)
    }

    /// Verifies a whole chunk, and keeps the digests of its leaves. Returns whether it is sound.
    fn learn_leaves(&self, index: u32, content: &[u8]) -> bool {
        let leaves = Leaves::of_content(self.kernel, content);
        if !self.belong_to(&leaves, index) {
            return false;
        }
        let has_several = self.want.len > LEAF_BYTES as u64;
        if has_several && self.cache.leaves(self.want.root, index).is_none() {
            if self.list.is_some() {
                self.store_leaves(index, &leaves);
            }
            self.cache.keep_leaves(self.want.root, index, Rc::new(leaves));
        }
        true
    }

    /// Stores the digests of a chunk's leaves. No read waits for that, so a disk that takes no writes delays none.
    fn store_leaves(&self, index: u32, leaves: &Leaves) {
        if Rc::strong_count(&self.cache.storing) > STORES_MAX {
            return;
        }
        self.stored.mend_leaves_later(index, leaves.record(), Rc::clone(&self.cache.storing));
    }

    fn belong_to(&self, leaves: &Leaves, index: u32) -> bool {
        let digest = leaves.chunk_digest();
        match self.list {
            Some(list) => list.digest(index) == Some(digest),
            None => root_digest(self.want.len, &[digest]) == self.want.root,
        }
    }
}
