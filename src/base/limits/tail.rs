//! Bounds of growing files.

use crate::base::ids::Nanos;

use super::{CHUNK_BYTES, PATH_BYTES_MAX};

/// Terms in the history of one tail. A writer that begins another one forgets the oldest.
pub const TAIL_SPANS_MAX: usize = 128;
/// Bytes of a record of a `Log`.
pub const WAL_RECORD_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Former limit of the queue of a `Log`, which is `TAIL_QUEUED_BYTES_MAX` now. Released programs may name it.
pub const WAL_HELD_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Default size at which a `Log` begins its next file.
pub const WAL_FILE_BYTES: u64 = 64 * 1024 * 1024;
/// Default time-out for opening a `Log`. It outlasts a change of the writer lease.
pub const WAL_OPEN_TIMEOUT: Nanos = Nanos::from_secs(30);
/// Tails of one shard.
pub const TAILS_MAX: usize = 1024;
/// Tails in one list for another member.
pub const TAILS_LISTED_MAX: usize = 256;
/// Bytes of a tail in one frame.
pub const TAIL_PIECE_BYTES: usize = CHUNK_BYTES / 4;
/// Bytes that a writer sends to a replica before the replica has answered.
pub const TAIL_WINDOW_BYTES: u64 = 8 * TAIL_PIECE_BYTES as u64;
/// Longest time for which a replica keeps received bytes without a flush.
pub const TAIL_SYNC_INTERVAL: Nanos = Nanos::from_millis(500);
/// Time for which a replica holds back its answer to an append that needs no flush.
pub const TAIL_ANSWER_DELAY: Nanos = Nanos::from_millis(5);
/// Interval at which an idle writer tells its replicas that it is there.
pub const TAIL_BEAT: Nanos = Nanos::from_millis(500);
/// Time without a word from the writer after which a replica ends the stream.
pub const TAIL_SILENCE: Nanos = Nanos::from_secs(5);
/// Pause before a replica that does not answer is tried again.
pub const TAIL_REST: Nanos = Nanos::from_millis(200);
/// Most bytes in one answer to a reader.
pub const TAIL_READ_BYTES_MAX: usize = CHUNK_BYTES;
/// Largest append that readers get from memory, before the replica has written it.
pub const TAIL_EARLY_BYTES_MAX: usize = 16 * 1024;
/// Readers of one tail whose lag is reported.
pub const TAIL_READERS_MAX: usize = 64;
/// Arrivals that a replica remembers, to tell how old the oldest unread byte is.
pub const TAIL_MARKS_MAX: usize = 1024;
/// Bytes of a slot in the record of a tail.
pub const TAIL_SLOT_BYTES: usize = 8192;
/// Bytes of the redo log after the slots. It takes 1024 small entries, so that few appends wait for a new record.
pub const TAIL_JOURNAL_BYTES_MAX: usize = 4 * CHUNK_BYTES;
/// Bytes of a tail in one entry of its redo log. More bytes are not worth writing twice.
pub const TAIL_ENTRY_BYTES_MAX: usize = 2 * TAIL_PIECE_BYTES;
/// Time without a durable append after which a redo log gives its blocks back.
pub const TAIL_JOURNAL_IDLE: Nanos = Nanos::from_secs(5);
/// Time for which a writer waits for its next append, to tell a replica with it how much a majority has.
pub const TAIL_MAJORITY_DELAY: Nanos = Nanos::from_millis(2);
/// Appends to one owned file that wait for their answer.
pub const TAIL_APPENDS_MAX: usize = 65_536;
/// Bytes of the appends to one owned file that are not written yet.
pub const TAIL_QUEUED_BYTES_MAX: usize = 64 * CHUNK_BYTES;

const _: () = assert!(112 + 24 * TAIL_SPANS_MAX + PATH_BYTES_MAX <= TAIL_SLOT_BYTES);
