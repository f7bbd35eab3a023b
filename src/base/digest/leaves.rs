//! Digests of the leaves of one chunk. With them, a part of the chunk is verified without the rest.

use std::ops::Range;

use crate::base::digest::Kernel;
use crate::base::digest::tree::chunk_of_leaves;
use crate::base::ids::Digest;
use crate::base::limits::{CHUNK_LEAVES, LEAF_BYTES};

/// Bytes of the stored digests of one chunk. Those of a short chunk end with zeros.
pub(crate) const LEAF_RECORD_BYTES: usize = CHUNK_LEAVES * Digest::BYTES;
/// Bytes of the records that one content keeps in memory until it lands. They cover its first 32 GiB.
const RECORDS_BYTES_MAX: usize = 16 << 20;

/// Digests of the leaves of one chunk. They count only if `chunk_digest` is the chunk's digest.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Leaves {
    digests: [Digest; CHUNK_LEAVES],
    count: usize,
}

/// Records of the first chunks of a content, as they are stored. Nothing vouches for them.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(crate) struct LeafRecords(Vec<u8>);

impl Leaves {
    /// Hashes a chunk, or a run of its leaves.
    pub(crate) fn of_content(kernel: Kernel, content: &[u8]) -> Self {
        let count = content.len().div_ceil(LEAF_BYTES);
        let mut leaves: [&[u8]; CHUNK_LEAVES] = [&[]; CHUNK_LEAVES];
        for (slot, leaf) in leaves.iter_mut().zip(content.chunks(LEAF_BYTES)) {
            *slot = leaf;
        }
        let mut digests = [Digest::default(); CHUNK_LEAVES];
        kernel.leaves(&leaves[..count], &mut digests[..count]);
        Self { digests, count }
    }

    pub(in crate::base::digest) fn of_digests(known: &[Digest]) -> Self {
        let mut digests = [Digest::default(); CHUNK_LEAVES];
        digests[..known.len()].copy_from_slice(known);
        Self { digests, count: known.len() }
    }

    /// Decodes the record of a chunk with this size.
    pub(crate) fn of_record(record: &[u8; LEAF_RECORD_BYTES], chunk_bytes: usize) -> Self {
        let (stored, _) = record.as_chunks::<{ Digest::BYTES }>();
        let all: [Digest; CHUNK_LEAVES] = std::array::from_fn(|index| Digest(stored[index]));
        Self::of_digests(&all[..chunk_bytes.div_ceil(LEAF_BYTES)])
    }

    pub(crate) fn record(&self) -> [u8; LEAF_RECORD_BYTES] {
        let mut record = [0; LEAF_RECORD_BYTES];
        for (place, digest) in record.as_chunks_mut().0.iter_mut().zip(self.digests()) {
            *place = digest.0;
        }
        record
    }

    pub(crate) fn chunk_digest(&self) -> Digest {
        chunk_of_leaves(self.digests())
    }

    /// Returns whether whole leaves from this offset of the chunk on have this content.
    pub(crate) fn vouch_for(&self, kernel: Kernel, offset: usize, content: &[u8]) -> bool {
        assert!(offset.is_multiple_of(LEAF_BYTES), "the content begins with a leaf");
        let found = Self::of_content(kernel, content);
        self.digests().get(offset / LEAF_BYTES..).is_some_and(|known| known.starts_with(found.digests()))
    }

    fn digests(&self) -> &[Digest] {
        &self.digests[..self.count]
    }
}

impl LeafRecords {
    /// Adds records from a later chunk on, as far as the limit allows. The chunks between get zeros.
    pub(crate) fn add(&mut self, chunk_index: usize, records: &[u8]) {
        let start = chunk_index * LEAF_RECORD_BYTES;
        if start < RECORDS_BYTES_MAX && !records.is_empty() {
            self.0.resize(start, 0);
            self.0.extend_from_slice(&records[..records.len().min(RECORDS_BYTES_MAX - start)]);
        }
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.0
    }
}

/// Returns the bytes of the leaves that a part of a chunk touches.
pub(crate) fn leaves_around(part: &Range<usize>, chunk_bytes: usize) -> Range<usize> {
    part.start / LEAF_BYTES * LEAF_BYTES..part.end.next_multiple_of(LEAF_BYTES).min(chunk_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::digest::{TreeHasher, chunk_digest};
    use crate::base::limits::CHUNK_BYTES;

    fn draws(mut state: u64) -> impl FnMut(usize) -> usize {
        move |bound| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) as usize % bound
        }
    }

    #[test]
    fn the_record_of_a_stream_vouches_for_each_range_and_for_no_other_bytes() {
        let mut draw = draws(1);
        let bytes = Vec::from_iter((0..2 * CHUNK_BYTES).map(|_| draw(256) as u8));
        for seed in 1..=12 {
            let mut draw = draws(seed);
            let content = &bytes[..1 + draw(bytes.len())];
            let mut hasher = TreeHasher::keeping_leaves(Kernel::Ring);
            content.chunks(1 + draw(3 * LEAF_BYTES)).for_each(|piece| hasher.update(piece));
            let list = hasher.finish_list();
            let (records, rest) = list.leaf_records().as_chunks::<LEAF_RECORD_BYTES>();
            assert_eq!((records.len(), rest.len()), (content.len().div_ceil(CHUNK_BYTES), 0), "seed {seed}");
            for (record, chunk) in records.iter().zip(content.chunks(CHUNK_BYTES)) {
                let leaves = Leaves::of_record(record, chunk.len());
                assert_eq!(leaves.chunk_digest(), chunk_digest(Kernel::Ring, chunk), "seed {seed}");
                assert_eq!(&leaves.record(), record, "seed {seed}");

                let start = draw(chunk.len());
                let part = start..start + 1 + draw(chunk.len() - start);
                let span = leaves_around(&part, chunk.len());
                assert!(span.start <= part.start && part.end <= span.end, "seed {seed}");
                assert!(span.len() < part.len() + 2 * LEAF_BYTES, "seed {seed}");
                let mut read = chunk[span.clone()].to_vec();
                assert!(leaves.vouch_for(Kernel::Ring, span.start, &read), "seed {seed}");
                assert!(!leaves.vouch_for(Kernel::Ring, span.start + LEAF_BYTES, &read), "seed {seed}");
                read[draw(span.len())] ^= 1;
                assert!(!leaves.vouch_for(Kernel::Ring, span.start, &read), "seed {seed}");

                let mut damaged = *record;
                damaged[draw(chunk.len().div_ceil(LEAF_BYTES) * Digest::BYTES)] ^= 1;
                let damaged = Leaves::of_record(&damaged, chunk.len());
                assert_ne!(damaged.chunk_digest(), leaves.chunk_digest(), "seed {seed}");
            }
        }
    }

    #[test]
    fn records_keep_their_places_and_end_at_the_limit() {
        let last = RECORDS_BYTES_MAX / LEAF_RECORD_BYTES - 1;
        let mut records = LeafRecords::default();
        records.add(1, &[1; LEAF_RECORD_BYTES]);
        assert_eq!(records.bytes(), [[0; LEAF_RECORD_BYTES], [1; LEAF_RECORD_BYTES]].concat());
        records.add(last, &[2; 2 * LEAF_RECORD_BYTES]);
        records.add(last + 2, &[3; LEAF_RECORD_BYTES]);
        assert_eq!((records.bytes().len(), records.bytes().last()), (RECORDS_BYTES_MAX, Some(&2)));
    }
}
