//! Set of the written chunks of a staged segment, in memory and as a durable map beside the staged data.
//!
//! The map on disk has the segment, its root and length, the moment at which it was written, and a checksum. A torn or
//! foreign map counts as no map, and the chunks are then hashed in place.

use std::ops::Range;

use crate::digest::FlatHasher;
use crate::ids::{Digest, LogIndex, SegmentId};
use crate::wire::field_at;

use crate::segment::disk::identity::Identity;
use crate::segment::private_names::SegmentVersion;

/// Set of chunks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(in crate::segment) struct Bits {
    words: Vec<u64>,
    count: u32,
    set: u32,
}

const WORD: u32 = u64::BITS;

impl Bits {
    /// Returns an empty set for a segment of `count` chunks.
    pub(in crate::segment) fn none(count: u32) -> Self {
        Self { words: vec![0; place(count.div_ceil(WORD)).0], count, set: 0 }
    }

    /// Adds a chunk.
    pub(in crate::segment) fn insert(&mut self, index: u32) {
        assert!(index < self.count, "chunk {index} of {}", self.count);
        let word = &mut self.words[place(index / WORD).0];
        let bit = 1 << (index % WORD);
        self.set += u32::from(*word & bit == 0);
        *word |= bit;
    }

    /// Returns whether a chunk is in the set.
    pub(in crate::segment) fn contains(&self, index: u32) -> bool {
        index < self.count && self.words[place(index / WORD).0] & (1 << (index % WORD)) != 0
    }

    /// Returns the number of chunks in the set.
    pub(in crate::segment) fn len(&self) -> u32 {
        self.set
    }

    /// Returns whether all chunks are in the set.
    pub(in crate::segment) fn is_full(&self) -> bool {
        self.set == self.count
    }

    /// Returns the chunks that are not in the set, as ranges. Chunks for which `skip` returns true are left out.
    pub(in crate::segment) fn missing(&self, skip: impl Fn(u32) -> bool) -> Vec<Range<u32>> {
        let mut ranges: Vec<Range<u32>> = Vec::new();
        for index in (0..self.count).filter(|index| !self.contains(*index) && !skip(*index)) {
            match ranges.last_mut() {
                Some(last) if last.end == index => last.end += 1,
                _ => ranges.push(index..index + 1),
            }
        }
        ranges
    }
}

struct Place(usize);

fn place(word: u32) -> Place {
    Place(usize::try_from(word).expect("u32 fits usize on 64-bit Linux"))
}

const MAGIC: [u8; 8] = *b"RWSTAGED";
const VERSION: u32 = 1;

const VERSION_AT: usize = 8;
const CHECKSUM_AT: usize = VERSION_AT + 4;
const INDEX_AT: usize = CHECKSUM_AT + 4;
const LEN_AT: usize = INDEX_AT + 8;
const ORDINAL_AT: usize = LEN_AT + 8;
const COUNT_AT: usize = ORDINAL_AT + 4;
const ROOT_AT: usize = COUNT_AT + 4;
const MOMENT_AT: usize = ROOT_AT + Digest::BYTES;
const HEADER_BYTES: usize = MOMENT_AT + 16;
const _: () = assert!(HEADER_BYTES == 88 && INDEX_AT.is_multiple_of(8) && MOMENT_AT.is_multiple_of(8));

/// Header of a map: the version that it belongs to, and the moment at which it was written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::segment) struct MapHead {
    /// Segment and root.
    pub(in crate::segment) version: SegmentVersion,
    /// Length in bytes.
    pub(in crate::segment) len: u64,
    /// Moment at which the map was written, as [`moment`] returns it.
    pub(in crate::segment) moment: [u8; 16],
}

/// Returns a hash of the boot in which a map is written and of the staged file's identity at that time. A map with
/// another hash is not trusted, because the boot or the file has changed since.
pub(in crate::segment) fn moment(boot: [u8; 16], file: &Identity) -> [u8; 16] {
    let mut hasher = FlatHasher::new();
    hasher.update(&boot);
    for word in [file.device, file.inode, file.bytes, file.modified.0] {
        hasher.update(&word.to_le_bytes());
    }
    let Digest(digest) = hasher.finish();
    *digest.first_chunk().expect("a digest has 32 bytes")
}

/// Returns the map as bytes.
pub(in crate::segment) fn map_encode(head: &MapHead, bits: &Bits) -> Vec<u8> {
    let mut out = Vec::with_capacity(HEADER_BYTES + bits.words.len() * 8);
    out.extend_from_slice(&MAGIC);
    out.extend_from_slice(&VERSION.to_le_bytes());
    out.extend_from_slice(&[0; 4]); // the checksum's place
    out.extend_from_slice(&head.version.id.index.0.to_le_bytes());
    out.extend_from_slice(&head.len.to_le_bytes());
    out.extend_from_slice(&head.version.id.ordinal.to_le_bytes());
    out.extend_from_slice(&bits.count.to_le_bytes());
    out.extend_from_slice(&head.version.root.0);
    out.extend_from_slice(&head.moment);
    assert_eq!(out.len(), HEADER_BYTES, "the header has its exact size");
    bits.words.iter().for_each(|word| out.extend_from_slice(&word.to_le_bytes()));
    let checksum = checksum(&out);
    out[CHECKSUM_AT..INDEX_AT].copy_from_slice(&checksum.to_le_bytes());
    out
}

/// Returns the chunks that a map names, if the map is whole and has this header. `None` costs local hashing and nothing
/// else.
pub(in crate::segment) fn map_decode(bytes: &[u8], head: &MapHead, count: u32) -> Option<Bits> {
    let (header, words) = bytes.split_first_chunk::<HEADER_BYTES>()?;
    let found = MapHead {
        version: SegmentVersion {
            id: SegmentId {
                index: LogIndex(u64::from_le_bytes(field_at(header, INDEX_AT))),
                ordinal: u32::from_le_bytes(field_at(header, ORDINAL_AT)),
            },
            root: Digest(field_at(header, ROOT_AT)),
        },
        len: u64::from_le_bytes(field_at(header, LEN_AT)),
        moment: field_at(header, MOMENT_AT),
    };
    let is_ours = field_at(header, 0) == MAGIC
        && u32::from_le_bytes(field_at(header, VERSION_AT)) == VERSION
        && u32::from_le_bytes(field_at(header, CHECKSUM_AT)) == checksum(bytes)
        && u32::from_le_bytes(field_at(header, COUNT_AT)) == count
        && found == *head;
    let (words, rest) = words.as_chunks::<8>();
    if !is_ours || !rest.is_empty() || words.len() != place(count.div_ceil(WORD)).0 {
        return None;
    }
    let mut bits = Bits::none(count);
    bits.words = words.iter().map(|word| u64::from_le_bytes(*word)).collect();
    bits.set = bits.words.iter().map(|word| word.count_ones()).sum();
    let last = bits.words.last().copied().unwrap_or(0);
    let beyond = !count.is_multiple_of(WORD) && last >> (count % WORD) != 0;
    (!beyond).then_some(bits)
}

/// Returns the CRC-32 of all bytes but the checksum itself.
fn checksum(bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&bytes[..CHECKSUM_AT]);
    hasher.update(&bytes[INDEX_AT..]);
    hasher.finalize()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::page::{hex, vector};

    fn head() -> MapHead {
        let id = SegmentId { index: LogIndex(9), ordinal: 2 };
        MapHead { version: SegmentVersion { id, root: Digest([5; 32]) }, len: 100 << 20, moment: [3; 16] }
    }

    fn some_bits() -> Bits {
        let mut bits = Bits::none(100);
        [0, 1, 63, 64, 99].into_iter().for_each(|index| bits.insert(index));
        bits
    }

    #[test]
    fn missing_chunks_are_the_ranges_between_those_that_are_there() {
        let bits = some_bits();
        assert_eq!(bits.len(), 5);
        assert_eq!(bits.missing(|_| false), [2..63, 65..99]);
        assert_eq!(bits.missing(|index| index == 70), [2..63, 65..70, 71..99]);
        assert!(Bits::none(0).is_full(), "an empty segment misses nothing");
        assert!(!bits.contains(100), "no chunk past the last");
    }

    #[test]
    fn a_bitmap_has_the_documented_bytes() {
        assert_eq!(hex(&map_encode(&head(), &some_bits())), vector("staged"));
    }

    #[test]
    fn a_bitmap_reads_back_only_with_the_stamp_that_it_was_written_with() {
        let bytes = map_encode(&head(), &some_bits());
        assert_eq!(map_decode(&bytes, &head(), 100), Some(some_bits()));
        let later = MapHead { moment: [4; 16], ..head() };
        assert_eq!(map_decode(&bytes, &later, 100), None);
    }

    #[test]
    fn a_bitmap_with_a_flipped_bit_or_a_missing_byte_is_refused() {
        let bytes = map_encode(&head(), &some_bits());
        for bit in 0..bytes.len() * 8 {
            let mut bad = bytes.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(map_decode(&bad, &head(), 100), None, "bit {bit}");
        }
        for len in 0..bytes.len() {
            assert_eq!(map_decode(&bytes[..len], &head(), 100), None, "{len} bytes");
        }
    }

    #[test]
    fn a_bitmap_of_another_segment_root_or_length_is_refused() {
        let bytes = map_encode(&head(), &some_bits());
        let mut other = head();
        other.version.root = Digest([6; 32]);
        assert_eq!(map_decode(&bytes, &other, 100), None);
        assert_eq!(map_decode(&bytes, &MapHead { len: 1, ..head() }, 100), None);
        assert_eq!(map_decode(&bytes, &head(), 101), None);
    }
}
