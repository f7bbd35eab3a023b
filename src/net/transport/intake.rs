//! Reading from a connection's socket. Small frames are read many at a time into a read-ahead buffer. A payload is
//! received straight into its own buffer; only the part of it that was read ahead is copied.

use std::cell::Cell;
use std::rc::Rc;

use rkyv::util::AlignedVec;

use crate::base::ids::Nanos;
use crate::base::limits::{RATE_LEAST_BYTES, READ_AHEAD_LEAN_BYTES};
use crate::uring::{Buffer, Core};

use super::error::Disconnect;
use super::secure_socket::Inbound;

/// Liveness of a peer. The reader updates it, and the periodic check of all connections evaluates it.
#[derive(Debug, Default)]
pub(super) struct Liveness {
    /// Time when a read was last completed. Part of a frame does not count: after a damaged length, a peer's pings
    /// would keep the connection open for hours, with nothing delivered.
    pub(super) heard: Cell<Nanos>,
    /// Time that a long receive may take on top of the idle time-out.
    pub(super) patience: Cell<Nanos>,
}

impl Liveness {
    pub(super) fn now(&self) {
        self.heard.set(Core::current().now());
        self.patience.set(Nanos(0));
    }
}

/// Returns the time that `bytes` may take at the lowest accepted rate.
pub(super) fn patience(bytes: usize) -> Nanos {
    let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
    Nanos((bytes / RATE_LEAST_BYTES).saturating_mul(Nanos::SECOND.0))
}

/// Receiving end of a socket.
pub(super) struct FrameReader {
    socket: Inbound,
    /// Read-ahead buffer. None only while an operation uses it, or after an operation was given up.
    buffer: Option<Buffer>,
    start: usize,
    end: usize,
    /// Whether a payload is likely to follow the next header, so that little is read ahead.
    lean: bool,
    pulse: Rc<Liveness>,
}

impl FrameReader {
    /// Creates an intake that continues after `ahead`, which was received before.
    pub(super) fn new(socket: Inbound, read_ahead_bytes: usize, ahead: &[u8], pulse: Rc<Liveness>) -> Self {
        let mut buffer = Buffer::heap(read_ahead_bytes.max(ahead.len()));
        buffer.append(ahead);
        Self { socket, buffer: Some(buffer), start: 0, end: ahead.len(), lean: false, pulse }
    }

    /// Gives the socket back, with the bytes that are read ahead and not consumed.
    pub(super) fn finish(self) -> (Inbound, Vec<u8>) {
        let ahead = self.ahead().to_vec();
        (self.socket, ahead)
    }

    /// Returns the bytes that are read ahead and not consumed.
    pub(super) fn ahead(&self) -> &[u8] {
        self.buffer.as_ref().and_then(|buffer| buffer.memory().get(self.start..self.end)).unwrap_or_default()
    }

    pub(super) fn consume(&mut self, bytes: usize) {
        assert!(bytes <= self.end - self.start, "{bytes} bytes consumed of {}", self.end - self.start);
        self.start += bytes;
    }

    pub(super) fn capacity(&self) -> usize {
        self.buffer.as_ref().map_or(0, Buffer::capacity)
    }

    pub(super) fn expect_payload(&mut self, lean: bool) {
        self.lean = lean;
    }

    /// Reads until at least `bytes` are ahead. The buffer must have space for them.
    pub(super) async fn fill(&mut self, bytes: usize) -> Result<(), Disconnect> {
        while self.end - self.start < bytes {
            let mut buffer = self.buffer.take().ok_or(Disconnect::Ended)?;
            assert!(bytes <= buffer.capacity(), "{bytes} bytes ahead in a buffer of {}", buffer.capacity());
            if self.start == self.end || buffer.capacity() - self.start < bytes {
                buffer.memory_mut().copy_within(self.start..self.end, 0);
                self.end -= self.start;
                self.start = 0;
            }
            let missing = bytes - (self.end - self.start);
            let wanted = if self.lean { missing.max(READ_AHEAD_LEAN_BYTES) } else { buffer.capacity() };
            let most = buffer.capacity().min(self.end.saturating_add(wanted));
            let (count, back) = self.socket.receive(buffer, self.end..most).await;
            self.buffer = Some(back);
            self.end += count?;
            if self.end - self.start >= bytes {
                self.pulse.now();
            }
        }
        Ok(())
    }

    /// Consumes `bytes` into a vector of their own, for a body that is larger than the read-ahead buffer.
    pub(super) async fn long(&mut self, bytes: usize) -> Result<AlignedVec, Disconnect> {
        let mut out = AlignedVec::with_capacity(bytes);
        while out.len() < bytes {
            // Each piece has to come in time, since the length is not verified yet.
            let piece = self.capacity().min(bytes - out.len()).max(1);
            self.fill(piece).await?;
            out.extend_from_slice(self.ahead().get(..piece).unwrap_or_default());
            self.consume(piece);
        }
        Ok(out)
    }

    /// Consumes `bytes` into `buffer`. Returns the buffer with them as its content, and the number of bytes that were
    /// copied.
    pub(super) async fn payload(
        &mut self,
        mut buffer: Buffer,
        bytes: usize,
    ) -> Result<(Buffer, usize), Disconnect> {
        let here = bytes.min(self.end - self.start);
        buffer.set_filled(0);
        buffer.append(self.ahead().get(..here).unwrap_or_default());
        self.consume(here);
        if here < bytes {
            self.pulse.patience.set(patience(bytes - here));
            buffer = self.socket.receive_all(buffer, here..bytes).await?;
            self.pulse.now();
        }
        buffer.set_filled(bytes);
        Ok((buffer, here))
    }
}
