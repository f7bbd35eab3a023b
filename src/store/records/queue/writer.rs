//! Writer of a queue file. It writes all waiting records together, with one write and one flush.
//!
//! A file has a fixed amount of reserved space. The writer replaces the file by a new one with the current state in
//! three cases:
//! - The space is used up.
//! - The process has just started.
//! - A write or a flush failed. The file is not trusted after that, and all acknowledged changes are in memory.
//!
//! A record that no caller waits for is written with the next flush, or when the queue has been idle for
//! `LOG_MARK_AFTER`.
//!
//! When the queue is idle, the writer also appends an empty batch as a mark. The mark proves that the batch before it
//! was complete. Later bit rot in that batch is then not taken for an unfinished write. A new file has its mark from
//! the start, and every file keeps space for the last one.

use std::rc::Rc;

use crate::base::limits::{LOG_MARK_AFTER, QUEUE_BATCH_BYTES_MAX, QUEUE_ROOM_BYTES};
use crate::base::log_target;
use crate::store::records::replace;
use crate::uring::{Buffer, Core, Errno, File, OpenOptions, WriteScheduler, timeout};

use super::format::{BLOCK_BYTES, QueueRecord, put_batch, put_head, record_bytes};
use super::store::{Inner, NAME, Waiting};

/// Open queue file.
struct Active {
    file: File,
    salt: u64,
    next_batch: u64,
    /// Offset of the next batch.
    offset: u64,
    /// Size of the file, including its reserved space.
    bytes: u64,
}

struct Writer {
    queue: Rc<Inner>,
    active: Option<Active>,
    /// Whether the last batch needs no mark, because it is one or has one.
    is_marked: bool,
}

enum Next {
    Batch(Vec<Waiting>),
    Rest,
    Close,
}

pub(super) async fn run(queue: Rc<Inner>) {
    let mut writer = Writer { queue, active: None, is_marked: true };
    loop {
        let queue = Rc::clone(&writer.queue);
        let rests = !writer.is_marked || !queue.state.borrow().records.is_empty();
        let next = queue.work.until(|| take(&queue, rests));
        let next = match rests {
            true => timeout(LOG_MARK_AFTER, next).await.unwrap_or_else(|_| Next::Batch(take_records(&queue))),
            false => next.await,
        };
        match next {
            Next::Batch(batch) => writer.flush(batch).await,
            Next::Rest => {}
            Next::Close => break,
        }
    }
    let mut state = writer.queue.state.borrow_mut();
    state.closed = true;
    drop(state);
    writer.queue.moved.notify();
}

/// Returns the next step of the writer, or `None` to wait. Records are taken only if a caller waits for one of them, or
/// if the queue is closing.
fn take(queue: &Inner, rests: bool) -> Option<Next> {
    let (is_empty, awaited, closing) = {
        let state = queue.state.borrow();
        (state.records.is_empty(), state.awaited, state.closing)
    };
    match (is_empty, closing) {
        (true, true) => Some(Next::Close),
        (true, false) => None,
        (false, true) => Some(Next::Batch(take_records(queue))),
        (false, false) if awaited => Some(Next::Batch(take_records(queue))),
        (false, false) => (!rests).then_some(Next::Rest),
    }
}

fn take_records(queue: &Inner) -> Vec<Waiting> {
    let mut state = queue.state.borrow_mut();
    let mut batch = Vec::new();
    let mut bytes = 0;
    while let Some(next) = state.records.front() {
        bytes += record_bytes(&next.record);
        if bytes > QUEUE_BATCH_BYTES_MAX && !batch.is_empty() {
            break;
        }
        batch.extend(state.records.pop_front());
    }
    state.awaited &= !state.records.is_empty();
    batch
}

impl Writer {
    async fn flush(&mut self, batch: Vec<Waiting>) {
        let written = self.write(&batch).await;
        let mut state = self.queue.state.borrow_mut();
        state.flushes += 1;
        let mut told = batch;
        match written {
            Ok(Reach::Batch) => {
                let last = told.iter().filter_map(|waiting| change_of(&waiting.record)).max();
                state.durable = last.unwrap_or(state.durable);
                self.is_marked = told.is_empty();
            }
            Ok(Reach::All { last, records }) => {
                state.durable = last;
                told.extend(state.records.drain(..records));
                state.awaited &= !state.records.is_empty();
                self.is_marked = true;
            }
            Err(errno) => {
                tracing::warn!(
                    target: log_target::JOURNAL,
                    %errno,
                    "the registrar's queue cannot be written; it is written anew next time"
                );
                self.active = None;
                self.is_marked = true;
                told.extend(state.records.drain(..));
                state.awaited = false;
                state.fall_back();
            }
        }
        drop(state);
        for answer in told.into_iter().filter_map(|waiting| waiting.answer) {
            let _nobody_waits_any_more = answer.give(written.as_ref().map(|_| ()).map_err(|errno| *errno));
        }
        self.queue.moved.notify();
    }

    async fn write(&mut self, batch: &[Waiting]) -> Result<Reach, Errno> {
        let _permit = self.queue.scheduler.as_ref().map(WriteScheduler::urgent);
        let Some(active) = &mut self.active else {
            return self.write_anew(batch.is_empty()).await;
        };
        let mut bytes = Vec::new();
        put_batch(&mut bytes, active.salt, active.next_batch, batch.iter().map(|waiting| &waiting.record));
        let mark = if batch.is_empty() { 0 } else { BLOCK_BYTES };
        if active.offset + (bytes.len() + mark) as u64 > active.bytes {
            return self.write_anew(batch.is_empty()).await;
        }
        let length = bytes.len();
        let buffer = Buffer::from_bytes(&bytes);
        active.file.write_at(buffer, 0..length, active.offset).await.0?;
        active.file.sync_data().await?;
        active.offset += length as u64;
        active.next_batch += 1;
        Ok(Reach::Batch)
    }

    /// Replaces the file by a new one with the whole state, including the records that wait. A mark alone (`is_mark`)
    /// does not cause a replacement.
    async fn write_anew(&mut self, is_mark: bool) -> Result<Reach, Errno> {
        if is_mark {
            return Ok(Reach::Batch);
        }
        self.active = None;
        let salt = u64::from_le_bytes(Core::current().random());
        let mut bytes = put_head(salt);
        let reach = {
            let state = self.queue.state.borrow();
            put_batch(&mut bytes, salt, 1, &state.all());
            put_batch(&mut bytes, salt, 2, &[]);
            Reach::All { last: state.kept.next() - 1, records: state.records.len() }
        };
        let offset = bytes.len() as u64;
        let room = offset + QUEUE_ROOM_BYTES;
        let with_room = async move |file: &File| match file.take_room(room, 0).await {
            Ok(()) | Err(Errno::NOT_SUPPORTED) => Ok(bytes),
            Err(errno) => Err(errno),
        };
        let dir = &self.queue.dir;
        replace(dir, NAME, with_room).await?;
        let file = dir.open(NAME, OpenOptions { write: true, ..OpenOptions::default() }).await?;
        self.active = Some(Active { file, salt, next_batch: 3, offset, bytes: room });
        Ok(reach)
    }
}

/// Records that a write made durable.
#[derive(Clone, Copy)]
enum Reach {
    /// The records of the batch.
    Batch,
    /// All changes up to `last`, and the first `records` waiting records.
    All { last: u64, records: usize },
}

fn change_of(record: &QueueRecord) -> Option<u64> {
    match record {
        QueueRecord::Change(held) => Some(held.number),
        QueueRecord::Sent(_) | QueueRecord::Done(_) | QueueRecord::Refused(_) => None,
    }
}
