//! One growing file on this node, and the state of its copy in memory.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::rc::Rc;

use super::writing::{Claim, Writing};
use crate::base::digest::TreeHasher;
use crate::base::ids::{LogIndex, Nanos, NodeId, ShardId};
use crate::base::limits::{TAIL_MARKS_MAX, TAIL_SILENCE};
use crate::base::problems::{Problem, ProblemKind, ProblemReporter};
use crate::shard::replica::Replica;
use crate::shard::types::tail::TailError;
use crate::state::growing_rules::{
    Ballot, Copy, History, Listing, RedoLog, TailPlace, Term, Unconfirmed, Unflushed,
};
use crate::state::manifest::Entry;
use crate::store::segment::RelativePath;
use crate::uring::{Core, Dir, File, Notify, Permit, Semaphore};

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
    pub(super) problems: ProblemReporter,
    /// Reports that the file has gone on although it may lack acknowledged appends.
    pub(super) gap: ProblemReporter,
    /// Reports a record of a log that has no sound copy, or copies that differ.
    pub(super) damage: ProblemReporter,
    pub(super) dispute: RefCell<Option<Dispute>>,
    /// End of the bytes that a comparison has replaced since the last truncation.
    pub(super) mended_to: Cell<u64>,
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

/// Piece in which copies differ without a majority. It stays undecided if one of their nodes falls silent.
pub(super) struct Dispute {
    pub(super) offset: u64,
    pub(super) nodes: BTreeSet<NodeId>,
}

/// Doubt whether the file of a copy still grows.
pub(super) struct Doubt {
    /// Deleted segment that may have been this file.
    pub(super) deleted: Option<Rc<Entry>>,
    /// Reports an engine's file that stays although most voters lack it.
    pub(super) problems: ProblemReporter,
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

    /// Returns the bytes that are no witness in a comparison.
    pub(super) fn unconfirmed(&self) -> Unconfirmed {
        self.listing.unwrap_or_default().unconfirmed
    }

    /// Notes that bytes are no witness. The next record says so.
    pub(super) fn add_unconfirmed(&mut self, bytes: Range<u64>) {
        self.listing.iter_mut().for_each(|listing| listing.unconfirmed.add(bytes.clone()));
    }

    /// Returns the number of the copy's bytes that a majority is known to have durably.
    pub(super) fn majority(&self) -> u64 {
        self.listing.map_or(0, |listing| listing.majority.min(self.copy.history.len()))
    }

    /// Notes that a majority has come to a term, with so many bytes of this copy. Returns whether that is news.
    pub(super) fn confirm(&mut self, term: Term, len: u64) -> bool {
        let before = (self.confirmed, self.majority());
        let len = len.min(self.copy.history.len());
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
        if let Some(listing) = &mut self.listing {
            listing.majority = listing.majority.min(len);
            listing.unconfirmed.remove(len..u64::MAX);
        }
    }

    /// Returns the bytes that a reader at this offset lacks, and for how long it has lacked the first of them.
    pub(super) fn lag(&self, offset: u64, now: Nanos) -> (u64, Nanos) {
        let bytes = self.end.max(self.copy.history.len()).saturating_sub(offset);
        let first = self.marks.get(self.marks.partition_point(|(len, _)| *len <= offset));
        let since = first.map(|(_, at)| *at).or(self.heard).filter(|_| bytes > 0);
        (bytes, since.map_or(Nanos::default(), |since| now.since(since)))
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
            dispute: RefCell::default(),
            mended_to: Cell::default(),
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

    /// Notes that a writer goes on with the file, so that its copies are no longer in dispute.
    pub(super) fn end_dispute(&self) {
        if self.dispute.take().is_some() {
            self.damage.clear();
        }
    }

    /// Notes that bytes of a history are a witness again, if the copy still has them. The next record says so.
    pub(super) fn confirm(&self, history: &History, bytes: Range<u64>) {
        if self.common(history) >= bytes.end
            && let Some(listing) = &mut self.state.borrow_mut().listing
        {
            listing.unconfirmed.remove(bytes);
        }
    }

    /// Returns the number of bytes that the copy has in common with a history. A copy that has ended has none.
    pub(super) fn common(&self, other: &History) -> u64 {
        if self.is_gone.get() { 0 } else { self.state.borrow().copy.history.common(other) }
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
            false if writing.engine_epoch > epoch => {
                Err(TailError::Superseded { epoch: writing.engine_epoch })
            }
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
