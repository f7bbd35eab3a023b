//! Plans the next changes of replicas. The leader of the cluster group asks for them again and again, and commits them.
//!
//! A move first begins a new copy. The old one leaves only when every target has a complete copy. So a planned move
//! never reduces the number of copies.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::command::Role;
use super::duty::NodePlan;
use super::placement::{Place, choose};
use super::replicas::{MoveReason, Replica, ReplicaChange, ReplicaState, ShardReplicas, present};
use super::state::ClusterState;
use crate::ids::{LogIndex, NodeId, ShardId};

/// Number of voters of the cluster group, if there are enough nodes.
const VOTERS: usize = 5;
/// Number of voters of the cluster group in a smaller cluster.
const VOTERS_OF_FEW: usize = 3;
/// Number in the place of a shard's, for the choice of the cluster group's voters.
const CLUSTER_ITEM: u64 = u64::MAX;

/// Changes of replicas that are due now, and the shards that have to wait.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MovePlan {
    /// Changes to commit.
    pub changes: Vec<ReplicaChange>,
    /// Shards whose replicas are not at their targets, with the reason.
    pub waits: BTreeMap<ShardId, Wait>,
}

/// Reason for which the replicas of a shard are not at their targets yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Wait {
    /// Moves are held.
    Held,
    /// Other shards are copied first.
    Turn,
    /// Fewer nodes can hold a copy than the rules demand.
    NoNode,
    /// A node that has a copy does not answer.
    Away(NodeId),
    /// A node fetches its copy.
    Copying(NodeId),
    /// A node leaves the shard's group.
    Leaving(NodeId),
    /// A node deletes its files.
    Deleting(NodeId),
}

impl ClusterState {
    /// Returns the nodes that should hold each shard. `away` are the nodes that do not answer for too long.
    #[must_use]
    pub fn targets(&self, away: &BTreeSet<NodeId>) -> BTreeMap<ShardId, BTreeSet<NodeId>> {
        let copies = self.placements().rules().0.copies as usize;
        let plans: Vec<(NodeId, NodePlan)> =
            self.holders().map(|id| (id, self.duties().plan(id).0)).collect();
        let target = |shard: ShardId| {
            if copies == 0 {
                return self.holders().collect();
            }
            let may_hold = |(node, plan): &&(NodeId, NodePlan)| {
                let is_allowed = plan.shards.is_empty() || plan.shards.binary_search(&shard.0).is_ok();
                let replicas = self.placements().shards().get(&shard);
                let holds =
                    || replicas.is_some_and(|replicas| present(replicas).any(|holder| holder == *node));
                let takes = !plan.is_drained || (!plan.is_vacated() && holds());
                is_allowed && takes && !away.contains(node)
            };
            let places: Vec<Place<'_>> = plans
                .iter()
                .filter(may_hold)
                .map(|(node, plan)| Place { node: *node, zone: &plan.zone, is_preferred: false })
                .collect();
            choose(u64::from(shard.0), &places, copies)
        };
        self.shards().map(|shard| (shard, target(shard))).collect()
    }

    /// Returns the changes of replicas that are due now. There are none while every node holds every shard.
    #[must_use]
    pub fn plan_moves(&self, away: &BTreeSet<NodeId>) -> MovePlan {
        let mut plan = MovePlan::default();
        let (rules, _) = self.placements().rules();
        let shards = self.placements().shards();
        if shards.is_empty() {
            return plan;
        }
        let is_copied = |replicas: &&ShardReplicas| {
            let is_move = |replica: &Replica| replica.reason != MoveReason::Rules;
            replicas.values().any(|replica| replica.state == ReplicaState::Copying && is_move(replica))
        };
        let mut copied = shards.values().filter(is_copied).count();
        let targets = self.targets(away);
        // The shards with the fewest copies come first.
        let live = |replicas: &ShardReplicas| present(replicas).filter(|node| !away.contains(node)).count();
        let mut order: Vec<_> = shards.iter().collect();
        order.sort_by_key(|(_, replicas)| live(replicas));
        for (shard, replicas) in order {
            let look = Look { state: self, away, shard: *shard, replicas, target: &targets[shard] };
            let leaving = look.leaving(rules.copies as usize, rules.is_held);
            let missing = look.target.iter().any(|node| !replicas.contains_key(node));
            let may_begin = !rules.is_held && (copied < rules.moves as usize || is_copied(&replicas));
            if missing && may_begin {
                copied += usize::from(!is_copied(&replicas));
                plan.changes.extend(look.begun());
            }
            plan.changes.extend(leaving);
            let wait = look.wait(rules.copies as usize, missing && !may_begin, rules.is_held);
            plan.waits.extend(wait.map(|wait| (*shard, wait)));
        }
        plan
    }

    /// Returns the nodes that should vote in the cluster group: five in different zones, or three of fewer than five
    /// nodes. Returns `None` while every node holds every shard: then every voter of the shards votes there too.
    #[must_use]
    pub fn cluster_voters(
        &self,
        voting: &BTreeSet<NodeId>,
        away: &BTreeSet<NodeId>,
    ) -> Option<BTreeSet<NodeId>> {
        if !self.placements().is_in_use() {
            return None;
        }
        let may_vote = |node: &NodeId| {
            let is_ready = self.node(*node).is_some_and(|node| node.record.role == Role::Voter);
            let plan = self.duties().plan(*node).0;
            (is_ready || voting.contains(node)) && plan.may_vote && !away.contains(node)
        };
        let able: Vec<(NodeId, String)> =
            self.holders().filter(may_vote).map(|node| (node, self.duties().plan(node).0.zone)).collect();
        let places: Vec<Place<'_>> = able
            .iter()
            .map(|(node, zone)| Place { node: *node, zone, is_preferred: voting.contains(node) })
            .collect();
        let count = match self.holders().count() {
            VOTERS.. => VOTERS,
            VOTERS_OF_FEW.. => VOTERS_OF_FEW,
            few => few,
        };
        let mut voters = choose(CLUSTER_ITEM, &places, count);
        // Without a successor, a voter that does not answer stays.
        let missing = count.saturating_sub(voters.len());
        let others: Vec<NodeId> = voting.difference(&voters).copied().take(missing).collect();
        voters.extend(others);
        Some(voters).filter(|voters| !voters.is_empty())
    }

    /// Returns the nodes that are about to be removed.
    pub fn departing(&self) -> impl Iterator<Item = NodeId> {
        self.nodes().map(|node| node.record.id).filter(|node| self.duties().plan(*node).0.is_departing())
    }

    /// Returns the number of shards that have to move away from a node before it is removed.
    #[must_use]
    pub fn copies_to_move(&self, node: NodeId) -> usize {
        if self.placements().rules().0.copies == 0 {
            return 0;
        }
        let counts =
            |replica: &Replica| matches!(replica.state, ReplicaState::Copying | ReplicaState::Present);
        self.placements().shards().values().filter(|replicas| replicas.get(&node).is_some_and(counts)).count()
    }

    /// Returns the nodes that may vote in a shard's group.
    fn holders(&self) -> impl Iterator<Item = NodeId> {
        self.nodes().filter(|node| node.record.role != Role::NonVoter).map(|node| node.record.id)
    }
}

/// Replicas of a shard, and the nodes that should have them.
struct Look<'a> {
    state: &'a ClusterState,
    away: &'a BTreeSet<NodeId>,
    shard: ShardId,
    replicas: &'a ShardReplicas,
    target: &'a BTreeSet<NodeId>,
}

impl Look<'_> {
    /// Returns the changes that begin the missing copies.
    fn begun(&self) -> impl Iterator<Item = ReplicaChange> {
        let reason = self.reason();
        let missing = self.target.iter().filter(|node| !self.replicas.contains_key(node));
        missing.map(move |node| ReplicaChange {
            shard: self.shard,
            node: *node,
            seen: LogIndex(0),
            to: Some(ReplicaState::Copying),
            reason,
        })
    }

    fn reason(&self) -> MoveReason {
        let (rules, _) = self.state.placements().rules();
        let is_drained = |node: NodeId| self.state.duties().plan(node).0.is_vacated();
        match present(self.replicas).count() {
            _ if present(self.replicas).any(|node| self.away.contains(&node)) => MoveReason::Lost,
            count if count < rules.copies as usize => MoveReason::TooFew,
            _ if present(self.replicas).any(is_drained) => MoveReason::Drained,
            _ if rules.copies == 0 => MoveReason::TooFew,
            _ => MoveReason::Balance,
        }
    }

    /// Returns the changes that let copies leave that are not needed. Copies on silent nodes leave first.
    fn leaving(&self, copies: usize, is_held: bool) -> Vec<ReplicaChange> {
        let others = self.replicas.iter().filter(|(node, _)| !self.target.contains(node));
        let leave = |(node, replica): (&NodeId, &Replica)| ReplicaChange {
            shard: self.shard,
            node: *node,
            seen: replica.since,
            to: Some(ReplicaState::Leaving),
            reason: replica.reason,
        };
        let here: BTreeSet<NodeId> = present(self.replicas).collect();
        let is_complete = self.target.is_subset(&here);
        let is_copying = |replica: &Replica| replica.state == ReplicaState::Copying;
        // A copy that is not needed any more may be the best one until every target has its own.
        let begun = others
            .clone()
            .filter(|(node, replica)| is_copying(replica) && (is_complete || self.away.contains(node)));
        let mut changes: Vec<ReplicaChange> = begun.map(leave).collect();
        if is_held || copies == 0 || !is_complete {
            return changes;
        }
        let mut spare: Vec<_> =
            others.filter(|(_, replica)| replica.state == ReplicaState::Present).collect();
        spare.sort_by_key(|(node, _)| !self.away.contains(node));
        changes.extend(spare.into_iter().take(here.len().saturating_sub(copies)).map(leave));
        changes
    }

    fn wait(&self, copies: usize, has_to_wait: bool, is_held: bool) -> Option<Wait> {
        let in_state =
            |state| self.replicas.iter().find(|(_, replica)| replica.state == state).map(|(node, _)| *node);
        let here = present(self.replicas).count();
        let is_off = has_to_wait || (copies > 0 && here > copies);
        if is_held && is_off {
            return Some(Wait::Held);
        }
        let away = || present(self.replicas).find(|node| self.away.contains(node));
        let moving = in_state(ReplicaState::Copying).map(Wait::Copying);
        moving
            .or_else(|| has_to_wait.then_some(Wait::Turn))
            .or_else(|| (self.target.len() < copies).then_some(Wait::NoNode))
            .or_else(|| away().map(Wait::Away))
            .or_else(|| in_state(ReplicaState::Leaving).map(Wait::Leaving))
            .or_else(|| in_state(ReplicaState::Deleting).map(Wait::Deleting))
    }
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Held => f.write_str("moves are held"),
            Self::Turn => f.write_str("other shards are copied first"),
            Self::NoNode => f.write_str("there are fewer nodes for copies than the rules demand"),
            Self::Away(node) => write!(f, "node {node} does not answer"),
            Self::Copying(node) => write!(f, "node {node} fetches its copy"),
            Self::Leaving(node) => {
                write!(f, "node {node} leaves the shard's group once the others have its files")
            }
            Self::Deleting(node) => write!(f, "node {node} has to delete its old copy"),
        }
    }
}
