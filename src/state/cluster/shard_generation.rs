//! Generations of single shards (decision D37). A shard that has lost its majority continues from one node, while the
//! cluster runs.

use std::collections::BTreeMap;
use std::sync::Arc;

use rkyv::{Archive, Deserialize, Serialize};

use super::lease::Holder;
use crate::base::ids::{LogIndex, NodeId, ShardId, Term};
use crate::base::limits::GENERATION_TERM_LEAP;

/// Number of recoveries of a shard that are remembered one by one.
pub(super) const TAKEN_MAX: usize = 8;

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
    pub(super) taken: Vec<(LogIndex, TakenLog)>,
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

    pub(super) fn common(self, other: Self) -> Self {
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
