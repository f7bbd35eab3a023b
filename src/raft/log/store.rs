//! Shared state of a group's log: entries in memory, pending writes, files and figures.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::VecDeque;
use std::fmt;
use std::rc::Rc;

use openraft::EntryPayload;
use openraft::storage::IOFlushed;

use crate::base::ids::{GroupId, LogIndex, Nanos};
use crate::base::limits::{LOG_CACHE_BYTES, LOG_PENDING_BYTES_MAX};
use crate::raft::own_log::OwnLog;
use crate::raft::slow_votes::SlowVotes;
use crate::raft::types::{Entry, LogPosition, Types, Vote};
use crate::uring::{Core, Dir, Errno, File, Mapping, Notify, OneshotSender, WriteScheduler, oneshot};

use super::error::LogStopped;
use super::files::Active;
use super::index::{Index, Spot, Written};
use super::keep::{KeepFrom, has_files};
use super::pace::FlushPace;
use super::record::HEADER_BYTES;
use super::replay::Replay;

/// Log of a group. Clones share one log.
#[derive(Clone)]
pub struct Log(pub(super) Rc<Inner>);

pub(super) struct Inner {
    pub(super) group: GroupId,
    pub(super) own: OwnLog,
    pub(super) dir: Dir,
    pub(super) scheduler: Option<WriteScheduler>,
    /// Size of a new file, unless the disk is short of space.
    pub(super) file_bytes: u64,
    pub(super) state: RefCell<State>,
    /// Notified when a record is waiting to be written.
    pub(super) work: Notify,
    /// Notified when a batch was written, or the log has stopped.
    pub(super) flushed: Notify,
    /// Old files are being removed, or are about to be.
    pub(super) sweeping: Cell<bool>,
    slow_votes: SlowVotes,
    pub(super) pace: FlushPace,
    pub(super) keep: OnceCell<KeepFrom>,
}

pub(super) struct State {
    pub(super) index: Index,
    pub(super) vote: Option<Vote>,
    pub(super) committed: LogPosition,
    /// `committed` has grown since it was last written. The next batch includes it.
    pub(super) committed_waits: bool,
    pub(super) pending: VecDeque<Pending>,
    pub(super) pending_bytes: usize,
    pub(super) files: VecDeque<LogFile>,
    /// File that takes no further batch, if the disk has room for the next one.
    pub(super) file_to_end: Option<u64>,
    pub(super) cache: Cache,
    pub(super) stopped: Option<LogStopped>,
    pub(super) closing: bool,
    /// Whether the group stops, so that a write no longer waits for space.
    pub(super) is_ending: bool,
    /// Whether the group has been opened, so that its steps wait for descriptors and memory.
    pub(super) is_running: bool,
    /// Last error for which a step has waited, and its time.
    pub(super) shortage: Option<(Errno, Nanos)>,
    pub(super) figures: LogFigures,
    tickets: u64,
}

/// One file of the log.
pub(super) struct LogFile {
    pub(super) number: u64,
    pub(super) salt: u32,
    /// Number of entries in the file that are not void.
    pub(super) live: u64,
    /// Size of the file's batches.
    pub(super) bytes: u64,
    /// The log no longer writes to this file.
    pub(super) sealed: bool,
    /// Open handle, as long as the log writes to the file.
    pub(super) open: Option<File>,
    pub(super) mapping: Option<Mapping>,
}

/// Record that is waiting to be written, and the caller that waits for it.
pub(super) struct Pending {
    pub(super) what: What,
    pub(super) waiter: Option<Waiter>,
}

pub(super) enum What {
    Entry {
        ticket: u64,
        entry: Entry,
    },
    Vote(Vote),
    /// Entries after this position are void, and so are their records in these files.
    Truncated(LogPosition, Vec<u64>),
    /// Entries up to this position are purged, and so are their records in these files.
    Purged(LogPosition, Vec<u64>),
    /// No record: only marks a position in the order of writes.
    Turn,
}

/// Caller that waits for a write.
pub(super) enum Waiter {
    Openraft(IOFlushed<Types>),
    Ours(OneshotSender<Result<(), LogStopped>>),
}

/// Cache of the latest entries.
#[derive(Default)]
pub(super) struct Cache {
    entries: VecDeque<Entry>,
    bytes: usize,
}

/// Statistics of a log since it was opened.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LogFigures {
    /// Number of batches written, each with one flush.
    pub batches: u64,
    /// Number of records in them.
    pub records: u64,
    /// Size of the batches, padding included.
    pub bytes: u64,
    /// Size of the entries in them that have the content of small files.
    pub bytes_with_files: u64,
    /// Duration of the latest write and flush.
    pub flush_latest: Nanos,
    /// Longest duration of a write and flush.
    pub flush_longest: Nanos,
    /// Number of files created.
    pub files: u64,
    /// Number of entries that had to be read from disk.
    pub entries_read: u64,
    /// Writes are waiting for free disk space.
    pub waits_for_room: bool,
    /// The last new file is a small one, because the disk was short of space.
    pub is_short: bool,
}

/// Returns the size of an entry's content in bytes, an estimate for a membership change.
pub(super) fn content_bytes(entry: &Entry) -> usize {
    match &entry.payload {
        EntryPayload::Blank => 0,
        EntryPayload::Normal(bytes) => bytes.stored().len(),
        EntryPayload::Membership(members) => {
            members.nodes().map(|(_, member)| member.address.len() + 32).sum()
        }
    }
}

impl Cache {
    pub(super) fn push(&mut self, entry: Entry) {
        debug_assert!(
            self.entries.back().is_none_or(|last| last.log_id.index + 1 == entry.log_id.index),
            "cached entries have no gap, because `get` finds them by their position"
        );
        self.bytes += content_bytes(&entry) + HEADER_BYTES;
        self.entries.push_back(entry);
    }

    pub(super) fn get(&self, index: u64) -> Option<&Entry> {
        let first = LogPosition::of_entry(self.entries.front()?).index.0;
        self.entries.get(usize::try_from(index.checked_sub(first)?).ok()?)
    }

    pub(super) fn truncate_after(&mut self, index: u64) {
        while self.entries.back().is_some_and(|last| LogPosition::of_entry(last).index.0 > index) {
            self.entries.pop_back().inspect(|gone| self.bytes -= content_bytes(gone) + HEADER_BYTES);
        }
    }

    pub(super) fn purge(&mut self, index: u64) {
        while self.entries.front().is_some_and(|first| LogPosition::of_entry(first).index.0 <= index) {
            self.pop_front();
        }
    }

    fn pop_front(&mut self) {
        self.entries.pop_front().inspect(|gone| self.bytes -= content_bytes(gone) + HEADER_BYTES);
        debug_assert_eq!(self.entries.is_empty(), self.bytes == 0, "the bytes are those of the entries");
    }

    /// Drops the oldest entries that are in a file, until the cache is within its limit.
    fn shrink(&mut self, index: &Index) {
        while self.bytes > LOG_CACHE_BYTES {
            let Some(first) = self.entries.front() else { return };
            let spot = index.get(LogPosition::of_entry(first).index.0).map(|(_, spot)| spot);
            if matches!(spot, Some(Spot::Waiting(_))) {
                return;
            }
            self.pop_front();
        }
    }
}

impl State {
    fn new(replay: Replay, active: Option<&Active>) -> Self {
        let mut files: VecDeque<LogFile> = replay
            .files
            .iter()
            .map(|found| {
                let open = active.filter(|active| active.number == found.number);
                LogFile {
                    number: found.number,
                    salt: found.salt,
                    live: 0,
                    bytes: found.end,
                    sealed: open.is_none(),
                    open: open.map(|active| active.file.clone()),
                    mapping: None,
                }
            })
            .collect();
        for number in replay.index.files() {
            if let Some(file) = file_mut(&mut files, number) {
                file.live += 1;
            }
        }
        Self {
            index: replay.index,
            vote: replay.vote,
            committed: replay.committed,
            committed_waits: false,
            pending: VecDeque::new(),
            pending_bytes: 0,
            files,
            file_to_end: None,
            cache: Cache::default(),
            stopped: None,
            closing: false,
            is_ending: false,
            is_running: false,
            shortage: None,
            figures: LogFigures::default(),
            tickets: 0,
        }
    }

    pub(super) fn file(&self, number: u64) -> Option<&LogFile> {
        let first = self.files.front()?.number;
        self.files.get(usize::try_from(number.checked_sub(first)?).ok()?)
    }

    pub(super) fn file_mut(&mut self, number: u64) -> Option<&mut LogFile> {
        file_mut(&mut self.files, number)
    }

    /// Counts entries as durably void. `files` has the file number of each.
    pub(super) fn void(&mut self, files: &[u64]) {
        for number in files {
            if let Some(file) = self.file_mut(*number) {
                file.live -= 1;
            }
        }
    }

    /// Records where an entry was written.
    pub(super) fn wrote(&mut self, index: u64, ticket: u64, at: Written) {
        if self.index.wrote(index, ticket, at)
            && let Some(file) = self.file_mut(at.file)
        {
            file.live += 1;
        }
    }

    pub(super) fn shrink_cache(&mut self) {
        self.cache.shrink(&self.index);
    }

    fn check(&self) -> Result<(), LogStopped> {
        match &self.stopped {
            Some(stopped) => Err(stopped.clone()),
            None if self.closing => Err(LogStopped::Closed),
            None => Ok(()),
        }
    }

    fn push(&mut self, what: What, waiter: Option<Waiter>) {
        if let What::Entry { entry, .. } = &what {
            self.pending_bytes += content_bytes(entry);
        }
        self.pending.push_back(Pending { what, waiter });
    }
}

fn file_mut(files: &mut VecDeque<LogFile>, number: u64) -> Option<&mut LogFile> {
    let first = files.front()?.number;
    files.get_mut(usize::try_from(number.checked_sub(first)?).ok()?)
}

impl Log {
    pub(super) fn new(
        group: GroupId,
        own: OwnLog,
        dir: Dir,
        scheduler: Option<WriteScheduler>,
        file_bytes: u64,
        replay: Replay,
        active: Option<&Active>,
    ) -> Self {
        Self(Rc::new(Inner {
            group,
            own,
            dir,
            scheduler,
            file_bytes,
            state: RefCell::new(State::new(replay, active)),
            work: Notify::default(),
            flushed: Notify::default(),
            sweeping: Cell::new(false),
            slow_votes: SlowVotes::default(),
            pace: FlushPace::default(),
            keep: OnceCell::new(),
        }))
    }

    /// Appends entries after the last one. `flushed` is completed once they are durable.
    pub(super) async fn append_entries(
        &self,
        entries: impl IntoIterator<Item = Entry>,
        flushed: IOFlushed<Types>,
    ) -> Result<(), LogStopped> {
        self.room().await?;
        let state = &mut *self.0.state.borrow_mut();
        for entry in entries {
            state.tickets += 1;
            let ticket = state.tickets;
            state.index.push(LogPosition::of_entry(&entry), Spot::Waiting(ticket));
            if has_files(&entry) {
                state.index.last_has_files();
            }
            state.cache.push(entry.clone());
            state.push(What::Entry { ticket, entry }, None);
        }
        state.push(What::Turn, Some(Waiter::Openraft(flushed)));
        self.0.work.notify();
        Ok(())
    }

    /// Waits until the pending entries are within their limit.
    async fn room(&self) -> Result<(), LogStopped> {
        let ready = || {
            let state = self.0.state.borrow();
            match state.check() {
                Err(stopped) => Some(Err(stopped)),
                Ok(()) => (state.pending_bytes <= LOG_PENDING_BYTES_MAX).then_some(Ok(())),
            }
        };
        self.0.flushed.until(ready).await
    }

    /// Stores the vote. The vote is durable on return.
    pub(in crate::raft) async fn keep_vote(&self, vote: Vote) -> Result<(), LogStopped> {
        self.0.state.borrow_mut().check()?;
        self.0.state.borrow_mut().vote = Some(vote);
        let begun = Core::current().now();
        self.durable(What::Vote(vote)).await?;
        let now = Core::current().now();
        self.0.slow_votes.note(now.since(begun), now);
        Ok(())
    }

    pub(in crate::raft) fn usual_flush(&self) -> Nanos {
        self.0.pace.usual()
    }

    /// Returns the time that an append may take before the log counts as stalled.
    pub(in crate::raft) fn patience(&self) -> Nanos {
        self.0.pace.patience()
    }

    pub(in crate::raft) fn slow_votes(&self) -> &SlowVotes {
        &self.0.slow_votes
    }

    /// Waits until `what`, and everything before it, is durable.
    async fn durable(&self, what: What) -> Result<(), LogStopped> {
        let (answer, receiver) = oneshot();
        {
            let mut state = self.0.state.borrow_mut();
            state.check()?;
            state.push(what, Some(Waiter::Ours(answer)));
        }
        self.0.work.notify();
        receiver.await.unwrap_or(Err(LogStopped::Closed))
    }

    /// Waits until all that was given to the log before is durable.
    pub(in crate::raft) async fn written(&self) -> Result<(), LogStopped> {
        self.durable(What::Turn).await
    }

    /// Waits until the entry at `index`, which was appended already, is durable.
    pub(in crate::raft) async fn durable_to(&self, index: LogIndex) -> Result<(), LogStopped> {
        let written = || {
            let state = self.0.state.borrow();
            if let Some(stopped) = &state.stopped {
                return Some(Err(stopped.clone()));
            }
            let is_written = matches!(state.index.get(index.0), Some((_, Spot::Written(_))));
            (is_written || index <= state.index.purged().index).then_some(Ok(()))
        };
        self.0.flushed.until(written).await
    }

    /// Stores the commit position, which becomes durable with the next batch.
    pub(super) fn keep_committed(&self, point: LogPosition) -> Result<(), LogStopped> {
        let mut state = self.0.state.borrow_mut();
        state.check()?;
        if point > state.committed {
            state.committed = point;
            state.committed_waits = true;
        }
        Ok(())
    }

    /// Makes the entries after `point` void. Records are written in order, so this is durable before anything that
    /// follows.
    pub(super) fn truncate(&self, point: LogPosition) -> Result<(), LogStopped> {
        let mut state = self.0.state.borrow_mut();
        state.check()?;
        if state.index.last().index <= point.index {
            return Ok(());
        }
        let void = state.index.truncate_after(point.index.0);
        state.cache.truncate_after(point.index.0);
        state.push(What::Truncated(point, void), None);
        drop(state);
        self.0.work.notify();
        Ok(())
    }

    /// Removes the entries up to `point`, which a snapshot contains, as far as they can be removed now. Their files are
    /// deleted once that is durable.
    pub(in crate::raft) fn purge_up_to(&self, point: LogPosition) -> Result<(), LogStopped> {
        let point = self.removable(point);
        let mut state = self.0.state.borrow_mut();
        state.check()?;
        if point <= state.index.purged() {
            return Ok(());
        }
        let void = state.index.purge(point);
        state.cache.purge(point.index.0);
        state.push(What::Purged(point, void), None);
        drop(state);
        self.0.work.notify();
        Ok(())
    }

    /// Returns the positions of the last purged entry and of the last entry.
    #[must_use]
    pub fn ends(&self) -> (LogPosition, LogPosition) {
        let state = self.0.state.borrow();
        (state.index.purged(), state.index.last())
    }

    /// Returns the last position that is known to be committed. The group may have committed more.
    #[must_use]
    pub fn committed(&self) -> LogPosition {
        self.0.state.borrow().committed
    }

    /// Returns the total size of the log's files.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.0.state.borrow().files.iter().map(|file| file.bytes).sum()
    }

    /// Returns the statistics since the log was opened.
    #[must_use]
    pub fn figures(&self) -> LogFigures {
        self.0.state.borrow().figures
    }

    /// Returns the reason for which the log has stopped, if it has.
    #[must_use]
    pub fn stopped(&self) -> Option<LogStopped> {
        self.0.state.borrow().stopped.clone()
    }

    /// Waits until a fault has stopped the log.
    pub(in crate::raft) async fn failed(&self) {
        self.0.flushed.until(|| self.stopped().filter(|why| *why != LogStopped::Closed)).await;
    }

    /// Lets a write that waits for space fail. openraft ends only after its writes.
    pub(in crate::raft) fn stop_waiting(&self) {
        self.0.state.borrow_mut().is_ending = true;
    }

    /// Writes all pending records and stops the writer. On return everything is durable, and no file is being removed.
    ///
    /// # Errors
    /// The fault that stopped the log before.
    pub async fn close(&self) -> Result<(), LogStopped> {
        self.stop_waiting();
        self.0.state.borrow_mut().closing = true;
        self.0.work.notify();
        let stopped = || self.0.state.borrow().stopped.clone().filter(|_| !self.0.sweeping.get());
        match self.0.flushed.until(stopped).await {
            LogStopped::Closed => Ok(()),
            failed @ (LogStopped::Disk { .. } | LogStopped::Corrupt { .. }) => Err(failed),
        }
    }
}

impl Inner {
    /// Removes files without valid entries from the front, in a task of its own. Each removal is durable before the
    /// next one begins, so a gap between files always means damage.
    pub(super) async fn sweep(&self) {
        while let Some(name) = self.empty_file() {
            // Unmap first, and in this task: dropping the last reference to a file frees its page cache, 8 ms for 64
            // MiB.
            if let Some(first) = self.state.borrow_mut().files.front_mut() {
                first.mapping = None;
            }
            let gone = match self.dir.unlink(&name).await {
                Ok(()) => self.dir.sync().await,
                Err(errno) => Err(errno),
            };
            if let Err(errno) = gone {
                tracing::warn!(group = self.group.0, file = name, %errno, "an old log file could not be removed");
                break;
            }
            self.state.borrow_mut().files.pop_front();
        }
        self.sweeping.set(false);
        self.flushed.notify();
    }

    pub(super) fn empty_file(&self) -> Option<String> {
        let state = self.state.borrow();
        let first = state.files.front().filter(|first| first.sealed && first.live == 0)?;
        // The last file with a batch is kept: it begins with the vote and the purge position.
        let is_replaced =
            state.files.iter().skip(1).any(|later| later.bytes > super::record::BLOCK_BYTES as u64);
        is_replaced.then(|| super::files::name(first.number))
    }
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (purged, last) = self.ends();
        write!(f, "Log(group {}, behind {purged} to {last})", self.0.group)
    }
}
