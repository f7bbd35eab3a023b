//! Items of `ringway::stats` at level 1.

use std::cell::Cell;
use std::fmt::Debug;
use std::time::Duration;

use ringway::ids::{Nanos, NodeId, UnixNanos};
use ringway::stats::*;
#[cfg(feature = "daemon")]
use serde::{Serialize, de::DeserializeOwned};

structs! {
    PeerStats {
        bytes_fetched: Counter, bytes_served: Counter, landed: Counter, failed: Counter,
        chunks_refetched: Counter, set_aside: Counter,
    }
    ProposalStats {
        committed: Counter, refused: Counter, not_taken: Counter, unknown: Counter, failed: Counter,
        commit: Histogram,
    }
    TransferStats {
        bytes_fetched: Counter, bytes_refetched: Counter, bytes_lent: Counter, chunks_lent: Counter,
        bytes_served: Counter, bytes_relayed: Counter, chunks_reused: Counter, chunks_refetched: Counter,
        chunks_together: Counter, planned: Counter, planned_already: Counter, held_already: Counter,
        own: Counter, linked: Counter, bytes_linked: Counter, left_out: Counter, landed: Counter,
        landing: Histogram, failed: Counter, failures: [Counter; 8], refusals: [Counter; 8],
        no_source: Counter, walk: WalkStats, peers: Peers,
    }
    WalkStats {
        walks: Counter, entries: Counter, held: Counter, found: Counter, began: Cell<UnixNanos>,
        ended: Cell<UnixNanos>,
    }
    TransportStats {
        dials: Counter, dial_failures: Counter, accepts: Counter, accept_failures: Counter,
        unproven_evicted: Counter, unproven_timed_out: Counter, refused: [Counter; 16],
        connections: Counter, hand_overs: Counter, cut_for_rubbish: Counter, tag_failures: Counter,
        credit_overruns: Counter, cut_for_silence: Counter, frames_in: Counter, frames_out: Counter,
        control_bytes_in: Counter, control_bytes_out: Counter, payload_bytes_in: Counter,
        payload_bytes_out: Counter, sent: SentStats, payload_bytes_moved: Counter,
        payloads_unregistered: Counter, streams_opened: Counter, streams_accepted: Counter,
        streams_reset: Counter,
    }
    Sent {
        bytes_by_reference: u64, bytes_zero_copy: u64, bytes_copied_by_kernel: u64, bytes_copied: u64,
        zero_copy_sends: u64, zero_copy_sends_copied: u64,
    }
}

traits! {
    Copy, Debug, Default, Eq, Send, Sync, Unpin => Sent;
    Debug, Default, Send, Sync, Unpin => CheckpointStats;
    Debug, Default, Send, Unpin => Histogram PeerStats Peers ProposalStats TransferStats WalkStats
        Counter Seldom TransportStats SentStats;
}

#[cfg(feature = "daemon")]
traits! {
    Serialize, DeserializeOwned => Sent;
}

calls! {
    Peers::set: fn(&Peers, Vec<NodeId>);
    Peers::count: fn(&Peers, NodeId, fn(&PeerStats));
    Peers::map: fn(&Peers, fn(NodeId, &PeerStats) -> u64) -> Vec<u64>;
    CheckpointStats::made: fn(&CheckpointStats);
    CheckpointStats::failed: fn(&CheckpointStats, bool);
    CheckpointStats::froze: fn(&CheckpointStats, Duration);
    CheckpointStats::get: fn(&CheckpointStats) -> [u64; 4];
    Histogram::count: fn(&Histogram, Nanos);
    Histogram::counts: fn(&Histogram) -> [u64; 21];
    Histogram::sum: fn(&Histogram) -> Nanos;
    TransferStats::count_refusal: fn(&TransferStats, u16);
    Counter::count: fn(&Counter);
    Counter::add: fn(&Counter, u64);
    Counter::add_bytes: fn(&Counter, usize);
    Counter::get: fn(&Counter) -> u64;
    Seldom::is_due: fn(&Seldom, Nanos) -> bool;
    TransportStats::count_refused: fn(&TransportStats, u16);
    Sent::zero_copy: fn(u64, bool) -> Sent;
    Sent::plus: fn(Sent, Sent) -> Sent;
    SentStats::add: fn(&SentStats, Sent);
    SentStats::get: fn(&SentStats) -> Sent;
}

constants! {
    [Nanos; 20] => BOUNDS;
    usize => BUCKETS FAILURES_COUNTED REFUSALS_COUNTED REFUSED_CODES_COUNTED;
}
