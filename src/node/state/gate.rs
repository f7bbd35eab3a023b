//! The gate of the control plane. Until the cluster is lifted, its rules refuse newer commands or apply them in another
//! way, and an older build may be a member. So calls wait here, and `commit_as` takes no command.

use crate::base::ids::Nanos;
use crate::raft::{Group, GroupRole};
use crate::shard::types::duties::DutyError;
use crate::state::cluster::ClusterState;
use crate::uring::deadline;

/// Reason for which a node is not ready while the gate is closed.
pub(crate) const NOT_LIFTED: &str = "the cluster is getting its level, or this node has not heard of it yet";

/// Waits until this node has applied the lift.
pub(crate) async fn pass(group: &Group<ClusterState>, until: Nanos) -> Result<(), DutyError> {
    if group.members().is_empty() {
        return Err(DutyError::NotFounded);
    }
    let outcome = || match group.machine().borrow().is_lifted() {
        true => Some(Ok(())),
        false => (group.watermarks().role == GroupRole::Stopped).then_some(Err(DutyError::Stopped)),
    };
    let passed = deadline(until, group.changed().until(outcome)).await;
    passed.unwrap_or_else(|_| Err(DutyError::NoLeader { last: group.leader() }))
}
