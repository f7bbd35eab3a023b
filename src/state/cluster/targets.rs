//! Chooses the nodes that should hold each shard, and those that should lead its group.
//!
//! Below level 11 the hash alone chooses, as in every older build. From then on `spread` does: a copy costs less the
//! further it has come, so every step towards the targets lowers their cost, and the plan cannot oscillate.

use std::collections::{BTreeMap, BTreeSet};

use super::assignments::AssignmentObstacle;
use super::conditions::Conditions;
use super::duty::NodePlan;
use super::lease::LeaseId;
use super::placement::weight;
use super::replicas::{MoveReason, Replica, ReplicaState};
use super::space::Fills;
use super::spread::{BARRED, COST_BEGUN, Item, spread};
use super::state::ClusterState;
use crate::base::ids::{NodeId, ShardId};

/// Further cost of a copy on a node that does not answer.
const COST_SILENT: u8 = 2;
/// Cost of a copy that has to be begun.
const COST_NEW: u8 = 4;
/// Cost of a copy on a node that first has to delete its old one.
const COST_AGAIN: u8 = 5;

/// Nodes that should hold each shard, and the assignments that stand against the rules.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Targets {
    /// Nodes of each shard.
    pub nodes: BTreeMap<ShardId, BTreeSet<NodeId>>,
    /// Assignments that are not obeyed, or break another rule.
    pub obstacles: Vec<(ShardId, NodeId, AssignmentObstacle)>,
}

/// Group of a shard, for the choice of its leader.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LedGroup {
    /// The shard.
    pub shard: ShardId,
    /// Present leader.
    pub leader: NodeId,
    /// Nodes that may lead the group. Without any, the leader stays.
    pub able: Vec<NodeId>,
}

/// Node that may hold shards.
struct Candidate {
    node: NodeId,
    plan: NodePlan,
    is_away: bool,
    is_silent: bool,
    is_full: bool,
}

impl Candidate {
    /// Returns the rule that keeps a shard from this node.
    fn check(&self, shard: ShardId, replica: Option<&Replica>) -> Result<(), AssignmentObstacle> {
        let plan = &self.plan;
        let holds = replica.is_some_and(|replica| replica.state == ReplicaState::Present);
        if !plan.shards.is_empty() && plan.shards.binary_search(&shard.0).is_err() {
            Err(AssignmentObstacle::Excluded)
        } else if self.is_away {
            Err(AssignmentObstacle::Replaced)
        } else if plan.is_drained && (plan.is_vacated() || !holds) {
            Err(AssignmentObstacle::Drained)
        } else {
            Ok(())
        }
    }

    /// Returns the cost of having a shard on this node.
    fn cost(&self, shard: ShardId, replica: Option<&Replica>) -> Result<u8, AssignmentObstacle> {
        self.check(shard, replica)?;
        let silence = if self.is_silent { COST_SILENT } else { 0 };
        match replica.map(|replica| (replica.state, replica.reason)) {
            Some((ReplicaState::Present, _) | (ReplicaState::Copying, MoveReason::Rules)) => Ok(silence),
            Some((ReplicaState::Copying, _)) => Ok(COST_BEGUN + silence),
            _ if self.is_silent => Err(AssignmentObstacle::Silent),
            _ if self.is_full => Err(AssignmentObstacle::DiskFull),
            Some((ReplicaState::Leaving | ReplicaState::Deleting, _)) => Ok(COST_AGAIN),
            None => Ok(COST_NEW),
        }
    }
}

impl ClusterState {
    /// Returns the nodes that should hold each shard.
    #[must_use]
    pub fn targets(&self, conditions: &Conditions) -> Targets {
        let copies = self.placements().rules().0.copies as usize;
        let all: Vec<Candidate> = self.holders().map(|node| self.candidate(node, conditions)).collect();
        let mut obstacles = Vec::new();
        let chosen: Vec<BTreeSet<NodeId>> = if copies == 0 {
            self.shards().map(|_| self.holders().collect()).collect()
        } else {
            let mut items: Vec<Item> = self
                .shards()
                .map(|shard| self.item(shard, &all, conditions, copies, &mut obstacles))
                .collect();
            let nodes: Vec<(NodeId, &str)> = all.iter().map(|one| (one.node, &*one.plan.zone)).collect();
            let fills = self.fills(conditions);
            for (item, replicas) in items.iter_mut().zip(self.placements().shards().values()) {
                fills.bar(item, &nodes, replicas, copies);
            }
            spread(&nodes, items, copies).into_iter().map(BTreeSet::from_iter).collect()
        };
        Targets { nodes: self.shards().zip(chosen).collect(), obstacles }
    }

    /// Returns whether the rules allow a shard on a node, whether or not the node can take a copy at present.
    pub(super) fn may_hold(&self, shard: ShardId, node: NodeId, conditions: &Conditions) -> bool {
        self.candidate(node, conditions).check(shard, self.replica(shard, node)).is_ok()
    }

    /// Returns the disks of the nodes, with the copies that are on their way.
    pub(super) fn fills<'a>(&self, conditions: &'a Conditions) -> Fills<'a> {
        let takes = |node: &NodeId| conditions.takes_copies(*node) && !self.duties().plan(*node).0.is_drained;
        Fills::new(&conditions.spaces, self.placements().shards(), self.holders().filter(takes))
    }

    fn candidate(&self, node: NodeId, conditions: &Conditions) -> Candidate {
        Candidate {
            node,
            plan: self.duties().plan(node).0,
            is_away: conditions.away.contains(&node),
            is_silent: conditions.is_silent(node),
            is_full: conditions.full.contains(&node),
        }
    }

    fn replica(&self, shard: ShardId, node: NodeId) -> Option<&Replica> {
        self.placements().shards().get(&shard)?.get(&node)
    }

    /// Returns the costs and the assignments of a shard. Of too many assignments, those of an operator count first, and
    /// then those of the nodes that have the shard.
    fn item(
        &self,
        shard: ShardId,
        all: &[Candidate],
        conditions: &Conditions,
        copies: usize,
        obstacles: &mut Vec<(ShardId, NodeId, AssignmentObstacle)>,
    ) -> Item {
        let number = u64::from(shard.0);
        let replicas = self.placements().shards().get(&shard);
        let cost = |one: &Candidate| one.cost(shard, replicas.and_then(|replicas| replicas.get(&one.node)));
        let mut costs: Vec<u8> = all.iter().map(|one| cost(one).unwrap_or(BARRED)).collect();
        let mut assignments = Vec::new();
        // A node that never votes is no candidate, and holds every shard.
        for of_node in self.assignments_of(shard).chunk_by(|one, next| one.node == next.node) {
            let assignment = of_node[0];
            // The request of a standby must not displace the writer.
            if assignment.is_requested && self.sections(shard).contains(&assignment.node) {
                continue;
            }
            let Ok(at) = all.binary_search_by_key(&assignment.node, |one| one.node) else { continue };
            match cost(&all[at]) {
                Ok(cost) => {
                    assignments.push((assignment.is_requested, cost, weight(number, assignment.node), at))
                }
                Err(obstacle) => obstacles.push((shard, assignment.node, obstacle)),
            }
        }
        assignments.sort_unstable();
        let mut fixed: Vec<usize> = assignments.into_iter().map(|(.., at)| at).collect();
        let others = fixed.split_off(copies.min(fixed.len()));
        obstacles.extend(others.into_iter().map(|at| (shard, all[at].node, AssignmentObstacle::TooMany)));
        // No shard waits for a node that cannot delete its old copy, if other nodes can take it.
        for (at, one) in all.iter().enumerate() {
            let is_stuck = costs[at] == COST_AGAIN && conditions.stall(shard, one.node).is_some();
            if is_stuck
                && !fixed.contains(&at)
                && costs.iter().filter(|cost| **cost != BARRED).count() > copies
            {
                costs[at] = BARRED;
            }
        }
        let crowded = crowded(all, &costs, &fixed, copies);
        obstacles.extend(crowded.map(|at| (shard, all[at].node, AssignmentObstacle::SharesZone)));
        let mut item = Item { number, costs, fixed };
        if !self.sections(shard).is_empty() {
            self.keep_with_sections(shard, all, copies, &mut item);
        }
        item
    }

    /// Gives the copies that assignments leave to the next writer, the writer, and the other nodes with a section, in
    /// this order. Nodes without a section get only the rest.
    fn keep_with_sections(&self, shard: ShardId, all: &[Candidate], copies: usize, item: &mut Item) {
        let Item { costs, fixed, .. } = item;
        let has_section = |at: usize| self.sections(shard).contains(&all[at].node);
        let mut able: Vec<usize> = (0..all.len())
            .filter(|at| has_section(*at) && costs[*at] != BARRED && !fixed.contains(at))
            .collect();
        for writer in [self.next_writer(shard), self.holder(LeaseId::writer(shard))] {
            if fixed.len() < copies {
                fixed.extend(able.extract_if(.., |at| Some(all[*at].node) == writer));
            }
        }
        if fixed.len() + able.len() <= copies {
            fixed.extend(able);
        } else {
            (0..all.len())
                .filter(|at| !has_section(*at) && !fixed.contains(at))
                .for_each(|at| costs[at] = BARRED);
        }
    }
}

/// Returns an assigned node that shares its zone with another one, if a zone therefore gets no copy.
fn crowded(all: &[Candidate], costs: &[u8], fixed: &[usize], copies: usize) -> Option<usize> {
    let zone = |at: usize| &all[at].plan.zone;
    let shares =
        |one: usize, other: usize| one == other || (!zone(one).is_empty() && zone(one) == zone(other));
    let second = (1..fixed.len()).find(|at| fixed[..*at].iter().any(|other| shares(fixed[*at], *other)))?;
    let mut taken = fixed.to_vec();
    for at in (0..all.len()).filter(|at| costs[*at] != BARRED) {
        if taken.len() <= copies && !taken.iter().any(|other| shares(at, *other)) {
            taken.push(at);
        }
    }
    (taken.len() > copies).then_some(fixed[second])
}

/// Returns the fewest changes of leaders after which the nodes lead even numbers of groups. `nodes` ascend, and include
/// every node that a group names.
#[must_use]
pub fn spread_leaders(nodes: &[NodeId], groups: &[LedGroup]) -> Vec<(ShardId, NodeId, NodeId)> {
    let item = |group: &LedGroup| {
        let mut costs = vec![BARRED; nodes.len()];
        for node in group.able.iter().chain(group.able.is_empty().then_some(&group.leader)) {
            if let Ok(at) = nodes.binary_search(node) {
                costs[at] = if *node == group.leader { 0 } else { COST_NEW };
            }
        }
        Item { number: u64::from(group.shard.0), costs, fixed: Vec::new() }
    };
    let places: Vec<(NodeId, &str)> = nodes.iter().map(|node| (*node, "")).collect();
    let chosen = spread(&places, groups.iter().map(item).collect(), 1);
    let change = |(group, chosen): (&LedGroup, Vec<NodeId>)| {
        chosen.first().filter(|to| **to != group.leader).map(|to| (group.shard, group.leader, *to))
    };
    groups.iter().zip(chosen).filter_map(change).collect()
}
