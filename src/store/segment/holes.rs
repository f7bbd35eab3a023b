//! Holes: if a segment has a whole chunk of zeros, its zeros take no space.

use std::ops::Range;

use crate::base::digest::{Kernel, VerifiedChunks, zeros_digest};
use crate::base::limits::IO_ALIGNMENT;

/// Returns whether a segment is written with holes. That is so if it has a whole chunk of zeros. The space of such a
/// segment is not allocated beforehand.
pub(super) fn has_holes(kernel: Kernel, chunks: &VerifiedChunks) -> bool {
    chunks.chunk_count() > 1 && chunks.digests().contains(&zeros_digest(kernel))
}

/// Returns the part of a chunk that has to be written to a file that reads as zeros so far. It reaches from the first
/// to the last block that has other bytes. The chunk's content is followed by zeros up to `span`.
pub(super) fn content_of(content: &[u8], span: usize) -> Range<usize> {
    let has_content = |block: &[u8]| block.iter().any(|byte| *byte != 0);
    let mut blocks = content.chunks(IO_ALIGNMENT);
    let Some(first) = blocks.position(has_content) else { return 0..0 };
    let last = blocks.rposition(has_content).map_or(first, |behind| first + 1 + behind);
    first * IO_ALIGNMENT..((last + 1) * IO_ALIGNMENT).min(span)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_blocks_with_content_are_written_and_no_others_at_the_ends() {
        const BLOCK: usize = IO_ALIGNMENT;
        let with = |bytes: usize, set: &[usize]| {
            let mut content = vec![0_u8; bytes];
            set.iter().for_each(|at| content[*at] = 1);
            content_of(&content, bytes.next_multiple_of(BLOCK))
        };
        assert_eq!(with(4 * BLOCK, &[]), 0..0);
        assert_eq!(with(4 * BLOCK, &[0]), 0..BLOCK);
        assert_eq!(with(4 * BLOCK, &[BLOCK, 3 * BLOCK - 1]), BLOCK..3 * BLOCK);
        assert_eq!(with(4 * BLOCK, &[0, 4 * BLOCK - 1]), 0..4 * BLOCK);
        assert_eq!(with(BLOCK + 5, &[BLOCK + 4]), BLOCK..2 * BLOCK, "the last block is padded");
        assert_eq!(content_of(&[0, 1], 2), 0..2, "without direct I/O it is not");
    }
}
