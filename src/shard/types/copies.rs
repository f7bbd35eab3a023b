//! Files that depend on one node's copies, and the options of removing that node.

use std::fmt;

use crate::base::ids::Nanos;

/// Number of lines of each kind in the text of a report.
const SHOWN_MAX: usize = 10;

/// Options of [`EngineAdmin::remove_member_with`](crate::admin::EngineAdmin::remove_member_with).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct RemovalOptions {
    /// Whether the node is removed without waiting, even if files lose their last copy or a shard its majority.
    pub accept_loss: bool,
    /// Whether a node that does not answer is waited for. Otherwise its files count as lost once the cluster takes it
    /// for dead. Set this when repeating a removal that has waited for the node's files.
    pub expect_answer: bool,
    /// Longest time to wait for copies, if it is to be shorter than the time-out of the call.
    pub wait: Option<Nanos>,
}

/// Files that depend on one node, and other reasons why its copies cannot go yet.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct CopyReport {
    /// Number of the node.
    pub node: u64,
    /// Files that have too few good copies without the node.
    pub at_risk: Vec<FileAtRisk>,
    /// Number of further such files, which are not named.
    pub more_at_risk: u64,
    /// Files that no node has that answers. Nothing waits for them.
    pub lost: Vec<FileAtRisk>,
    /// Number of further such files, which are not named.
    pub more_lost: u64,
    /// Other reasons to wait, such as a shard without a majority.
    pub waits: Vec<String>,
    /// Number of shards that are still being moved away from the node.
    pub moving: u64,
    /// Whether the nodes were asked file by file. This version always does so.
    pub exact: bool,
}

/// File with too few good copies.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct FileAtRisk {
    /// Number of the shard.
    pub shard: u32,
    /// Path of the file in its shard.
    pub path: String,
    /// Number of good copies on the other nodes. For a growing file it is 1 if any other node has all of its bytes.
    pub good_copies: u32,
    /// Whether the file is a growing one.
    pub growing: bool,
    /// Whether an engine on the node still appends to the file.
    #[cfg_attr(feature = "serde", serde(default))]
    pub written: bool,
}

impl CopyReport {
    /// Returns whether the node's copies may go without any loss.
    #[must_use]
    pub fn is_safe(&self) -> bool {
        self.at_risk.is_empty() && self.more_at_risk == 0 && self.waits.is_empty() && self.moving == 0
    }
}

/// Text with the reasons for which the node's copies are needed, one in each line. Long lists are shortened.
impl fmt::Display for CopyReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_safe() {
            return write!(f, "no file depends on node {}", self.node);
        }
        write!(f, "the copies of node {} are still needed:", self.node)?;
        if self.moving > 0 {
            write!(f, "\n  other nodes are fetching {} of its shards", self.moving)?;
        }
        self.waits.iter().take(SHOWN_MAX).try_for_each(|wait| write!(f, "\n  {wait}"))?;
        self.at_risk.iter().take(SHOWN_MAX).try_for_each(|file| write!(f, "\n  {file}"))?;
        let hidden =
            self.waits.len().saturating_sub(SHOWN_MAX) + self.at_risk.len().saturating_sub(SHOWN_MAX);
        match self.more_at_risk.saturating_add(hidden as u64) {
            0 => Ok(()),
            more => write!(f, "\n  and {more} more"),
        }
    }
}

impl fmt::Display for FileAtRisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "shard {}, {:?}: ", self.shard, self.path)?;
        match (self.growing, self.good_copies) {
            _ if self.written => f.write_str("an engine on the node still appends to this growing file"),
            (true, 0) => f.write_str("no other node has all bytes of this growing file"),
            (true, _) => f.write_str("too few nodes have all bytes of this growing file yet"),
            (false, 0) => f.write_str("no other node has a good copy"),
            (false, 1) => f.write_str("only 1 other node has a good copy"),
            (false, good) => write!(f, "only {good} other nodes have a good copy"),
        }
    }
}
