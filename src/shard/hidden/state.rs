//! Hidden paths of the compactions that are under way on this node.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

use crate::shard::commits::Commits;
use crate::shard::replica::{Proposals, Replica};
use crate::shard::replication::Replication;
use crate::state::manifest::hidden_path;
use crate::uring::{Core, Notify};

/// Owner of a shard's hidden segments.
pub(crate) struct Hidden {
    pub(super) replica: Rc<Replica>,
    pub(super) proposals: Rc<Proposals>,
    pub(super) replication: Rc<Replication>,
    pub(super) commits: Rc<Commits>,
    /// Hidden paths that a call still needs.
    pub(super) claimed: RefCell<BTreeSet<String>>,
    /// Notified when a call gives up its hidden paths.
    pub(super) released: Notify,
    pub(super) is_sweeping: Cell<bool>,
}

impl Hidden {
    pub(crate) fn new(
        replica: &Rc<Replica>,
        proposals: &Rc<Proposals>,
        replication: &Rc<Replication>,
        commits: &Rc<Commits>,
    ) -> Self {
        Self {
            replica: Rc::clone(replica),
            proposals: Rc::clone(proposals),
            replication: Rc::clone(replication),
            commits: Rc::clone(commits),
            claimed: RefCell::default(),
            released: Notify::default(),
            is_sweeping: Cell::default(),
        }
    }

    /// Returns whether a call still needs a hidden path.
    pub(crate) fn is_claimed(&self, path: &str) -> bool {
        self.claimed.borrow().contains(path)
    }
}

/// Guard of the hidden paths of one call.
pub(crate) struct HiddenPaths<'a> {
    hidden: &'a Hidden,
    paths: Vec<String>,
}

impl<'a> HiddenPaths<'a> {
    pub(crate) fn new(hidden: &'a Hidden) -> Self {
        Self { hidden, paths: Vec::new() }
    }

    /// Returns a new hidden path, which this node does not sweep while the guard exists.
    pub(crate) fn hide(&mut self) -> String {
        let path = hidden_path(Core::current().random());
        self.hidden.claimed.borrow_mut().insert(path.clone());
        self.paths.push(path.clone());
        path
    }
}

impl Drop for HiddenPaths<'_> {
    fn drop(&mut self) {
        for path in &self.paths {
            self.hidden.claimed.borrow_mut().remove(path);
            self.hidden.released.notify();
        }
    }
}
