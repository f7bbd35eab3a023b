//! Size of the pieces in which bodies go to their shard. Many bodies at once get small pieces, which bounds the memory
//! of slow clients.

use std::sync::atomic::{AtomicUsize, Ordering};

/// Bytes of the pieces that all bodies fill together, unless each has the smallest one.
const ALL_BYTES_MAX: usize = 64 << 20;
/// Sizes of a leaf and of a chunk. A stream sends whole leaves, and hashes those of a chunk side by side.
const PIECE_BYTES_MIN: usize = 64 << 10;
const PIECE_BYTES_MAX: usize = 1 << 20;

/// Number of bodies that the process reads now.
static BODIES: AtomicUsize = AtomicUsize::new(0);

/// Share of one body in the memory for pieces.
pub(super) struct PieceSize(());

impl PieceSize {
    pub(super) fn join() -> Self {
        BODIES.fetch_add(1, Ordering::Relaxed);
        Self(())
    }

    /// Returns the size of the piece that begins at an offset. No piece crosses the end of a chunk.
    pub(super) fn at(&self, offset: u64) -> usize {
        let share = ALL_BYTES_MAX / BODIES.load(Ordering::Relaxed).next_power_of_two();
        let bytes = share.clamp(PIECE_BYTES_MIN, PIECE_BYTES_MAX) as u64;
        (bytes - offset % bytes) as usize
    }
}

impl Drop for PieceSize {
    fn drop(&mut self) {
        BODIES.fetch_sub(1, Ordering::Relaxed);
    }
}
