//! Owner of a shard's commits.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::{Arc, Weak};

use crate::base::stats::CheckpointStats;
use crate::shard::copies::Copies;
use crate::shard::replica::{Proposals, Replica};
use crate::shard::replication::Replication;

/// Commits the batches of this node.
pub struct Commits {
    pub(super) replica: Rc<Replica>,
    pub(super) proposals: Rc<Proposals>,
    pub(super) replication: Rc<Replication>,
    pub(super) copies: Rc<Copies>,
    /// Marks the checkpoint under way, if there is one.
    pub(super) checkpoint: RefCell<Weak<()>>,
    pub(super) checkpoints: Arc<CheckpointStats>,
}

impl Commits {
    pub(crate) fn new(
        replica: &Rc<Replica>,
        proposals: &Rc<Proposals>,
        replication: &Rc<Replication>,
        copies: &Rc<Copies>,
    ) -> Self {
        Self {
            replica: Rc::clone(replica),
            proposals: Rc::clone(proposals),
            replication: Rc::clone(replication),
            copies: Rc::clone(copies),
            checkpoint: RefCell::default(),
            checkpoints: Arc::default(),
        }
    }
}
