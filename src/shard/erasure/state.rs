//! Progress of a replica's erasures.

use std::cell::Cell;
use std::rc::Rc;

use crate::base::ids::LogIndex;
use crate::shard::events::Events;
use crate::shard::readers::Readers;
use crate::shard::replica::{Proposals, Replica};
use crate::shard::replication::Replication;
use crate::shard::types::erasure::ErasureStep;
use crate::state::manifest::State;
use crate::uring::Priority;

/// Owner of the task that purges a replica's files after an erasure.
pub struct Erasure {
    pub(super) replica: Rc<Replica>,
    pub(super) proposals: Rc<Proposals>,
    pub(super) replication: Rc<Replication>,
    pub(super) events: Rc<Events>,
    pub(super) readers: Rc<Readers>,
    /// Last erasure of which this replica has no file left.
    pub(super) purged: Cell<LogIndex>,
    /// Step of the task, while it runs.
    pub(super) step: Cell<Option<ErasureStep>>,
}

impl Erasure {
    pub(crate) fn new(
        replica: &Rc<Replica>,
        proposals: &Rc<Proposals>,
        replication: &Rc<Replication>,
        events: &Rc<Events>,
        readers: &Rc<Readers>,
    ) -> Self {
        Self {
            replica: Rc::clone(replica),
            proposals: Rc::clone(proposals),
            replication: Rc::clone(replication),
            events: Rc::clone(events),
            readers: Rc::clone(readers),
            purged: Cell::default(),
            step: Cell::default(),
        }
    }

    /// Begins a purge if this manifest has an erasure that the replica has not finished.
    pub(crate) fn follow(self: &Rc<Self>, state: &State) {
        if state.erased_at() > self.purged.get() && self.step.get().is_none() {
            self.step.set(Some(ErasureStep::Manifest));
            self.replica.spawn(Priority::Bulk, Rc::clone(self).purge_all());
        }
    }

    /// Confirms that no file of this replica has what the entry at this index has erased.
    ///
    /// # Errors
    /// The step that the replica is at.
    pub fn confirm(&self, index: LogIndex) -> Result<(), ErasureStep> {
        match self.purged.get() >= index {
            true => Ok(()),
            false => Err(self.step.get().unwrap_or(ErasureStep::Manifest)),
        }
    }
}
