//! State that all lanes of a shard to one peer share.

use std::cell::Cell;

use crate::base::ids::Nanos;
use crate::base::limits::CHUNK_BYTES;
use crate::uring::{Core, Permit, Semaphore, yield_now};

/// Size up to which a piece or a put is small.
pub(super) const SMALL_PIECE_BYTES_MAX: usize = 256 << 10;
/// Pieces that a peer has not written yet. They bound its memory for any number of streams.
const SMALL_PIECES_MAX: usize = 64;
pub(super) const LARGE_PIECES_BYTES_MAX: u64 = 16 << 20;
/// Time for which a peer that has fallen behind gets only the streams that need it. Streams that are cut before their
/// end would take the bandwidth with which it fetches.
const REST: Nanos = Nanos::from_secs(5);

/// Way to one peer.
pub(super) struct Link {
    /// Small puts have their own permits. So they pass large ones, also if many clients send these in small pieces.
    small_puts: Gate,
    small: Gate,
    large: Gate,
    rests_until: Cell<Nanos>,
}

struct Gate {
    permits: Semaphore,
    /// Counts the lanes that wait.
    waiting: Semaphore,
}

impl Link {
    pub(super) fn new(large_bytes_max: u64) -> Self {
        let gate = |most| Gate { permits: Semaphore::new(most), waiting: Semaphore::new(0) };
        Self {
            small_puts: gate(SMALL_PIECES_MAX),
            small: gate(SMALL_PIECES_MAX),
            large: gate(large_bytes_max as usize / CHUNK_BYTES),
            rests_until: Cell::default(),
        }
    }

    /// Waits until a piece of this size may leave. The lane keeps the permit until the peer has written the piece.
    pub(super) async fn admit(&self, bytes: usize, is_small_put: bool) -> Permit {
        let gate = match bytes {
            _ if is_small_put => &self.small_puts,
            ..=SMALL_PIECE_BYTES_MAX => &self.small,
            _ => &self.large,
        };
        if gate.waiting.taken() > 0 {
            // This lane may have freed a permit just now, and must not take it from those that wait.
            yield_now().await;
        }
        let _waiting = gate.waiting.take();
        gate.permits.until(|| gate.permits.try_take()).await
    }

    pub(super) fn rest(&self) {
        self.rests_until.set(Core::current().now().plus(REST));
    }

    pub(super) fn end_rest(&self) {
        self.rests_until.take();
    }

    pub(super) fn is_resting(&self) -> bool {
        Core::current().now() < self.rests_until.get()
    }
}
