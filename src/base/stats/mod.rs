//! Counters for status and metrics. They only grow.
//!
//! Each core counts in its own instances without synchronisation, and the code that shows the numbers adds them up. The
//! submodules hold the counters of transfers and checkpoints, and the histogram for durations.

mod checkpoint;
mod histogram;
mod transfer;

use std::cell::Cell;
use std::fmt;

use crate::base::ids::Nanos;
use crate::base::limits::REFUSAL_TELL_AFTER;

pub use checkpoint::CheckpointStats;
pub use histogram::{BOUNDS, BUCKETS, Histogram};
pub use transfer::{
    FAILURES_COUNTED, PeerStats, Peers, ProposalStats, REFUSALS_COUNTED, TransferStats, WalkStats,
};

/// Number that only grows.
#[derive(Default)]
pub struct Counter(Cell<u64>);

impl Counter {
    /// Adds one.
    pub fn count(&self) {
        self.add(1);
    }

    /// Adds `more`.
    pub fn add(&self, more: u64) {
        self.0.set(self.0.get().saturating_add(more));
    }

    /// Adds a number of bytes.
    pub fn add_bytes(&self, bytes: usize) {
        self.add(u64::try_from(bytes).unwrap_or(u64::MAX));
    }

    /// Returns the current number.
    #[must_use]
    pub fn get(&self) -> u64 {
        self.0.get()
    }
}

impl fmt::Debug for Counter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.get())
    }
}

/// Throttle for log messages about events that may repeat often. Counters count every event.
#[derive(Debug, Default)]
pub struct LogThrottle(Cell<Option<Nanos>>);

impl LogThrottle {
    /// Returns whether to log the event now. The first event is logged, and after that one per `REFUSAL_TELL_AFTER`.
    pub fn is_due(&self, now: Nanos) -> bool {
        let is_due = self.0.get().is_none_or(|told| now.since(told) >= REFUSAL_TELL_AFTER);
        if is_due {
            self.0.set(Some(now));
        }
        is_due
    }
}

/// Number of counters for refused handshakes. Each code has its own, except that the last one also counts all higher
/// codes.
pub const REFUSED_CODES_COUNTED: usize = 16;

/// Counters of one core's connections.
#[derive(Debug, Default)]
pub struct TransportStats {
    /// Dials that were started.
    pub dials: Counter,
    /// Dials that gave no connection.
    pub dial_failures: Counter,
    /// Accepted connections, whether they were authenticated later or not.
    pub accepts: Counter,
    /// Accepts that the system refused, because it had no more descriptors or memory.
    pub accept_failures: Counter,
    /// Unauthenticated connections that were closed to make space for newer ones.
    pub unproven_evicted: Counter,
    /// Connections that were not authenticated in time.
    pub unproven_timed_out: Counter,
    /// Handshakes that this core refused, by code.
    pub refused: [Counter; REFUSED_CODES_COUNTED],
    /// Authenticated connections, in both directions.
    pub connections: Counter,
    /// Connections that were handed over to another core of the node.
    pub hand_overs: Counter,
    /// Connections that were closed because the peer violated the protocol.
    pub cut_for_rubbish: Counter,
    /// Connections closed because a frame had a wrong tag or sequence number, as part of `cut_for_rubbish`.
    pub tag_failures: Counter,
    /// Connections closed because a frame exceeded the granted credit, as part of `cut_for_rubbish`.
    pub credit_overruns: Counter,
    /// Connections that were closed because the peer sent nothing or stopped reading.
    pub cut_for_silence: Counter,
    /// Frames that were received and checked.
    pub frames_in: Counter,
    /// Frames that were sent.
    pub frames_out: Counter,
    /// Received bytes of headers, bodies and tags.
    pub control_bytes_in: Counter,
    /// Sent bytes of headers, bodies and tags.
    pub control_bytes_out: Counter,
    /// Received bytes of payload.
    pub payload_bytes_in: Counter,
    /// Sent bytes of payload.
    pub payload_bytes_out: Counter,
    /// Payload that has left, by the way in which it was sent.
    pub sent: SentStats,
    /// Bytes of payload that arrived together with a frame's header and were copied from there to their buffer.
    pub payload_bytes_moved: Counter,
    /// Payloads that were received into memory of their own, because they are small or the core had too few free
    /// buffers.
    pub payloads_unregistered: Counter,
    /// Streams that this side opened.
    pub streams_opened: Counter,
    /// Streams that peers opened.
    pub streams_accepted: Counter,
    /// Streams that one of the sides reset.
    pub streams_reset: Counter,
}

/// Payload that has left, by the way in which it was sent (D10). The four counts of bytes add up to the whole payload.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Sent {
    /// Bytes sent from the page cache by reference.
    pub bytes_by_reference: u64,
    /// Bytes sent from a buffer that the kernel did not copy, according to its report.
    pub bytes_zero_copy: u64,
    /// Bytes of zero-copy sends that the kernel copied nevertheless, according to its report.
    pub bytes_copied_by_kernel: u64,
    /// Bytes sent from a buffer by plain sends, which copy.
    pub bytes_copied: u64,
    /// Completed zero-copy sends.
    pub zero_copy_sends: u64,
    /// Completed zero-copy sends that the kernel copied nevertheless.
    pub zero_copy_sends_copied: u64,
}

impl Sent {
    /// Returns the counts for one zero-copy send of `bytes`. `copied` is the kernel's report.
    #[must_use]
    pub fn zero_copy(bytes: u64, copied: bool) -> Self {
        let sent = Self { zero_copy_sends: 1, ..Self::default() };
        if copied {
            Self { bytes_copied_by_kernel: bytes, zero_copy_sends_copied: 1, ..sent }
        } else {
            Self { bytes_zero_copy: bytes, ..sent }
        }
    }

    /// Returns the sum of both.
    #[must_use]
    pub fn plus(self, more: Self) -> Self {
        Self {
            bytes_by_reference: self.bytes_by_reference.saturating_add(more.bytes_by_reference),
            bytes_zero_copy: self.bytes_zero_copy.saturating_add(more.bytes_zero_copy),
            bytes_copied_by_kernel: self.bytes_copied_by_kernel.saturating_add(more.bytes_copied_by_kernel),
            bytes_copied: self.bytes_copied.saturating_add(more.bytes_copied),
            zero_copy_sends: self.zero_copy_sends.saturating_add(more.zero_copy_sends),
            zero_copy_sends_copied: self.zero_copy_sends_copied.saturating_add(more.zero_copy_sends_copied),
        }
    }
}

/// Growing `Sent` of one connection, or of all connections of a core.
#[derive(Default)]
pub struct SentStats(Cell<Sent>);

impl SentStats {
    /// Adds payload that has left.
    pub fn add(&self, more: Sent) {
        self.0.set(self.0.get().plus(more));
    }

    /// Returns the current counts.
    #[must_use]
    pub fn get(&self) -> Sent {
        self.0.get()
    }
}

impl fmt::Debug for SentStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.get().fmt(f)
    }
}

impl TransportStats {
    /// Counts a handshake that this core refused with `code`.
    pub fn count_refused(&self, code: u16) {
        let place = usize::from(code).min(REFUSED_CODES_COUNTED - 1);
        self.refused[place].count();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_log_message_is_throttled() {
        let seldom = LogThrottle::default();
        let told = [0, 1, 999, 1000, 1001, 2500, 3499].map(|at| seldom.is_due(Nanos::from_millis(at)));
        assert_eq!(told, [true, false, false, true, false, true, false]);
    }

    #[test]
    fn a_code_beyond_the_table_is_counted_in_its_last_slot() {
        let stats = TransportStats::default();
        stats.count_refused(3);
        stats.count_refused(u16::MAX);
        assert_eq!(stats.refused[3].get(), 1);
        assert_eq!(stats.refused[REFUSED_CODES_COUNTED - 1].get(), 1);
    }
}
