//! The only writer of a log. Pending records go out together, in one aligned write and one flush.
//!
//! A failed write or flush stops the log for good. The writer does not retry: after a failed flush, the kernel may have
//! dropped the data that it could not write. The writer does wait for disk space for the next file, because that file
//! holds no data yet. A file system that copies on write may lack space even for an allocated block. The writer then
//! cuts that batch off, and writes it to the next file. It treats a lack of descriptors or memory in the same way.
//!
//! An idle log writes one more batch, which is empty. This mark proves that the batch before it was durable, so
//! recovery never takes later rot for a torn write.

use std::rc::Rc;

use crate::base::broken::{self, Broken};
use crate::base::ids::{LogIndex, Term};
use crate::base::limits::{LOG_BATCH_BYTES_MAX, LOG_MARK_AFTER, LOG_ROOM_INTERVAL};
use crate::raft::types::{LogPosition, Vote};
use crate::uring::{Ballast, Buffer, Core, Errno, Priority, sleep, timeout};

use super::ahead::Ahead;
use super::error::LogStopped;
use super::files::{self, Active, Blocks, CreateStep};
use super::index::Written;
use super::record::{BATCH_BYTES, BLOCK_BYTES, Kind, Record, Stamp, batch_payload, record_bytes};
use super::shape::Shape;
use super::store::{Inner, LogFile, Pending, Waiter, What, content_bytes};

/// Size of the buffer that most batches fit into.
const BUFFER_BYTES: usize = 256 * 1024;
/// Name of the operation that writes a batch.
const WRITE: &str = "write";

/// Writes batches until the log is closed or stops.
pub(super) async fn run(log: Rc<Inner>, active: Option<Active>, next_batch: u64, next_file: u64) {
    let (vote, purged) = {
        let state = log.state.borrow();
        (state.vote, state.index.purged())
    };
    let buffer = Some(Buffer::heap(BUFFER_BYTES));
    let mut writer = Writer {
        log,
        active,
        next_batch,
        next_file,
        vote,
        purged,
        buffer,
        ahead: Ahead::default(),
        is_marked: next_batch == 1,
    };
    let end = loop {
        let log = Rc::clone(&writer.log);
        let most = writer.batch_bytes_max();
        let next = log.work.until(|| take_batch(&log, most));
        let next = match writer.may_mark() {
            true => timeout(LOG_MARK_AFTER, next).await.unwrap_or(Next::Mark),
            false => next.await,
        };
        match next {
            Next::Close => break writer.close().await,
            Next::Mark => {
                if let Err(stopped) = writer.flush(Vec::new()).await {
                    break stopped;
                }
            }
            Next::Batch(batch) => {
                if let Err(stopped) = writer.flush(batch).await {
                    break stopped;
                }
            }
        }
    };
    // The log may be opened again at once.
    writer.ahead.clear(u64::MAX).await;
    stop(&writer.log, &end);
}

enum Next {
    Batch(Vec<Pending>),
    /// No record has arrived for `LOG_MARK_AFTER`.
    Mark,
    Close,
}

/// Takes the pending records, up to `most` bytes and at least one.
fn take_batch(log: &Inner, most: usize) -> Option<Next> {
    let mut state = log.state.borrow_mut();
    let mut bytes = 0;
    let mut batch = Vec::new();
    while let Some(next) = state.pending.front() {
        let content = match &next.what {
            What::Entry { entry, .. } => content_bytes(entry),
            What::Vote(_) | What::Truncated(..) | What::Purged(..) | What::Turn => 0,
        };
        bytes += record_bytes(content);
        if bytes > most && !batch.is_empty() {
            break;
        }
        state.pending_bytes -= content;
        batch.extend(state.pending.pop_front());
    }
    match batch.is_empty() {
        false => Some(Next::Batch(batch)),
        true => state.closing.then_some(Next::Close),
    }
}

/// Marks the log as stopped, and tells all waiting callers why.
fn stop(log: &Inner, why: &LogStopped) {
    if *why != LogStopped::Closed {
        tracing::error!(group = %log.group, %why, "the group has stopped on this node");
    }
    let pending = {
        let mut state = log.state.borrow_mut();
        state.stopped = Some(why.clone());
        state.figures.waits_for_room = false;
        state.pending_bytes = 0;
        std::mem::take(&mut state.pending)
    };
    tell(pending, &Err(why.clone()));
    log.flushed.notify();
}

fn tell(batch: impl IntoIterator<Item = Pending>, result: &Result<(), LogStopped>) {
    for waiter in batch.into_iter().filter_map(|pending| pending.waiter) {
        match waiter {
            Waiter::Openraft(flushed) => flushed.io_completed(result.clone().map_err(Into::into)),
            Waiter::Ours(answer) => {
                let _nobody_waits_any_more = answer.give(result.clone());
            }
        }
    }
}

/// Record that is about to be written, and the ticket of its entry.
struct Unwritten {
    kind: Kind,
    point: LogPosition,
    content: Content,
    ticket: Option<u64>,
}

enum Content {
    None,
    Vote([u8; 1]),
    Entry(Shape),
}

impl Unwritten {
    fn plain(kind: Kind, point: LogPosition) -> Self {
        Self { kind, point, content: Content::None, ticket: None }
    }

    fn vote(vote: Vote) -> Self {
        let point =
            LogPosition { term: Term(vote.leader_id.term), index: LogIndex(vote.leader_id.voted_for.node) };
        let content = Content::Vote([u8::from(vote.committed)]);
        Self { kind: Kind::Vote, point, content, ticket: None }
    }

    fn of(what: &What) -> Option<Self> {
        match what {
            What::Entry { ticket, entry } => {
                let point = LogPosition::of_entry(entry);
                let shape = Shape::of(entry);
                let kind = shape.record(point).kind;
                Some(Self { kind, point, content: Content::Entry(shape), ticket: Some(*ticket) })
            }
            What::Vote(vote) => Some(Self::vote(*vote)),
            What::Truncated(point, _) => Some(Self::plain(Kind::Truncated, *point)),
            What::Purged(point, _) => Some(Self::plain(Kind::Purged, *point)),
            What::Turn => None,
        }
    }

    fn payload(&self) -> &[u8] {
        match &self.content {
            Content::None => &[],
            Content::Vote(granted) => granted,
            Content::Entry(shape) => shape.payload(),
        }
    }
}

struct Writer {
    log: Rc<Inner>,
    active: Option<Active>,
    next_batch: u64,
    next_file: u64,
    /// Vote that was last written.
    vote: Option<Vote>,
    /// Purge position that was last written.
    purged: LogPosition,
    buffer: Option<Buffer>,
    ahead: Ahead,
    /// The last batch is empty.
    is_marked: bool,
}

impl Writer {
    /// Writes an empty last batch. It proves that the batch before it was complete, even if that one rots later.
    async fn close(&mut self) -> LogStopped {
        let wrote_anything = self.log.state.borrow().figures.batches > 0;
        if wrote_anything && let Err(stopped) = self.flush(Vec::new()).await {
            return stopped;
        }
        LogStopped::Closed
    }

    /// Returns the size limit of a batch. Small files take small batches.
    fn batch_bytes_max(&self) -> usize {
        let is_short = self.log.state.borrow().figures.is_short;
        let small =
            self.active.as_ref().filter(|_| is_short).and_then(|file| usize::try_from(file.bytes / 2).ok());
        small.map_or(LOG_BATCH_BYTES_MAX, |bytes| bytes.min(LOG_BATCH_BYTES_MAX))
    }

    /// Returns whether to write a mark if no record arrives. A mark never requires a new file.
    fn may_mark(&self) -> bool {
        let has_room = |active: &Active| active.offset + BLOCK_BYTES as u64 <= active.bytes;
        !self.is_marked && self.active.as_ref().is_some_and(has_room)
    }

    async fn flush(&mut self, batch: Vec<Pending>) -> Result<(), LogStopped> {
        let mut result = self.write(&batch).await;
        if result.is_ok() {
            result = self.cover().await;
        }
        tell(batch, &result);
        self.log.flushed.notify();
        if result.is_ok() && self.log.empty_file().is_some() && !self.log.sweeping.replace(true) {
            let log = Rc::clone(&self.log);
            drop(Core::current().spawn(Priority::Bulk, async move { log.sweep().await }));
        }
        result
    }

    /// Makes the data root's mark cover the file that is written, before anybody hears of what is in it. On a full disk
    /// it waits for room.
    async fn cover(&self) -> Result<(), LogStopped> {
        while let Err(errno) = self.log.patiently(async || self.log.own.cover().await).await {
            if !errno.is_disk_full() || self.log.state.borrow().is_ending {
                return Err(failed("mark", self.next_file - 1, errno));
            }
            self.note_full();
            sleep(LOG_ROOM_INTERVAL).await;
        }
        self.note_room();
        Ok(())
    }

    fn note_full(&self) {
        if !std::mem::replace(&mut self.log.state.borrow_mut().figures.waits_for_room, true) {
            tracing::error!(group = %self.log.group, "the disk is full; the log waits for room");
        }
    }

    fn note_room(&self) {
        if std::mem::take(&mut self.log.state.borrow_mut().figures.waits_for_room) {
            tracing::warn!(group = %self.log.group, "there is room again; the log goes on");
        }
    }

    /// Writes a batch, to a new file if the present one has no space for it.
    async fn write(&mut self, batch: &[Pending]) -> Result<(), LogStopped> {
        let mut is_repeated = false;
        loop {
            let written = self.write_once(batch).await;
            let Err(LogStopped::Disk { doing: WRITE, errno, .. }) = written else { return written };
            if !errno.is_disk_full() && !self.log.waits_for(errno) {
                return written;
            }
            self.cut_refused().await?;
            if std::mem::replace(&mut is_repeated, true) && !self.log.wait_out(errno).await {
                if self.log.state.borrow().is_ending || !errno.is_disk_full() {
                    return written;
                }
                self.note_full();
                sleep(LOG_ROOM_INTERVAL).await;
            }
        }
    }

    /// Cuts a refused batch off: no file may have a part of it when the next one begins with its number. A file without
    /// a batch stays in use if it gets new blocks, or else each attempt would leave one behind.
    async fn cut_refused(&mut self) -> Result<(), LogStopped> {
        self.ahead.clear(u64::MAX).await;
        let active = self.active.take().expect("a file has refused the batch");
        if active.has_no_batch() {
            cut(&self.log, &active).await?;
            match files::allocate(&active.file, active.offset, active.bytes).await {
                Ok(()) => {
                    self.active = Some(active);
                    return Ok(());
                }
                Err(errno) if errno.is_disk_full() || errno.is_shortage() => {}
                Err(errno) => return Err(failed("allocate", active.number, errno)),
            }
        }
        seal(&self.log, active).await
    }

    async fn write_once(&mut self, batch: &[Pending]) -> Result<(), LogStopped> {
        let mut unwritten: Vec<Unwritten> =
            batch.iter().filter_map(|pending| Unwritten::of(&pending.what)).collect();
        self.make_room(&unwritten).await?;
        // A start may have found the file without a batch.
        let is_new = self.active.as_ref().is_some_and(Active::has_no_batch);
        // A new file begins with the state that must outlive the older files: the vote and the purge position at this
        // point of the log.
        if is_new {
            let purged = Some(self.purged).filter(|purged| *purged != LogPosition::START);
            let mut first: Vec<Unwritten> = self.vote.map(Unwritten::vote).into_iter().collect();
            first.extend(purged.map(|purged| Unwritten::plain(Kind::Purged, purged)));
            unwritten.splice(0..0, first);
        }
        {
            let mut state = self.log.state.borrow_mut();
            if std::mem::take(&mut state.committed_waits) || (is_new && state.committed != LogPosition::START)
            {
                unwritten.push(Unwritten::plain(Kind::Committed, state.committed));
            }
        }
        if unwritten.is_empty() && !batch.is_empty() {
            return Ok(());
        }
        self.put(&unwritten).await?;
        self.is_marked = batch.is_empty();
        for pending in batch {
            match &pending.what {
                What::Vote(vote) => self.vote = Some(*vote),
                What::Purged(point, _) => self.purged = *point,
                What::Entry { .. } | What::Truncated(..) | What::Turn => {}
            }
            if let What::Truncated(_, void) | What::Purged(_, void) = &pending.what {
                self.log.state.borrow_mut().void(void);
            }
        }
        Ok(())
    }

    /// Writes one batch and flushes it.
    async fn put(&mut self, unwritten: &[Unwritten]) -> Result<(), LogStopped> {
        let bytes = batch_bytes(unwritten);
        let padded = bytes.next_multiple_of(BLOCK_BYTES);
        let active = self.active.as_mut().expect("room was made");
        let stamp = Stamp { group: self.log.group, salt: active.salt };
        let mut buffer = match self.buffer.take() {
            Some(buffer) if buffer.capacity() >= padded => buffer,
            _ => Buffer::heap(padded.next_multiple_of(BUFFER_BYTES)),
        };
        let spots = encode(unwritten, self.next_batch, stamp, &mut buffer.memory_mut()[..padded]);
        self.ahead.clear(active.offset + padded as u64).await;
        let core = Core::current();
        let begun = core.now();
        let permit = self.log.scheduler.as_ref().map(crate::uring::WriteScheduler::urgent);
        // All earlier bytes of the file are durable: those of a batch, of the head, and of a repair at the start.
        let (written, buffer) = match is_left_in_cache(unwritten) {
            true => active.file.write_at(buffer, 0..padded, active.offset).await,
            false => active.file.write_durably(buffer, 0..padded, active.offset).await,
        };
        drop(permit);
        // A larger buffer stays until the log is idle, when it writes a batch without entries.
        if buffer.capacity() == BUFFER_BYTES || unwritten.iter().any(|one| !one.payload().is_empty()) {
            self.buffer = Some(buffer);
        }
        if let Err(errno) = written {
            return Err(failed(WRITE, active.number, errno));
        }
        let took = core.now().since(begun);
        self.log.pace.note(took);
        let base = active.offset;
        active.offset += padded as u64;
        // With copy on write, only the first write to an allocated block needs no free space.
        if !self.log.state.borrow().figures.is_short {
            self.ahead.go_on(active, padded as u64);
        }
        self.next_batch += 1;
        let mut state = self.log.state.borrow_mut();
        for (one, (offset, bytes)) in unwritten.iter().zip(spots) {
            if let Some(ticket) = one.ticket {
                let offset = u32::try_from(base).expect("a file is shorter than 4 GiB") + offset;
                state.wrote(one.point.index.0, ticket, Written { file: active.number, offset, bytes });
                if one.kind.has_files() {
                    state.figures.bytes_with_files += u64::from(bytes);
                }
            }
        }
        if let Some(file) = state.file_mut(active.number) {
            file.bytes = active.offset;
        }
        state.shrink_cache();
        let figures = &mut state.figures;
        figures.batches += 1;
        figures.records += unwritten.len() as u64;
        figures.bytes += padded as u64;
        figures.flush_latest = took;
        figures.flush_longest = figures.flush_longest.max(took);
        Ok(())
    }

    /// Ensures that a file has space for the batch.
    async fn make_room(&mut self, unwritten: &[Unwritten]) -> Result<(), LogStopped> {
        let state_bytes = 4 * record_bytes(BATCH_BYTES);
        let bytes = (batch_bytes(unwritten) + state_bytes).next_multiple_of(BLOCK_BYTES) as u64;
        let fitting = self.active.as_ref().filter(|active| active.offset + bytes <= active.bytes);
        let to_end = self.log.state.borrow_mut().file_to_end.take();
        if fitting.is_some_and(|active| Some(active.number) != to_end) {
            return Ok(());
        }
        let number = self.next_file;
        let Some(made) = self.create(number, BLOCK_BYTES as u64 + bytes, fitting.is_none()).await? else {
            return Ok(());
        };
        let log = &self.log;
        log.own.has_file(number);
        self.next_file += 1;
        {
            let mut state = log.state.borrow_mut();
            state.figures.files += 1;
            state.files.push_back(LogFile {
                number,
                salt: made.salt,
                live: 0,
                bytes: made.offset,
                sealed: false,
                open: Some(made.file.clone()),
                mapping: None,
            });
        }
        self.ahead.clear(u64::MAX).await;
        if let Some(full) = self.active.replace(made) {
            seal(log, full).await?;
        }
        Ok(())
    }
}

impl Writer {
    /// Creates the next file, of at least `needed` bytes. On a full disk it takes one from the ballast, or waits until
    /// there is space. Unless it `waits`, it returns `None` instead.
    async fn create(&self, number: u64, needed: u64, waits: bool) -> Result<Option<Active>, LogStopped> {
        let log = &self.log;
        let lacks_space = |(step, errno): &(CreateStep, Errno)| errno.is_disk_full() && step.leaves_nothing();
        let create =
            |bytes, blocks| files::create(&log.dir, log.group, number, self.next_batch, bytes, blocks);
        loop {
            let mut bytes = files::next_size(log.file_bytes).await;
            let mut made = create(bytes.max(needed), Blocks::Free).await;
            if made.as_ref().is_err_and(lacks_space) {
                bytes = Ballast::FILE_BYTES;
                made = create(bytes.max(needed), Blocks::Ballast).await;
            }
            log.state.borrow_mut().figures.is_short = bytes < log.file_bytes;
            match made {
                Err((step, _)) if step.leaves_nothing() && !waits => return Ok(None),
                Err((step, errno)) if lacks_space(&(step, errno)) => {
                    if log.state.borrow().is_ending {
                        return Err(failed(step.doing(), number, errno));
                    }
                    self.note_full();
                }
                Err((step, errno)) if step.leaves_nothing() && log.wait_out(errno).await => continue,
                made => return made.map(Some).map_err(|(step, errno)| failed(step.doing(), number, errno)),
            }
            sleep(LOG_ROOM_INTERVAL).await;
        }
    }
}

/// Truncates a full file to the space that it uses, and marks it as sealed, so that it can be mapped.
async fn seal(log: &Inner, full: Active) -> Result<(), LogStopped> {
    cut(log, &full).await?;
    if let Some(file) = log.state.borrow_mut().file_mut(full.number) {
        file.sealed = true;
        file.open = None;
    }
    Ok(())
}

/// Truncates a file durably to its complete batches.
async fn cut(log: &Inner, Active { file, number, offset, .. }: &Active) -> Result<(), LogStopped> {
    log.patiently(async || file.truncate(*offset).await)
        .await
        .map_err(|errno| failed("cut", *number, errno))?;
    file.sync_data().await.map_err(|errno| failed("flush", *number, errno))
}

/// Returns whether a deliberately broken build skips the flush. It does so for entries only, so votes are still
/// durable.
fn is_left_in_cache(unwritten: &[Unwritten]) -> bool {
    broken::is(Broken::EntriesUnflushed) && unwritten.iter().all(|one| one.kind != Kind::Vote)
}

fn batch_bytes(unwritten: &[Unwritten]) -> usize {
    let records: usize = unwritten.iter().map(|one| record_bytes(one.payload().len())).sum();
    record_bytes(BATCH_BYTES) + records
}

/// Encodes a batch with its padding. Returns the offset and the size of each record in it.
fn encode(unwritten: &[Unwritten], number: u64, stamp: Stamp, out: &mut [u8]) -> Vec<(u32, u32)> {
    let payload = batch_payload(batch_bytes(unwritten), unwritten.len());
    let head = Record { kind: Kind::Batch, term: Term(0), index: LogIndex(number), payload: &payload };
    let mut at = head.encode(stamp, out);
    let mut spots = Vec::with_capacity(unwritten.len());
    let number = |value: usize| u32::try_from(value).expect("a batch is within its limit");
    for one in unwritten {
        let LogPosition { term, index } = one.point;
        let record = Record { kind: one.kind, term, index, payload: one.payload() };
        let bytes = record.encode(stamp, &mut out[at..]);
        spots.push((number(at), number(bytes)));
        at += bytes;
    }
    out[at..].fill(0);
    spots
}

fn failed(doing: &'static str, file: u64, errno: Errno) -> LogStopped {
    LogStopped::Disk { doing, file: files::name(file), errno }
}
