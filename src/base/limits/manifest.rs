//! Bounds of the manifest: the size of entries, batches, sessions and snapshots.

use crate::base::ids::Nanos;

use super::{
    FRAME_BODY_BYTES_MAX, PROPOSALS_IN_FLIGHT_MAX, QUEUE_CHANGES_MAX, REGISTRAR_BATCH_BYTES_MAX,
    REGISTRAR_BATCH_MAX, SEGMENT_BYTES_MAX, SEGMENT_CHUNKS_MAX,
};

/// Bytes of a path in the manifest.
pub const PATH_BYTES_MAX: usize = 4096;
/// Bytes of one component of a path (Linux `NAME_MAX`).
pub const PATH_COMPONENT_BYTES_MAX: usize = 255;
/// Operations of one batch.
pub const BATCH_OPERATIONS_MAX: usize = 10_000;
/// Bytes of one serialised log entry.
pub const ENTRY_BYTES_MAX: usize = 3 * 1024 * 1024;
/// Size in bytes up to which a file travels in the log entry that registers it. Each node writes such a file twice: to
/// its log, and under its name.
pub const INLINE_FILE_BYTES_MAX: u64 = 16 * 1024;
/// Changes of a batch whose small files travel in the log entry. The files of a larger batch are fetched, so that the
/// entry stays within `ENTRY_BYTES_MAX`.
pub const INLINE_CHANGES_MAX: usize = 64;
/// Files of a shard that are durable in its log only. Further registrations wait for their flushes, because the log
/// cannot be purged before them.
pub const INLINE_UNSYNCED_MAX: usize = 2048;
/// Bytes of the small puts of one batch that travel in its log entry. Further ones go the way of large puts.
pub const PUT_BYTES_INLINE_MAX: usize = 1024 * 1024;
/// Small files that wait to land on a node, from which on its further puts wait. The same number of other objects
/// makes its large puts, copies and renames wait.
pub const PUTS_UNLANDED_MAX: usize = 4096;
/// Bytes in memory of a shard's unanswered puts, from which on further ones are refused.
pub const PUT_BYTES_WAITING_MAX: usize = 1024 * 1024 * 1024;
/// Labels of one entry.
pub const LABELS_MAX: usize = 32;
/// Bytes of a label's name, and of its value.
pub const LABEL_BYTES_MAX: usize = 256;
/// Bytes of the reason of a deletion.
pub const REASON_BYTES_MAX: usize = 256;
/// Entries of one page of the manifest, unless the caller asks for fewer.
pub const PAGE_ENTRIES_MAX: usize = 1000;
/// Bytes of removed segments that are kept for readers in any case. More are kept if the manifest's segments have more
/// bytes.
pub const KEPT_FOR_READERS_BYTES_MIN: u64 = 1 << 30;
/// Longest time for which a removed segment is kept for readers.
pub const KEPT_FOR_READERS_TIME: Nanos = Nanos::from_secs(3600);
/// Entries of one manifest.
pub const ENTRIES_MAX: usize = 10_000_000;
/// Outcomes kept for a proposer's session, which is the width of its window of numbers.
pub const SESSION_OUTCOMES_MAX: usize = 1024;
/// Session numbers that a proposer reserves on its disk with one flush.
pub const SESSION_NUMBERS_RESERVED: u64 = 4096;
/// Sessions kept in a manifest. Further sessions are refused until old ones are retired.
pub const SESSIONS_MAX: usize = 4096;
/// Retired sessions that a manifest remembers, so that a late message does not open one of them again.
pub const SESSIONS_RETIRED_MAX: usize = 4096;
/// Receipts of the latest batches with conditions or a token that a manifest keeps. Each has 48 bytes in a snapshot.
pub const RECEIPTS_MAX: usize = 16_384;
/// Repeated calls whose highest attempt a manifest keeps. Each has 32 bytes in a snapshot.
pub const REPEATED_CALLS_MAX: usize = 16_384;
/// Restores that may hold the past of a shard's buckets at the same time.
pub const HOLDS_MAX: usize = 1024;
/// Target size of one slice of a snapshot, in bytes. Writing a slice takes under a millisecond, after which other tasks
/// run. A single entry may be larger.
pub const SNAPSHOT_SLICE_BYTES: usize = 128 * 1024;
/// Bytes of a snapshot that are written between two flushes. The log's next flush may have to wait for that many.
pub const SNAPSHOT_SYNC_BYTES: u64 = 4 * 1024 * 1024;
/// Bytes of one rkyv archive of a snapshot. (32-bit relative pointers end at 2 GiB.)
pub const SNAPSHOT_ARCHIVE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Bytes of one piece of a snapshot file that is sent to a follower.
pub const SNAPSHOT_PIECE_BYTES_MAX: usize = 1024 * 1024;
/// Bytes that one segment of a manifest takes in a snapshot: the longest path and labels, and 1 KiB for the fields of
/// fixed size and for the path of a version.
pub const SNAPSHOT_ENTRY_BYTES_MAX: usize = PATH_BYTES_MAX + LABELS_MAX * (2 * LABEL_BYTES_MAX + 32) + 1024;
/// Bytes that one session takes in a snapshot, with a full window of outcomes.
pub const SNAPSHOT_SESSION_BYTES_MAX: usize = SESSION_OUTCOMES_MAX * 64 + 1024;
/// Bytes that the growing files take in the head of a snapshot, with the longest paths and the most voters.
const SNAPSHOT_GROWING_BYTES_MAX: usize =
    (super::TAILS_MAX + 1) * (PATH_BYTES_MAX + 24 * super::NODES_MAX + 128);
/// Bytes of the largest possible snapshot, of a manifest that has reached all of its bounds. These are 226 GB, nearly
/// all of them paths and labels. A snapshot that is announced as larger is invalid.
pub const SNAPSHOT_BYTES_MAX: u64 = (ENTRIES_MAX * SNAPSHOT_ENTRY_BYTES_MAX
    + SESSIONS_MAX * SNAPSHOT_SESSION_BYTES_MAX
    + (SESSIONS_RETIRED_MAX + RECEIPTS_MAX + REPEATED_CALLS_MAX) * 64
    + SNAPSHOT_GROWING_BYTES_MAX
    + 2 * ENTRY_BYTES_MAX) as u64;
/// Snapshot files of a group that are kept: the latest ones.
pub const SNAPSHOT_FILES_KEPT: usize = 1;

const _: () = assert!(ENTRY_BYTES_MAX < FRAME_BODY_BYTES_MAX);
const _: () = assert!(
    INLINE_CHANGES_MAX * (INLINE_FILE_BYTES_MAX as usize + SNAPSHOT_ENTRY_BYTES_MAX) < ENTRY_BYTES_MAX
);
const _: () = assert!(SEGMENT_CHUNKS_MAX * 32 <= SNAPSHOT_ARCHIVE_BYTES_MAX as u64);
const _: () = assert!((ENTRIES_MAX as u64).checked_mul(SEGMENT_BYTES_MAX).is_some());
const _: () = assert!(ENTRIES_MAX * LABELS_MAX < u32::MAX as usize);
const _: () = assert!(SNAPSHOT_SLICE_BYTES + ENTRY_BYTES_MAX < SNAPSHOT_ARCHIVE_BYTES_MAX);
const _: () = assert!((SESSIONS_RETIRED_MAX + RECEIPTS_MAX + REPEATED_CALLS_MAX) * 64 < ENTRY_BYTES_MAX);
const _: () = assert!(SNAPSHOT_GROWING_BYTES_MAX + ENTRY_BYTES_MAX < SNAPSHOT_ARCHIVE_BYTES_MAX);
const _: () = assert!(PROPOSALS_IN_FLIGHT_MAX <= SESSION_OUTCOMES_MAX);
const _: () =
    assert!(REGISTRAR_BATCH_MAX <= BATCH_OPERATIONS_MAX && REGISTRAR_BATCH_MAX <= QUEUE_CHANGES_MAX);
const _: () = assert!(2 * REGISTRAR_BATCH_BYTES_MAX < ENTRY_BYTES_MAX);
