//! State of a shard for the question about its copies.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use crate::ids::{LogIndex, Nanos, NodeId};

/// Owner of the state of the question.
#[derive(Default)]
pub(crate) struct Copies {
    /// Returns whether this node refuses new changes, because it gives its copy up.
    pub(super) refuses_changes: OnceCell<Box<dyn Fn() -> bool>>,
    /// Number of changes that this node has taken and not answered yet.
    pub(super) changes: Rc<Cell<usize>>,
    /// Index that was committed when each leaving node had stopped taking changes, and the time of the last question.
    pub(super) due: RefCell<BTreeMap<NodeId, (LogIndex, Nanos)>>,
    /// Number of answered scrubs at which this node has verified its files for each leaving node, and the time of the
    /// last question about that.
    pub(super) verifying: RefCell<BTreeMap<NodeId, (u64, Nanos)>>,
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
