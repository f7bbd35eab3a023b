//! State of a shard's registrar.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use super::problems::Failures;
use crate::ids::{Digest, LogIndex, SessionId};
use crate::journal::Queue;
use crate::manifest::Operation;
use crate::segment::RelativePath;
use crate::types::registrar::RegistrarStatus;

/// Owner of a shard's registrar.
#[derive(Default)]
pub(crate) struct ChangeQueue {
    /// Set when the shard is started.
    pub(in crate::shard) registrar: OnceCell<Rc<Registrar>>,
    /// Whether a registrar's proposal of an earlier process may still be applied.
    pub(in crate::shard) unsettled: Cell<bool>,
}

/// Registrar of one shard.
pub(crate) struct Registrar {
    pub(in crate::shard) queue: Queue,
    /// Prepared changes, from the first that is not settled.
    pub(in crate::shard) ready: RefCell<VecDeque<Item>>,
    pub(in crate::shard) figures: Cell<RegistrarStatus>,
    pub(super) failures: Failures,
    /// Number of the last proposal, while the manifest must keep its outcome.
    pub(in crate::shard) number: Cell<Option<(SessionId, u64)>>,
    /// Index of the last entry that has settled a change.
    pub(super) settled_at: Cell<LogIndex>,
    /// Callers that wait for space in the queue, in their order.
    pub(super) line: RefCell<VecDeque<u64>>,
    pub(super) callers: Cell<u64>,
}

/// Change that is prepared for its proposal.
pub(crate) struct Item {
    pub(in crate::shard) number: u64,
    /// Size of the change in the queue.
    pub(in crate::shard) bytes: usize,
    pub(in crate::shard) path: String,
    /// Operation to propose, or `None` if the change is refused.
    pub(in crate::shard) operation: Option<Operation>,
    /// Digested file of the change, if it has one.
    pub(in crate::shard) drafts: Vec<(RelativePath, Digest)>,
}
