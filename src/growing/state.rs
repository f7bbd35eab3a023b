//! The shard's growing files on this node, and the state of each copy in memory.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

use super::doubt::{Doubt, Doubts};
use super::elect::Claim;
use super::folder::Folder;
use super::keeper::Keeping;
use super::voters::Changes;
use super::write::Writing;
use crate::digest::{TreeHasher, chunk_digest};
use crate::ids::{LogIndex, Nanos, ShardId};
use crate::limits::{TAIL_MARKS_MAX, TAIL_SILENCE, TAILS_MAX};
use crate::manifest::{Entry, SafePath};
use crate::problems::{Problem, ProblemKind, ProblemReporter};
use crate::replica::{Proposals, Replica};
use crate::segment::RelativePath;
use crate::tail::{Ballot, Copy, History, Listing, RedoLog, TailPlace, Term, Unflushed};
use crate::transfer::Pacer;
use crate::types::tail::{TailError, TailReader};
use crate::uring::{Core, Dir, File, Notify, Permit, Semaphore, timeout};

/// Pause before a copy that could not be read or landed is tried again.
pub(super) const AGAIN: Nanos = Nanos::from_secs(5);

/// Callback for a segment that was a growing file.
pub(crate) type OnSealed = Box<dyn Fn(Rc<Entry>)>;

/// Owner of the shard's tails.
pub struct Tails {
    pub(super) replica: Rc<Replica>,
    pub(super) proposals: Rc<Proposals>,
    /// Limits on the bytes that this node receives, and on those that it serves.
    pub(super) receiving: Pacer,
    pub(super) serving: Pacer,
    /// Reports a registered segment that was not obtained because the copy at its path was in doubt.
    pub(super) on_sealed: OnSealed,

    pub(super) all: RefCell<BTreeMap<String, Rc<Tail>>>,
    pub(super) folder: RefCell<Option<Dir>>,
    pub(super) folder_state: Cell<Folder>,
    /// Names of the copies that could not be read yet. The empty name stands for all, until the folder is listed.
    pub(super) unread: RefCell<BTreeSet<String>>,
    /// Readers by their names, with the time of their last request.
    pub(super) readers: RefCell<BTreeMap<String, (TailReader, Nanos)>>,
    pub(super) changes: RefCell<Changes>,
    pub(super) keeping: Keeping,
    pub(super) doubts: Doubts,
    /// Number of the task that reports the appends in the quarantine.
    pub(super) reporting: Cell<u64>,
    /// Ids of the listed files that have no copy here, and no bytes on any member that has answered.
    pub(super) empty: RefCell<BTreeSet<LogIndex>>,
    /// Paths of the tails that have ended and still have files. The next tail of such a path needs the same names.
    ending: RefCell<BTreeSet<String>>,
    /// Notified when the files of a tail are gone.
    ended: Notify,
}

/// One growing file on this node.
pub(super) struct Tail {
    pub(super) path: RelativePath,
    /// Beginning of the names of its files in the private folder.
    pub(super) name: String,
    pub(super) folder: Dir,
    /// Semaphore that allows one change of the copy at a time.
    turn: Semaphore,
    pub(super) state: RefCell<State>,
    pub(super) writing: RefCell<Option<Rc<Writing>>>,
    /// Notified when the copy has changed, and when the tail has ended.
    pub(super) changed: Notify,
    pub(super) is_gone: Cell<bool>,
    /// Number of this node's attempts to become the writer that are under way.
    pub(super) candidates: Cell<u32>,
    /// Epoch for which a replica has refused the last completion by this node.
    pub(super) refused_for: Cell<u64>,
    /// Whether this node's engine has asked for the removal. It then deletes its file by itself.
    pub(super) stays_with_engine: Cell<bool>,
    /// Whether this process has applied the log as far as the writer of the promised ballot had. Every later entry
    /// with this path then speaks of this file, and not of an earlier one of the same name.
    pub(super) is_dated: Cell<bool>,
    /// Reason to think that the file was sealed and deleted without this copy.
    pub(super) doubt: RefCell<Option<Doubt>>,
    shard: ShardId,
    /// Work on the copy that has failed last, and is a problem until it succeeds.
    failing: Cell<Option<&'static str>>,
    problems: ProblemReporter,
    /// Reports that the file has gone on although it may lack acknowledged appends.
    pub(super) gap: ProblemReporter,
    /// Reports a record of a log that has no sound copy.
    pub(super) damage: ProblemReporter,
}

/// State of a copy in memory.
#[derive(Default)]
pub(super) struct State {
    /// Promise of this node, and the bytes that readers may see.
    pub(super) copy: Copy,
    /// Entry of the file in the manifest, if it has one.
    pub(super) listing: Option<Listing>,
    /// Number of bytes that are durable here.
    pub(super) durable: u64,
    /// Whether the copy is the file of this node's engine.
    pub(super) is_writer: bool,
    pub(super) file: Option<File>,
    /// Bytes of a replica's file that are not known to be durable there.
    pub(super) unflushed: Unflushed,
    /// File of a copy after a start, and the record's bytes that are yet to be written to it.
    pub(super) unrestored: Option<(File, Vec<u8>)>,
    pub(super) record: Option<File>,
    /// Whether the record is known to have its marker.
    pub(super) is_marked: bool,
    pub(super) redo: RedoLog,
    /// Value of `majority` that a start would find.
    pub(super) recorded_majority: u64,
    /// Latest term to which a majority is known to have come.
    pub(super) confirmed: Term,
    /// Number of the last record.
    pub(super) number: u64,
    /// Bytes that have come from this writer in this term, although readers may not see all of them yet.
    pub(super) coming: Option<(Ballot, Term, u64)>,
    pub(super) arriving: Option<Arriving>,
    /// Hasher of the bytes that have come, while it has seen all of them.
    pub(super) hasher: Option<TreeHasher>,
    /// Number of times that bytes may have been replaced. It also numbers the writer's streams.
    pub(super) rewrites: u64,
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

/// Append that this node is writing to its copy. Readers and streams may have it already.
pub(super) struct Arriving {
    pub(super) from: TailPlace,
    pub(super) to: TailPlace,
    pub(super) bytes: Rc<[u8]>,
    /// Value of `State::rewrites` when the append came.
    pub(super) rewrites: u64,
}

impl State {
    /// Returns whether this node may have lost bytes that it had acknowledged.
    pub(super) fn is_partial(&self) -> bool {
        self.listing.is_some_and(|listing| listing.is_partial)
    }

    /// Notes whether the copy of a listed file is partial. The next record says so.
    pub(super) fn set_partial(&mut self, is_partial: bool) {
        self.listing.iter_mut().for_each(|listing| listing.is_partial = is_partial);
    }

    /// Returns the number of the copy's bytes that a majority is known to have durably.
    pub(super) fn majority(&self) -> u64 {
        self.listing.map_or(0, |listing| listing.majority.min(self.copy.history.len()))
    }

    /// Notes that a majority has come to a term, with so many bytes of this copy. Returns whether that is news.
    pub(super) fn confirm(&mut self, term: Term, len: u64) -> bool {
        let (before, len) = ((self.confirmed, self.majority()), len.min(self.copy.history.len()));
        self.listing.iter_mut().for_each(|listing| listing.majority = before.1.max(len));
        self.confirmed = term;
        before != (term, self.majority())
    }

    /// Returns whether the copy has a durable record.
    pub(super) fn has_record(&self) -> bool {
        self.number > 0
    }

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
    pub(super) fn truncated_to(&mut self, len: u64) {
        self.marks.retain(|(mark, _)| *mark <= len);
        self.end = len;
        self.listing.iter_mut().for_each(|listing| listing.majority = listing.majority.min(len));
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
    pub(crate) fn new(
        replica: &Rc<Replica>,
        proposals: &Rc<Proposals>,
        receiving: Pacer,
        serving: Pacer,
        on_sealed: OnSealed,
    ) -> Self {
        Self {
            replica: Rc::clone(replica),
            proposals: Rc::clone(proposals),
            receiving,
            serving,
            on_sealed,
            all: RefCell::default(),
            folder: RefCell::default(),
            unread: RefCell::default(),
            readers: RefCell::default(),
            changes: RefCell::default(),
            empty: RefCell::default(),
            ending: RefCell::default(),
            folder_state: Cell::default(),
            reporting: Cell::default(),
            keeping: Keeping::default(),
            doubts: Doubts::default(),
            ended: Notify::default(),
        }
    }

    /// Returns whether the shard has no tail.
    pub(super) fn is_empty(&self) -> bool {
        self.all.borrow().is_empty()
    }

    /// Lets the keeper look at the files.
    pub(crate) fn wake(&self) {
        self.keeping.woken.notify();
    }

    /// Forgets a copy that was created for a step that is not taken after all.
    pub(super) fn forget_unused(&self, tail: &Tail) {
        let is_unused = tail.id().is_none() && tail.state.borrow().copy == Copy::default();
        if is_unused && !tail.is_gone.replace(true) {
            self.all.borrow_mut().remove(tail.path.as_str());
        }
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
        tail.gap.clear();
        tail.damage.clear();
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

    /// Returns the folder of the copies, and creates it if there is none.
    pub(super) async fn tails_folder(&self) -> Result<Dir, TailError> {
        // The files of a stopped shard may be about to be deleted.
        if self.replica.is_stopped() {
            return Err(TailError::Stopped);
        }
        let known = self.folder.borrow().clone();
        let folder = match known {
            Some(folder) => folder,
            None => self.replica.store.make_tails().await.map_err(disk)?,
        };
        *self.folder.borrow_mut() = Some(folder.clone());
        Ok(folder)
    }

    /// Returns the tail of a path, and creates it if there is none.
    pub(super) async fn tail_at(&self, path: &RelativePath) -> Result<Rc<Tail>, TailError> {
        if timeout(TAIL_SILENCE, self.until_ended(path.as_str())).await.is_err() {
            return Err(disk("the copy of an earlier file of this name is not removed yet"));
        }
        if let Some(tail) = self.get(path.as_str()) {
            return Ok(tail);
        }
        // The manifest limits the listed files. Copies of those that have ended may still be here.
        if self.all.borrow().len() >= TAILS_MAX && self.entry_at(path.as_str()).is_none() {
            return Err(TailError::TooMany);
        }
        let folder = self.tails_folder().await?;
        let name = chunk_digest(self.replica.store.kernel(), path.as_str().as_bytes()).to_string();
        if ["", name.as_str()].into_iter().any(|name| self.unread.borrow().contains(name)) {
            return Err(disk("the copy that this node may have cannot be read"));
        }
        let tail = Tail::new(&self.replica, path.clone(), name, folder);
        // Readers wait for the shard until there is a copy.
        self.replica.changed.notify();
        // Another task may have created it meanwhile.
        let mut all = self.all.borrow_mut();
        Ok(Rc::clone(all.entry(path.as_str().to_owned()).or_insert(tail)))
    }
}

impl Tail {
    pub(super) fn new(replica: &Replica, path: RelativePath, name: String, folder: Dir) -> Rc<Self> {
        Rc::new(Self {
            path,
            name,
            folder,
            turn: Semaphore::new(1),
            state: RefCell::default(),
            writing: RefCell::default(),
            changed: Notify::default(),
            is_gone: Cell::new(false),
            candidates: Cell::new(0),
            refused_for: Cell::new(0),
            stays_with_engine: Cell::new(false),
            is_dated: Cell::new(false),
            doubt: RefCell::default(),
            shard: replica.id,
            failing: Cell::new(None),
            problems: replica.problems.reporter(),
            gap: replica.problems.reporter(),
            damage: replica.problems.reporter(),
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

    /// Asserts that a task has the turn, which every change of the copy's files needs.
    pub(super) fn assert_turn(&self) {
        debug_assert!(!self.turn.has_room(), "the copy of {} changes without its turn", self.path);
    }

    /// Returns the place at the end of the copy.
    pub(super) fn place(&self) -> TailPlace {
        let state = self.state.borrow();
        state.copy.history.place(state.copy.history.len())
    }

    /// Returns the id of the file, if it is listed.
    pub(super) fn id(&self) -> Option<LogIndex> {
        self.state.borrow().listing.map(|listing| listing.id)
    }

    /// Returns whether Ringway owns the file, so that no engine reads or writes it.
    pub(super) fn is_owned(&self) -> bool {
        self.state.borrow().listing.is_some_and(|listing| listing.is_owned)
    }

    /// Returns whether this copy is the file of the last engine, and can stay so with another copy's history. That
    /// engine then finds the bytes again that only its own file has.
    pub(super) fn serves_as(&self, other: &History) -> bool {
        let state = self.state.borrow();
        state.is_writer && state.file.is_some() && state.copy.history.is_continued_by(other)
    }

    /// Returns the writer on this node that began in this epoch, if it still may write.
    pub(super) fn writer(&self, epoch: u64) -> Result<Rc<Writing>, TailError> {
        let writing = self.writing.borrow().clone().ok_or(TailError::Stopped)?;
        let ended = writing.ended.borrow().clone();
        match writing.engine_epoch == epoch {
            true => ended.map_or(Ok(writing), Err),
            false => Err(TailError::Stopped),
        }
    }

    /// Returns the writer on this node, unless it has ended.
    pub(super) fn live_writer(&self) -> Option<Rc<Writing>> {
        self.writing.borrow().clone().filter(|writing| !writing.is_over())
    }

    /// Returns whether this node writes the file, or is about to.
    pub(super) fn writes(&self) -> bool {
        self.live_writer().is_some() || self.candidates.get() > 0
    }

    /// Returns whether a writer on another node was heard lately.
    pub(super) fn is_heard(&self) -> bool {
        self.state.borrow().heard.is_some_and(|at| Core::current().now().since(at) < TAIL_SILENCE)
    }

    /// Returns the epoch of this node's engine if the claim is that of a completion. The engine then keeps its file,
    /// and opens it again by itself.
    pub(super) fn keeps_engine_from(&self, claim: &Claim) -> Option<u64> {
        let writing =
            self.live_writer().filter(|writing| claim.is_completion && !writing.claim.get().is_completion)?;
        writing.is_outbid_by(claim.ballot.epoch);
        Some(writing.claim.get().ballot.epoch)
    }

    /// Ends the writer on this node, unless this epoch is its own.
    pub(super) fn end_writer(&self, epoch: u64) {
        let is_other = |writing: &Rc<Writing>| {
            writing.claim.get().ballot.epoch != epoch && writing.next_epoch.get() != epoch
        };
        if let Some(writing) = self.live_writer().filter(is_other) {
            writing.end(TailError::Superseded { epoch });
        }
        self.changed.notify();
    }

    /// Ends a writer, and tells the tasks that wait for it.
    pub(super) fn end(&self, writing: &Writing, why: TailError) {
        writing.end(why);
        self.changed.notify();
    }
}

/// Returns the path that a caller has named.
pub(super) fn parse_path(path: &str) -> Result<RelativePath, TailError> {
    let refused = |why: String| TailError::Path { why };
    SafePath::parse(path).map_err(|error| refused(error.to_string()))?;
    RelativePath::parse(path).map_err(|error| refused(error.to_string()))
}

/// Returns the error of a disk operation.
pub(super) fn disk(error: impl std::fmt::Display) -> TailError {
    TailError::Disk { why: error.to_string() }
}
