//! Reads the files of a group before the group opens. The owner of the group can read its own files meanwhile.

use std::cell::RefCell;
use std::rc::Rc;

use futures_util::future::join;

use crate::base::ids::{GroupId, Incarnation, NodeId};
use crate::raft::log::StoredLog;
use crate::raft::machine::Machine;
use crate::raft::own_log::OwnLog;
use crate::raft::state_store::StateMachineStore;
use crate::uring::{Dir, Notify, WriteScheduler};

use super::error::OpenError;

/// Snapshot and log of a group, for `Group::open_stored`.
pub struct StoredGroup<M: Machine> {
    pub(super) own: OwnLog,
    pub(super) state_store: StateMachineStore<M>,
    pub(super) log: StoredLog,
    pub(super) changed: Rc<Notify>,
}

impl<M: Machine> StoredGroup<M> {
    /// Reads the snapshot and the log side by side. The arguments have the meanings of `GroupOptions`.
    ///
    /// # Errors
    /// `OpenError`. If the files are damaged, the disk is left unchanged.
    pub async fn read(
        root: Option<Dir>,
        dir: &Dir,
        group: GroupId,
        node: NodeId,
        incarnation: Incarnation,
        scheduler: Option<WriteScheduler>,
    ) -> Result<Self, OpenError> {
        let changed = Rc::new(Notify::default());
        let own = OwnLog::open(root, dir, group, node, incarnation).await?;
        let state = StateMachineStore::open(group, own.clone(), dir.clone(), scheduler, Rc::clone(&changed));
        let (state_store, log) = join(state, StoredLog::read(dir, group)).await;
        Ok(Self { own, state_store: state_store?, log: log?, changed })
    }

    /// Returns the state of the snapshot. The group goes on with this very value.
    pub(crate) fn machine(&self) -> Rc<RefCell<M>> {
        Rc::clone(self.state_store.machine())
    }
}
