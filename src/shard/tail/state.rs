//! The shard's tails, with the files and the durable record of each.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

use crate::broken::{self, Broken};
use crate::digest::{Kernel, TreeHasher, chunk_digest};
use crate::ids::{LogIndex, Nanos, ShardId};
use crate::limits::{CHUNK_BYTES, TAIL_MARKS_MAX, TAIL_SILENCE, TAIL_SLOT_BYTES, TAILS_MAX};
use crate::problems::{Problem, ProblemKind, ProblemReporter};
use crate::segment::{DiskError, RelativePath};
use crate::tail::{Ballot, Copy, History, TailPlace, TailRecord, Term, Unflushed};
use crate::uring::{
    Buffer, Core, Dir, Errno, File, Notify, OpenOptions, Permit, Priority, Semaphore, timeout, yield_now,
};

use crate::shard::context::Inner;
use crate::shard::tail::end::{Doubt, Ends};
use crate::shard::tail::seal::Seal;
use crate::shard::tail::types::{TailError, TailReader};
use crate::shard::tail::voters::Changes;
use crate::shard::tail::write::Writing;

/// Pause before a copy that could not be read or landed is tried again.
pub(super) const AGAIN: Nanos = Nanos::from_secs(5);

/// Owner of the shard's tails.
#[derive(Default)]
pub(in crate::shard) struct Tails {
    all: RefCell<BTreeMap<String, Rc<Tail>>>,
    folder: RefCell<Option<Dir>>,
    /// Names of the copies that could not be read yet. The empty name stands for all, until the folder is listed.
    unread: RefCell<BTreeSet<String>>,
    /// Readers by their names, with the time of their last request.
    pub(super) readers: RefCell<BTreeMap<String, (TailReader, Nanos)>>,
    pub(super) changes: RefCell<Changes>,
    /// Seals that are under way.
    pub(super) seals: RefCell<Vec<Rc<Seal>>>,
    pub(super) ends: Ends,
    /// Paths of the tails that have ended and still have files. The next tail of such a path needs the same names.
    ending: RefCell<BTreeSet<String>>,
    /// Notified when the files of a tail are gone.
    ended: Notify,
}

/// One growing file on this node.
pub(super) struct Tail {
    pub(super) path: RelativePath,
    /// Beginning of the names of its files in the private folder.
    name: String,
    pub(super) folder: Dir,
    /// Semaphore that allows one change of the copy at a time.
    turn: Semaphore,
    pub(super) state: RefCell<State>,
    pub(super) writing: RefCell<Option<Rc<Writing>>>,
    /// Notified when the copy has changed, and when the tail has ended.
    pub(super) changed: Notify,
    pub(super) is_gone: Cell<bool>,
    /// Whether this process has applied the log as far as the writer of the promised ballot had. Every later entry
    /// with this path then speaks of this file, and not of an earlier one of the same name.
    pub(super) is_dated: Cell<bool>,
    /// Reason to think that the file was sealed and deleted without this copy.
    pub(super) doubt: RefCell<Option<Doubt>>,
    shard: ShardId,
    /// Work on the copy that has failed last, and is a problem until it succeeds.
    failing: Cell<Option<&'static str>>,
    problems: ProblemReporter,
}

/// State of a copy in memory.
#[derive(Default)]
pub(super) struct State {
    /// Promise of this node, and the bytes that readers may see.
    pub(super) copy: Copy,
    /// Number of bytes that are durable here.
    pub(super) durable: u64,
    /// Whether the copy is the file of this node's engine.
    pub(super) is_writer: bool,
    pub(super) file: Option<File>,
    /// Bytes of a replica's file that are not known to be durable there.
    pub(super) unflushed: Unflushed,
    /// File of a copy after a start, and the record's bytes that are yet to be written to it.
    unrestored: Option<(File, Vec<u8>)>,
    record: Option<File>,
    /// Number of the last record.
    number: u64,
    /// Bytes that have come from this writer in this term, although readers may not see all of them yet.
    pub(super) coming: Option<(Ballot, Term, u64)>,
    pub(super) arriving: Option<Arriving>,
    /// Hasher of the bytes that have come, while it has seen all of them.
    pub(super) hasher: Option<TreeHasher>,
    /// Number of times that bytes may have been replaced. It also numbers the writer's streams.
    pub(super) cuts: u64,
    /// Whether a flush has failed. The copy then answers no step until the next start.
    pub(super) has_failed: bool,
    /// Length of the writer's file.
    pub(super) end: u64,
    /// Lengths that readers could see, with the time at which the engine had appended them.
    marks: VecDeque<(u64, Nanos)>,
    /// Time at which the writer was last heard.
    pub(super) heard: Option<Nanos>,
    pub(super) flushed_at: Nanos,
}

/// Append that a replica is writing to its copy. Readers may have it already.
pub(super) struct Arriving {
    pub(super) from: TailPlace,
    pub(super) to: TailPlace,
    pub(super) bytes: Vec<u8>,
    /// Value of `State::cuts` when the append came.
    pub(super) cuts: u64,
}

impl State {
    /// Notes that readers may see bytes up to here, which the engine appended at `at`.
    pub(super) fn marked(&mut self, len: u64, at: Nanos) {
        if self.marks.len() == TAIL_MARKS_MAX {
            // Without the second half, some bytes look older than they are.
            let mut place = 0;
            self.marks.retain(|_| {
                place += 1;
                place % 2 == 0
            });
        }
        self.marks.push_back((len, at));
        self.end = self.end.max(len);
    }

    /// Notes that the bytes after this length are gone.
    pub(super) fn is_cut(&mut self, len: u64) {
        self.marks.retain(|(mark, _)| *mark <= len);
        self.end = len;
    }

    /// Returns the bytes that a reader at this offset lacks, and for how long it has lacked the first of them.
    pub(super) fn lag(&self, offset: u64, now: Nanos) -> (u64, Nanos) {
        let bytes = self.end.max(self.copy.history.len()).saturating_sub(offset);
        let first = self.marks.get(self.marks.partition_point(|(len, _)| *len <= offset));
        let since = first.map(|(_, at)| *at).or(self.heard).filter(|_| bytes > 0);
        (bytes, since.map_or(Nanos::default(), |since| now.since(since)))
    }
}

impl Tails {
    /// Returns whether the shard has no tail.
    pub(in crate::shard) fn is_empty(&self) -> bool {
        self.all.borrow().is_empty()
    }

    /// Returns the places of unreadable records. While there is one, the node cannot tell what it lacks.
    pub(super) fn unread(&self) -> Vec<String> {
        self.unread.borrow().iter().map(|name| place_of(name)).collect()
    }

    pub(super) fn get(&self, path: &str) -> Option<Rc<Tail>> {
        self.all.borrow().get(path).cloned()
    }

    pub(super) fn all(&self) -> Vec<Rc<Tail>> {
        self.all.borrow().values().cloned().collect()
    }

    /// Takes a tail out, unless it is gone already. The caller removes its files, and then calls `has_ended`.
    pub(super) fn take_out(&self, tail: &Tail) -> bool {
        if tail.is_gone.replace(true) {
            return false;
        }
        self.all.borrow_mut().remove(tail.path.as_str());
        self.ending.borrow_mut().insert(tail.path.as_str().to_owned());
        tail.problems.clear();
        tail.changed.notify();
        true
    }

    /// Notes that the files of a tail are gone.
    pub(super) fn has_ended(&self, path: &str) {
        self.ending.borrow_mut().remove(path);
        self.ended.notify();
    }

    /// Waits until no ended tail of this path has files.
    pub(super) async fn until_ended(&self, path: &str) {
        self.ended.until(|| (!self.ending.borrow().contains(path)).then_some(())).await;
    }
}

impl Inner {
    /// Reads the records of an earlier start.
    pub(in crate::shard) async fn load_tails(self: &Rc<Self>) -> Result<(), DiskError> {
        let Some(folder) = self.store.tails().await? else {
            self.tails_loaded();
            return Ok(());
        };
        self.tails.unread.borrow_mut().insert(String::new());
        let problems = self.load_unread(&folder, |_| ()).await;
        *self.tails.folder.borrow_mut() = Some(folder.clone());
        self.tails_loaded();
        self.report_appends_set_aside();
        if !problems.is_empty() {
            drop(Core::current().spawn(Priority::Bulk, Rc::clone(self).load_later(folder, problems)));
        }
        Ok(())
    }

    /// Reports the copies that could not be read, and tries them again.
    async fn load_later(self: Rc<Self>, folder: Dir, mut problems: Vec<Problem>) {
        let reporter = self.problems.reporter();
        while !problems.is_empty() {
            reporter.set(problems);
            let is_stopped = self.changed.until(|| self.stopped.get().then_some(()));
            if timeout(AGAIN, is_stopped).await.is_ok() {
                return;
            }
            problems = self.load_unread(&folder, |tail| self.doubt_tail(tail, LogIndex(1), None)).await;
        }
    }

    /// Loads the copies that are not read yet. Returns the problems of those that fail.
    async fn load_unread(&self, folder: &Dir, loaded: impl Fn(&Tail)) -> Vec<Problem> {
        let problem = |name: &str, errno: Errno| {
            let message = format!("this node cannot read what it has of growing files: {errno}");
            let remedy = "check the disk and the limit on open files; removing a record gives its copy up";
            Problem::new(ProblemKind::FileUnchecked, message, remedy)
                .in_shard(self.id)
                .at_path(place_of(name))
        };
        if self.tails.unread.borrow().contains("") {
            let names = match folder.list().await {
                Ok(names) => names,
                Err(errno) => return vec![problem("", errno)],
            };
            let names = names
                .iter()
                .filter_map(|name| std::str::from_utf8(&name.bytes).ok()?.strip_suffix(".record"));
            *self.tails.unread.borrow_mut() =
                names.filter(|name| !name.is_empty()).map(str::to_owned).collect();
        }
        let (names, mut problems) = (self.tails.unread.borrow().clone(), Vec::new());
        for name in names {
            match self.load_tail(folder, &name).await {
                Ok(tail) => {
                    self.tails.unread.borrow_mut().remove(&name);
                    tail.as_deref().into_iter().for_each(&loaded);
                }
                Err(errno) => problems.push(problem(&name, errno)),
            }
        }
        problems
    }

    async fn load_tail(&self, folder: &Dir, name: &str) -> Result<Option<Rc<Tail>>, Errno> {
        let options = OpenOptions { write: true, ..OpenOptions::default() };
        let file = match folder.open(&format!("{name}.record"), options).await {
            Err(Errno::NOT_FOUND) => return Ok(None),
            file => file?,
        };
        let (count, buffer) =
            file.read_at(Buffer::heap(2 * TAIL_SLOT_BYTES), 0..2 * TAIL_SLOT_BYTES, 0).await;
        let Some(record) = TailRecord::latest(&buffer.memory()[..count?]) else {
            // The first record was torn, so nobody has an answer that depends on it.
            return folder.remove(&format!("{name}.record")).await.map(|()| None);
        };
        let Ok(path) = RelativePath::parse(&record.path) else { return Err(Errno::INVALID) };
        let tail = Tail::new(self, path, name.to_owned(), folder.clone());
        {
            let mut state = tail.state.borrow_mut();
            state.durable = record.copy.history.len();
            state.end = state.durable;
            (state.copy, state.is_writer, state.number) = (record.copy, record.is_writer, record.number);
            state.record = Some(file);
        }
        if !record.is_writer {
            match folder.open(&tail.data(), options).await {
                Ok(data) => {
                    tail.state.borrow_mut().unrestored = Some((data, record.last_bytes));
                    // The next writer's first step tries again.
                    let _logged = tail.restore().await;
                }
                // The copy had got the engine's name when the process ended, and its record has not followed.
                Err(Errno::NOT_FOUND) => tail.state.borrow_mut().is_writer = true,
                Err(errno) => return Err(errno),
            }
        }
        if tail.state.borrow().is_writer {
            let file = self.store.open_growing(&tail.path, false).await;
            let is_registered = self.group().machine().borrow().by_path(&record.path).is_some();
            match file {
                Err(error) if error.errno != Errno::NOT_FOUND && !is_registered => return Err(error.errno),
                file => tail.state.borrow_mut().file = file.ok(),
            }
        }
        self.tails.all.borrow_mut().insert(record.path, Rc::clone(&tail));
        Ok(Some(tail))
    }

    /// Returns the tail of a path, and creates it if there is none.
    pub(super) async fn tail_at(&self, path: &RelativePath) -> Result<Rc<Tail>, TailError> {
        if timeout(TAIL_SILENCE, self.tails.until_ended(path.as_str())).await.is_err() {
            return Err(disk("the copy of an earlier file of this name is not removed yet"));
        }
        if let Some(tail) = self.tails.get(path.as_str()) {
            return Ok(tail);
        }
        if self.tails.all.borrow().len() >= TAILS_MAX {
            return Err(TailError::TooMany);
        }
        let known = self.tails.folder.borrow().clone();
        let folder = match known {
            Some(folder) => folder,
            None => self.store.make_tails().await.map_err(disk)?,
        };
        *self.tails.folder.borrow_mut() = Some(folder.clone());
        let name = chunk_digest(self.store.kernel(), path.as_str().as_bytes()).to_string();
        if ["", name.as_str()].into_iter().any(|name| self.tails.unread.borrow().contains(name)) {
            return Err(disk("the copy that this node may have cannot be read"));
        }
        let tail = Tail::new(self, path.clone(), name, folder);
        // Another task may have created it meanwhile.
        let mut all = self.tails.all.borrow_mut();
        Ok(Rc::clone(all.entry(path.as_str().to_owned()).or_insert(tail)))
    }
}

impl Tail {
    fn new(shard: &Inner, path: RelativePath, name: String, folder: Dir) -> Rc<Self> {
        Rc::new(Self {
            path,
            name,
            folder,
            turn: Semaphore::new(1),
            state: RefCell::default(),
            writing: RefCell::default(),
            changed: Notify::default(),
            is_gone: Cell::new(false),
            is_dated: Cell::new(false),
            doubt: RefCell::default(),
            shard: shard.id,
            failing: Cell::new(None),
            problems: shard.problems.reporter(),
        })
    }

    /// Makes a failure a problem, until the same work succeeds or the copy ends. `work` completes "cannot be".
    pub(super) fn note<T, E: std::fmt::Display>(&self, work: &'static str, result: &Result<T, E>) {
        match result {
            Err(error) if !self.is_gone.get() => {
                let message = format!("the copy of a growing file cannot be {work}: {error}");
                let remedy = match self.state.borrow().has_failed {
                    true => "check the disk, and restart the node",
                    false => "check the disk",
                };
                let problem = Problem::new(ProblemKind::FileBlocked, message, remedy);
                self.problems.set([problem.in_shard(self.shard).at_path(self.path.as_str())]);
                self.failing.set(Some(work));
            }
            Ok(_) if self.failing.get() == Some(work) => {
                self.failing.set(None);
                self.problems.clear();
            }
            Ok(_) | Err(_) => {}
        }
    }

    /// Returns the name of the copy in the private folder.
    pub(super) fn data(&self) -> String {
        format!("{}.data", self.name)
    }

    /// Waits until no other task changes the copy.
    pub(super) async fn turn(&self) -> Permit {
        self.turn.until(|| self.turn.has_room().then(|| self.turn.take())).await
    }

    /// Returns the place at the end of the copy.
    pub(super) fn place(&self) -> TailPlace {
        let state = self.state.borrow();
        state.copy.history.place(state.copy.history.len())
    }

    /// Writes the bytes to the copy's file that a start has found in the record. The copy has no file until this has
    /// succeeded. The next flush makes the bytes durable there. The caller has the turn.
    pub(super) async fn restore(&self) -> Result<(), Errno> {
        let Some((file, bytes)) = self.state.borrow().unrestored.clone() else { return Ok(()) };
        let at = self.state.borrow().durable - bytes.len() as u64;
        if !broken::is(Broken::TailBytesForgotten) {
            let written = file.write_at(Buffer::from_bytes(&bytes), 0..bytes.len(), at).await.0;
            self.note("restored", &written);
            written?;
        }
        let mut state = self.state.borrow_mut();
        (state.file, state.unrestored) = (Some(file), None);
        Ok(())
    }

    /// Makes the copy and its record durable. The caller has the turn.
    pub(super) async fn flush(&self) -> Result<(), Errno> {
        self.flush_with(false).await
    }

    /// Makes the copy durable. With `may_carry`, the record may carry a few unflushed bytes instead of a flush of the
    /// copy's file. The caller has the turn.
    pub(super) async fn flush_with(&self, may_carry: bool) -> Result<(), Errno> {
        if self.state.borrow().has_failed {
            return Err(Errno::IO); // A second flush would report success for bytes that are lost.
        }
        let flushed = self.flush_all(may_carry).await;
        self.note("made durable", &flushed);
        flushed
    }

    async fn flush_all(&self, may_carry: bool) -> Result<(), Errno> {
        let (file, record_file, record, carrying) = {
            let state = self.state.borrow();
            let (path, last_bytes) = (self.path.as_str().to_owned(), Vec::new());
            let (copy, is_writer, number) = (state.copy.clone(), state.is_writer, state.number + 1);
            let record = TailRecord { number, copy, is_writer, path, last_bytes };
            let carried = state.unflushed.up_to(record.copy.history.len()).filter(|_| may_carry);
            let carrying = carried.map(|bytes| TailRecord { last_bytes: bytes.to_vec(), ..record.clone() });
            (state.file.clone(), state.record.clone(), record, carrying)
        };
        // After a failed flush, the page cache may have bytes that the disk lacks. A failed write may be repeated.
        let distrust = |errno| {
            self.state.borrow_mut().has_failed = true;
            errno
        };
        let carrying = carrying.map(|record| record.encode()).filter(|bytes| bytes.len() <= TAIL_SLOT_BYTES);
        if let Some(file) = file.filter(|_| carrying.is_none()) {
            file.sync_data().await.map_err(distrust)?;
            self.state.borrow_mut().unflushed = Unflushed::None;
        }
        let record_file = match record_file {
            Some(file) => file,
            None => self.folder.create(&format!("{}.record", self.name), false, 0).await?,
        };
        self.state.borrow_mut().record = Some(record_file.clone());
        let bytes = carrying.unwrap_or_else(|| record.encode());
        let mut slot = vec![0; TAIL_SLOT_BYTES];
        slot[..bytes.len()].copy_from_slice(&bytes);
        let written = record_file.write_at(Buffer::from_bytes(&slot), 0..slot.len(), record.offset()).await;
        written.0?;
        record_file.sync_data().await.map_err(distrust)?;
        if record.number == 1 {
            self.folder.sync().await.map_err(distrust)?;
        }
        let mut state = self.state.borrow_mut();
        state.number = record.number;
        (state.durable, state.flushed_at) = (record.copy.history.len(), Core::current().now());
        drop(state);
        self.changed.notify();
        Ok(())
    }

    /// Gives up bytes that the engine has cut off its file without a word. Other replicas may still have them.
    pub(super) async fn claim_only_what_is_there(&self) -> Result<(), Errno> {
        let file = Some(self.state.borrow().file.clone()).filter(|_| self.state.borrow().is_writer);
        let found = match file {
            Some(Some(file)) => file.stat().await?.bytes,
            Some(None) => 0,
            None => return Ok(()),
        };
        let mut state = self.state.borrow_mut();
        if found < state.copy.history.len() {
            let known = state.copy.history.len();
            tracing::warn!(path = %self.path, found, known, "the engine's file is shorter than the tail");
            state.copy.history = state.copy.history.prefix(found);
            state.cuts += 1;
        }
        Ok(())
    }

    /// Gives up the bytes after those of `kept`, durably. The caller may then overwrite them. After a crash, the record
    /// would otherwise claim the new bytes as those of the earlier writer.
    pub(super) async fn give_up_after(&self, kept: History) -> Result<(), Errno> {
        {
            let mut state = self.state.borrow_mut();
            state.is_cut(kept.len());
            state.durable = state.durable.min(kept.len());
            (state.copy.history, state.coming) = (kept, None);
            state.cuts += 1;
        }
        self.flush().await
    }

    /// Hashes the first `len` bytes of the copy again, after bytes were cut off or after a restart.
    pub(super) async fn hash_again(&self, kernel: Kernel, len: u64) -> Result<(), Errno> {
        let file = self.state.borrow().file.clone();
        let (mut hasher, mut buffer) = (TreeHasher::new(kernel), Buffer::heap(CHUNK_BYTES));
        while let Some(file) = file.as_ref().filter(|_| hasher.len() < len) {
            let bytes = usize::try_from(len - hasher.len()).unwrap_or(CHUNK_BYTES).min(CHUNK_BYTES);
            let (count, back) = file.read_at(buffer, 0..bytes, hasher.len()).await;
            if count? < bytes {
                return Err(Errno::IO);
            }
            hasher.update(&back.memory()[..bytes]);
            buffer = back;
            yield_now().await;
        }
        self.state.borrow_mut().hasher = Some(hasher);
        Ok(())
    }

    /// Removes the files of a tail that has ended. The caller has the turn.
    pub(super) async fn remove_files(&self) -> Result<(), Errno> {
        self.folder.remove(&self.data()).await?;
        self.folder.remove(&format!("{}.record", self.name)).await?;
        self.folder.sync().await
    }

    /// Returns the writer on this node, if it still may write.
    pub(super) fn writer(&self, epoch: u64) -> Result<Rc<Writing>, TailError> {
        let writing = self.writing.borrow().clone();
        let writing = writing.filter(|writing| writing.ballot.epoch == epoch).ok_or(TailError::Stopped)?;
        let ended = writing.ended.borrow().clone();
        ended.map_or(Ok(writing), Err)
    }

    /// Ends the writer on this node, if there is one of another epoch than this.
    pub(super) fn end_writer(&self, epoch: u64) {
        let writing = self.writing.borrow().clone();
        if let Some(writing) = writing.filter(|writing| writing.ballot.epoch != epoch) {
            writing.end(TailError::Superseded { epoch });
        }
        self.changed.notify();
    }
}

/// Returns the place of a copy's record, or of the folder for the empty name.
fn place_of(name: &str) -> String {
    if name.is_empty() { ".ringway/tails".to_owned() } else { format!(".ringway/tails/{name}.record") }
}

/// Returns the error of a disk operation.
pub(super) fn disk(error: impl std::fmt::Display) -> TailError {
    TailError::Disk { why: error.to_string() }
}
