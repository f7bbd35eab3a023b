//! Checksums that the bytes of an upload get on arrival. CRCs combine, so parts in any order give that of their object
//! without a read.

use std::collections::BTreeMap;
use std::ops::Range;

use crc32fast::Hasher;

use crate::base::limits::CHUNK_BYTES;

/// Bytes of one write, at most a chunk of them, with their CRC-32.
#[derive(Clone, Debug)]
pub(super) struct Block {
    pub(super) place: Range<u64>,
    pub(super) crc: u32,
}

/// Written blocks by their starts. They overlap only if two writes of the same bytes ran at once.
#[derive(Debug, Default)]
pub(super) struct Blocks(BTreeMap<u64, Block>);

impl Block {
    /// Returns the blocks of pieces that are written one after the other, from an offset on.
    pub(super) fn of_write<'a>(mut offset: u64, pieces: impl Iterator<Item = &'a [u8]>) -> Vec<Self> {
        let mut blocks = Vec::<Self>::new();
        for bytes in pieces.flat_map(|piece| piece.chunks(CHUNK_BYTES)) {
            let open = blocks.pop_if(|last| last.bytes() + bytes.len() <= CHUNK_BYTES);
            let Self { place, crc } = open.unwrap_or(Self { place: offset..offset, crc: 0 });
            let mut sum = Hasher::new_with_initial(crc);
            sum.update(bytes);
            offset += bytes.len() as u64;
            blocks.push(Self { place: place.start..offset, crc: sum.finalize() });
        }
        blocks
    }

    pub(super) fn bytes(&self) -> usize {
        (self.place.end - self.place.start) as usize
    }

    /// Returns the bytes of the block that lie in a range, or `None` if `read` is not the block as it arrived.
    pub(super) fn cut(&self, mut read: Vec<u8>, wanted: &Range<u64>) -> Option<Vec<u8>> {
        if read.len() != self.bytes() || crc32fast::hash(&read) != self.crc {
            return None;
        }
        read.truncate((wanted.end - self.place.start) as usize);
        read.drain(..(wanted.start - self.place.start) as usize);
        Some(read)
    }
}

impl Blocks {
    pub(super) fn insert(&mut self, block: Block) {
        if self.0.get(&block.place.start).is_none_or(|known| known.place.end <= block.place.end) {
            self.0.insert(block.place.start, block);
        }
    }

    /// Returns the block that has the byte at an offset.
    pub(super) fn at(&self, offset: u64) -> Option<&Block> {
        self.0.range(..=offset).rev().map(|(_, block)| block).find(|block| block.place.end > offset)
    }
}
