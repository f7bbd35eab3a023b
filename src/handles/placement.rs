//! Calls of the engine about the placement of the shards.

use super::engine::Engine;
use crate::ids::{Nanos, NodeId, ShardId};
use crate::node::control::recovery::command::GenerationRequest;
use crate::node::state::request::{ClusterRequest, PlacementRequest, Request, ask};
use crate::types::copies::{CopyReport, RemovalOptions};
use crate::types::duties::DutyError;
use crate::types::members::MemberError;
use crate::types::placement::{PlacementChange, PlacementReport};
use crate::types::recovery::{ShardRecovery, ShardRecoveryError, ShardRecoveryOptions};
use crate::types::reply::Reply;

impl Engine {
    /// Returns the rules of placement, the replicas of every shard, and the moves that are due, as this node knows
    /// them.
    pub fn placement(&self) -> Reply<PlacementReport> {
        self.ask_placement(None)
    }

    /// Returns the same with the moves that a change of the rules would cause. Nothing is changed.
    pub fn try_placement(&self, change: PlacementChange) -> Reply<PlacementReport> {
        self.ask_placement(Some(change))
    }

    /// Changes the rules of placement. The call answers when the change is committed; the shards move afterwards. Needs
    /// level 6 of the cluster.
    pub fn set_placement(&self, change: PlacementChange, timeout: impl Into<Nanos>) -> Reply<(), DutyError> {
        let timeout = timeout.into();
        ask(self.first_core(), |replier| {
            Request::Cluster(ClusterRequest::Placing(PlacementRequest::Change(change, timeout, replier)))
        })
    }

    /// Keeps a shard on a node. The call answers when the pin is committed; the shard moves afterwards.
    /// [`placement`](Self::placement) shows the pins, and why one is not obeyed. Needs level 11 of the cluster.
    pub fn pin_shard(&self, shard: ShardId, node: NodeId, timeout: impl Into<Nanos>) -> Reply<(), DutyError> {
        self.set_pin((shard, node), true, timeout.into())
    }

    /// Removes a pin of [`pin_shard`](Self::pin_shard). A pin that the node itself has requested stays.
    pub fn unpin_shard(
        &self,
        shard: ShardId,
        node: NodeId,
        timeout: impl Into<Nanos>,
    ) -> Reply<(), DutyError> {
        self.set_pin((shard, node), false, timeout.into())
    }

    /// Removes a node as [`remove_member`](Self::remove_member) does. The report names the files that no remaining node
    /// has. With `accept_loss` it also names those that the removal has left with too few good copies.
    pub fn remove_member_with(
        &self,
        node: NodeId,
        options: RemovalOptions,
        timeout: impl Into<Nanos>,
    ) -> Reply<CopyReport, MemberError> {
        let timeout = timeout.into();
        ask(self.first_core(), |replier| {
            Request::Cluster(ClusterRequest::Placing(PlacementRequest::Remove(
                node, options, timeout, replier,
            )))
        })
    }

    /// Waits until every file of this node has a good copy on another node that is not drained, so that this one can be
    /// stopped. After the time-out the report is not [safe](CopyReport::is_safe), and names what is missing. A question
    /// that has begun is completed, so the answer may take some seconds longer.
    pub fn wait_for_copies(&self, timeout: impl Into<Nanos>) -> Reply<CopyReport, MemberError> {
        let timeout = timeout.into();
        ask(self.first_core(), |replier| {
            Request::Cluster(ClusterRequest::Placing(PlacementRequest::WaitForCopies(timeout, replier)))
        })
    }

    fn set_pin(&self, pin: (ShardId, NodeId), is_pinned: bool, timeout: Nanos) -> Reply<(), DutyError> {
        ask(self.first_core(), |replier| {
            Request::Cluster(ClusterRequest::Placing(PlacementRequest::Pin(pin, is_pinned, timeout, replier)))
        })
    }

    fn ask_placement(&self, change: Option<PlacementChange>) -> Reply<PlacementReport> {
        ask(self.first_core(), |replier| {
            Request::Cluster(ClusterRequest::Placing(PlacementRequest::Report(change, replier)))
        })
    }

    /// Continues a shard that has lost its majority for good, while the other shards run. The shard goes on from the
    /// node with the furthest log. Changes that only the silent holders have are lost; when such a holder returns, it
    /// keeps their files and reports them.
    ///
    /// Without [`confirmed`](ShardRecoveryOptions::confirmed) the call only reports. Otherwise it answers when the
    /// shard has a leader again. Needs level 11 of the cluster, and a majority of the cluster group.
    pub fn recover_shard(
        &self,
        shard: ShardId,
        options: ShardRecoveryOptions,
        timeout: impl Into<Nanos>,
    ) -> Reply<ShardRecovery, ShardRecoveryError> {
        let timeout = timeout.into();
        ask(self.first_core(), |to| {
            Request::Generation(GenerationRequest::Recover(shard, options, timeout, to))
        })
    }
}
