//! Size of the pieces in which bodies go to their shard. Many bodies at once get small pieces, which bounds the memory
//! of slow clients.

use std::sync::atomic::{AtomicUsize, Ordering};

/// Bytes of the pieces that all bodies fill together, unless each has the smallest one.
const ALL_BYTES_MAX: usize = 64 << 20;
/// Sizes of a leaf and of a chunk. A stream sends whole leaves, and hashes those of a chunk side by side.
const PIECE_BYTES_MIN: usize = 64 << 10;
const PIECE_BYTES_MAX: usize = 1 << 20;

/// Number of bodies that an endpoint reads now.
#[derive(Default)]
pub(super) struct Bodies(AtomicUsize);

/// Share of one body in the memory for pieces.
pub(super) struct PieceSize<'a>(&'a AtomicUsize);

impl Bodies {
    pub(super) fn join(&self) -> PieceSize<'_> {
        self.0.fetch_add(1, Ordering::Relaxed);
        PieceSize(&self.0)
    }
}

impl PieceSize<'_> {
    /// Returns the size of the piece that begins at an offset. No piece crosses the end of a chunk.
    pub(super) fn at(&self, offset: u64) -> usize {
        let share = ALL_BYTES_MAX / self.0.load(Ordering::Relaxed).next_power_of_two();
        let bytes = share.clamp(PIECE_BYTES_MIN, PIECE_BYTES_MAX) as u64;
        (bytes - offset % bytes) as usize
    }
}

impl Drop for PieceSize<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
