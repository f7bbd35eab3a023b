//! Replicated state of placement: the rules, and the replicas of each shard. Commands of level 6 change it.
//!
//! A replica passes through these states. Only a replica that is `Present` counts as a copy:
//!
//! ```text
//! (none) -> Copying -> Present -> Leaving -> Deleting -> (none)
//!                 ^ '-------------------^  |           |
//!                 '------------------------'-----------'
//! ```
//!
//! - The leader of the cluster group begins a replica and lets one leave (`moves.rs`).
//! - The leader of the shard's group reports that a replica has every segment and its vote, or that it has left the
//!   group.
//! - The node itself reports that it has deleted its files.
//!
//! While no replica is recorded, every node holds every shard.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use rkyv::{Archive, Deserialize, Serialize};

use super::command::Role;
use super::outcome::{Change, Effect, Refusal};
use super::state::ClusterState;
use crate::ids::{LogIndex, NodeId, ShardId};
use crate::limits::{NODES_MAX, SHARDS_MAX};
use crate::wire::{DecodeError, ValueBytes, decode_value, encode_value};

/// Largest number of replicas that a change of the rules may lead to. They have to fit into one snapshot.
const REPLICAS_MAX: usize = 64 * 1024;

/// Command of the cluster group that exists from level 6 on. Its log record has a kind of its own. The type never
/// changes, because an archived value is found from its end, by the size of its type.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub enum CommandV6 {
    /// Sets the rules of placement. The first rules with a number of copies give each shard its present nodes as
    /// replicas.
    SetRules {
        /// New rules.
        rules: PlacementRules,
        /// Log index of the latest change of the rules, as the proposer saw it.
        seen: LogIndex,
    },
    /// Changes replicas. Each change is performed if its replica is as the proposer saw it, and is ignored otherwise.
    Change {
        /// Changes of different replicas.
        changes: Vec<ReplicaChange>,
    },
}

/// Rules of placement.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub struct PlacementRules {
    /// Number of nodes that hold each shard. 0 means all of them.
    pub copies: u32,
    /// Largest number of shards that are copied at a time.
    pub moves: u32,
    /// Whether no new move begins, because an operator maintains the cluster.
    pub is_held: bool,
    /// Silence of a node in seconds after which its shards get copies elsewhere. 0 means never.
    pub replace_after: u32,
}

/// State of a replica.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Archive, Serialize, Deserialize)]
#[rkyv(derive(Clone, Copy, PartialEq, Eq, Debug))]
pub enum ReplicaState {
    /// The node is fetching the shard's segments.
    Copying,
    /// The node has all segments and votes in the shard's group.
    Present,
    /// The node has to leave the shard's group, and still has its files.
    Leaving,
    /// The node has left the shard's group and deletes its files.
    Deleting,
}

/// Reason for which a replica was begun.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Archive, Serialize, Deserialize)]
#[rkyv(derive(Clone, Copy, PartialEq, Eq, Debug))]
pub enum MoveReason {
    /// The node held the shard when the cluster got its rules, or it has returned with an empty disk.
    Rules,
    /// The shard has too few copies.
    TooFew,
    /// A node with a copy does not answer.
    Lost,
    /// A node with a copy is to be removed.
    Drained,
    /// The node is a better place, because nodes have joined or left.
    Balance,
}

/// Replica of a shard on one node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub struct Replica {
    /// Present state.
    pub state: ReplicaState,
    /// Log index at which the state began.
    pub since: LogIndex,
    /// Reason for which the replica was begun.
    pub reason: MoveReason,
}

/// Change of one replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub struct ReplicaChange {
    /// Shard of the replica.
    pub shard: ShardId,
    /// Node with the replica.
    pub node: NodeId,
    /// Log index at which the replica's state began, as the proposer saw it. 0 if there was no replica.
    pub seen: LogIndex,
    /// New state. `None` once the files are deleted.
    pub to: Option<ReplicaState>,
    /// Reason for which the replica is begun.
    pub reason: MoveReason,
}

/// Replicas of one shard, by node.
pub type ShardReplicas = BTreeMap<NodeId, Replica>;

/// Rules of placement, and the replicas of the shards.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Placements {
    rules: PlacementRules,
    changed: LogIndex,
    /// Replicas of every shard. Empty while every node holds every shard.
    shards: Arc<BTreeMap<ShardId, ShardReplicas>>,
}

/// Archived form of `Placements` in a snapshot.
#[derive(Debug, Archive, Serialize, Deserialize)]
pub(super) struct PlacementsRecord {
    rules: PlacementRules,
    changed: LogIndex,
    shards: Vec<Vec<(NodeId, Replica)>>,
}

impl Default for PlacementRules {
    fn default() -> Self {
        Self { copies: 0, moves: 4, is_held: false, replace_after: 600 }
    }
}

impl PlacementRules {
    /// Returns whether the values are possible.
    fn is_valid(&self) -> bool {
        self.copies as usize <= NODES_MAX && (1..=SHARDS_MAX).contains(&(self.moves as usize))
    }
}

impl ReplicaState {
    /// Returns whether the node takes part in the shard's group, or is about to.
    #[must_use]
    pub fn is_open(self) -> bool {
        self != Self::Deleting
    }
}

impl CommandV6 {
    /// Returns the bytes to propose.
    #[must_use]
    pub fn encode(&self) -> ValueBytes {
        encode_value(self)
    }

    /// Decodes a command.
    ///
    /// # Errors
    /// The bytes are not a command of level 6.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode_value(bytes)
    }
}

impl Placements {
    /// Returns the rules, with the log index of their latest change.
    #[must_use]
    pub fn rules(&self) -> (PlacementRules, LogIndex) {
        (self.rules, self.changed)
    }

    /// Returns whether the shards have replicas of their own. Otherwise every node holds every shard.
    #[must_use]
    pub fn is_in_use(&self) -> bool {
        !self.shards.is_empty()
    }

    /// Returns the replicas of every shard. There are none while every node holds every shard.
    #[must_use]
    pub fn shards(&self) -> &Arc<BTreeMap<ShardId, ShardReplicas>> {
        &self.shards
    }

    fn shards_mut(&mut self) -> &mut BTreeMap<ShardId, ShardReplicas> {
        Arc::make_mut(&mut self.shards)
    }

    /// Returns whether a node has a replica of any shard, also one that is leaving.
    #[must_use]
    pub fn has_any(&self, node: NodeId) -> bool {
        self.shards.values().any(|replicas| replicas.contains_key(&node))
    }

    /// Returns whether a shard would have no copy without the node.
    fn needs(&self, node: NodeId) -> bool {
        self.shards.values().any(|replicas| {
            let is_here = |replica: &Replica| replica.state == ReplicaState::Present;
            replicas.get(&node).is_some_and(is_here) && present(replicas).all(|other| other == node)
        })
    }

    pub(super) fn record(&self) -> PlacementsRecord {
        let of = |replicas: &ShardReplicas| replicas.iter().map(|(node, one)| (*node, *one)).collect();
        let shards = self.shards.values().map(of).collect();
        PlacementsRecord { rules: self.rules, changed: self.changed, shards }
    }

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

/// Returns the nodes that have a complete copy.
pub(super) fn present(replicas: &ShardReplicas) -> impl Iterator<Item = NodeId> {
    let is_present = |(_, replica): &(&NodeId, &Replica)| replica.state == ReplicaState::Present;
    replicas.iter().filter(is_present).map(|(node, _)| *node)
}

impl ClusterState {
    /// Returns the rules of placement, and the replicas of the shards.
    #[must_use]
    pub fn placements(&self) -> &Placements {
        &self.placements
    }

    /// Applies a command of level 6.
    ///
    /// # Panics
    /// If `index` is not higher than that of the last applied entry.
    pub fn apply_v6(&mut self, index: LogIndex, command: &[u8]) -> Effect {
        self.pass(index);
        let changed = match CommandV6::decode(command) {
            Err(_) => Err(Refusal::Undecodable),
            Ok(_) if self.cluster().is_none() => Err(Refusal::NotBootstrapped),
            Ok(CommandV6::SetRules { rules, seen }) => self.set_rules(index, rules, seen),
            Ok(CommandV6::Change { changes }) => {
                Ok(changes.into_iter().filter(|change| self.change_replica(index, *change)).count() > 0)
            }
        };
        self.forget_complete_placement();
        Effect::of(changed.map(|changed| changed.then_some(Change::Placement)))
    }

    fn set_rules(&mut self, index: LogIndex, rules: PlacementRules, seen: LogIndex) -> Result<bool, Refusal> {
        if self.placements.rules == rules {
            return Ok(false);
        }
        if seen < self.placements.changed {
            return Err(Refusal::Stale { changed: self.placements.changed });
        }
        let holders = self.nodes().filter(|node| node.record.role != Role::NonVoter).count();
        // Every node may come to hold every shard, or holds it when the first rules come.
        let per_shard = match (rules.copies, self.placements.is_in_use()) {
            (0, false) => 0,
            (0, true) | (_, false) => holders,
            (copies, true) => copies as usize,
        };
        if !rules.is_valid() || per_shard * self.shards().count() > REPLICAS_MAX {
            return Err(Refusal::PlacementRules);
        }
        (self.placements.rules, self.placements.changed) = (rules, index);
        if rules.copies == 0 || self.placements.is_in_use() {
            return Ok(true);
        }
        // The leaders of the shards' groups tell a moment later which of the copies are complete.
        let replica = Replica { state: ReplicaState::Copying, since: index, reason: MoveReason::Rules };
        let holders = self.nodes().filter(|node| node.record.role != Role::NonVoter);
        let replicas: ShardReplicas = holders.map(|node| (node.record.id, replica)).collect();
        self.placements.shards = Arc::new(self.shards().map(|shard| (shard, replicas.clone())).collect());
        // The groups exist by now. No node founds one again, even if the nodes are those of the bootstrap.
        self.nodes_changed = index;
        Ok(true)
    }

    /// Changes one replica, if that is allowed. Returns whether it has changed.
    fn change_replica(&mut self, index: LogIndex, change: ReplicaChange) -> bool {
        use ReplicaState::{Copying, Deleting, Leaving, Present};
        let ReplicaChange { shard, node, seen, to, reason } = change;
        let may_hold = self.node(node).is_some_and(|node| node.record.role != Role::NonVoter);
        let copies = self.placements.rules.copies as usize;
        let Some(replicas) = self.placements.shards_mut().get_mut(&shard) else { return false };
        let known = replicas.get(&node).copied();
        if known.map_or(LogIndex(0), |known| known.since) != seen {
            return false;
        }
        let is_allowed = match (known.map(|known| known.state), to) {
            (None, Some(Copying)) => may_hold,
            (Some(Copying), Some(Present | Leaving))
            | (Some(Leaving), Some(Deleting))
            | (Some(Deleting), None) => true,
            // The node may be the only one that has the latest segments, or queued changes of its engine.
            (Some(Leaving | Deleting), Some(Copying)) => may_hold,
            // No planned move leaves a shard with fewer copies than the rules demand.
            (Some(Present), Some(Leaving)) => copies > 0 && present(replicas).count() > copies,
            _ => false,
        };
        if !is_allowed {
            return false;
        }
        // A removed node gets no answer any more. Its files stay, as those of every removed node.
        match to.filter(|to| *to != Deleting || self.nodes.contains_key(&node)) {
            Some(state) => {
                let reason = known.map_or(reason, |known| known.reason);
                replicas.insert(node, Replica { state, since: index, reason });
            }
            None => drop(replicas.remove(&node)),
        }
        true
    }

    /// Returns to a cluster in which every node holds every shard, once that is the case.
    fn forget_complete_placement(&mut self) {
        if self.placements.rules.copies > 0 {
            return;
        }
        let holders = self.nodes.values().filter(|node| node.record.role != Role::NonVoter);
        let holders: Vec<NodeId> = holders.map(|node| node.record.id).collect();
        let is_complete = |replicas: &ShardReplicas| {
            replicas.len() == holders.len() && present(replicas).eq(holders.iter().copied())
        };
        if self.placements.shards.values().all(is_complete) {
            self.placements.shards = Arc::default();
        }
    }

    /// Checks that every shard keeps a copy if a node goes or loses its vote.
    pub(super) fn check_copies_without(&self, node: NodeId) -> Result<(), Refusal> {
        if self.placements.needs(node) { Err(Refusal::LastVoter) } else { Ok(()) }
    }

    /// Lets the replicas of a removed node leave their groups.
    pub(super) fn removed_from_placement(&mut self, index: LogIndex, node: NodeId) {
        for replicas in self.placements.shards_mut().values_mut() {
            match replicas.get_mut(&node) {
                Some(replica) if replica.state == ReplicaState::Deleting => drop(replicas.remove(&node)),
                Some(replica) => (replica.state, replica.since) = (ReplicaState::Leaving, index),
                None => {}
            }
        }
        self.forget_complete_placement();
    }

    /// Follows a node that has returned with another incarnation. It fetches the segments of its replicas again.
    pub(super) fn returned_in_placement(&mut self, index: LogIndex, node: NodeId) {
        for replicas in self.placements.shards_mut().values_mut() {
            match replicas.get_mut(&node) {
                Some(replica) if replica.state == ReplicaState::Deleting => drop(replicas.remove(&node)),
                Some(replica) if replica.state == ReplicaState::Present => {
                    *replica =
                        Replica { state: ReplicaState::Copying, since: index, reason: MoveReason::Rules };
                }
                Some(_) | None => {}
            }
        }
    }

    /// Follows a node whose role has changed. A node that never votes holds every shard and has no replicas here.
    pub(super) fn role_changed_in_placement(&mut self, index: LogIndex, node: NodeId, from: Role, to: Role) {
        for replicas in self.placements.shards_mut().values_mut() {
            if to == Role::NonVoter {
                replicas.remove(&node);
            } else if from == Role::NonVoter {
                let replica =
                    Replica { state: ReplicaState::Copying, since: index, reason: MoveReason::Rules };
                replicas.insert(node, replica);
            }
        }
    }

    /// Gives the node from which a lost cluster continues every shard. The other replicas may have segments that this
    /// node lacks, so they stay and are completed.
    pub(super) fn placement_begins_anew(&mut self, index: LogIndex, node: NodeId) {
        let begun = Replica { state: ReplicaState::Copying, since: index, reason: MoveReason::Rules };
        let nodes: Vec<NodeId> = self.nodes.keys().copied().collect();
        for replicas in self.placements.shards_mut().values_mut() {
            replicas.retain(|other, replica| replica.state.is_open() && nodes.contains(other));
            replicas.values_mut().for_each(|replica| *replica = begun);
            replicas.insert(node, begun);
        }
    }

    /// Leaves a recovered shard with one complete copy. Holders that answer complete theirs, and the others lose them.
    pub(super) fn recovered_in_placement(
        &mut self,
        index: LogIndex,
        shard: ShardId,
        source: NodeId,
        answering: &[NodeId],
    ) {
        let Some(replicas) = Arc::make_mut(&mut self.placements.shards).get_mut(&shard) else { return };
        let replica = |state| Replica { state, since: index, reason: MoveReason::Rules };
        replicas.retain(|node, _| self.nodes.contains_key(node));
        for (node, known) in replicas.iter_mut() {
            let stays = known.state.is_open() && answering.contains(node);
            *known = replica(if stays { ReplicaState::Copying } else { ReplicaState::Deleting });
        }
        replicas.insert(source, replica(ReplicaState::Present));
    }
}

impl fmt::Display for ReplicaState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Copying => "copying",
            Self::Present => "present",
            Self::Leaving => "leaving",
            Self::Deleting => "deleting",
        })
    }
}

impl fmt::Display for MoveReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Rules => "rules",
            Self::TooFew => "too_few",
            Self::Lost => "lost",
            Self::Drained => "drained",
            Self::Balance => "balance",
        })
    }
}
