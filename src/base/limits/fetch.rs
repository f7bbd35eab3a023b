//! Bounds of fetching: concurrency, queues, rate limits, sources, and the cores that help with one segment.

use crate::base::backoff::Backoff;
use crate::base::ids::Nanos;

use super::{CHUNK_BYTES, PROGRESS_TIMEOUT, STREAM_CREDIT_BYTES};

/// Segments that one shard fetches at a time. Credit and the slab bound the bytes of large ones in flight. A process
/// with a high limit of open files fetches further small ones.
pub const FETCHES_MAX: usize = 256;
/// Concurrent fetches of one shard that are not live. The others are kept for segments that are registered just now.
pub const FETCHES_BEHIND_MAX: usize = FETCHES_MAX / 4 * 3;
/// Segments that wait in a shard's fetch queue. The others stay in the difference between manifest and disk, which is
/// computed again.
pub const FETCH_QUEUE_MAX: usize = 1024;
/// Size in bytes from which on a node looks for a segment's content in its own files before it fetches the segment.
///
/// A link of 16 or 32 KiB costs as much CPU as a fetch over loopback (0.45 ms, both sides). A link of 64 KiB costs 0.14
/// ms more, and one of 1 MiB 2 ms less. Linked content is written and stored only once. The figures are medians of five
/// alternated runs on ext4 with two processors.
pub const LINK_BYTES_MIN: u64 = 32 * 1024;
/// Segments whose content a shard looks for on its own node at a time. The shard asks the other shards for all of them
/// with one request.
pub const LOOKS_MAX: usize = FETCHES_MAX;
/// Segments with content on this node that are digested and linked at a time. Each takes two chunks of memory.
pub const LINKS_MAX: usize = 8;
/// Time limit for a node's other shards to answer whether they hold some content. They answer without I/O. Of 586
/// rounds by two cores during landings, half took 0.16 ms at most, and the slowest took 11 ms.
pub const LOOK_TIMEOUT: Nanos = Nanos::from_millis(50);
/// Length of the fetch queue up to which segments that are not live are added.
pub const FETCH_QUEUE_BEHIND_MAX: usize = FETCH_QUEUE_MAX / 5 * 4;
/// Smallest rate limit, in bytes per second: one chunk. Below it, the time between two chunks would exceed the time
/// that a peer waits for progress.
pub const RATE_BYTES_MIN: u64 = CHUNK_BYTES as u64;
/// Greatest rate limit, in bytes per second: one terabyte.
pub const RATE_BYTES_MAX: u64 = 1 << 40;
/// Smallest burst that a rate limit allows after a pause, in bytes. The burst is two chunks, so that one may be on its
/// way to the disk.
pub const RATE_BURST_BYTES_MIN: u64 = 2 * CHUNK_BYTES as u64;
/// Burst that a rate limit allows after a pause, as a time at the full rate, where that is more than
/// `RATE_BURST_BYTES_MIN`. The time is longer than a task waits for its turn.
pub const RATE_BURST_TIME: Nanos = Nanos::from_millis(50);
/// Segments that land with one group commit.
pub const LANDING_BATCH_MAX: usize = 512;
/// Ranges of one segment that are requested at a time. The next ranges are requested when these have arrived.
pub const FETCH_RANGES_MAX: usize = 64;
/// Size of a segment from which its chunks of zeros are not fetched. Waiting for the chunk list costs a round trip.
pub const HOLES_SKIPPED_BYTES_MIN: u64 = 1024 * CHUNK_BYTES as u64;
/// Size in bytes from which on a segment is fetched from several nodes at once. Below, the round trips of another
/// stream cost more than the stream saves.
pub const SPREAD_BYTES_MIN: u64 = 2 * CHUNK_BYTES as u64;
/// Pause before an origin is asked again that has not pinned its file yet. An origin may apply an entry a moment later
/// than the node that asks.
pub const ORIGIN_PAUSE: Nanos = Nanos::from_millis(20);
/// Repeated requests to such an origin before other nodes are asked.
pub const ORIGIN_ASKS_MAX: u32 = 5;
/// Nodes that one segment is fetched from at a time.
pub const SPREAD_SOURCES_MAX: usize = 16;
/// Time that a node waits for a requested chunk which it is still fetching itself, while no other chunk of the segment
/// arrives. The time is well below `PROGRESS_TIMEOUT`, because the requester receives nothing meanwhile.
pub const PARTIAL_WAIT: Nanos = Nanos::from_secs(2);
/// Longest wait for such a chunk while other chunks of the segment arrive. After it, the requester asks again, or asks
/// another node.
pub const PARTIAL_WAIT_MAX: Nanos = Nanos::from_secs(6);
/// Time limit for the node to get back its permit to serve a segment after such a wait. The node releases the permit
/// while it waits.
pub const PLACE_WAIT: Nanos = Nanos::from_secs(2);
/// Time for which a chunk may wait for the source's rate limits after its turn has come. Then the source refuses the
/// chunk as busy, so that the requester does not take the source for silent.
pub const PACE_WAIT_MAX: Nanos = Nanos::from_secs(10);
/// Pause before a replica is asked again that has not yet begun to fetch the requested segment.
pub const SPREAD_PAUSE: Nanos = Nanos::from_millis(100);
/// Repeated requests to such a replica.
pub const SPREAD_ASKS_MAX: u32 = 20;
/// Time that a node waits for a segment's other sources after the first source has sent its part.
///
/// The wait ends when no chunk has arrived for this time. The wait also ends when the other sources have taken this
/// much longer than the first source would have taken for the same chunks.
pub const SPREAD_PATIENCE: Nanos = Nanos::from_secs(2);
/// Fewest missing chunks of a segment for which other cores are asked to help: two pieces for each of two cores. Pulls
/// of 128 files of 16 MiB took 1.55 s with two cores and 1.85 s with one. Source and target ran on the same two
/// processors.
pub const LEND_CHUNKS_MIN: u32 = 4 * LEND_PIECE_CHUNKS_MIN;
/// Most chunks of a piece that another core fetches. Between two pieces, that core waits once for its writes.
pub const LEND_PIECE_CHUNKS_MAX: u32 = 64;
/// Fewest chunks of a piece near the end of a segment, if as many are left. Each piece is a request of its own.
pub const LEND_PIECE_CHUNKS_MIN: u32 = 4;
/// Cores that are asked to help with one segment.
pub const LEND_CORES_MAX: u16 = 8;
/// Default number of cores of a pull. The source has one core and needs a sixth of the target's CPU time
/// (benches/results/profile.txt).
pub const PULL_CORES_DEFAULT: u16 = 4;
/// Bytes to fetch from which on a pull uses more than one core. Creating another thread, ring and slab takes about 10
/// ms.
pub const PULL_CORES_BYTES_MIN: u64 = 64 * CHUNK_BYTES as u64;
/// Pieces that one helping core has at a time: one in progress, and one that it has requested.
pub const LEND_PIECES_MAX: usize = 2;
/// Chunks that one helping core has at a time.
pub const LEND_OUT_CHUNKS_MAX: u32 = 2 * LEND_PIECE_CHUNKS_MAX;
/// Messages from one helping core that wait for the segment's owner.
pub const LEND_NEWS_MAX: usize = 8;
/// Pause before a core that had no time to help is asked again.
pub const LEND_PAUSE: Nanos = Nanos::from_millis(500);
/// Pause before a core that failed to help is asked again, because it did not reach the source or was refused there.
pub const LEND_FAILED_PAUSE: Nanos = Nanos::from_secs(10);
/// Large segments that are requested from one source at a time where other cores help: one that arrives, and the next
/// one.
pub const LEND_SEGMENTS_MAX: usize = 2;
/// Concurrent writes of one landing.
pub const WRITES_MAX: usize = 4;
/// Answers that wait for one request of a stream. An answer returns its credit when it is taken from the stream. So the
/// waiting answers add to the bytes that the credit bounds, and all of them should fit the registered buffers.
pub const STREAM_QUEUE_MAX: usize = 2;
/// Bytes of one-chunk segments that are requested on a stream and not written yet. A large segment has as many on their
/// way and in its writes.
pub(crate) const STREAM_UNWRITTEN_BYTES_MAX: usize = STREAM_CREDIT_BYTES + WRITES_MAX * CHUNK_BYTES;
/// Attempts to fetch one segment before it rests until the next comparison of manifest and disk.
pub const FETCH_ATTEMPTS_MAX: u32 = 3;
/// First pause between attempts. The pause doubles each time, with jitter.
pub const BACKOFF_FIRST: Nanos = Nanos::from_millis(500);
/// Longest pause between attempts.
pub const BACKOFF_MAX: Nanos = Nanos::from_secs(30);
/// Back-off of a fetch, and of other work that waits for a disk or a peer.
pub(crate) const BACKOFF: Backoff = Backoff::new(BACKOFF_FIRST, BACKOFF_MAX);
/// Number of occasions within `DAMAGE_WINDOW` on which a source sent damaged chunks, after which it is set aside.
pub const DAMAGE_OCCASIONS_MAX: usize = 3;
/// Period in which damaged chunks count against a source. The period holds many pauses of `BACKOFF_MAX`, so that a
/// source that damages every chunk is found.
pub const DAMAGE_WINDOW: Nanos = Nanos::from_secs(600);
/// Time for which a source is set aside. The time is long compared with the cost of a damaged chunk, and short compared
/// with the replacement of a card or a cable.
pub const SOURCE_ASIDE: Nanos = Nanos::from_secs(600);
/// Time after which a pull ends if its source only reports that it is busy.
pub const SOURCE_BUSY_MAX: Nanos = Nanos::from_secs(300);
/// Segments that one core serves at a time. Further requests are refused, except that a peer without a served segment
/// gets one in addition.
pub const SERVES_MAX: usize = 64;
/// Segments that one core serves to one peer at a time.
pub const PEER_SERVES_MAX: usize = SERVES_MAX / 2;

const _: () = assert!(BACKOFF_MAX.0 * 2 < SOURCE_BUSY_MAX.0);
const _: () = assert!(PARTIAL_WAIT.0 <= PARTIAL_WAIT_MAX.0);
const _: () = assert!((PARTIAL_WAIT_MAX.0 + PLACE_WAIT.0) * 3 < PROGRESS_TIMEOUT.0 * 2);
const _: () = assert!(PARTIAL_WAIT_MAX.0 + PLACE_WAIT.0 < PACE_WAIT_MAX.0);
const _: () = assert!((PACE_WAIT_MAX.0 + PLACE_WAIT.0) * 6 <= PROGRESS_TIMEOUT.0 * 5);
const _: () = assert!(BACKOFF_MAX.0 * DAMAGE_OCCASIONS_MAX as u64 * 2 < DAMAGE_WINDOW.0);
const _: () = assert!(LEND_PIECE_CHUNKS_MIN <= LEND_PIECE_CHUNKS_MAX);
const _: () = assert!(
    (LEND_CORES_MAX as usize) < PEER_SERVES_MAX,
    "an owner's helpers do not take all that the source has for it"
);
