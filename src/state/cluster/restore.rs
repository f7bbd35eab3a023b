//! Takes the parts of the state from a snapshot. Each function checks the rules of its part again, and returns the
//! first one that is broken.

use std::sync::Arc;

use super::assignments::{ASSIGNMENTS_MAX, Assignment};
use super::duties::{CutShard, Duties, DutiesRecord, ShardLease};
use super::lease::LeaseId;
use super::level::Level;
use super::replicas::{Placements, PlacementsRecord, Replica, ReplicaState};
use super::shard_generation::{ShardGeneration, ShardGenerations, TAKEN_MAX};
use super::state::ClusterState;
use crate::base::ids::{LogIndex, NodeId, ShardId};

impl Duties {
    /// Returns the state of a record, or the rule that the record breaks.
    pub(super) fn restore(record: DutiesRecord, state: &ClusterState) -> Result<Self, &'static str> {
        let DutiesRecord { plans, writer, compactor } = record;
        let mut duties = Self { writer, compactor, ..Self::default() };
        for (node, plan, changed) in plans {
            if let Some(rule) = plan.fault() {
                return Err(rule);
            }
            if state.node(node).is_none() || changed > state.applied() {
                return Err("a plan is for a node, and did not change after the snapshot");
            }
            if duties.plans.last_key_value().is_some_and(|(last, _)| *last >= node) {
                return Err("plans ascend");
            }
            duties.plans.insert(node, (plan, changed));
        }
        if writer.is_valid() && compactor.is_valid() {
            Ok(duties)
        } else {
            Err("a lease has a valid rule, and no holder while it is off")
        }
    }
}

impl Placements {
    /// Returns the state of a record, or the rule that the record breaks.
    pub(super) fn restore(record: PlacementsRecord, state: &ClusterState) -> Result<Self, &'static str> {
        let PlacementsRecord { rules, changed, shards } = record;
        if !rules.is_valid() || changed > state.applied() {
            return Err("the rules of placement are valid, and did not change after the snapshot");
        }
        if !shards.is_empty() && shards.len() != state.shards().count() {
            return Err("either every shard has replicas, or none has");
        }
        let mut placements = Self { rules, changed, shards: Arc::default() };
        for (shard, replicas) in state.shards().zip(shards) {
            let is_known = |(node, replica): &(NodeId, Replica)| {
                let is_member = state.node(*node).is_some() || replica.state == ReplicaState::Leaving;
                is_member && replica.since <= state.applied()
            };
            if !replicas.is_sorted_by(|less, more| less.0 < more.0) || !replicas.iter().all(is_known) {
                return Err("replicas ascend, are on nodes, and did not change after the snapshot");
            }
            placements.shards_mut().insert(shard, replicas.into_iter().collect());
        }
        Ok(placements)
    }
}

impl ClusterState {
    /// Takes the shards' own leases from a snapshot, or returns the rule that they break.
    pub(super) fn restore_leases(&mut self, record: Vec<(LeaseId, ShardLease)>) -> Result<(), &'static str> {
        for (id, own) in record {
            let is_next = self.duties.shards.last_key_value().is_none_or(|(last, _)| *last < id);
            let is_ruled = if own.has_rule {
                own.lease.is_on()
            } else {
                own.lease.rule == self.duties.lease(id.kind).rule
            };
            if !is_next || !self.has_shard(id) || !own.lease.is_valid() || !is_ruled {
                return Err(
                    "the leases of shards ascend, are valid, and have their own rule or the cluster's",
                );
            }
            self.duties.shards.insert(id, own);
        }
        Ok(())
    }

    /// Returns the generations of a snapshot, or the rule that they break.
    pub(super) fn restore_generations(
        &self,
        all: Vec<(ShardId, ShardGeneration)>,
    ) -> Result<ShardGenerations, &'static str> {
        let is_valid = |(shard, one): &(ShardId, ShardGeneration)| {
            (shard.0 as usize) < self.shards().count()
                && one.id <= self.applied()
                && one.taken.len() <= TAKEN_MAX
                && one.taken.last().map_or(LogIndex(0), |(id, _)| *id) == one.id
        };
        match all.is_sorted_by(|less, more| less.0 < more.0) && all.iter().all(is_valid) {
            true => Ok(Arc::new(all.into_iter().collect())),
            false => Err("generations ascend, are of shards, and did not begin after the snapshot"),
        }
    }

    /// Returns the assignments of a snapshot, or the rule that they break.
    pub(super) fn restore_assignments(
        &self,
        assignments: Vec<Assignment>,
    ) -> Result<Vec<Assignment>, &'static str> {
        let is_known = |assignment: &Assignment| {
            self.check_shard(assignment.shard).is_ok() && self.node(assignment.node).is_some()
        };
        let is_sorted = assignments.is_sorted_by(|less, more| less < more);
        match is_sorted && assignments.len() <= ASSIGNMENTS_MAX && assignments.iter().all(is_known) {
            true => Ok(assignments),
            false => Err("pins ascend, are bounded, and name shards and nodes"),
        }
    }

    /// Takes the sections from a snapshot, or returns the rule that they break.
    pub(super) fn restore_cuts(&mut self, record: Vec<(ShardId, CutShard)>) -> Result<(), &'static str> {
        let is_valid = |(shard, CutShard { nodes, .. }): &(ShardId, CutShard)| {
            self.level >= Level::CUTS
                && self.has_own_rule(LeaseId::writer(*shard))
                && !nodes.is_empty()
                && nodes.is_sorted_by(|less, more| less < more)
                && nodes.iter().all(|node| self.node(*node).is_some())
        };
        if !record.is_sorted_by(|less, more| less.0 < more.0) || !record.iter().all(is_valid) {
            return Err(
                "sections exist from level 12 on, ascend, and name nodes and shards with a writer lease",
            );
        }
        self.cuts = record.into_iter().collect();
        Ok(())
    }

    /// Takes the shards from a snapshot, or returns the rule that they break.
    pub(super) fn restore_bucket_shards(&mut self, shards: Vec<ShardId>) -> Result<(), &'static str> {
        let is_valid = |shard: &ShardId| {
            self.level >= Level::BUCKETS
                && self.check_shard(*shard).is_ok()
                && self.sections(*shard).is_empty()
        };
        if !shards.is_sorted_by(|less, more| less < more) || !shards.iter().all(is_valid) {
            return Err("shards for buckets exist from level 15 on, ascend, and have no section");
        }
        self.bucket_shards = shards;
        Ok(())
    }
}
