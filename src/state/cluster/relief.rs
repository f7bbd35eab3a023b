//! Chooses a shard that moves from a nearly full node to one with room. `space` has the rules that complete the move.
//!
//! Each move leaves both nodes emptier than the full one was. So the moves end, unless the shards grow.

use std::collections::BTreeSet;

use super::conditions::Conditions;
use super::replicas::{MoveReason, ReplicaChange, ReplicaState};
use super::space::{Fills, WHOLE};
use super::state::ClusterState;
use super::targets::Targets;
use crate::base::ids::{LogIndex, NodeId, ShardId};

/// Fill from which on a node is nearly full.
const NEARLY_FULL: u64 = WHOLE * 80 / 100;
/// Fill by which the node that takes a copy stays below the one that gives it up.
const GAIN: u64 = WHOLE * 10 / 100;

/// Move of one copy.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Relief {
    /// Shard that moves.
    pub shard: ShardId,
    /// Node that is nearly full.
    pub from: NodeId,
    /// Node with room.
    pub to: NodeId,
}

impl Relief {
    /// Returns the change that begins the move.
    #[must_use]
    pub fn change(self) -> ReplicaChange {
        let to = Some(ReplicaState::Copying);
        ReplicaChange { shard: self.shard, node: self.to, seen: LogIndex(0), to, reason: MoveReason::Balance }
    }
}

impl ClusterState {
    /// Returns the move that leaves most room, of those that `may_begin` allows. The conditions have to be observed in
    /// this very state, because a copy that was deleted since would still count.
    #[must_use]
    pub fn relief(
        &self,
        conditions: &Conditions,
        targets: &Targets,
        may_begin: impl Fn(Relief) -> bool,
    ) -> Option<Relief> {
        let (rules, _) = self.placements().rules();
        let shards = self.placements().shards();
        let mut givers = BTreeSet::new();
        let mut settled = Vec::new();
        let mut copied = 0;
        for ((shard, replicas), target) in shards.iter().zip(targets.nodes.values()) {
            givers.extend(replicas.iter().filter_map(|(node, replica)| {
                (!target.contains(node) || !replica.state.is_open()).then_some(*node)
            }));
            let advances =
                |node: NodeId| conditions.stall(*shard, node).is_none() && !conditions.is_silent(node);
            copied += u32::from(
                replicas.iter().any(|(node, one)| one.state == ReplicaState::Copying && advances(*node)),
            );
            let is_whole =
                replicas.iter().all(|(node, one)| one.state == ReplicaState::Present && advances(*node));
            if is_whole && replicas.keys().eq(target) && !conditions.leaderless.contains(shard) {
                settled.extend((replicas.len() == rules.copies as usize).then_some(*shard));
            }
        }
        if rules.is_held || copied >= rules.moves {
            return None;
        }
        let fills = self.fills(conditions);
        let moves = settled.into_iter().flat_map(|shard| self.holders().map(move |to| (shard, to)));
        let rated = moves.filter_map(|(shard, to)| self.rate(shard, to, conditions, &fills));
        // A node that gives a copy up already may have room afterwards.
        let allowed = rated.filter(|(_, relief)| !givers.contains(&relief.from) && may_begin(*relief));
        allowed.min().map(|(_, relief)| relief)
    }

    /// Returns the move of a shard to a node, if that helps. Its rank is the lower, the more room both nodes keep, and
    /// then the fewer bytes move.
    fn rate(
        &self,
        shard: ShardId,
        to: NodeId,
        conditions: &Conditions,
        fills: &Fills<'_>,
    ) -> Option<((u64, u64), Relief)> {
        let spaces = &conditions.spaces;
        let replicas = &self.placements().shards()[&shard];
        let taken = fills.fill_with(shard, to)?;
        let fullest =
            replicas.keys().filter_map(|node| spaces.disk(*node)).map(|disk| disk.fill_with(0)).max()?;
        let sections = self.sections(shard);
        let is_pinned = |node: NodeId| self.assignments_of(shard).iter().any(|one| one.node == node);
        // An engine's directory follows its sections, and a directory apart may be on any disk.
        let may_take = taken.saturating_add(GAIN) <= fullest
            && sections.is_empty()
            && spaces.size_on(shard, to) > 0
            && !replicas.contains_key(&to)
            && conditions.takes_copies(to)
            && self.may_hold(shard, to, conditions);
        if !may_take {
            return None;
        }
        let zones = Vec::from_iter(
            replicas.keys().chain([&to]).map(|node| (*node, self.duties().plan(*node).0.zone)),
        );
        let holders = Vec::from_iter(zones.iter().map(|(node, zone)| (*node, zone.as_str())));
        let from = spaces.leaver(shard, &holders, |node| node != to && !is_pinned(node))?;
        let disk = spaces.disk(from)?;
        let bytes = spaces.size_on(shard, from);
        let helps = disk.fill_with(0) >= NEARLY_FULL && taken.saturating_add(GAIN) <= disk.fill_with(0);
        let left = disk.part(disk.used.saturating_sub(bytes));
        helps.then_some(((taken.max(left), bytes), Relief { shard, from, to }))
    }
}
