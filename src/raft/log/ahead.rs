//! Writes zeros to the log's file ahead of the records.
//!
//! The first write to an allocated block changes the file's metadata, so that the next flush also commits the journal
//! of the file system. A block that was written before costs only the flush itself. Recovery reads zeros either way.

use crate::uring::{Buffer, Core, DiskFull, File, Priority, Task};

use super::files::Active;
use super::record::BLOCK_BYTES;

/// Bytes that are written ahead at once.
const AHEAD_BYTES: u64 = 256 * 1024;
/// Size of a batch in bytes above which nothing is written ahead. Large batches are rare and spread the cost of their
/// flush over many records.
const BATCH_BYTES_MAX: u64 = 32 * 1024;
/// Small batches after a large one that write nothing ahead either. The next large batch would use the zeros up.
const BATCHES_AFTER_LARGE: u32 = 8;

/// Blocks of the active file that were written ahead.
#[derive(Default)]
pub(super) struct Ahead {
    /// Number of the file.
    file: u64,
    /// Offset up to which the file was written, or is being written.
    to: u64,
    /// Number of batches that still write nothing ahead.
    pause: u32,
    /// Write in progress, with the offset of its first byte.
    writing: Option<(u64, Task<()>)>,
}

impl Ahead {
    /// Waits until nothing is written ahead below this offset any more.
    pub(super) async fn clear(&mut self, to: u64) {
        if let Some((_, task)) = self.writing.take_if(|(from, _)| *from < to) {
            // The file is as good without the zeros.
            let _ended = task.await;
        }
    }

    /// Writes the next blocks ahead if few are left. `bytes` is the size of the last batch.
    pub(super) fn go_on(&mut self, active: &Active, bytes: u64) {
        self.pause =
            if bytes > BATCH_BYTES_MAX { BATCHES_AFTER_LARGE + 1 } else { self.pause.saturating_sub(1) };
        if self.pause > 0 || self.writing.as_ref().is_some_and(|(_, task)| !task.is_ended()) {
            return;
        }
        if self.file != active.number {
            (self.file, self.to) = (active.number, active.offset);
        }
        let from = self.to.max(active.offset);
        let to = (from + AHEAD_BYTES).min(active.bytes - active.bytes % BLOCK_BYTES as u64);
        if from - active.offset > AHEAD_BYTES / 2 || to <= from {
            return;
        }
        self.to = to;
        let task = Core::current().spawn(Priority::Bulk, write(active.file.clone(), from, to));
        self.writing = Some((from, task));
    }
}

async fn write(file: File, from: u64, to: u64) {
    let bytes = usize::try_from(to - from).expect("a few blocks");
    if let (Err(errno), _) = DiskFull::if_room(file.write_at(Buffer::heap(bytes), 0..bytes, from)).await {
        tracing::debug!(%errno, "the log's next blocks cannot be written ahead");
    }
}
