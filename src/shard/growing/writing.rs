//! State of a writer on this node: its claim to the file, the voters on which it counts, and its waiting appends.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::sync::Arc;

use super::advanced::{Advanced, MayWrite};
use crate::base::ids::{Incarnation, LogIndex, Nanos, NodeId};
use crate::base::limits::{TAIL_APPENDS_MAX, TAIL_PIECE_BYTES, TAIL_QUEUED_BYTES_MAX};
use crate::base::wire::{Tail as Step, TailStep};
use crate::shard::types::tail::TailError;
use crate::state::growing_rules::{Ballot, Progress, TailPlace, Term};
use crate::state::manifest::Voters;
use crate::uring::{Core, Notify};

/// Writer of a tail on this node.
pub(super) struct Writing {
    /// Claim of the last election that the writer has won.
    pub(super) claim: Cell<Claim>,
    /// Epoch of its first election, by which the engine knows the writer.
    pub(super) engine_epoch: u64,
    /// Epoch with which the writer opens the file again, or 0.
    pub(super) next_epoch: Cell<u64>,
    /// Highest epoch that a replica is known to have promised.
    pub(super) outbid: Cell<u64>,
    /// Notified when the entry may need the writer's attention.
    pub(super) nudged: Notify,
    /// Place at which the writer has begun.
    pub(super) start: TailPlace,
    pub(super) survives_on: Option<u32>,
    pub(super) placing: RefCell<Placing>,
    /// Whether the writer has ended by its own seal. Its streams then still send the last bytes.
    pub(super) is_sealed: Cell<bool>,
    pub(super) advanced: Arc<Advanced>,
    pub(super) progress: RefCell<Progress>,
    /// Latest term to which a majority has come, and the number of bytes that it has durably.
    pub(super) majority: Cell<(Term, u64)>,
    pub(super) appends: Appends,
    /// Number of bytes that a caller wants to be durable.
    pub(super) wanted: Cell<u64>,
    /// Reason why this node no longer writes.
    pub(super) ended: RefCell<Option<TailError>>,
    /// Number of seals that are under way. They need the writer, also after its engine has dropped it.
    pub(super) seals: Cell<u32>,
    /// Lengths that the engine has given, with their times.
    pub(super) appended: RefCell<VecDeque<(u64, Nanos)>>,
    /// Incarnation in which each replica has answered last.
    pub(super) met: RefCell<BTreeMap<NodeId, Incarnation>>,
    /// Replicas that have answered, and whose streams have not broken since.
    pub(super) reached: RefCell<BTreeSet<NodeId>>,
    /// Length of the file a second or two ago. Later bytes are still in memory, as the engine wrote them.
    pub(super) aged: Cell<u64>,
    pub(super) may_write: MayWrite,
}

/// Claim of a writer to a file, as the first step of each stream names it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Claim {
    pub(super) ballot: Ballot,
    /// Index up to which a replica has to apply the log first.
    pub(super) known: LogIndex,
    /// Id of the file. It is 0 if a writer of an earlier version claims a file without an entry.
    pub(super) id: LogIndex,
    /// Whether the writer only completes the copies, without an engine.
    pub(super) is_completion: bool,
}

/// Voters on which a writer counts.
#[derive(Default)]
pub(super) struct Placing {
    pub(super) voters: Voters,
    /// Value of `survives_on` that the entry has, and that later elections obey.
    pub(super) survives_on: Option<u32>,
    pub(super) future: Option<FutureVoters>,
}

/// Voters to which a file moves.
pub(super) struct FutureVoters {
    pub(super) voters: Voters,
    /// Length of the file when the writer began to count on them. All later acknowledgements include them.
    pub(super) due: u64,
    /// Value of `changed_at` for which the move was proposed. Such a move may be applied at any time.
    pub(super) proposed: Option<LogIndex>,
}

/// Callback that takes the offset after an append once a majority has the append.
pub(super) type Acknowledge = Box<dyn FnOnce(Result<u64, TailError>)>;

/// Appends of one writer.
#[derive(Default)]
pub(super) struct Appends {
    /// Appends that are in no batch yet, and the number of their bytes.
    pub(super) queued: RefCell<VecDeque<Vec<u8>>>,
    pub(super) queued_bytes: Cell<usize>,
    /// Appends without an answer, in the order of the file.
    pub(super) waiting: RefCell<VecDeque<WaitingAppend>>,
    /// Time of the next search for appends whose time is over.
    pub(super) expiry: Cell<Nanos>,
    /// Notified when an append is queued, and when the writer has ended.
    pub(super) has_queued: Notify,
    /// Notified when `expiry` is earlier, and when the writer has ended.
    pub(super) has_expiry: Notify,
}

pub(super) struct WaitingAppend {
    pub(super) end: u64,
    pub(super) until: Nanos,
    pub(super) acknowledge: Acknowledge,
}

impl Writing {
    pub(super) fn new(
        claim: Claim,
        start: TailPlace,
        may_write: MayWrite,
        survives_on: Option<u32>,
    ) -> Rc<Self> {
        Rc::new(Self {
            claim: Cell::new(claim),
            engine_epoch: claim.ballot.epoch,
            next_epoch: Cell::default(),
            outbid: Cell::default(),
            nudged: Notify::default(),
            start,
            survives_on,
            placing: RefCell::default(),
            is_sealed: Cell::default(),
            advanced: Advanced::at(start.offset),
            progress: RefCell::default(),
            majority: Cell::default(),
            appends: Appends::default(),
            wanted: Cell::default(),
            ended: RefCell::default(),
            seals: Cell::default(),
            appended: RefCell::default(),
            met: RefCell::default(),
            reached: RefCell::default(),
            aged: Cell::new(start.offset),
            may_write,
        })
    }

    /// Ends the writer. The first reason stays.
    pub(super) fn end(&self, why: TailError) {
        self.advanced.ended.get_or_init(|| why.clone());
        self.ended.borrow_mut().get_or_insert(why);
        self.appends.wake();
        self.nudged.notify();
    }

    /// Returns whether later elections obey the writer's `survives_on`. Until then, only a majority is safe.
    pub(super) fn is_obeyed(&self) -> bool {
        self.survives_on.is_none() || self.placing.borrow().survives_on == self.survives_on
    }

    /// Returns the voters of the file.
    pub(super) fn voters(&self) -> Voters {
        self.placing.borrow().voters.clone()
    }

    /// Notes that a replica has promised this epoch.
    pub(super) fn is_outbid_by(&self, epoch: u64) {
        if epoch > self.claim.get().ballot.epoch {
            self.outbid.set(self.outbid.get().max(epoch));
            self.nudged.notify();
        }
    }

    pub(super) fn is_over(&self) -> bool {
        self.ended.borrow().is_some()
    }

    /// Notes that the engine has truncated its file.
    pub(super) fn truncated_to(&self, len: u64) {
        self.advanced.set(len);
        self.aged.set(self.aged.get().min(len));
        self.appended.borrow_mut().retain(|(given, _)| *given <= len);
        if let Some(future) = &mut self.placing.borrow_mut().future {
            future.due = future.due.min(len);
        }
    }

    /// Returns the time at which the engine gave a length that covers the offset.
    pub(super) fn appended_at(&self, offset: u64) -> Nanos {
        let appended = self.appended.borrow();
        let first = appended.get(appended.partition_point(|(len, _)| *len < offset));
        first.map_or_else(|| Core::current().now(), |(_, at)| *at)
    }
}

impl Claim {
    /// Returns the first step of a stream.
    pub(super) fn step<'a>(&self, step: TailStep, end: u64, bytes: &'a [u8]) -> Step<'a> {
        let epoch = self.ballot.epoch;
        let mark = self.id.0;
        Step { step, sync: self.is_completion, epoch, at: self.known.0, mark, end, age: 0, bytes }
    }

    /// Reads the first step of a node's stream.
    pub(super) fn of(node: NodeId, step: &Step<'_>) -> Self {
        let ballot = Ballot { epoch: step.epoch, node };
        Self { ballot, known: LogIndex(step.at), id: LogIndex(step.mark), is_completion: step.sync }
    }
}

impl Appends {
    pub(super) fn has_room(&self, bytes: usize) -> bool {
        let count = self.queued.borrow().len().max(self.waiting.borrow().len());
        self.queued_bytes.get() + bytes <= TAIL_QUEUED_BYTES_MAX && count < TAIL_APPENDS_MAX
    }

    /// Returns the number of bytes that are in no batch yet.
    pub(super) fn queued_bytes(&self) -> u64 {
        self.queued_bytes.get() as u64
    }

    /// Answers the appends that end within these bytes.
    pub(super) fn acknowledge(&self, majority: u64) {
        let next = || self.waiting.borrow_mut().pop_front_if(|append| append.end <= majority);
        std::iter::from_fn(next).for_each(|append| (append.acknowledge)(Ok(append.end)));
    }

    /// Lets the tasks see that the writer has ended.
    pub(super) fn wake(&self) {
        self.has_queued.notify();
        self.has_expiry.notify();
    }

    /// Takes the next appends that fit one piece of a stream, and at least one.
    pub(super) fn take_batch(&self) -> Vec<u8> {
        let mut queued = self.queued.borrow_mut();
        let mut batch = queued.pop_front().unwrap_or_default();
        while let Some(next) = queued.pop_front_if(|next| batch.len() + next.len() <= TAIL_PIECE_BYTES) {
            batch.extend_from_slice(&next);
        }
        self.queued_bytes.set(self.queued_bytes.get() - batch.len());
        batch
    }
}
