//! State of a shard's registrar.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use super::problems::Failures;
use crate::base::ids::{LogIndex, SessionId};
use crate::shard::commits::{Commits, Drafts};
use crate::shard::replica::{Proposals, Replica};
use crate::shard::replication::Replication;
use crate::shard::types::registrar::RegistrarStatus;
use crate::state::manifest::Operation;
use crate::store::records::Queue;

/// Registrar of one shard.
pub struct Registrar {
    pub(super) replica: Rc<Replica>,
    pub(super) proposals: Rc<Proposals>,
    pub(super) replication: Rc<Replication>,
    pub(super) commits: Rc<Commits>,
    /// Number of the last change that was queued when this node lost the right to write.
    pub(super) fenced_to: Cell<u64>,
    pub(super) queue: Queue,
    /// Prepared changes, from the first that is not settled.
    pub(super) ready: RefCell<VecDeque<Item>>,
    pub(super) figures: Cell<RegistrarStatus>,
    pub(super) failures: Failures,
    /// Number of the last proposal, while the manifest must keep its outcome.
    pub(super) number: Cell<Option<(SessionId, u64)>>,
    /// Index of the last entry that has settled a change.
    pub(super) settled_at: Cell<LogIndex>,
    /// Callers that wait for space in the queue, in their order.
    pub(super) line: RefCell<VecDeque<u64>>,
    pub(super) callers: Cell<u64>,
}

/// Change that is prepared for its proposal.
pub(crate) struct Item {
    pub(super) number: u64,
    /// Size of the change in the queue.
    pub(super) bytes: usize,
    pub(super) path: String,
    /// Operation to propose, or `None` if the change is refused.
    pub(super) operation: Option<Operation>,
    /// Digested file of the change, if it has one.
    pub(super) drafts: Drafts,
}

impl Registrar {
    /// Creates the registrar of a queue that the start has opened.
    pub(crate) fn new(
        replica: &Rc<Replica>,
        proposals: &Rc<Proposals>,
        replication: &Rc<Replication>,
        commits: &Rc<Commits>,
        queue: Queue,
    ) -> Self {
        proposals.hold_numbers(queue.sent().is_some());
        Self {
            replica: Rc::clone(replica),
            proposals: Rc::clone(proposals),
            replication: Rc::clone(replication),
            commits: Rc::clone(commits),
            queue,
            ready: RefCell::default(),
            line: RefCell::default(),
            fenced_to: Cell::default(),
            figures: Cell::default(),
            number: Cell::default(),
            settled_at: Cell::default(),
            callers: Cell::default(),
            failures: Failures::default(),
        }
    }

    /// Notes that the changes which are queued now must be refused.
    pub(crate) fn fence(&self) {
        self.fenced_to.set(self.queue.done() + self.queue.figures().changes);
    }

    /// Returns whether no change is queued.
    pub(crate) fn is_empty(&self) -> bool {
        self.queue.figures().changes == 0
    }
}
