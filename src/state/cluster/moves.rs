//! Plans the next changes of replicas. The leader of the cluster group asks for them again and again, and commits them.
//!
//! A move first begins a new copy. The old one leaves only when every target has a complete copy. So a planned move
//! never reduces the number of copies. The rules limit the shards that are copied at a time. A move that cannot begin
//! or makes no progress holds none of these slots, and goes on when it can.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::conditions::{Conditions, Stall};
use super::node_record::Role;
use super::placement::{Place, choose};
use super::replicas::{MoveReason, Replica, ReplicaChange, ReplicaState, ShardReplicas, present};
use super::state::ClusterState;
use super::targets::Targets;
use crate::base::broken::{self, Broken};
use crate::base::ids::{LogIndex, NodeId, ShardId};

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
    /// Targets that the changes lead to.
    pub targets: Targets,
}

/// Reason for which the replicas of a shard are not at their targets yet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Wait {
    /// The shard has no leader. These of its nodes do not answer.
    NoMajority(Vec<NodeId>),
    /// Moves are held.
    Held,
    /// Other shards are copied first.
    Turn,
    /// Fewer nodes can hold a copy than the rules demand.
    NoNode,
    /// A node that has a copy, or is to get one, does not answer.
    Away(NodeId),
    /// A node cannot begin or complete its copy.
    Stalled(NodeId, Stall),
    /// A node fetches its copy.
    Copying(NodeId),
    /// A node has a copy that is not needed, and has not begun to leave.
    Spare(NodeId),
    /// A node leaves the shard's group.
    Leaving(NodeId),
    /// A node deletes its files.
    Deleting(NodeId),
}

impl ClusterState {
    /// Returns the changes of replicas that are due now. There are none while every node holds every shard.
    #[must_use]
    pub fn plan_moves(&self, conditions: &Conditions) -> MovePlan {
        let (rules, _) = self.placements().rules();
        let shards = self.placements().shards();
        if shards.is_empty() {
            return MovePlan::default();
        }
        let targets = self.targets(conditions);
        let looks: Vec<Look<'_>> = (shards.iter().zip(targets.nodes.values()))
            .map(|((shard, replicas), target)| Look {
                state: self,
                conditions,
                shard: *shard,
                replicas,
                target,
            })
            .collect();
        let mut copied = looks.iter().filter(|look| look.holds_slot()).count();
        let mut order: Vec<(usize, usize)> = looks.iter().map(Look::urgency).zip(0..).collect();
        order.sort_unstable();
        let known_fills = self.fills(conditions);
        let mut fills = known_fills.clone();
        let mut changes = Vec::new();
        let mut waits = BTreeMap::new();
        for look in order.into_iter().map(|(_, at)| &looks[at]) {
            let is_due = look.has_majority() && look.begun().next().is_some();
            // The targets know neither a disk or a size that is not told yet, nor the other copies that begin now.
            let is_certain = look.begun().all(|change| {
                let is_untold =
                    conditions.spaces.awaits(change.node) || conditions.spaces.awaits_size(look.shard);
                let may_wait = change.reason == MoveReason::Balance && is_untold;
                !may_wait && fills.fits(look.shard, change.node) == known_fills.fits(look.shard, change.node)
            });
            let may_begin =
                !rules.is_held && is_certain && (copied < rules.moves as usize || look.holds_slot());
            if is_due && may_begin {
                copied += usize::from(!look.holds_slot());
                look.begun().for_each(|change| fills.expect(look.shard, change.node));
                changes.extend(look.begun());
            }
            changes.extend(look.leaving(rules.copies as usize, rules.is_held));
            let wait = look.wait(rules.copies as usize, is_due && !may_begin, rules.is_held);
            waits.extend(wait.map(|wait| (look.shard, wait)));
        }
        MovePlan { changes, waits, targets }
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
}

/// Replicas of a shard, and the nodes that should have them.
struct Look<'a> {
    state: &'a ClusterState,
    conditions: &'a Conditions,
    shard: ShardId,
    replicas: &'a ShardReplicas,
    target: &'a BTreeSet<NodeId>,
}

impl Look<'_> {
    /// Returns the place of the shard in the order of the moves. The fewest copies come first, and then an assignment.
    fn urgency(&self) -> usize {
        2 * self.live()
            + usize::from(
                self.state.assignments_of(self.shard).is_empty()
                    && self.state.sections(self.shard).is_empty(),
            )
    }

    /// Returns the number of complete copies on nodes that answer.
    fn live(&self) -> usize {
        present(self.replicas).filter(|node| !self.conditions.is_silent(*node)).count()
    }

    /// Returns whether the copy on a node may go while the targets are as they are. No living copy goes in favour of a
    /// silent one, unless its node is being removed and most targets answer.
    fn may_go(&self, node: NodeId) -> bool {
        let silent = self.target.iter().filter(|node| self.conditions.is_silent(**node)).count();
        let is_removed = || self.state.duties().plan(node).0.is_vacated() && 2 * silent < self.target.len();
        silent == 0 || self.conditions.is_silent(node) || is_removed()
    }

    /// Returns whether the shard may have a leader. A node that answers counts if it may be a voter.
    fn has_majority(&self) -> bool {
        let may_vote = |replica: &Replica| match replica.state {
            ReplicaState::Present | ReplicaState::Leaving => true,
            ReplicaState::Copying => replica.reason == MoveReason::Rules,
            ReplicaState::Deleting => false,
        };
        let is_silent = |node: NodeId| self.conditions.is_silent(node);
        let live = self.replicas.iter().filter(|(node, one)| may_vote(one) && !is_silent(**node)).count();
        let has_majority = live > present(self.replicas).filter(|node| is_silent(*node)).count()
            && !self.conditions.leaderless.contains(&self.shard);
        has_majority || broken::is(Broken::SlotsHeld)
    }

    /// Returns whether a new copy of the shard makes progress.
    fn holds_slot(&self) -> bool {
        let advances =
            |node: NodeId| self.replicas[&node].reason != MoveReason::Rules && self.stall(node).is_none();
        self.in_state(ReplicaState::Copying).any(advances) && self.has_majority()
    }

    fn in_state(&self, state: ReplicaState) -> impl Iterator<Item = NodeId> {
        self.replicas.iter().filter(move |(_, replica)| replica.state == state).map(|(node, _)| *node)
    }

    /// Returns the reason for which the copy that a node has begun makes no progress.
    fn stall(&self, node: NodeId) -> Option<Wait> {
        let stall = || {
            self.conditions
                .stall(self.shard, node)
                .filter(|_| !broken::is(Broken::SlotsHeld))
                .map(|stall| Wait::Stalled(node, stall))
        };
        self.conditions.is_silent(node).then_some(Wait::Away(node)).or_else(stall)
    }

    /// Returns the changes that begin the missing copies. A node that has begun to leave stays if it is
    /// assigned, or if the shard has too few living copies.
    fn begun(&self) -> impl Iterator<Item = ReplicaChange> {
        let stays = |node: NodeId| {
            self.live() < self.target.len()
                || self.state.assignments_of(self.shard).iter().any(|one| one.node == node)
                || self.state.sections(self.shard).contains(&node)
        };
        self.target.iter().filter(|node| self.conditions.takes_copies(**node)).filter_map(move |node| {
            let seen = match self.replicas.get(node) {
                None => LogIndex(0),
                Some(replica) if replica.state == ReplicaState::Leaving && stays(*node) => replica.since,
                Some(_) => return None,
            };
            let to = Some(ReplicaState::Copying);
            Some(ReplicaChange { shard: self.shard, node: *node, seen, to, reason: self.reason() })
        })
    }

    fn reason(&self) -> MoveReason {
        let (rules, _) = self.state.placements().rules();
        let is_drained = |node: NodeId| self.state.duties().plan(node).0.is_vacated();
        match present(self.replicas).count() {
            _ if present(self.replicas).any(|node| self.conditions.away.contains(&node)) => MoveReason::Lost,
            count if count < rules.copies as usize => MoveReason::TooFew,
            _ if present(self.replicas).any(is_drained) => MoveReason::Drained,
            _ if rules.copies == 0 => MoveReason::TooFew,
            _ => MoveReason::Balance,
        }
    }

    /// Returns the changes that let copies leave that are not needed. Copies on silent nodes leave first.
    fn leaving(&self, copies: usize, is_held: bool) -> Vec<ReplicaChange> {
        let others =
            self.replicas.iter().filter(|(node, _)| !self.target.contains(node) && self.may_go(**node));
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
        let begun = others.clone().filter(|(node, replica)| {
            is_copying(replica) && (is_complete || self.conditions.away.contains(node))
        });
        let mut changes: Vec<ReplicaChange> = begun.map(leave).collect();
        if is_held || copies == 0 || !is_complete {
            return changes;
        }
        let mut spare: Vec<_> =
            others.filter(|(_, replica)| replica.state == ReplicaState::Present).collect();
        spare.sort_by_key(|(node, _)| !self.conditions.is_silent(**node));
        changes.extend(spare.into_iter().take(here.len().saturating_sub(copies)).map(leave));
        changes
    }

    fn wait(&self, copies: usize, has_to_wait: bool, is_held: bool) -> Option<Wait> {
        let is_silent = |node: &NodeId| self.conditions.is_silent(*node);
        if !self.has_majority() {
            let open = self.replicas.iter().filter(|(_, replica)| replica.state.is_open());
            return Some(Wait::NoMajority(open.map(|(node, _)| *node).filter(is_silent).collect()));
        }
        if is_held && (has_to_wait || (copies > 0 && present(self.replicas).count() > copies)) {
            return Some(Wait::Held);
        }
        let copying = || self.in_state(ReplicaState::Copying);
        let away = || present(self.replicas).find(|node| self.conditions.away.contains(node));
        let is_complete = self.target.iter().all(|node| present(self.replicas).any(|holder| holder == *node));
        let is_spare = |node: &NodeId| is_complete && !self.target.contains(node);
        let spare = |node| self.target.iter().copied().find(is_silent).map_or(Wait::Spare(node), Wait::Away);
        let deleting = |node: NodeId| if is_silent(&node) { Wait::Away(node) } else { Wait::Deleting(node) };
        (copying().find_map(|node| self.stall(node)))
            .or_else(|| copying().next().map(Wait::Copying))
            .or_else(|| has_to_wait.then_some(Wait::Turn))
            .or_else(|| self.target.iter().find_map(|node| self.cannot_begin(*node)))
            .or_else(|| (self.target.len() < copies).then(|| self.too_few_nodes()))
            .or_else(|| away().map(Wait::Away))
            .or_else(|| present(self.replicas).find(is_spare).map(spare))
            .or_else(|| self.in_state(ReplicaState::Leaving).next().map(Wait::Leaving))
            .or_else(|| self.in_state(ReplicaState::Deleting).next().map(deleting))
    }

    /// Returns the reason for which a node without a copy cannot begin one.
    fn cannot_begin(&self, node: NodeId) -> Option<Wait> {
        let has_copy = self.replicas.get(&node).is_some_and(|replica| replica.state.is_open());
        (!has_copy && !self.conditions.takes_copies(node)).then(|| match self.conditions.is_silent(node) {
            true => Wait::Away(node),
            false => Wait::Stalled(node, Stall::DiskFull),
        })
    }

    fn too_few_nodes(&self) -> Wait {
        let mut others =
            self.state.holders().filter(|node| self.state.may_hold(self.shard, *node, self.conditions));
        others.find_map(|node| self.cannot_begin(node)).unwrap_or(Wait::NoNode)
    }
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoMajority(silent) if silent.is_empty() => f.write_str("the shard has no leader"),
            Self::NoMajority(silent) => {
                let silent: Vec<String> = silent.iter().map(ToString::to_string).collect();
                write!(
                    f,
                    "the shard has no majority, because these nodes do not answer: {}",
                    silent.join(", ")
                )
            }
            Self::Held => f.write_str("moves are held"),
            Self::Turn => f.write_str("other shards are copied first"),
            Self::NoNode => f.write_str("there are fewer nodes for copies than the rules demand"),
            Self::Away(node) => write!(f, "node {node} does not answer"),
            Self::Stalled(node, stall) => write!(f, "the copy on node {node} waits: {stall}"),
            Self::Copying(node) => write!(f, "node {node} fetches its copy"),
            Self::Spare(node) => write!(f, "node {node} gives its copy up once it has no lease of the shard"),
            Self::Leaving(node) => {
                write!(f, "node {node} leaves the shard's group once the others have its files")
            }
            Self::Deleting(node) => write!(f, "node {node} has to delete its old copy"),
        }
    }
}
