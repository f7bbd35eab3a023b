//! Set of the written chunks of a staged segment, in memory and as a durable map beside the staged data.
//!
//! The map on disk has the segment, its root and length, the moment at which it was written, and a checksum. A torn or
//! foreign map counts as no map, and the chunks are then hashed in place.

use std::ops::Range;

use crate::base::digest::FlatHasher;
use crate::base::ids::{Digest, LogIndex, SegmentId};
use crate::base::wire::{RecordFormat, RecordLayout};

use crate::store::segment::disk::identity::Identity;
use crate::store::segment::private_names::SegmentVersion;

/// Set of chunks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(in crate::store::segment) struct Bits {
    words: Vec<u64>,
    count: u32,
    set: u32,
}

const WORD: u32 = u64::BITS;

impl Bits {
    /// Returns an empty set for a segment of `count` chunks.
    pub(in crate::store::segment) fn none(count: u32) -> Self {
        Self { words: vec![0; place(count.div_ceil(WORD)).0], count, set: 0 }
    }

    /// Adds a chunk.
    pub(in crate::store::segment) fn insert(&mut self, index: u32) {
        assert!(index < self.count, "chunk {index} of {}", self.count);
        let word = &mut self.words[place(index / WORD).0];
        let bit = 1 << (index % WORD);
        self.set += u32::from(*word & bit == 0);
        *word |= bit;
    }

    /// Returns whether a chunk is in the set.
    pub(in crate::store::segment) fn contains(&self, index: u32) -> bool {
        index < self.count && self.words[place(index / WORD).0] & (1 << (index % WORD)) != 0
    }

    /// Returns the number of chunks in the set.
    pub(in crate::store::segment) fn len(&self) -> u32 {
        self.set
    }

    /// Returns whether all chunks are in the set.
    pub(in crate::store::segment) fn is_full(&self) -> bool {
        self.set == self.count
    }

    /// Returns the chunks that are not in the set, as ranges. Chunks for which `skip` returns true are left out.
    pub(in crate::store::segment) fn missing(&self, skip: impl Fn(u32) -> bool) -> Vec<Range<u32>> {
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

const FORMAT: RecordFormat =
    RecordFormat { magic: *b"RWSTAGED", version: 1, layout: RecordLayout::ChecksumAt(12) };
/// Size of a map without its bits.
const HEADER_BYTES: usize = 88;

/// Header of a map: the version that it belongs to, and the moment at which it was written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::store::segment) struct MapHead {
    /// Segment and root.
    pub(in crate::store::segment) version: SegmentVersion,
    /// Length in bytes.
    pub(in crate::store::segment) len: u64,
    /// Moment at which the map was written, as [`moment`] returns it.
    pub(in crate::store::segment) moment: [u8; 16],
}

/// Returns a hash of the boot in which a map is written and of the staged file's identity at that time. A map with
/// another hash is not trusted, because the boot or the file has changed since.
pub(in crate::store::segment) fn moment(boot: [u8; 16], file: &Identity) -> [u8; 16] {
    let mut hasher = FlatHasher::new();
    hasher.update(&boot);
    for word in [file.device, file.inode, file.bytes, file.modified.0] {
        hasher.update(&word.to_le_bytes());
    }
    let Digest(digest) = hasher.finish();
    *digest.first_chunk().expect("a digest has 32 bytes")
}

/// Returns the map as bytes.
pub(in crate::store::segment) fn map_encode(head: &MapHead, bits: &Bits) -> Vec<u8> {
    FORMAT.encode_with_capacity(HEADER_BYTES + bits.words.len() * 8, |writer| {
        writer.zeros(4); // the checksum's place
        writer.u64(head.version.id.index.0);
        writer.u64(head.len);
        writer.u32(head.version.id.ordinal);
        writer.u32(bits.count);
        writer.put(&head.version.root.0);
        writer.put(&head.moment);
        bits.words.iter().for_each(|word| writer.u64(*word));
    })
}

/// Returns the chunks that a map names, if the map is whole and has this header. `None` costs local hashing and nothing
/// else.
pub(in crate::store::segment) fn map_decode(bytes: &[u8], head: &MapHead, count: u32) -> Option<Bits> {
    let decoded = FORMAT.decode(bytes, |fields| {
        let _checksum = fields.u32()?;
        let index = LogIndex(fields.u64()?);
        let len = fields.u64()?;
        let id = SegmentId { index, ordinal: fields.u32()? };
        let found_count = fields.u32()?;
        let version = SegmentVersion { id, root: Digest(fields.array()?) };
        let found = MapHead { version, len, moment: fields.array()? };
        Ok((found == *head && found_count == count, fields.take(fields.left())?))
    });
    let (is_ours, words) = decoded.ok()?;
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::wire::page::vector;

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
        assert_eq!(hex::encode(map_encode(&head(), &some_bits())), vector("staged"));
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
