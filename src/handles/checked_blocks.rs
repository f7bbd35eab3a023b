//! Verifies reads of one version's file on the caller's thread.
//!
//! The first read of a leaf compares its SHA-256 digest, and notes a CRC-32 for each of its blocks. A later read
//! compares only the CRCs of the blocks that it touches. The CRCs describe the content, so they hold for any file of
//! the version.

use std::fs::File;
use std::io::{self, IoSliceMut};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::base::digest::{LEAF_RECORD_BYTES, Leaves, VerifiedChunks, chunk_offset, leaves_around};
use crate::base::limits::{CHUNK_BYTES, CHUNK_LEAVES, LEAF_BYTES};
use crate::store::blocking::digests::kernel;

/// Bytes that one CRC covers. They are a page of the page cache, and the usual block of an engine.
const BLOCK_BYTES: usize = 4096;

const _: () = assert!(CHUNK_LEAVES < u32::BITS as usize && LEAF_BYTES.is_multiple_of(BLOCK_BYTES));

/// Digests of a version, and the CRCs of the blocks that were read. Threads share it without a lock.
pub(super) struct CheckedBlocks {
    chunks: VerifiedChunks,
    /// File in which the node may have the digests of the leaves.
    stored_leaves: PathBuf,
    sums: Box<[OnceLock<Box<ChunkSums>>]>,
}

/// Verified digests of a chunk's leaves, and the CRCs of its blocks.
struct ChunkSums {
    leaves: Leaves,
    /// One bit for each leaf whose blocks have their CRCs.
    noted: AtomicU32,
    crcs: [AtomicU32; CHUNK_BYTES / BLOCK_BYTES],
}

/// Part of one chunk of a file.
struct Part<'a> {
    file: &'a File,
    index: u32,
    chunk_bytes: usize,
    bytes: Range<usize>,
}

impl CheckedBlocks {
    pub(super) fn new(chunks: VerifiedChunks, stored_leaves: PathBuf) -> Self {
        let sums = (0..chunks.chunk_count()).map(|_| OnceLock::new()).collect();
        Self { chunks, stored_leaves, sums }
    }

    /// Fills `out` from an offset of the file. The range lies within one chunk. A first read also verifies so many
    /// bytes `ahead`, because several leaves are hashed side by side.
    ///
    /// After an error, `out` has zeros.
    pub(super) fn read(&self, file: &File, out: &mut [u8], offset: u64, ahead: usize) -> io::Result<()> {
        let index = u32::try_from(offset / CHUNK_BYTES as u64).expect("a segment has fewer chunks");
        let chunk_bytes = self.chunks.chunk_bytes(index).expect("the offset is before the end");
        let start = (offset - chunk_offset(index)) as usize;
        let part = Part { file, index, chunk_bytes, bytes: start..start + out.len() };
        let read = match self.sums[index as usize].get().filter(|sums| sums.has_noted(&part.bytes)) {
            Some(sums) => sums.read_again(&part, out),
            None if ahead == 0 => self.read_first(&part, out, 0),
            // The damage may lie in the bytes ahead.
            None => self.read_first(&part, out, ahead).or_else(|_| self.read_first(&part, out, 0)),
        };
        read.inspect_err(|_| out.fill(0))
    }

    /// Reads and hashes the leaves of a part, or its whole chunk if the digests of the leaves are unknown.
    fn read_first(&self, part: &Part<'_>, out: &mut [u8], ahead: usize) -> io::Result<()> {
        let slot = &self.sums[part.index as usize];
        let known = slot.get().map(|sums| sums.leaves.clone()).or_else(|| self.load_leaves(part));
        let span = match known {
            Some(_) => leaves_around(&(part.bytes.start..part.bytes.end + ahead), part.chunk_bytes),
            None => 0..part.chunk_bytes,
        };
        let mut content = vec![0; span.len()];
        part.read_into(span.start, &mut [IoSliceMut::new(&mut content)])?;
        let sound = match known {
            Some(leaves) => leaves.vouch_for(kernel(), span.start, &content).then_some(leaves),
            None => {
                Some(Leaves::of_content(kernel(), &content)).filter(|leaves| self.belong_to(leaves, part))
            }
        };
        let leaves = sound.ok_or_else(|| io::Error::other("its digest differs"))?;
        slot.get_or_init(|| ChunkSums::new(leaves)).note(span.start, &content);
        out.copy_from_slice(&content[part.bytes.start - span.start..][..out.len()]);
        Ok(())
    }

    fn load_leaves(&self, part: &Part<'_>) -> Option<Leaves> {
        let mut record = [0; LEAF_RECORD_BYTES];
        let stored = File::open(&self.stored_leaves).ok()?;
        stored.read_exact_at(&mut record, u64::from(part.index) * LEAF_RECORD_BYTES as u64).ok()?;
        Some(Leaves::of_record(&record, part.chunk_bytes)).filter(|leaves| self.belong_to(leaves, part))
    }

    fn belong_to(&self, leaves: &Leaves, part: &Part<'_>) -> bool {
        self.chunks.digest(part.index) == Some(leaves.chunk_digest())
    }
}

impl ChunkSums {
    fn new(leaves: Leaves) -> Box<Self> {
        Box::new(Self { leaves, noted: AtomicU32::new(0), crcs: [const { AtomicU32::new(0) }; _] })
    }

    /// Notes the CRCs of verified leaves. Threads that do so at the same time store the same values.
    fn note(&self, start: usize, content: &[u8]) {
        for (crc, block) in self.crcs[start / BLOCK_BYTES..].iter().zip(content.chunks(BLOCK_BYTES)) {
            crc.store(crc32fast::hash(block), Ordering::Relaxed);
        }
        self.noted.fetch_or(leaf_bits(&(start..start + content.len())), Ordering::Release);
    }

    fn has_noted(&self, bytes: &Range<usize>) -> bool {
        leaf_bits(bytes) & !self.noted.load(Ordering::Acquire) == 0
    }

    /// Reads the blocks of a part with one system call, and compares their CRCs.
    fn read_again(&self, part: &Part<'_>, out: &mut [u8]) -> io::Result<()> {
        let Range { start, end } = part.bytes;
        let first = start / BLOCK_BYTES * BLOCK_BYTES;
        let mut margins = [0; 2 * BLOCK_BYTES];
        let (before, rest) = margins.split_at_mut(start - first);
        let after = &mut rest[..end.next_multiple_of(BLOCK_BYTES).min(part.chunk_bytes) - end];
        part.read_into(first, &mut [IoSliceMut::new(before), IoSliceMut::new(out), IoSliceMut::new(after)])?;
        for block in (first..end).step_by(BLOCK_BYTES) {
            let mut crc = crc32fast::Hasher::new();
            if block == first {
                crc.update(before);
            }
            crc.update(&out[block.max(start) - start..end.min(block + BLOCK_BYTES) - start]);
            if block + BLOCK_BYTES >= end {
                crc.update(after);
            }
            if crc.finalize() != self.crcs[block / BLOCK_BYTES].load(Ordering::Relaxed) {
                return Err(io::Error::other("its checksum differs"));
            }
        }
        Ok(())
    }
}

impl Part<'_> {
    /// Fills the buffers from a position in the chunk on.
    fn read_into(&self, start: usize, mut buffers: &mut [IoSliceMut<'_>]) -> io::Result<()> {
        let mut offset = chunk_offset(self.index) + start as u64;
        while !buffers.is_empty() {
            let count = rustix::io::retry_on_intr(|| rustix::io::preadv(self.file, buffers, offset))?;
            if count == 0 {
                return Err(io::Error::other("the file is too short"));
            }
            offset += count as u64;
            IoSliceMut::advance_slices(&mut buffers, count);
        }
        Ok(())
    }
}

/// Returns one bit for each leaf that a part of a chunk touches.
fn leaf_bits(bytes: &Range<usize>) -> u32 {
    (1 << bytes.end.div_ceil(LEAF_BYTES)) - (1 << (bytes.start / LEAF_BYTES))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::digest::{Kernel, TreeHasher};

    #[test]
    fn a_read_returns_the_content_or_fails_and_a_repeated_one_fails_only_for_its_own_blocks() {
        for seed in 1..=12_u64 {
            let mut state = seed;
            let mut draw = move |bound: usize| {
                state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
                (state >> 33) as usize % bound
            };
            let len = 1 + draw([BLOCK_BYTES, 3 * LEAF_BYTES, 2 * CHUNK_BYTES][seed as usize % 3]);
            let content = Vec::from_iter((0..len).map(|_| draw(256) as u8));
            let mut hasher = TreeHasher::keeping_leaves(Kernel::Ring);
            hasher.update(&content);
            let chunks = hasher.finish_list();
            let folder = tempfile::tempdir().expect("a folder");
            if seed % 2 == 0 {
                std::fs::write(folder.path().join("leaves"), chunks.leaf_records()).expect("written");
            }
            let blocks = CheckedBlocks::new(chunks, folder.path().join("leaves"));
            let file = tempfile::tempfile().expect("a file");
            file.write_all_at(&content, 0).expect("written");

            for _ in 0..40 {
                let unit = [1, BLOCK_BYTES][draw(2)];
                let start = draw(len) / unit * unit;
                let end = start + (1 + draw(3 * LEAF_BYTES) / [1, 20][draw(2)]).next_multiple_of(unit);
                let end = end.min(len).min((start + 1).next_multiple_of(CHUNK_BYTES));
                let ahead = draw(2) * draw(CHUNK_BYTES);
                let read = || {
                    let mut out = vec![1; end - start];
                    let is_sound = blocks.read(&file, &mut out, start as u64, ahead).is_ok();
                    let expected = if is_sound { &content[start..end] } else { &vec![0; end - start] };
                    assert!(out == expected, "seed {seed}");
                    is_sound
                };
                let read_with_damage = |at: usize| {
                    file.write_all_at(&[!content[at]], at as u64).expect("written");
                    let is_sound = read();
                    file.write_all_at(&[content[at]], at as u64).expect("written");
                    is_sound
                };
                assert!(!read_with_damage(start + draw(end - start)), "seed {seed}");
                assert!(read(), "seed {seed}");
                assert!(read(), "seed {seed}");
                let touched = start / BLOCK_BYTES * BLOCK_BYTES..end.next_multiple_of(BLOCK_BYTES);
                for at in [touched.start.saturating_sub(1), touched.start, touched.end - 1, touched.end] {
                    let at = at.min(len - 1);
                    assert_eq!(read_with_damage(at), !touched.contains(&at), "seed {seed}");
                }
            }
            file.set_len(len as u64 - 1).expect("cut");
            assert!(blocks.read(&file, &mut [0], len as u64 - 1, 0).is_err(), "seed {seed}");
        }
    }
}
