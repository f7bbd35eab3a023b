//! Bounds of the transport: frames, streams, connections, their memory and their time limits.

use crate::base::ids::Nanos;

use super::{CHUNK_BYTES, IO_ALIGNMENT, PATH_BYTES_MAX};

/// Bytes of a frame's body, without the raw payload after it.
pub const FRAME_BODY_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Bytes of the raw payload of a frame: one chunk.
pub const FRAME_PAYLOAD_BYTES_MAX: usize = CHUNK_BYTES;
/// Digests in one page of a chunk list on the wire.
pub const FRAME_DIGESTS_MAX: usize = 64 * 1024;
/// Bytes of the text in a frame that reports a refusal.
pub const FRAME_TEXT_BYTES_MAX: usize = 256;
/// Bytes of a page's cursor, which holds an entry's position and possibly a path.
pub const CURSOR_BYTES_MAX: usize = PATH_BYTES_MAX + 64;
/// Exceptions in one announcement. A node that has more announces a lower watermark.
pub const ANNOUNCE_EXCEPTIONS_MAX: usize = 64;
/// Streams that each side may have open on one connection.
pub const STREAMS_MAX: usize = 1024;
/// Connections that a core dials for the streams of one class to one core of a peer. A node that leads 1,024 shards has
/// three streams for each of them.
pub const CONNECTIONS_DIALLED_MAX: usize = 4;
/// Connections that one node accepts in total, at least. Cores and shards raise this limit and the next two.
pub const CONNECTIONS_MAX: usize = 512;
/// Connections accepted but not yet authenticated.
pub const CONNECTIONS_UNPROVEN_MAX: usize = 64;
/// Connections of one authenticated peer.
pub const CONNECTIONS_PEER_MAX: usize = 64;
/// Payload bytes that a stream may have in flight towards this node.
pub const STREAM_CREDIT_BYTES: usize = 8 * CHUNK_BYTES;
/// Body and payload bytes that a stream for control messages may have in flight towards this node.
pub const CONTROL_CREDIT_BYTES: i64 = CHUNK_BYTES as i64;
/// Bytes that a new stream may send before its first grant of credit, and the smallest grant for a stream that has none
/// left.
pub const STREAM_CREDIT_FIRST_BYTES: i64 = 64 * 1024;
/// Bytes of credit that each frame costs in addition to its own bytes.
pub const FRAME_CHARGE_BYTES: usize = 128;
/// Bytes that one core grants to all of its streams together, without each stream's minimum.
pub const RECEIVE_CREDIT_BYTES: i64 = 256 * CHUNK_BYTES as i64;
/// Received bytes that wait for their consumers on one core. Above it, a stream that receives more is reset.
pub const RECEIVE_QUEUED_BYTES_MAX: i64 = 2 * RECEIVE_CREDIT_BYTES;
/// Received bytes of one peer that wait for their consumers, over all of its connections with one core. The bound
/// equals the grants of all streams together, so that a stream that keeps to its credit never reaches it.
pub const RECEIVE_PEER_QUEUED_BYTES_MAX: i64 = RECEIVE_QUEUED_BYTES_MAX / 2;
/// Bytes that each peer may be granted, and may have waiting, on one core even if other peers have used up the core's
/// bounds. That is the largest window of one stream.
pub const RECEIVE_PEER_FIRST_BYTES: i64 = STREAM_CREDIT_BYTES as i64;
/// Bytes by which such minimums of the peers may exceed the core's bounds: those of 64 peers.
pub const RECEIVE_FIRSTS_BYTES_MAX: i64 = 64 * RECEIVE_PEER_FIRST_BYTES;
/// Size up to which a payload is received into memory of its own instead of a registered buffer.
pub const PAYLOAD_SMALL_BYTES: usize = IO_ALIGNMENT;
/// Size up to which payloads are copied, so that several of them share the calls that send and receive them.
pub(crate) const PAYLOAD_PACKED_BYTES_MAX: usize = 16 * 1024;
/// Bytes read ahead on a connection, and the most bytes of small frames that are sent in one piece.
pub const READ_AHEAD_BYTES: usize = 64 * 1024;
/// Bytes read ahead where a payload is likely to follow. Payload bytes that are read ahead have to be copied to their
/// buffer.
pub const READ_AHEAD_LEAN_BYTES: usize = 4096;
/// Bytes read ahead before a connection is authenticated.
pub const READ_AHEAD_UNPROVEN_BYTES: usize = 4096;
/// Bytes of a peer's TLS handshake that wait to be processed.
pub const TLS_HANDSHAKE_BYTES_MAX: usize = 32 * 1024;
/// Time for which a peer that TLS refuses may read the reason.
pub const TLS_LINGER: Nanos = Nanos::SECOND;
/// Time after which a node tries TLS again with a peer that does not speak it.
pub const TLS_TRY_AGAIN: Nanos = Nanos::from_secs(60);
/// Time before the end of a certificate from which on the node warns.
pub const CERTIFICATE_WARNING: Nanos = Nanos::from_secs(30 * 24 * 3600);
/// Bytes of bodies that wait to be sent on one connection. Above it, senders wait.
pub const OUTBOX_BYTES_MAX: usize = 4 * CHUNK_BYTES;
/// Streams opened by peers that wait to be accepted.
pub const INCOMING_MAX: usize = 1024;
/// Connections that wait in the kernel to be accepted.
pub const ACCEPT_BACKLOG: u32 = 1024;
/// Peers whose last failed dial is remembered. The oldest is forgotten first.
pub const DIAL_FAILURES_MAX: usize = 1024;
/// First pause after a failed dial. The pause doubles each time, with jitter.
pub const DIAL_BACKOFF_FIRST: Nanos = Nanos::from_millis(50);
/// Longest pause after failed dials, within which the end of a network partition is noticed.
pub const DIAL_BACKOFF_MAX: Nanos = Nanos::from_secs(2);
/// Interval between two log messages about refused connections. Counters count all of them.
pub const REFUSAL_TELL_AFTER: Nanos = Nanos::from_secs(1);
/// Pause after the system has refused an accept.
pub const ACCEPT_PAUSE: Nanos = Nanos::from_millis(50);
/// Silence of a peer after which it is sent a ping.
pub const PING_AFTER: Nanos = Nanos::from_secs(5);
/// Silence on a dialled connection after which it is sent a ping, where call-backs are on.
pub const QUIET_AFTER: Nanos = Nanos::from_secs(1);
/// Silence after which such a connection is mute: its ping has had a second for the answer.
pub const MUTE_AFTER: Nanos = Nanos::from_millis(2250);
/// Interval between two looks for quiet and mute connections.
pub const CALL_BACK_LOOK: Nanos = Nanos::from_millis(250);
/// Time that a dial has for itself before the peer is also asked to call back.
pub const CALL_BACK_AFTER: Nanos = Nanos::from_millis(500);
/// Time limit for the socket of a call-back, which takes two round trips.
pub const CALL_BACK_TIMEOUT: Nanos = Nanos::from_secs(1);
/// Silence of a peer after which its connection is closed.
pub const IDLE_TIMEOUT: Nanos = Nanos::from_secs(15);
/// Time without an open stream after which this node closes a connection that it dialled.
pub const UNUSED_TIMEOUT: Nanos = Nanos::from_secs(60);
/// Bytes per second below which a payload that is received, or a frame that is sent, counts as stalled.
pub const RATE_LEAST_BYTES: u64 = 64 * 1024;
/// Zero-copy sends that the kernel copied nevertheless, after which a connection uses plain sends. Its route does not
/// support zero-copy (kernel-notes/send-zerocopy.md).
pub const ZERO_COPY_COPIED_MAX: u64 = 4;
/// Size in bytes from which on a payload is sent with zero-copy, unless it is packed with others (D42).
pub const ZERO_COPY_BYTES_MIN: usize = 16 * 1024;
/// Payloads in memory that one connection may be reading or sending. More would only wait for the same socket, and a
/// peer that reads nothing would hold more memory.
pub const CONNECTION_LOADS_MAX: usize = 4;
/// Payloads in memory that all connections of one peer with one core may be reading or sending.
pub const PEER_LOADS_MAX: usize = 16;
/// Payloads in memory that all connections of one core may be reading or sending. A peer without one gets one in
/// addition, so that silent peers cannot keep others from being served.
pub const CORE_LOADS_MAX: usize = 64;
/// Size in bytes from which on content is sent from the page cache by reference. Below, the calls cost more than the
/// copies (measured in kernel-notes/sendfile.md).
pub const CACHED_BYTES_MIN: usize = 8 * 1024;
/// Size in bytes from which on the last close of a file is left to another thread than the core that reads it
/// (kernel-notes/cancellation.md).
pub const CLOSE_ASIDE_BYTES_MIN: u64 = 8 * CHUNK_BYTES as u64;
/// Time for which a closed connection may still send data that the kernel holds in this process's buffers.
pub const SEND_GRACE: Nanos = Nanos::SECOND;
/// Time for which a peer may leave sent bytes unacknowledged, or accept none, before the kernel drops the connection.
/// The transport closes a stalled connection earlier; this limit is for connections that the transport no longer
/// watches.
pub const UNACKNOWLEDGED_TIMEOUT: Nanos = Nanos::from_secs(60);
/// Time limit for the handshake, from the accept to the authenticated connection.
pub const HANDSHAKE_TIMEOUT: Nanos = Nanos::from_secs(5);
/// Time limit for connecting to a peer.
pub const DIAL_TIMEOUT: Nanos = Nanos::from_secs(10);
/// Time limit for the first answer on a stream.
pub const ANSWER_TIMEOUT: Nanos = Nanos::from_secs(15);
/// Time limit for a transfer without progress.
pub const PROGRESS_TIMEOUT: Nanos = Nanos::from_secs(15);

const _: () = assert!(FRAME_DIGESTS_MAX * 32 < FRAME_BODY_BYTES_MAX);
const _: () = assert!(CURSOR_BYTES_MAX < FRAME_BODY_BYTES_MAX);
const _: () = assert!(FRAME_BODY_BYTES_MAX <= u32::MAX as usize);
const _: () = assert!(FRAME_PAYLOAD_BYTES_MAX <= FRAME_BODY_BYTES_MAX);
const _: () = assert!(CONNECTIONS_UNPROVEN_MAX < CONNECTIONS_MAX);
const _: () = assert!(CONTROL_CREDIT_BYTES <= STREAM_CREDIT_BYTES as i64);
const _: () = assert!(STREAM_CREDIT_FIRST_BYTES <= CONTROL_CREDIT_BYTES);
const _: () = assert!(RECEIVE_PEER_FIRST_BYTES > (FRAME_BODY_BYTES_MAX + FRAME_PAYLOAD_BYTES_MAX) as i64);
const _: () = assert!(RECEIVE_PEER_FIRST_BYTES < RECEIVE_PEER_QUEUED_BYTES_MAX);
const _: () = assert!(READ_AHEAD_LEAN_BYTES <= READ_AHEAD_BYTES);
const _: () = assert!(PING_AFTER.0 * 2 < IDLE_TIMEOUT.0);
const _: () = assert!(
    IDLE_TIMEOUT.0 + (FRAME_PAYLOAD_BYTES_MAX as u64 / RATE_LEAST_BYTES) * Nanos::SECOND.0
        < UNACKNOWLEDGED_TIMEOUT.0
);
const _: () = assert!(CONNECTIONS_PEER_MAX < CONNECTIONS_MAX);
const _: () = assert!(CONNECTION_LOADS_MAX < PEER_LOADS_MAX && PEER_LOADS_MAX < CORE_LOADS_MAX);
