//! Calls of the engine about the placement of the shards.

use super::admin::EngineAdmin;
use crate::base::ids::{Nanos, NodeId, ShardId};
use crate::node::control::membership::change_members::remove_member;
use crate::node::control::placing::assignments::set_assignment;
use crate::node::control::placing::change::set_rules;
use crate::node::control::placing::report::placement_report;
use crate::node::control::placing::vacate::wait_for_copies;
use crate::node::control::recovery::command::recover;
use crate::node::state::request::{ask_control, from_now};
use crate::shard::types::copies::{CopyReport, RemovalOptions};
use crate::shard::types::duties::DutyError;
use crate::shard::types::members::MemberError;
use crate::shard::types::placement::{PlacementChange, PlacementReport};
use crate::shard::types::recovery::{ShardRecovery, ShardRecoveryError, ShardRecoveryOptions};
use crate::shard::types::reply::Reply;

impl EngineAdmin<'_> {
    /// Returns the rules of placement, the replicas of every shard, and the moves that are due, as this node knows
    /// them.
    pub fn placement(self) -> Reply<PlacementReport> {
        self.ask_placement(None)
    }

    /// Returns the same with the moves that a change of the rules would cause. Nothing is changed.
    pub fn try_placement(self, change: PlacementChange) -> Reply<PlacementReport> {
        self.ask_placement(Some(change))
    }

    /// Changes the rules of placement. The call answers when the change is committed; the shards move afterwards.
    pub fn set_placement(self, change: PlacementChange, timeout: impl Into<Nanos>) -> Reply<(), DutyError> {
        let timeout = timeout.into();
        ask_control(self.engine.first_core(), async move |control| {
            Box::pin(set_rules(control, change, from_now(timeout))).await
        })
    }

    /// Keeps a shard on a node. The call answers when the pin is committed; the shard moves afterwards.
    /// [`placement`](Self::placement) shows the pins, and why one is not obeyed.
    pub fn pin_shard(self, shard: ShardId, node: NodeId, timeout: impl Into<Nanos>) -> Reply<(), DutyError> {
        self.assign(shard, node, true, timeout.into())
    }

    /// Removes a pin of [`pin_shard`](Self::pin_shard). A pin that the node itself has requested stays.
    pub fn unpin_shard(
        self,
        shard: ShardId,
        node: NodeId,
        timeout: impl Into<Nanos>,
    ) -> Reply<(), DutyError> {
        self.assign(shard, node, false, timeout.into())
    }

    /// Removes a node as [`remove_member`](Self::remove_member) does. The report names the files that no remaining node
    /// has. With `accept_loss` it also names those that the removal has left with too few good copies.
    pub fn remove_member_with(
        self,
        node: NodeId,
        options: RemovalOptions,
        timeout: impl Into<Nanos>,
    ) -> Reply<CopyReport, MemberError> {
        let timeout = timeout.into();
        ask_control(self.engine.first_core(), async move |control| {
            Box::pin(remove_member(control, node, options, timeout)).await
        })
    }

    /// Waits until every file of this node has a good copy on another node that is not drained, so that this one can be
    /// stopped. After the time-out the report is not [safe](CopyReport::is_safe), and names what is missing. A question
    /// that has begun is completed, so the answer may take some seconds longer.
    pub fn wait_for_copies(self, timeout: impl Into<Nanos>) -> Reply<CopyReport, MemberError> {
        let timeout = timeout.into();
        ask_control(self.engine.first_core(), async move |control| {
            Box::pin(wait_for_copies(control, from_now(timeout))).await
        })
    }

    fn assign(self, shard: ShardId, node: NodeId, is_assigned: bool, timeout: Nanos) -> Reply<(), DutyError> {
        ask_control(self.engine.first_core(), async move |control| {
            Box::pin(set_assignment(control, shard, node, is_assigned, from_now(timeout))).await
        })
    }

    fn ask_placement(self, change: Option<PlacementChange>) -> Reply<PlacementReport> {
        ask_control(self.engine.first_core(), async move |control| Ok(placement_report(control, change)))
    }

    /// Continues a shard that has lost its majority for good, while the other shards run. The shard goes on from the
    /// node with the furthest log. Changes that only the silent holders have are lost; when such a holder returns, it
    /// keeps their files and reports them.
    ///
    /// Without [`confirmed`](ShardRecoveryOptions::confirmed) the call only reports. Otherwise it answers when the
    /// shard has a leader again. Needs a majority of the cluster group.
    pub fn recover_shard(
        self,
        shard: ShardId,
        options: ShardRecoveryOptions,
        timeout: impl Into<Nanos>,
    ) -> Reply<ShardRecovery, ShardRecoveryError> {
        let timeout = timeout.into();
        ask_control(self.engine.first_core(), async move |control| {
            Box::pin(recover(control, shard, options, from_now(timeout))).await
        })
    }
}
