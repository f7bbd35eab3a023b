//! Question about the copy of one node, and its verdict. Both travel between nodes, so their archived forms never
//! change.

use std::fmt;

use rkyv::{Archive, Deserialize, Serialize};

use crate::base::ids::{LogIndex, NodeId};

/// Largest number of bytes of the paths in one list of a verdict. Each path counts as at least 16.
const NAMED_BYTES_MAX: u64 = 128 * 1024;

/// Way in which a node's copy goes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub(crate) enum Departure {
    /// The node runs and is removed. It has to answer, and every voter that answers has to have its files.
    Leave,
    /// The node is removed and does not answer. Its files are out of reach.
    Dead,
    /// The node is stopped for a while, and keeps its copy. Each of its files needs one good copy elsewhere.
    Drain,
    /// The shard moves away from the node. A node that does not answer may have every file.
    Move,
}

/// Question whether a node's copy may go.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub(crate) struct CopyQuestion {
    pub(crate) node: NodeId,
    pub(crate) departure: Departure,
    /// Other nodes that are about to go. Their copies do not count.
    pub(crate) also_going: Vec<NodeId>,
    /// Whether an operator accepts the loss. The voters then change without waiting for growing files.
    pub(crate) accepts_loss: bool,
    /// Index of an earlier verdict that let the node leave the group, or 0. It had no file up to there that was short.
    pub(crate) cleared: LogIndex,
}

/// Answer to a [`CopyQuestion`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Archive, Serialize, Deserialize)]
pub(crate) struct CopyVerdict {
    /// Index up to which the files were judged.
    pub(crate) index: LogIndex,
    pub(crate) obstacle: Option<Obstacle>,
    /// Files that would be left with too few good copies.
    pub(crate) short: FileList,
    /// Growing files that would be.
    pub(crate) growing: FileList,
    /// Files that no node has.
    pub(crate) lost: FileList,
}

/// Reason for which the evidence does not suffice.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub(crate) enum Obstacle {
    /// No leader says what is committed.
    NoLeader,
    /// The voters that stay and answer are no majority. These voters do not answer.
    NoMajority(Vec<NodeId>),
    /// The leaving node does not say what it has.
    Silent,
    /// The leaving node still takes changes, or has some under way or in its queue.
    Busy,
    /// These holders stay, and still read their files.
    Verifying(Vec<NodeId>),
}

/// Files of a verdict. The first ones are named.
#[derive(Clone, PartialEq, Eq, Debug, Default, Archive, Serialize, Deserialize)]
pub(crate) struct FileList {
    /// Paths, each with the number of good copies that would be left.
    pub(crate) named: Vec<(String, u32)>,
    /// Number of all files.
    pub(crate) count: u64,
    /// Number of all files that would be left without any good copy.
    pub(crate) without_copy: u64,
    named_bytes: u64,
}

impl CopyQuestion {
    /// Returns the question about a node that goes alone.
    pub(crate) fn new(node: NodeId, departure: Departure) -> Self {
        Self { node, departure, also_going: Vec::new(), accepts_loss: false, cleared: LogIndex(0) }
    }
}

impl CopyVerdict {
    /// Returns a verdict without evidence.
    pub(crate) fn hindered(obstacle: Obstacle) -> Self {
        Self { obstacle: Some(obstacle), ..Self::default() }
    }

    /// Returns whether the copy may go. Lost files do not keep it.
    pub(crate) fn is_clear(&self) -> bool {
        self.obstacle.is_none() && self.short.count == 0 && self.growing.count == 0
    }
}

impl FileList {
    /// Number of good copies that marks a growing file to which an engine on the leaving node still appends.
    pub(crate) const WRITTEN: u32 = u32::MAX;

    pub(super) fn add(&mut self, path: &str, good: u32) {
        self.count += 1;
        self.without_copy += u64::from(good == 0);
        if self.named_bytes < NAMED_BYTES_MAX {
            self.named_bytes += path.len().max(16) as u64;
            self.named.push((path.to_owned(), good));
        }
    }

    /// Returns the number of files that are not named.
    pub(crate) fn unnamed(&self) -> u64 {
        self.count.saturating_sub(self.named.len() as u64)
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoLeader => f.write_str("no leader says which files are committed"),
            Self::NoMajority(silent) => {
                f.write_str("the holders that stay and answer are no majority")?;
                silent.iter().try_for_each(|node| write!(f, "; node {node} does not answer"))
            }
            Self::Silent => f.write_str("the node does not say which files it has"),
            Self::Busy => f.write_str("the node has not completed its own changes yet"),
            Self::Verifying(nodes) => {
                f.write_str("the copies that stay are being verified")?;
                nodes.iter().try_for_each(|node| write!(f, "; node {node} still reads its files"))
            }
        }
    }
}
