//! Converts the files of a stopped group into those of a node that was never a member but has the committed state.

use std::rc::Rc;

use crate::ids::{GroupId, LogIndex};
use crate::limits::{LOG_BATCH_BYTES_MAX, LOG_FILE_BYTES};
use crate::raft::log::{Log, discard};
use crate::raft::machine::Machine;
use crate::raft::own_log::OwnLog;
use crate::raft::state_store::StateMachineStore;
use crate::raft::types::LogPosition;
use crate::uring::{Dir, Notify};

use super::error::OpenError;

/// Writes a snapshot of everything that the group knew to be committed, without members, and then removes the log and
/// with it the vote. Returns the state. It is safe to repeat.
///
/// # Errors
/// Returns the error that opening the group would return, or the error of the disk.
pub async fn condense<M: Machine>(dir: &Dir, group: GroupId) -> Result<M, OpenError> {
    let state_store =
        StateMachineStore::<M>::open(group, OwnLog::NOBODY, dir.clone(), None, Rc::new(Notify::default()))
            .await?;
    let log = Log::open(dir.clone(), group, LOG_FILE_BYTES).await?;
    let read = read_up_to(&log, &state_store, log.committed().index).await;
    let closed = log.close().await;
    read?;
    closed.map_err(OpenError::Stopped)?;
    let applied = state_store.applied();
    if applied > LogPosition::START {
        state_store.forget_members();
        state_store.write_snapshot().await?;
    }
    discard(dir).await?;
    Ok(state_store.machine().replace(M::empty()))
}

/// Applies the entries of the log after those in the snapshot, up to `last`.
pub(super) async fn read_up_to<M: Machine>(
    log: &Log,
    state_store: &StateMachineStore<M>,
    last: LogIndex,
) -> Result<(), OpenError> {
    let ((purged, _), snapshot) = (log.ends(), state_store.applied());
    if purged > snapshot {
        return Err(OpenError::Gap { snapshot: snapshot.index, purged: purged.index });
    }
    while state_store.applied().index < last {
        let range = state_store.applied().index.0 + 1..last.0 + 1;
        let entries = log.read(range, LOG_BATCH_BYTES_MAX).await.map_err(OpenError::Stopped)?;
        if entries.is_empty() {
            let at = state_store.applied().index;
            return Err(OpenError::Gap { snapshot: at, purged: at });
        }
        entries.into_iter().for_each(|entry| drop(state_store.take(entry)));
    }
    Ok(())
}
