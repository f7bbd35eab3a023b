//! Generations of single shards (decision D37). A shard that has lost its majority continues from one node, while the
//! cluster runs.
//!
//! A recovery takes two entries. The first one ends the old group. The chosen node then writes the new group, and
//! opens it only after the second entry. So no node writes the same generation twice, even from an older data root.

use std::collections::BTreeMap;
use std::sync::Arc;

use rkyv::{Archive, Deserialize, Serialize};

use super::command::Role;
use super::duty::Unfit;
use super::lease::Holder;
use super::level::Level;
use super::outcome::{Change, Refusal};
use super::state::ClusterState;
use crate::ids::{GroupId, LogIndex, NodeId, ShardId, Term};
use crate::limits::{GENERATION_INDEX_LEAP, GENERATION_TERM_LEAP};

/// Number of recoveries of a shard that are remembered one by one.
const TAKEN_MAX: usize = 8;
/// Number of leaps that a recovery of the whole cluster takes from level 11 on. Its node may have missed recoveries of
/// single shards, which take one leap each.
const CLUSTER_LEAPS: u64 = 16;

/// Step of the recovery of a shard.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub enum GenerationCommand {
    /// Ends the shard's group, and names the node from which the shard continues.
    Recover {
        /// The shard.
        shard: ShardId,
        /// Generation that the proposer saw.
        seen: LogIndex,
        /// Whether that generation had begun.
        was_begun: bool,
        /// Node from which the shard continues.
        source: Holder,
        /// Part of the old log that the node has.
        taken: TakenLog,
        /// Number of recoveries of the whole cluster.
        recoveries: u32,
        /// Nodes that have answered. The other holders lose their replicas.
        answering: Vec<NodeId>,
    },
    /// Says that the chosen node has written the new group.
    Begin {
        /// The shard.
        shard: ShardId,
        /// The generation.
        id: LogIndex,
    },
}

/// Part of a shard's log that a generation takes over. The default value is an empty log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Archive, Serialize, Deserialize)]
pub struct TakenLog {
    /// Term and index of the last entry.
    pub end: (Term, LogIndex),
    /// Last entry that was known to be committed. All logs agree up to it.
    pub agreed: LogIndex,
}

/// Latest generation of a shard.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub struct ShardGeneration {
    /// Index of the entry that began it. 0 after a recovery of the whole cluster, which ends all groups by itself.
    pub id: LogIndex,
    /// Node from which the shard continues.
    pub source: Holder,
    /// Term and index of the entry after which the new log goes on.
    pub start: (Term, LogIndex),
    /// Whether the chosen node has written the new group.
    pub is_begun: bool,
    /// Logs that the latest generations have taken over, by their ids, in order.
    taken: Vec<(LogIndex, TakenLog)>,
}

/// Generations of the shards that were ever recovered.
pub type ShardGenerations = Arc<BTreeMap<ShardId, ShardGeneration>>;

impl TakenLog {
    /// Returns whether a log that ends in this term can be compared with the one that was taken over. It cannot if a
    /// recovery lies between the two.
    #[must_use]
    pub fn is_comparable(&self, last: Term) -> bool {
        self.end.0.0.abs_diff(last.0) < GENERATION_TERM_LEAP / 2
    }

    fn common(self, other: Self) -> Self {
        Self { end: self.end.min(other.end), agreed: self.agreed.min(other.agreed) }
    }
}

impl ShardGeneration {
    /// Returns the part of its source's log that this generation takes over.
    #[must_use]
    pub fn taken(&self) -> TakenLog {
        self.taken.last().map_or_else(TakenLog::default, |(_, taken)| *taken)
    }

    /// Returns the part of a log of generation `own` that every later generation has taken over.
    #[must_use]
    pub fn kept_of(&self, own: LogIndex) -> TakenLog {
        let later = self.taken.iter().filter(|(id, _)| *id > own).map(|(_, taken)| *taken);
        later.reduce(TakenLog::common).unwrap_or_default()
    }
}

impl ClusterState {
    /// Returns the generations of the shards that were ever recovered.
    #[must_use]
    pub fn generations(&self) -> &ShardGenerations {
        &self.generations
    }

    /// Returns the id of a shard's generation. That of the first one is 0.
    #[must_use]
    pub fn generation_of(&self, shard: ShardId) -> LogIndex {
        self.generations.get(&shard).map_or(LogIndex(0), |generation| generation.id)
    }

    /// Returns the entry after which a group goes on in a new generation of the cluster, from a log that ends at `end`.
    /// The cluster had `recoveries` before.
    #[must_use]
    pub fn next_start(&self, group: GroupId, end: (Term, LogIndex), recoveries: u32) -> (Term, LogIndex) {
        let leaps = if self.level() >= Level::SHARDS { CLUSTER_LEAPS } else { 1 };
        self.start_beyond(group, end, u64::from(recoveries) * leaps, leaps)
    }

    /// Returns an entry that no log of the group has reached, even one that has taken `missed` leaps without this one.
    fn start_beyond(
        &self,
        group: GroupId,
        end: (Term, LogIndex),
        missed: u64,
        leaps: u64,
    ) -> (Term, LogIndex) {
        let last = group.shard().and_then(|shard| self.generations.get(&shard));
        let (term, index) = last.map(|last| last.start).unwrap_or_default();
        let beyond = |end: u64, start: u64, leap: u64| {
            end.max(start.saturating_add(leap.saturating_mul(missed))).saturating_add(leap * leaps)
        };
        let term = beyond(end.0.0, term.0, GENERATION_TERM_LEAP);
        (Term(term), LogIndex(beyond(end.1.0, index.0, GENERATION_INDEX_LEAP)))
    }

    pub(super) fn change_generation(
        &mut self,
        index: LogIndex,
        command: GenerationCommand,
    ) -> Result<Option<Change>, Refusal> {
        let (GenerationCommand::Recover { shard, seen, .. } | GenerationCommand::Begin { shard, id: seen }) =
            command;
        if self.shards().all(|known| known != shard) {
            return Err(Refusal::ShardCount { shards: shard.0 });
        }
        if self.generation_of(shard) != seen {
            return Err(Refusal::Stale { changed: self.generation_of(shard) });
        }
        let GenerationCommand::Recover { was_begun, source, taken, recoveries, answering, .. } = command
        else {
            let generation = Arc::make_mut(&mut self.generations).get_mut(&shard);
            let begins = generation.is_some_and(|one| !std::mem::replace(&mut one.is_begun, true));
            return Ok(begins.then_some(Change::Placement));
        };
        if self.generations.get(&shard).is_none_or(|latest| latest.is_begun) != was_begun {
            return Err(Refusal::Stale { changed: seen });
        }
        let record = self.node(source.node).map(|node| &node.record);
        let unfit = |reason| Refusal::Unfit { node: source.node, reason };
        let record = record.filter(|record| record.incarnation == source.incarnation);
        if record.ok_or(unfit(Unfit::Unknown))?.role == Role::NonVoter {
            return Err(unfit(Unfit::Never));
        }
        let start = self.start_beyond(shard.group(), taken.end, u64::from(recoveries) * CLUSTER_LEAPS, 1);
        let generations = Arc::make_mut(&mut self.generations);
        let mut all = generations.remove(&shard).map(|before| before.taken).unwrap_or_default();
        all.push((index, taken));
        if all.len() > TAKEN_MAX {
            let (_, oldest) = all.remove(0);
            all[0].1 = all[0].1.common(oldest);
        }
        generations.insert(shard, ShardGeneration { id: index, source, start, is_begun: false, taken: all });
        self.recovered_in_placement(index, shard, source.node, &answering);
        // The first node does not found the group again.
        self.nodes_changed = index;
        Ok(Some(Change::Placement))
    }

    /// Lets every shard begin with its first generation again, in a new generation of the cluster.
    pub(super) fn generations_begin_anew(&mut self) {
        for generation in Arc::make_mut(&mut self.generations).values_mut() {
            (generation.id, generation.is_begun, generation.taken) = (LogIndex(0), true, Vec::new());
        }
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
}
