//! Queue in memory: its changes, what is known of them, and the callers that wait until a record is durable.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use crate::base::ids::UnixNanos;
use crate::base::limits::{QUEUE_BYTES_MAX, QUEUE_CHANGE_BYTES_MAX, QUEUE_CHANGES_MAX};
use crate::base::log_target;
use crate::uring::{
    Buffer, Core, Dir, Errno, Notify, OneshotSender, OpenOptions, Priority, WriteScheduler, oneshot,
};

use super::error::QueueFileError;
use super::format::{Held, Kept, QueueRecord, Refused, Sent, held_bytes, replay};
use super::writer;

/// Name of the file in a shard's folder.
pub const NAME: &str = "queue";
const READ_BYTES: usize = 1024 * 1024;

/// Queue of durable changes. A change stays until its outcome is known. Clones refer to the same queue.
#[derive(Clone)]
pub struct Queue(pub(super) Rc<Inner>);

/// Error: the queue is full.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct QueueFull;

/// Statistics of a queue.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct QueueFigures {
    /// Number of changes in the queue.
    pub changes: u64,
    /// Size of the changes in the queue's file, in bytes.
    pub bytes: u64,
    /// Time at which the oldest change was queued, by this node's clock.
    pub oldest: Option<UnixNanos>,
    /// Number of flushes since the queue was opened.
    pub flushes: u64,
}

/// Record that waits to be written, and the caller that waits for it.
pub(super) struct Waiting {
    pub(super) record: QueueRecord,
    pub(super) answer: Option<OneshotSender<Result<(), Errno>>>,
}

pub(super) struct State {
    pub(super) kept: Kept,
    /// Number of the last durable change.
    pub(super) durable: u64,
    /// Size of the held changes in bytes.
    pub(super) bytes: usize,
    /// Records that the file does not have yet.
    pub(super) records: VecDeque<Waiting>,
    /// Whether a caller waits for one of the records.
    pub(super) awaited: bool,
    pub(super) flushes: u64,
    pub(super) closing: bool,
    pub(super) closed: bool,
}

pub(super) struct Inner {
    pub(super) dir: Dir,
    pub(super) scheduler: Option<WriteScheduler>,
    pub(super) state: RefCell<State>,
    /// Signals the writer that there is work.
    pub(super) work: Notify,
    /// Signals that a record is durable or that a change was settled or refused.
    pub(super) moved: Notify,
}

impl Queue {
    /// Opens the queue in a folder, or begins a new one. The file is not written before there is a record to write.
    /// Writes pass the device's scheduler as urgent ones.
    ///
    /// # Errors
    /// `QueueFileError`. The file is not changed.
    pub async fn open(dir: Dir, scheduler: Option<WriteScheduler>) -> Result<Self, QueueFileError> {
        let kept = match read(&dir).await.map_err(|errno| QueueFileError::Disk { errno })? {
            Some(bytes) => replay(&bytes)?,
            None => Kept::default(),
        };
        if kept.torn > 0 {
            let bytes = kept.torn;
            tracing::warn!(
                target: log_target::JOURNAL,
                bytes,
                "the last write to the registrar's queue was never finished; it is cut off"
            );
        }
        let bytes = kept.held.iter().map(held_bytes).sum();
        let state = State {
            durable: kept.next() - 1,
            kept,
            bytes,
            records: VecDeque::new(),
            awaited: false,
            flushes: 0,
            closing: false,
            closed: false,
        };
        let inner = Rc::new(Inner {
            dir,
            scheduler,
            state: RefCell::new(state),
            work: Notify::default(),
            moved: Notify::default(),
        });
        drop(Core::current().spawn(Priority::Urgent, writer::run(Rc::clone(&inner))));
        Ok(Self(inner))
    }

    /// Whether the queue can take another change of any size.
    #[must_use]
    pub fn has_room(&self) -> bool {
        let state = self.0.state.borrow();
        state.kept.held.len() < QUEUE_CHANGES_MAX && state.bytes + QUEUE_CHANGE_BYTES_MAX <= QUEUE_BYTES_MAX
    }

    /// Queues a change. The future resolves to the number of the change when the change is durable.
    ///
    /// # Errors
    /// The queue is full. The future returns the disk's error: the change is then not in the queue, although a restart
    /// may find it there.
    pub fn push(
        &self,
        content: &[u8],
    ) -> Result<impl Future<Output = Result<u64, Errno>> + use<>, QueueFull> {
        if !self.has_room() {
            return Err(QueueFull);
        }
        let (answer, durable) = oneshot();
        let mut state = self.0.state.borrow_mut();
        let number = state.kept.next();
        let held = Held { number, at: Core::current().wall(), content: content.into() };
        state.bytes += held_bytes(&held);
        state.kept.held.push_back(held.clone());
        let refused = state.put(QueueRecord::Change(held), Some(answer));
        drop(state);
        self.0.work.notify();
        Ok(async move {
            match refused {
                true => Err(Errno::CANCELED),
                false => durable.await.unwrap_or(Err(Errno::CANCELED)).map(|()| number),
            }
        })
    }

    /// Returns at most `most` durable changes after number `number`, in order.
    #[must_use]
    pub fn after(&self, number: u64, most: usize) -> Vec<Held> {
        let state = self.0.state.borrow();
        let skip = usize::try_from(number.saturating_sub(state.kept.done)).unwrap_or(usize::MAX);
        let durable = state.durable;
        let held = state.kept.held.iter().skip(skip).take_while(|held| held.number <= durable);
        held.take(most).cloned().collect()
    }

    /// Records a proposal. The caller may send the proposal when this returns.
    ///
    /// # Errors
    /// The disk's error. The proposal must not be sent then. Its number stays in use until another proposal is
    /// recorded.
    pub async fn send(&self, sent: Sent) -> Result<(), Errno> {
        self.0.state.borrow_mut().kept.sent = Some(sent);
        self.write(QueueRecord::Sent(sent)).await
    }

    /// Records that no proposal is in flight, because the last one changed nothing. All earlier records are durable too
    /// when this returns.
    ///
    /// # Errors
    /// The disk's error.
    pub async fn note_idle(&self) -> Result<(), Errno> {
        let done = {
            let mut state = self.0.state.borrow_mut();
            state.kept.sent = None;
            state.kept.done
        };
        self.write(QueueRecord::Done(done)).await
    }

    async fn write(&self, record: QueueRecord) -> Result<(), Errno> {
        let (answer, durable) = oneshot();
        let refused = self.0.state.borrow_mut().put(record, Some(answer));
        self.0.work.notify();
        if refused { Err(Errno::CANCELED) } else { durable.await.unwrap_or(Err(Errno::CANCELED)) }
    }

    /// Settles all changes up to number `to`, and every proposal: their outcomes are known. The record becomes durable
    /// with the next write, or after `LOG_MARK_AFTER`.
    pub fn settle(&self, to: u64) {
        let mut state = self.0.state.borrow_mut();
        let count = usize::try_from(to - state.kept.done).unwrap_or(usize::MAX);
        let bytes: usize = state.kept.held.iter().take(count).map(held_bytes).sum();
        state.bytes -= bytes;
        state.kept.settle(to);
        state.put(QueueRecord::Done(to), None);
        drop(state);
        self.0.work.notify();
        self.0.moved.notify();
    }

    /// Refuses a change that waits, so that it is not proposed again. The record becomes durable as with `settle`.
    pub fn refuse(&self, refused: Refused) {
        let mut state = self.0.state.borrow_mut();
        state.kept.refuse(refused.clone());
        state.put(QueueRecord::Refused(refused), None);
        drop(state);
        self.0.work.notify();
        self.0.moved.notify();
    }

    /// Returns the last proposal, unless its outcome is known. After a start, this is the proposal of an earlier
    /// process.
    #[must_use]
    pub fn sent(&self) -> Option<Sent> {
        self.0.state.borrow().kept.sent
    }

    /// Number of the last settled change. The outcome of every change up to it is known.
    #[must_use]
    pub fn done(&self) -> u64 {
        self.0.state.borrow().kept.done
    }

    /// Whether a change was refused, as far as refusals are stored.
    #[must_use]
    pub fn is_refused(&self, number: u64) -> bool {
        let state = self.0.state.borrow();
        state.kept.refused.binary_search_by_key(&number, |refused| refused.number).is_ok()
    }

    /// Returns the stored refusals after a number, in order.
    #[must_use]
    pub fn refused_after(&self, number: u64) -> Vec<Refused> {
        let state = self.0.state.borrow();
        state.kept.refused.iter().filter(|refused| refused.number > number).cloned().collect()
    }

    /// Returns the statistics of the queue.
    #[must_use]
    pub fn figures(&self) -> QueueFigures {
        let state = self.0.state.borrow();
        QueueFigures {
            changes: state.kept.held.len() as u64,
            bytes: state.bytes as u64,
            oldest: state.kept.held.front().map(|held| held.at),
            flushes: state.flushes,
        }
    }

    /// Returns the signal for every change of the queue.
    #[must_use]
    pub fn moved(&self) -> &Notify {
        &self.0.moved
    }

    /// Writes the waiting records and stops the writer. Later records are refused.
    pub async fn close(&self) {
        self.0.state.borrow_mut().closing = true;
        self.0.work.notify();
        self.0.moved.until(|| self.0.state.borrow().closed.then_some(())).await;
    }
}

impl State {
    /// Adds a record to be written. Returns true if the queue is closing and refuses the record.
    fn put(&mut self, record: QueueRecord, answer: Option<OneshotSender<Result<(), Errno>>>) -> bool {
        if self.closing {
            return true;
        }
        self.awaited |= answer.is_some();
        self.records.push_back(Waiting { record, answer });
        false
    }

    /// Returns the records of a rewritten file.
    pub(super) fn all(&self) -> Vec<QueueRecord> {
        let Kept { done, held, sent, refused, torn: _ } = &self.kept;
        let changes = held.iter().cloned().map(QueueRecord::Change);
        let refused = refused.iter().cloned().map(QueueRecord::Refused);
        [QueueRecord::Done(*done)]
            .into_iter()
            .chain(changes)
            .chain(refused)
            .chain(sent.map(QueueRecord::Sent))
            .collect()
    }

    /// Removes the changes that are not durable. They were never acknowledged.
    pub(super) fn fall_back(&mut self) {
        while let Some(last) = self.kept.held.pop_back_if(|last| last.number > self.durable) {
            self.bytes -= held_bytes(&last);
        }
    }
}

async fn read(dir: &Dir) -> Result<Option<Vec<u8>>, Errno> {
    let file = match dir.open(NAME, OpenOptions::default()).await {
        Ok(file) => file,
        Err(Errno::NOT_FOUND) => return Ok(None),
        Err(errno) => return Err(errno),
    };
    let mut all = Vec::new();
    let mut buffer = Buffer::heap(READ_BYTES);
    loop {
        let (count, back) = file.read_at(buffer, 0..READ_BYTES, all.len() as u64).await;
        buffer = back;
        match count? {
            0 => return Ok(Some(all)),
            count => all.extend_from_slice(&buffer.memory()[..count]),
        }
    }
}
