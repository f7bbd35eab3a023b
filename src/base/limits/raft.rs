//! Bounds of consensus: the log of a group, its messages, elections and snapshots.

use crate::base::ids::Nanos;

use super::{ENTRY_BYTES_MAX, FRAME_BODY_BYTES_MAX, IO_ALIGNMENT};

/// Bytes of one file of a group's log.
pub const LOG_FILE_BYTES: u64 = 16 * 1024 * 1024;
/// Bytes of one batch of a log, which is written with one write and one flush. A single entry may be larger.
pub const LOG_BATCH_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Interval at which a log that waits for free disk space checks for it.
pub const LOG_ROOM_INTERVAL: Nanos = Nanos::from_millis(500);
/// Bytes of entries that wait to be written to a log. Above it, further appends wait.
pub const LOG_PENDING_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Bytes of a log's latest entries that are kept in memory, without the entries that wait to be written.
pub const LOG_CACHE_BYTES: usize = 2 * 1024 * 1024;
/// Bytes of entries that are read from a log at once. A single entry may be larger.
pub const LOG_READ_BYTES_MAX: usize = 1024 * 1024;
/// Idle time of a log after which it marks its last batch as durable.
pub const LOG_MARK_AFTER: Nanos = Nanos::from_secs(1);
/// Entries of one message to a follower.
pub const APPEND_ENTRIES_MAX: usize = 1024;
/// Messages with entries that are in flight to one follower.
pub const APPENDS_IN_FLIGHT_MAX: usize = 16;
/// Time limit for the answer to a message with entries. The follower flushes its log first, in the worst case beside
/// bulk writes.
pub const APPEND_TIMEOUT: Nanos = Nanos::from_secs(2);
/// Time limit for the answer to a request for a vote. The voter flushes its vote first, and may need a new log file.
pub(crate) const VOTE_TIMEOUT: Nanos = Nanos::from_secs(5);
/// Time limit for the answer to one piece of a snapshot.
pub const SNAPSHOT_PIECE_TIMEOUT: Nanos = Nanos::from_secs(15);
/// Time limit for the answer to a whole snapshot. The follower checks and installs the snapshot first.
pub const SNAPSHOT_INSTALL_TIMEOUT: Nanos = Nanos::from_secs(120);
/// Calls of one stream that are served at a time.
pub const RAFT_CALLS_MAX: usize = 64;
/// Leader leases for which a voter misses the leader before a follower that reaches both asks for the lead.
pub const UNLED_LEASES: u64 = 6;
/// Time for which that follower does not ask again after it has got the lead.
pub const BRIDGE_PAUSE: Nanos = Nanos::from_secs(60);
/// Time for which no automatic step takes the lead from that follower.
pub const BRIDGE_KEPT: Nanos = Nanos::from_secs(600);
/// Interval between a leader's heartbeats.
pub const HEARTBEAT_DEFAULT: Nanos = Nanos::from_millis(100);
/// Shortest time that a follower waits after the end of its leader's lease before it starts an election.
///
/// The lease ends `ELECTION_MAX_DEFAULT` after the last heartbeat. So a new leader is elected within twice that time
/// and a round trip, which is below one second. A flush takes 0.31 ms at the 99th percentile, and 1.0 ms beside bulk
/// writes that the write scheduler admits (measured, D13).
pub const ELECTION_MIN_DEFAULT: Nanos = Nanos::from_millis(200);
/// Longest time that a follower waits after the end of its leader's lease before it starts an election, and the length
/// of the lease. See `ELECTION_MIN_DEFAULT`.
pub const ELECTION_MAX_DEFAULT: Nanos = Nanos::from_millis(400);
/// Groups on one core up to which the configured times of heartbeats and elections hold.
pub const CORE_GROUPS_UNSTRETCHED: u32 = 256;
/// Time that each group of a core with more groups adds to the interval between heartbeats.
pub const CORE_HEARTBEAT_GAP: Nanos = Nanos(HEARTBEAT_DEFAULT.0 / 128);
/// Time without a change after which a group sleeps.
pub const SLEEP_AFTER: Nanos = Nanos::from_secs(5);
/// Bytes written to a log after which the next snapshot is taken.
pub const SNAPSHOT_LOG_BYTES: u64 = 64 * 1024 * 1024;
/// Default number of entries after which the next snapshot is taken.
pub const SNAPSHOT_LOG_ENTRIES: u64 = 50_000;
/// Entries before a snapshot that stay in the log, so that a follower that lags slightly needs no snapshot.
pub const LOG_ENTRIES_KEPT: u64 = 4096;
/// Bytes of those entries. Every start reads them.
pub const LOG_BYTES_KEPT: u64 = LOG_FILE_BYTES;
/// Greatest distance by which the term of a vote may be ahead of the known term. Elections without a pause would not
/// make as many terms in a hundred years. The distance is also small enough that no single message uses the terms up.
/// After the last term, no leader could be elected.
pub const TERM_LEAP_MAX: u64 = 1 << 36;
/// Distance in the index between a generation's last entry and the next generation's first one. Clients may hold ids
/// and cursors of entries that only the lost majority had. None of them may refer to a new entry.
pub const GENERATION_INDEX_LEAP: u64 = 1 << 32;
/// Distance in the term between a generation's last entry and the next generation's first one.
pub const GENERATION_TERM_LEAP: u64 = 1 << 20;
/// Generations of a cluster that its nodes remember.
pub const GENERATIONS_MAX: usize = 64;
/// Sealed files of one log that are mapped into memory at a time.
pub const LOG_MAPPINGS_MAX: usize = 4;

const _: () = assert!(ENTRY_BYTES_MAX < LOG_BATCH_BYTES_MAX);
const _: () = assert!((LOG_BATCH_BYTES_MAX as u64) * 2 < LOG_FILE_BYTES && LOG_FILE_BYTES <= u32::MAX as u64);
const _: () = assert!(LOG_READ_BYTES_MAX + ENTRY_BYTES_MAX < FRAME_BODY_BYTES_MAX + IO_ALIGNMENT);
