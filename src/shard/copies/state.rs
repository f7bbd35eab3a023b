//! State of a shard for the question about its copies.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use crate::base::ids::{Incarnation, LogIndex, Nanos, NodeId};
use crate::shard::growing::Tails;
use crate::shard::health::Health;
use crate::shard::replica::Replica;
use crate::shard::replication::Replication;

/// Owner of the state of the question.
pub struct Copies {
    pub(super) replica: Rc<Replica>,
    pub(super) tails: Rc<Tails>,
    pub(super) replication: Rc<Replication>,
    pub(super) health: Rc<Health>,
    /// Latest comparison of each learner with the voters, while this node leads and has stuck segments.
    pub(super) learners: RefCell<BTreeMap<NodeId, Comparison>>,
    /// Returns whether this node refuses new changes because it gives its copy up, and has none queued.
    pub(super) refuses_changes: OnceCell<Box<dyn Fn() -> bool>>,
    /// Number of changes that this node has taken and not answered yet.
    pub(super) changes: Rc<Cell<usize>>,
    /// Index that was committed when each leaving node had stopped taking changes, and the time of the last question.
    pub(super) due: RefCell<BTreeMap<NodeId, (LogIndex, Nanos)>>,
    /// Number of answered scrubs at which this node has verified its files for each leaving node, and the time of the
    /// last question about that.
    pub(super) verifying: RefCell<BTreeMap<NodeId, (u64, Nanos)>>,
    /// Applied index at the last look, and the time from which a log that stays there has deleted files searched for.
    /// There is no time during a search.
    pub(super) search_due: Cell<(LogIndex, Option<Nanos>)>,
}

impl Copies {
    pub(crate) fn new(
        replica: &Rc<Replica>,
        tails: &Rc<Tails>,
        replication: &Rc<Replication>,
        health: &Rc<Health>,
    ) -> Self {
        Self {
            replica: Rc::clone(replica),
            tails: Rc::clone(tails),
            replication: Rc::clone(replication),
            health: Rc::clone(health),
            learners: RefCell::default(),
            due: RefCell::default(),
            verifying: RefCell::default(),
            search_due: Cell::new((LogIndex(0), Some(Nanos(0)))),
            refuses_changes: OnceCell::default(),
            changes: Rc::default(),
        }
    }
}

/// Result of comparing a learner's files with those of the voters.
#[derive(Debug)]
pub(super) struct Comparison {
    /// Incarnation of the learner, and the log index up to which the files count.
    pub(super) of: (Incarnation, LogIndex),
    pub(super) has_all: bool,
    /// Time of the next comparison. `None` while one is in progress.
    pub(super) next: Option<Nanos>,
}

/// Guard of a change that this node has taken. The node does not give its copy up while there is one.
#[derive(Debug)]
pub(crate) struct ChangeUnderWay(Rc<Cell<usize>>);

impl ChangeUnderWay {
    pub(super) fn begin(copies: &Copies) -> Self {
        copies.changes.set(copies.changes.get() + 1);
        Self(Rc::clone(&copies.changes))
    }
}

impl Drop for ChangeUnderWay {
    fn drop(&mut self) {
        self.0.set(self.0.get() - 1);
    }
}
