//! Present conditions of the nodes and the shards, as the leader of the cluster group observes them. They are no part
//! of the replicated state. The plan of the moves follows from both.

use std::fmt;

use rkyv::{Archive, Deserialize, Serialize};

use super::space::Spaces;
use crate::base::ids::{NodeId, ShardId};

/// Observations that the plan of the moves depends on. The default value describes a healthy cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default, Archive, Serialize, Deserialize)]
pub struct Conditions {
    /// Nodes that have not answered for the time after which they are replaced.
    pub away: Vec<NodeId>,
    /// Nodes that do not answer at present.
    pub silent: Vec<NodeId>,
    /// Nodes whose disk is full.
    pub full: Vec<NodeId>,
    /// Shards that no node leads.
    pub leaderless: Vec<ShardId>,
    /// New copies that make no progress, and old ones that are not deleted.
    pub stalls: Vec<(ShardId, NodeId, Stall)>,
    /// Disks and sizes, from level 19 on. They travel apart, because the archived form is released.
    #[rkyv(with = rkyv::with::Skip)]
    pub spaces: Spaces,
}

/// Reason for which a new copy makes no progress.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Archive, Serialize, Deserialize)]
pub enum Stall {
    /// The disk of its node is full.
    DiskFull,
    /// The node cannot open the shard, or cannot write one of its files.
    Blocked,
    /// No node serves one of the files.
    FileUnavailable,
    /// No node that answers has one of the files.
    FileLost,
    /// The node has had nothing to fetch for a while, and still has no vote.
    Idle,
}

impl Conditions {
    /// Returns whether a node does not answer, for any length of time.
    #[must_use]
    pub fn is_silent(&self, node: NodeId) -> bool {
        self.silent.contains(&node) || self.away.contains(&node)
    }

    /// Returns whether anything is wrong with a node or a shard.
    #[must_use]
    pub fn is_troubled(&self) -> bool {
        let Self { away, silent, full, leaderless, stalls, spaces: _ } = self;
        !(away.is_empty()
            && silent.is_empty()
            && full.is_empty()
            && leaderless.is_empty()
            && stalls.is_empty())
    }

    /// Returns whether a node can begin a new copy.
    pub(super) fn takes_copies(&self, node: NodeId) -> bool {
        !self.is_silent(node) && !self.full.contains(&node)
    }

    /// Returns the reason for which the new copy on a node makes no progress.
    pub(super) fn stall(&self, shard: ShardId, node: NodeId) -> Option<Stall> {
        self.stalls.iter().find(|one| (one.0, one.1) == (shard, node)).map(|one| one.2)
    }
}

impl fmt::Display for Stall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::DiskFull => "its disk is full",
            Self::Blocked => "it cannot open or write the shard's files",
            Self::FileUnavailable => "no node serves one of the files",
            Self::FileLost => "a file is lost",
            Self::Idle => "it reports nothing to fetch, and has no vote yet",
        })
    }
}
