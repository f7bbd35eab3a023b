//! Bounds of the library: sizes, counts, depths and times.
//!
//! A bound that several modules share is here, and any other one is beside its use. When a bound is reached, the caller
//! waits or is refused; nothing grows further, and nothing is dropped. Relations between bounds are asserted at compile
//! time.
//!
//! The submodules hold the bounds of one area each: fetches, the manifest, Raft, and the transport. The binary has its
//! own bounds.

mod fetch;
mod manifest;
mod raft;
mod tail;
mod transport;

use crate::base::backoff::Backoff;
use crate::base::ids::Nanos;

pub use fetch::*;
pub use manifest::*;
pub use raft::*;
pub use tail::*;
pub use transport::*;

/// Bytes of a leaf of the digest tree (decision D7).
pub const LEAF_BYTES: usize = 64 * 1024;
/// Bytes of a chunk, the unit of fetching, resuming, refetching and striping. The digest tree depends on it, so another
/// value would change the root digest of every larger file.
pub const CHUNK_BYTES: usize = 1024 * 1024;
/// Leaves of a full chunk.
pub const CHUNK_LEAVES: usize = CHUNK_BYTES / LEAF_BYTES;
/// Bytes of the largest segment. At 1 TiB, its chunk list (32 bytes a chunk) stays under 32 MiB.
pub const SEGMENT_BYTES_MAX: u64 = 1 << 40;
/// Chunks of the largest segment.
pub const SEGMENT_CHUNKS_MAX: u64 = SEGMENT_BYTES_MAX / CHUNK_BYTES as u64;

/// Largest difference of two clocks that agree. A time that changes by more has jumped. Apply depends on this value.
pub const CLOCK_TOLERANCE: Nanos = Nanos::from_secs(60);

/// Alignment of every registered buffer, and of direct I/O unless the file system asks for less.
pub const IO_ALIGNMENT: usize = 4096;
/// Default number of buffers in a core's registered slab. Each buffer holds one chunk.
pub const SLAB_BUFFERS_DEFAULT: u16 = 32;
/// Fewest buffers of a core's slab. To make progress, a transfer needs one buffer that receives and one that is
/// written.
pub const SLAB_BUFFERS_MIN: u16 = 4;
/// Submission queue entries of a core's ring.
pub const RING_ENTRIES: u32 = 256;
/// Operations in flight on one core. Further operations wait in the core's own queue.
pub const OPERATIONS_IN_FLIGHT_MAX: usize = 1024;
/// Tasks polled in one `turn()` before the core looks at the ring again.
pub const TURN_POLLS_MAX: usize = 256;
/// Wakes of other threads that a core collects before it delivers them, at the latest after a round's urgent tasks.
pub const OUTSIDE_WAKES_MAX: usize = 64;
/// Bulk tasks polled after each round of urgent tasks.
pub const TURN_BULK_POLLS_MAX: usize = 16;
/// Time for bulk tasks before the core returns to the ring and to urgent tasks. The time is shorter than the digest of
/// one chunk, so that the chunk's write does not wait for the next digest.
pub const ROUND_BULK_TIME_MAX: Nanos = Nanos(100_000);
/// Default time that a guest core works without a pause, before other tasks of its host run. It is about the time to
/// hash a chunk, so that the last poll of a slice can at most double the slice.
pub const GUEST_SLICE_DEFAULT: Nanos = Nanos::MILLISECOND;
/// Messages that wait in a mailbox between cores.
pub const MAILBOX_MESSAGES_MAX: usize = 1024;
/// Greatest number of concurrent bulk writes to a device that a log writes to as well.
pub const BULK_DEPTH_MAX: usize = 8;
/// First number of concurrent bulk writes to a device after `BULK_ALONE_AFTER` without an urgent write. No flush waits
/// in that queue. Pulls of 2 GiB took 2.83 s at depth 1, 2.60 s at 2, 2.22 s at 4, and 2.30 s at 8.
pub const BULK_ALONE_DEPTH_FIRST: usize = 4;
/// Greatest number of concurrent bulk writes to such a device, used where more depth is faster. A queue of 32 MiB keeps
/// 100 GB/s busy at 0.3 ms a write.
pub const BULK_ALONE_DEPTH_MAX: usize = 32;
/// Pause between writes after which the elapsed time says nothing about the device's speed.
pub const BULK_GAP: Nanos = Nanos::from_millis(10);
/// Time after the last urgent write for which a device counts as shared with urgent writes.
pub const BULK_ALONE_AFTER: Nanos = Nanos::from_secs(2);
/// Longest time that an admitted bulk write waits for urgent writes. A quarter of a millisecond is about one fdatasync
/// of a good disk, and half the time of a 1 MiB write there. So commits without a pause cost bulk writes a third of
/// their rate, not all of it.
pub const BULK_PATIENCE: Nanos = Nanos(250_000);
/// Bytes written at one depth of bulk writes before its rate is known.
pub const BULK_WINDOW_BYTES: u64 = 32 * CHUNK_BYTES as u64;
/// Bytes written between two trials of another depth.
pub const BULK_REST_BYTES: u64 = 1024 * CHUNK_BYTES as u64;
/// Longest time that a trial may take to write its bytes.
pub const BULK_WINDOW_TIME_MAX: Nanos = Nanos::from_secs(2);

/// Operations that one store has in flight for one request, such as the fdatasyncs of a batch or the file checks on
/// open.
pub const STORE_OPERATIONS_MAX: usize = 64;
/// Segments that one store stages at a time. Each holds a file open.
pub const LANDINGS_MAX: usize = 4096;
/// Attempts to give a segment its final name while another process creates files under that name.
pub const RENAME_ATTEMPTS_MAX: usize = 8;
/// Directories without files that a store removes to make way for one segment. If there are more under the segment's
/// name, they count as another owner's content.
pub const HOLLOW_FOLDERS_MAX: usize = 10_000_000;
/// Quarantined files that are made for one name. One file can be quarantined several times, under several names.
pub const QUARANTINE_NAMES_MAX: u32 = 1024;
/// Pins of one file whose segments have no id yet. Each digest of the file adds one.
pub const DRAFTS_OF_FILE_MAX: u32 = 1024;
/// Attempts to lock a store before another process is reported as its user.
pub const STORE_LOCK_ATTEMPTS: usize = 20;
/// Dead records that an inventory may hold, in addition to as many as there are live ones, before it is rewritten.
pub const INVENTORY_SLACK_RECORDS: usize = 4096;
/// Records written in one turn of the core while an inventory is rewritten.
pub const INVENTORY_PAGE_RECORDS: usize = 1024;
/// Records up to which a store looks at all files before it opens. A larger store looks at one file for every
/// `LOOK_SAMPLE_SHARE` of these, and at the others later.
pub const LOOK_FIRST_RECORDS: usize = 16_384;
/// See `LOOK_FIRST_RECORDS`.
pub const LOOK_SAMPLE_SHARE: usize = 16;
/// Names checked in one page when a store opens. The size of a page bounds the memory that the core needs for them.
pub const LOOK_NAMES_MAX: usize = 4096;
/// Pages of names that are checked at the same time.
pub const LOOK_PAGES: usize = 2;
/// Bytes from which on a segment is read and written with direct I/O. Below, the padding and the second change of size
/// cost more than the copy through the page cache.
pub const SEGMENT_BYTES_DIRECT_MIN: u64 = LEAF_BYTES as u64;

/// Period in which a node reads every segment again, unless it is configured.
pub const SCRUB_PERIOD: Nanos = Nanos::from_secs(14 * 24 * 3600);
/// Number of damaged segments that a shard lists for operators.
pub const FINDINGS_MAX: usize = 1000;
/// Number of segments that a node reads again because their chunks arrived damaged elsewhere.
pub const SUSPECTS_MAX: usize = 1000;
/// Size of what an engine may tell the other replicas of its own data, in bytes.
pub const SUMMARY_BYTES_MAX: usize = 4096;
/// Interval between two comparisons of a shard's manifest with its disk if no event causes one earlier.
pub const DERIVE_INTERVAL: Nanos = Nanos::from_secs(300);
/// Manifest entries that are compared with the inventory in one turn, which takes half a millisecond.
pub const DERIVE_PAGE_ENTRIES: usize = 2048;

/// Time limit for founding a cluster: all first members have to answer, and group 0 has to elect its leader.
pub const BOOTSTRAP_TIMEOUT: Nanos = Nanos::from_secs(60);

/// Time after which a committed segment has to be installed on a node for the node to be ready. The effective time is
/// up to twice as long. Under a constant load, some segments are always on their way. At 116 registrations a second on
/// five nodes with two processors, there were ten at any time.
pub const READY_LAG: Nanos = Nanos::from_secs(5);

/// Proposals of one node that wait for their outcome.
pub const PROPOSALS_IN_FLIGHT_MAX: usize = 1024;
/// Default time limit for the outcome of a proposal.
pub const PROPOSE_TIMEOUT: Nanos = Nanos::from_secs(5);
/// Time-out of the calls about objects, unless `Shard::within` sets another one.
pub const OBJECT_TIMEOUT: Nanos = Nanos::from_secs(30);
/// Reads of one shard's objects that have a file and a buffer at a time. Further ones wait.
pub const OBJECT_READS_MAX: usize = 32;

/// Bytes that a checkpoint copies between two checks of its lease. Copying them takes about 10 ms.
pub const CHECKPOINT_PIECE_BYTES: u64 = 16 * 1024 * 1024;

/// Changes that wait in the queue of one shard's registrar.
pub const QUEUE_CHANGES_MAX: usize = 65_536;
/// Bytes of the queued changes, as they are stored in the queue's file. About 50,000 registrations without labels fit.
pub const QUEUE_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Bytes of one queued change: the longest path, labels and reason, and 512 bytes for the fields of fixed size.
pub const QUEUE_CHANGE_BYTES_MAX: usize =
    PATH_BYTES_MAX + LABELS_MAX * (2 * LABEL_BYTES_MAX + 32) + REASON_BYTES_MAX + 512;
/// Free bytes that a rewritten queue file has after its queued changes. They hold 1024 changes that arrive one by one.
pub const QUEUE_ROOM_BYTES: u64 = 4 * 1024 * 1024;
/// Bytes that are added to a queue's file with one write and one flush. A single change may be larger.
pub const QUEUE_BATCH_BYTES_MAX: usize = 1024 * 1024;
/// Callers that wait for space in a queue. Further callers are refused at once.
pub const QUEUE_WAITERS_MAX: usize = 1024;
/// Refused changes that a queue remembers: the latest ones.
pub const REFUSALS_KEPT_MAX: usize = 1024;
/// Bytes of the text with the reason of a refusal.
pub const REFUSAL_BYTES_MAX: usize = 512;
/// Changes that a registrar proposes as one entry.
pub const REGISTRAR_BATCH_MAX: usize = 256;
/// Changes that a registrar prepares ahead of their proposal. Each holds a file open.
pub const REGISTRAR_READY_MAX: usize = 2 * REGISTRAR_BATCH_MAX;
/// Bytes of the changes in one entry, as they are stored in the queue.
pub const REGISTRAR_BATCH_BYTES_MAX: usize = 1024 * 1024;
/// Files that a registrar digests at a time.
pub const REGISTRAR_DIGESTS_MAX: usize = STORE_OPERATIONS_MAX;
/// Back-off of a registrar after a disk error.
pub(crate) const REGISTRAR_BACKOFF: Backoff = Backoff::new(Nanos::from_millis(50), BACKOFF_MAX);
/// Time that a stopping node waits for its registrars. Changes that are left stay in the queues for the next start.
pub const REGISTRAR_STOP_TIMEOUT: Nanos = Nanos::from_secs(2);

/// Nodes of a cluster.
pub const NODES_MAX: usize = 1000;
/// Bytes of a node's name, and of an address.
pub const NODE_TEXT_BYTES_MAX: usize = 255;
/// Retired incarnations that a cluster remembers. The oldest is forgotten first.
pub const INCARNATIONS_RETIRED_MAX: usize = 16 * NODES_MAX;
/// Shards of a node.
pub const SHARDS_MAX: usize = 1024;
/// Cores that one node drives.
pub const CORES_MAX: usize = 256;
/// Latest events of a shard that are served from memory, and the most events of one answer. Older events are read from
/// the shard's files.
pub const EVENTS_MAX: usize = 4096;
/// Events that wait to be written. If there are more, the oldest are lost, and consumers learn of a gap.
pub const EVENTS_UNWRITTEN_MAX: usize = 64 * 1024;
/// Bytes of one event in a file.
pub const EVENT_BYTES_MAX: usize = PATH_BYTES_MAX + REASON_BYTES_MAX + 128;
/// Bytes after which a new event file begins. All event files of a shard together hold over 100,000 events with paths
/// of 60 bytes.
pub const EVENT_FILE_BYTES: u64 = 1024 * 1024;
/// Event files of a shard. The oldest is removed when there are more.
pub const EVENT_FILES_MAX: usize = 16;
/// Interval between flushes of the events. A power cut may take the events since the last flush, and consumers learn of
/// a gap.
pub const EVENTS_SYNC_INTERVAL: Nanos = Nanos::from_secs(1);
/// Longest time for which a poll waits until the events that exist are written.
pub const EVENTS_WRITTEN_WAIT: Nanos = Nanos::from_secs(1);
/// Scans of a directory that keeps changing before its comparison is given up.
pub const CUT_SCANS_MAX: usize = 8;
/// Attempts to open a segment whose file is replaced or removed after it was located.
pub const OPEN_ATTEMPTS_MAX: usize = 3;
/// Unavailable segments that a status lists individually.
pub const UNAVAILABLE_SHOWN_MAX: usize = 32;

const _: () = assert!(CHUNK_BYTES.is_multiple_of(LEAF_BYTES));
const _: () = assert!(LEAF_BYTES.is_multiple_of(IO_ALIGNMENT));
const _: () = assert!(STORE_OPERATIONS_MAX < OPERATIONS_IN_FLIGHT_MAX);
const _: () = assert!(SLAB_BUFFERS_MIN <= SLAB_BUFFERS_DEFAULT);
const _: () = assert!(TURN_BULK_POLLS_MAX <= TURN_POLLS_MAX);
const _: () = assert!(QUEUE_CHANGE_BYTES_MAX < REGISTRAR_BATCH_BYTES_MAX);
const _: () = assert!((QUEUE_BATCH_BYTES_MAX + QUEUE_CHANGE_BYTES_MAX) * 2 < QUEUE_ROOM_BYTES as usize);
