//! Makes another member the leader of a group, on the core of that group.

use futures_util::future::{join, join_all};

use crate::base::ids::{GroupId, Nanos, NodeId};
use crate::base::limits::PROPOSE_TIMEOUT;
use crate::node::control::cluster_rpc::hand_over;
use crate::node::control::placing::leaders::tell_chosen;
use crate::node::state::core_node::CoreNode;
use crate::node::state::request::Request;
use crate::raft::{Group, GroupRole, Machine, TransferError};
use crate::shard::types::error::TransferLeaderError;
use crate::uring::{Core, sleep};

/// Time in which a successor has to answer, and the interval of the looks for one.
const SUCCESSOR_TIME: Nanos = Nanos::from_secs(1);
const SUCCESSOR_INTERVAL: Nanos = Nanos::from_millis(10);
/// Time for the successor's election.
const ELECTION_TIME: Nanos = Nanos::from_secs(3);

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

/// Hands each group that this core leads to another voter, as far as one answers.
pub(crate) async fn give_leads_away(node: &CoreNode) {
    let shards = Vec::from_iter(node.shards.values());
    let of_shards = join_all(shards.iter().map(|shard| give_lead_away(node, shard.group())));
    let of_cluster = join_all(node.control.iter().map(|control| give_lead_away(node, &control.group)));
    join(of_shards, of_cluster).await;
}

async fn give_lead_away<M: Machine>(node: &CoreNode, group: &Group<M>) {
    let voters = group.voters();
    let mut peers = node.transport.connections().into_iter().filter_map(|info| info.peer.node);
    if group.watermarks().role != GroupRole::Leader || !peers.any(|peer| voters.contains_key(&peer)) {
        return;
    }
    let begun = Core::current().now();
    // The barrier wakes the group and calls every voter. It may fail on a disk that hangs.
    let _called = group.read_barrier(SUCCESSOR_TIME).await;
    let successor = || {
        let matched = group.figures().matched;
        let answered = group.answered()?.into_iter();
        let fresh = answered.filter(|(voter, at)| voters.contains_key(voter) && *at >= Some(begun));
        fresh.map(|(voter, _)| voter).max_by_key(|voter| matched.get(voter).copied())
    };
    while successor().is_none() && Core::current().now().since(begun) < SUCCESSOR_TIME {
        sleep(SUCCESSOR_INTERVAL).await;
    }
    let Some(to) = successor() else { return };
    match group.transfer_leader(to, ELECTION_TIME).await {
        Ok(()) => tracing::info!(group = %group.id(), %to, "the node has handed its lead over"),
        Err(error) => {
            tracing::info!(group = %group.id(), %to, %error, "the hand-over of the lead is not confirmed")
        }
    }
}
