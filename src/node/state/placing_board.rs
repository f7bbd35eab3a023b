//! Observations and requests about the placement, which the tasks of the control plane share.

use std::cell::RefCell;
use std::sync::Arc;

use crate::base::ids::{LogIndex, Nanos, NodeId, ShardId};
use crate::state::cluster::{
    ClusterState, Conditions, LeaseId, LeaseKind, MovePlan, MoveReason, ReplicaChange, ReplicaState,
};
use crate::uring::Core;

/// Age above which the conditions that the cluster's leader has observed are not used.
const STALE: Nanos = Nanos::from_secs(4);
/// Time in which a leader that an operator has chosen confirms its majority.
const SETTLES_WITHIN: Nanos = Nanos::from_secs(5);

/// Observations and requests of one node.
#[derive(Debug, Default)]
pub(crate) struct PlacingBoard(RefCell<State>);

#[derive(Debug, Default)]
struct State {
    /// Whether this process has lifted its root, and not all members have answered since.
    awaits_all: bool,
    surveyed: Option<Conditions>,
    conditions: Option<(Nanos, Conditions)>,
    /// Latest plan, with the state and the conditions that it follows from.
    plan: Option<(LogIndex, Conditions, Arc<MovePlan>)>,
    /// Shards whose groups this node leads by an operator's choice, with the time of the choice.
    chosen: Vec<(ShardId, Nanos)>,
    /// Replicas that are about to leave, in ascending order, if this node leads the cluster group.
    leavers: Vec<(ShardId, NodeId)>,
}

impl PlacingBoard {
    /// Holds the moves for balance until all members have answered. Older builds placed the shards by a hash, so many
    /// may be due after a lift, and none of them is urgent.
    pub(crate) fn await_all(&self) {
        self.0.borrow_mut().awaits_all = true;
    }

    /// Takes the changes out that `await_all` holds. A member that is to be replaced ends the wait.
    pub(crate) fn defer_balance(&self, conditions: &Conditions, due: &mut Vec<ReplicaChange>) {
        let awaits_all = &mut self.0.borrow_mut().awaits_all;
        *awaits_all &= conditions.silent.iter().any(|node| !conditions.away.contains(node));
        if *awaits_all {
            due.retain(|one| one.to != Some(ReplicaState::Copying) || one.reason != MoveReason::Balance);
        }
    }

    /// Notes the conditions that the members have told this node, while it leads the cluster.
    pub(crate) fn set_surveyed(&self, conditions: Option<Conditions>) {
        self.0.borrow_mut().surveyed = conditions;
    }

    /// Notes the conditions by which the cluster's leader plans.
    pub(crate) fn set_conditions(&self, conditions: Conditions) {
        self.0.borrow_mut().conditions = Some((Core::current().now(), conditions));
    }

    /// Notes that an operator has made this node the leader of a shard's group.
    pub(crate) fn choose(&self, shard: ShardId) {
        let chosen = &mut self.0.borrow_mut().chosen;
        chosen.retain(|(known, _)| *known != shard);
        chosen.push((shard, Core::current().now()));
    }

    /// Returns the groups that this node leads by an operator's choice. A choice ends with the node's leadership.
    pub(crate) fn chosen(&self, leads: impl Fn(ShardId) -> bool) -> Vec<ShardId> {
        let chosen = &mut self.0.borrow_mut().chosen;
        let now = Core::current().now();
        chosen.retain(|(shard, since)| now.since(*since) < SETTLES_WITHIN || leads(*shard));
        chosen.iter().map(|(shard, _)| *shard).collect()
    }

    /// Returns the plan of the moves. It is computed once for each state and conditions.
    pub(crate) fn plan(&self, state: &ClusterState, conditions: &Conditions) -> Arc<MovePlan> {
        let known = &mut self.0.borrow_mut().plan;
        known.take_if(|(applied, under, _)| *applied != state.applied() || under != conditions);
        let new = || (state.applied(), conditions.clone(), Arc::new(state.plan_moves(conditions)));
        Arc::clone(&known.get_or_insert_with(new).2)
    }

    /// Takes those changes out of a plan that let a replica leave whose node has a lease of the shard. The leader hands
    /// these leases over, so that no call is refused, and a later plan lets the replicas leave.
    pub(crate) fn defer_leaving(
        &self,
        state: &ClusterState,
        conditions: &Conditions,
        changes: &mut Vec<ReplicaChange>,
    ) {
        let leaves = |change: &ReplicaChange| {
            change.to == Some(ReplicaState::Leaving)
                && state.copy(change.node, change.shard) == Some(ReplicaState::Present)
        };
        let mut leavers: Vec<_> =
            changes.iter().filter(|one| leaves(one)).map(|one| (one.shard, one.node)).collect();
        leavers.sort_unstable();
        let is_awaited = |change: &ReplicaChange, kind| {
            let id = LeaseId::of_shard(kind, change.shard);
            let succeeds = |node| {
                leavers.binary_search(&(change.shard, node)).is_err() && state.unfit(node, id).is_none()
            };
            // An engine may have commits that no cut has yet.
            let may_write = state.cut_shard(id).is_some() && !conditions.is_silent(change.node);
            state.is_separate(id)
                && state.holder(id) == Some(change.node)
                && (may_write || state.replicas(change.shard).any(|node| succeeds(node.record.id)))
        };
        changes.retain(|change| {
            !leaves(change) || !LeaseKind::ALL.into_iter().any(|kind| is_awaited(change, kind))
        });
        self.set_leavers(leavers);
    }

    pub(crate) fn set_leavers(&self, leavers: Vec<(ShardId, NodeId)>) {
        self.0.borrow_mut().leavers = leavers;
    }

    /// Returns the replicas that are about to leave, in ascending order.
    pub(crate) fn leavers(&self) -> Vec<(ShardId, NodeId)> {
        self.0.borrow().leavers.clone()
    }

    pub(crate) fn surveyed(&self) -> Option<Conditions> {
        self.0.borrow().surveyed.clone()
    }

    /// Returns the conditions by which the cluster's leader plans, if this node has heard of them lately.
    pub(crate) fn conditions(&self) -> Option<Conditions> {
        let known = self.0.borrow().conditions.clone();
        known.filter(|(at, _)| Core::current().now().since(*at) < STALE).map(|(_, conditions)| conditions)
    }
}
