//! Handle with which an engine appends to a log, and the state that it shares with its task on the shard's core.

use std::collections::VecDeque;
use std::fmt;
use std::panic::RefUnwindSafe;
use std::sync::Arc;
use std::task::Waker;

use parking_lot::{Mutex, MutexGuard};

use super::checkpoint::Checkpoint;
use super::commit::Commits;
use super::files::{ANCHOR, Files};
use super::reader::LogReader;
use crate::base::broken::{self, Broken};
use crate::base::ids::Nanos;
use crate::base::limits::{TAIL_APPENDS_MAX, TAIL_QUEUED_BYTES_MAX, WAL_RECORD_BYTES_MAX};
use crate::handles::tail::Tail;
use crate::shard;
use crate::shard::types::log::{LogError, LogOptions, LogPosition};
use crate::shard::types::reply::{NoAnswer, Replier, Reply, reply};
use crate::state::growing_rules::encode_log_record;
use crate::uring::{Core, deadline};

/// Reason why a writer takes no more appends after an unseen refusal.
const HOLE: &str = "an earlier append was refused, and its reply was dropped; open the log again";

/// Writer of a replicated log of records. Any number of threads may share it. Dropping the value ends the writer after
/// its last appends, and any node may open the log again.
pub struct Log {
    shared: Arc<Shared>,
    /// End of the log when it was opened.
    pub(crate) opened_at: LogPosition,
}

pub(super) type PositionReplier = Replier<Result<LogPosition, LogError>>;

pub(super) struct Shared {
    pub(super) files: Files,
    pub(super) options: LogOptions,
    state: Mutex<State>,
}

// Public handles are unwind safe, and parking_lot's locks are not by themselves.
impl RefUnwindSafe for Shared {}

pub(super) struct State {
    /// Present file, or the reason why the writer has ended.
    pub(super) tail: Result<Arc<Tail>, LogError>,
    pub(super) number: u64,
    /// Number of bytes that were given to the present file.
    pub(super) bytes: u64,
    pub(super) queue: Queue,
    /// Whether the queue waits for the next file, because the end of the present one is not durable yet.
    pub(super) is_held: bool,
    /// Whether appends are refused for lack of space.
    pub(super) lacks_space: bool,
    /// Number of refused appends whose callers have not seen the refusal yet.
    unseen_refusals: usize,
    /// Whether the reply of a refused append was dropped unseen. Any later record would follow a hole.
    has_hole: bool,
    /// Calls that wait for the next file.
    pub(super) rotations: Vec<PositionReplier>,
    pub(super) is_dropped: bool,
    /// Sender whose drop wakes the task.
    pub(super) wake: Option<Replier<Result<(), NoAnswer>>>,
    pub(super) commits: Commits,
}

/// Appends that are taken, and not given to a file yet.
#[derive(Default)]
pub(super) struct Queue {
    pub(super) appends: VecDeque<Append>,
    pub(super) bytes: usize,
    /// Waker of the task that empties the queue.
    pub(super) waker: Option<Waker>,
}

/// Append in the queue.
pub(super) struct Append {
    pub(super) bytes: Vec<u8>,
    /// Time at which the core has first found the append waiting.
    pub(super) since: Option<Nanos>,
    /// Sender of the answer, until the call's time is over.
    pub(super) call: Option<PositionReplier>,
}

/// Refusal of an append, on its way to the caller.
struct Refusal {
    shared: Arc<Shared>,
    is_seen: bool,
}

impl Shared {
    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl Log {
    /// Largest number of bytes in a record: 4 MiB.
    pub const RECORD_BYTES_MAX: usize = WAL_RECORD_BYTES_MAX;

    pub(super) fn new(
        files: Files,
        options: LogOptions,
        tail: Tail,
        end: LogPosition,
        checkpoint: Checkpoint,
    ) -> Self {
        let state = State {
            tail: Ok(Arc::new(tail)),
            number: end.file,
            bytes: end.offset,
            queue: Queue::default(),
            is_held: false,
            lacks_space: false,
            unseen_refusals: 0,
            has_hole: false,
            rotations: Vec::new(),
            is_dropped: false,
            wake: None,
            commits: Commits::after(checkpoint),
        };
        Self { shared: Arc::new(Shared { files, options, state: Mutex::new(state) }), opened_at: end }
    }

    /// Appends a record, and answers with the position after it once it is durable on a majority. Records are in the
    /// order of the calls, and calls that wait at the same time share a flush. The call does not block, and the append
    /// goes on if the reply is dropped.
    ///
    /// # Errors
    /// After [`LogError::TooLarge`], [`LogError::Busy`] and [`LogError::DiskFull`] the record is not in the log. After
    /// any other error it may be, but never without the records before it.
    ///
    /// No record follows a refused one unnoticed: appends are `Busy` until the reply of each refused append was
    /// awaited. So after `Busy`, await all replies before the next append. If the reply of a refused append is dropped,
    /// the writer takes no more appends.
    pub fn append(&self, record: &[u8]) -> Reply<LogPosition, LogError> {
        let bytes = (record.len() <= WAL_RECORD_BYTES_MAX).then(|| encode_log_record(record));
        let mut state = self.shared.lock();
        let is_busy = state.unseen_refusals > 0 || state.queue.appends.len() >= TAIL_APPENDS_MAX;
        let error = match (bytes, state.epoch()) {
            (None, _) => LogError::TooLarge { bytes: record.len() },
            (_, Err(error)) => return refused(error),
            _ if state.has_hole => return refused(LogError::Refused { why: HOLE.to_owned() }),
            _ if state.lacks_space => LogError::DiskFull,
            (Some(bytes), _) if is_busy || state.queue.bytes + bytes.len() > TAIL_QUEUED_BYTES_MAX => {
                LogError::Busy
            }
            (Some(bytes), _) => {
                // The watch begins before the core can see the append.
                let (replier, durable) = reply();
                let watch = self.shared.files.shard.presence.watch();
                state.queue.bytes += bytes.len();
                state.queue.appends.push_back(Append { bytes, since: None, call: Some(replier) });
                let waker = state.queue.waker.take();
                drop(state);
                waker.into_iter().for_each(Waker::wake);
                return durable.of_shard(watch);
            }
        };
        if broken::is(Broken::RefusalsForgotten) {
            return refused(error);
        }
        state.unseen_refusals += 1;
        let refusal = Refusal { shared: self.shared(), is_seen: false };
        Reply::of(async move {
            refusal.see();
            Err(error)
        })
    }

    /// Returns a reader of the records after a position, up to the end that the log had when it was opened.
    #[must_use]
    pub fn replay(&self, from: LogPosition) -> LogReader {
        LogReader::new(self.shared.files.clone(), from, Some(self.opened_at))
    }

    /// Begins the next file, unless the present one is empty. Answers with the position at its beginning, once all
    /// earlier files are sealed. Appends go on meanwhile. The rotation goes on after a time-out.
    pub fn rotate(&self) -> Reply<LogPosition, LogError> {
        let shared = Arc::clone(&self.shared);
        self.shared.files.on_core(move |files, shard, _| async move {
            let until = Core::current().now().plus(shared.options.call_timeout);
            let rotated = async {
                let start = shared.ask_rotation()?.await?;
                until_sealed(&files, &shard, start.file).await.map(|()| start)
            };
            deadline(until, rotated).await.map_err(|_| LogError::TimedOut)?
        })
    }

    /// Removes the files before the one of this position, on all nodes. A reader can still begin at the position. The
    /// present file always stays, so call [`rotate`](Self::rotate) first to remove every record. A position
    /// in a later file is refused. An engine with files in the shard trims by [`commit`](Self::commit) instead.
    pub fn trim(&self, before: LogPosition) -> Reply<(), LogError> {
        if before.file > self.shared.lock().number {
            return Reply::of(std::future::ready(Err(LogError::Position { position: before })));
        }
        let before = before.file;
        let timeout = self.shared.options.call_timeout;
        let shared = self.shared();
        let writer = move || shared.lock().tail.as_ref().map(|tail| tail.epoch()).map_err(LogError::clone);
        self.shared.files.on_core(move |files, shard, _| async move {
            files.trim(&shard, before, writer, Core::current().now().plus(timeout)).await
        })
    }

    /// Returns the reason why this writer takes no more appends. Returns `None` while this node knows of none.
    #[must_use]
    pub fn ended(&self) -> Option<LogError> {
        let state = self.shared.lock();
        let hole = || state.has_hole.then(|| LogError::Refused { why: HOLE.to_owned() });
        state.epoch().err().or_else(hole)
    }

    pub(super) fn shared(&self) -> Arc<Shared> {
        Arc::clone(&self.shared)
    }
}

impl Shared {
    fn ask_rotation(&self) -> Result<Reply<LogPosition, LogError>, LogError> {
        let mut state = self.lock();
        let (replier, begun) = reply();
        state.tail.as_ref().map_err(LogError::clone)?;
        state.rotations.retain(|earlier| !earlier.is_abandoned());
        state.rotations.push(replier);
        state.wake = None;
        Ok(begun)
    }
}

impl State {
    /// Returns the epoch of the present file, or the reason why the writer has ended.
    pub(super) fn epoch(&self) -> Result<u64, LogError> {
        let tail = self.tail.as_ref().map_err(LogError::clone)?;
        tail.ended().map_or(Ok(tail.epoch()), |why| Err(why.into()))
    }
}

impl Refusal {
    fn see(mut self) {
        self.is_seen = true;
    }
}

impl Drop for Refusal {
    fn drop(&mut self) {
        let mut state = self.shared.lock();
        state.unseen_refusals -= 1;
        state.has_hole |= !self.is_seen;
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        let mut state = self.shared.lock();
        (state.is_dropped, state.wake) = (true, None);
    }
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Log({:?})", self.shared.files.name)
    }
}

fn refused(error: LogError) -> Reply<LogPosition, LogError> {
    Reply::of(std::future::ready(Err(error)))
}

/// Waits until no file before a number grows.
async fn until_sealed(files: &Files, shard: &shard::Shard, before: u64) -> Result<(), LogError> {
    while files
        .growing(&shard.group().machine().borrow())
        .keys()
        .any(|file| (ANCHOR + 1..before).contains(file))
    {
        if shard.is_stopped() {
            return Err(LogError::Stopped);
        }
        shard.changed().await;
    }
    Ok(())
}
