//! Observations and requests about the placement, which the tasks of one node share.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::cluster::{ClusterState, Conditions, MovePlan};
use crate::ids::{LogIndex, Nanos, ShardId};
use crate::uring::Core;

/// Age above which the conditions that the cluster's leader has observed are not used.
const STALE: Nanos = Nanos::from_secs(4);
/// Time in which a leader that an operator has chosen confirms its majority.
const SETTLES_WITHIN: Nanos = Nanos::from_secs(5);

/// Observations and requests of one node. Only the first core uses them once the node runs.
#[derive(Debug, Default)]
pub(crate) struct PlacingBoard(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    assigned: Vec<ShardId>,
    surveyed: Option<Conditions>,
    conditions: Option<(Nanos, Conditions)>,
    /// Latest plan, with the state and the conditions that it follows from.
    plan: Option<(LogIndex, Conditions, Arc<MovePlan>)>,
    /// Shards whose groups this node leads by an operator's choice, with the time of the choice.
    chosen: Vec<(ShardId, Nanos)>,
}

impl PlacingBoard {
    /// Sets the shards that this node wants to hold.
    pub(crate) fn set_assigned(&self, shards: Vec<ShardId>) {
        self.lock().assigned = shards;
    }

    /// Notes the conditions that the members have told this node, while it leads the cluster.
    pub(crate) fn set_surveyed(&self, conditions: Option<Conditions>) {
        self.lock().surveyed = conditions;
    }

    /// Notes the conditions by which the cluster's leader plans.
    pub(crate) fn set_conditions(&self, conditions: Conditions) {
        self.lock().conditions = Some((Core::current().now(), conditions));
    }

    /// Notes that an operator has made this node the leader of a shard's group.
    pub(crate) fn choose(&self, shard: ShardId) {
        let chosen = &mut self.lock().chosen;
        chosen.retain(|(known, _)| *known != shard);
        chosen.push((shard, Core::current().now()));
    }

    /// Returns the groups that this node leads by an operator's choice. A choice ends with the node's leadership.
    pub(crate) fn chosen(&self, leads: impl Fn(ShardId) -> bool) -> Vec<ShardId> {
        let (chosen, now) = (&mut self.lock().chosen, Core::current().now());
        chosen.retain(|(shard, since)| now.since(*since) < SETTLES_WITHIN || leads(*shard));
        chosen.iter().map(|(shard, _)| *shard).collect()
    }

    /// Returns the plan of the moves. It is computed once for each state and conditions.
    pub(crate) fn plan(&self, state: &ClusterState, conditions: &Conditions) -> Arc<MovePlan> {
        let known = &mut self.lock().plan;
        known.take_if(|(applied, under, _)| *applied != state.applied() || under != conditions);
        let new = || (state.applied(), conditions.clone(), Arc::new(state.plan_moves(conditions)));
        Arc::clone(&known.get_or_insert_with(new).2)
    }

    pub(crate) fn assigned(&self) -> Vec<ShardId> {
        self.lock().assigned.clone()
    }

    pub(crate) fn surveyed(&self) -> Option<Conditions> {
        self.lock().surveyed.clone()
    }

    /// Returns the conditions by which the cluster's leader plans, if this node has heard of them lately.
    pub(crate) fn conditions(&self) -> Option<Conditions> {
        let known = self.lock().conditions.clone();
        known.filter(|(at, _)| Core::current().now().since(*at) < STALE).map(|(_, conditions)| conditions)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
