//! Makes another member the leader of a group, on the core of that group.

use crate::ids::{GroupId, NodeId};
use crate::limits::PROPOSE_TIMEOUT;
use crate::node::control::cluster_rpc::hand_over;
use crate::node::control::placing::leaders::tell_chosen;
use crate::node::state::core_node::CoreNode;
use crate::node::state::request::Request;
use crate::raft::TransferError;
use crate::types::error::TransferLeaderError;

/// Transfers the lead for an operator. The request is passed on if another node leads.
pub(crate) async fn choose_leader(
    node: &CoreNode,
    group: GroupId,
    to: NodeId,
) -> Result<(), TransferLeaderError> {
    match transfer_leader(node, group, to).await {
        Err(TransferLeaderError::NotLeader { leader: Some(leader) }) => {
            hand_over(&node.transport, &node.addresses, leader, group, to).await?;
        }
        done => done?,
    }
    if let Some(shard) = group.shard() {
        let tell =
            Request::control_task(async move |control| Box::pin(tell_chosen(control, shard, to)).await);
        let _too_busy_to_tell = node.parts.cores[0].try_send(tell);
    }
    Ok(())
}

/// Transfers the lead of a group that this node leads.
pub(super) async fn transfer_leader(
    node: &CoreNode,
    group: GroupId,
    to: NodeId,
) -> Result<(), TransferLeaderError> {
    let done = match (group.shard(), &node.control) {
        (None, Some(control)) => Some(control.group.transfer_leader(to, PROPOSE_TIMEOUT).await),
        (None, None) => None,
        (Some(id), _) => match node.shards.get(&id) {
            Some(shard) => Some(shard.group().transfer_leader(to, PROPOSE_TIMEOUT).await),
            None if id.0 < node.parts.config.shards => {
                return Err(TransferLeaderError::Elsewhere(node.holders_of(id)));
            }
            None => None,
        },
    };
    done.ok_or(TransferLeaderError::NoSuchGroup)?.map_err(|error| match error {
        TransferError::NotLeader { leader, .. } => TransferLeaderError::NotLeader { leader },
        TransferError::NotAVoter { .. } => TransferLeaderError::NotAVoter { node: to },
        TransferError::TimedOut { .. } => TransferLeaderError::TimedOut,
        TransferError::Stopped { .. } => TransferLeaderError::Stopped,
    })
}
