//! Inspects the files of a group that no node is running.

use std::rc::Rc;

use crate::ids::{GroupId, LogIndex};
use crate::raft::log::summary;
use crate::raft::machine::Machine;
use crate::raft::own_log::OwnLog;
use crate::raft::state_store::StateMachineStore;
use crate::raft::types::LogPosition;
use crate::uring::{Dir, Notify};

use super::error::OpenError;

/// Progress of a group, read from its files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Inspected {
    /// Index of the last entry that the group knew to be committed, in its snapshot or in its log.
    pub committed: LogIndex,
    /// The group never wrote anything here.
    pub is_fresh: bool,
}

/// Reads a group's snapshot and log as `Group::open` does, but starts nothing.
///
/// # Errors
/// Returns the error that opening the group would return.
pub async fn inspect<M: Machine>(dir: &Dir, group: GroupId) -> Result<Inspected, OpenError> {
    let state_store =
        StateMachineStore::<M>::open(group, OwnLog::NOBODY, dir.clone(), None, Rc::new(Notify::default()))
            .await?;
    let (log, snapshot) = (summary(dir, group).await?, state_store.applied());
    let purged = log.purged;
    if purged > snapshot {
        return Err(OpenError::Gap { snapshot: snapshot.index, purged: purged.index });
    }
    let committed = log.committed.index.max(snapshot.index);
    Ok(Inspected { committed, is_fresh: log.files == 0 && snapshot == LogPosition::START })
}
