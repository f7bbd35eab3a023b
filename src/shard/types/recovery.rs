//! Options, report and errors of the recovery of one shard, and the notice that a recovery has left a node behind.

use std::fmt;

use super::duties::DutyError;
use super::reply::NoAnswer;
use crate::base::error::{Classified, ErrorKind, convertible};
use crate::base::ids::{NodeId, ShardId};
use crate::base::problems::{Action, Tools, advice};

/// Options of [`EngineAdmin::recover_shard`](crate::admin::EngineAdmin::recover_shard). The default changes
/// nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct ShardRecoveryOptions {
    /// Recovers the shard. Otherwise the report says what would be done.
    pub confirmed: bool,
    /// Lets a shard go on empty if no node that answers has its log. It also goes on without the further appends of
    /// another survivor, and without a log that cannot be opened now.
    pub accept_loss: bool,
}

/// Report of the recovery of one shard.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ShardRecovery {
    /// Number of the shard.
    pub shard: u32,
    /// Node from which the shard goes on.
    pub node: u64,
    /// Nodes that have a log of the shard, the furthest first. If there is none, the shard goes on empty.
    pub survivors: Vec<ShardSurvivor>,
    /// Holders that do not answer. They may have later changes, and must not run on without the cluster.
    pub silent: Vec<u64>,
    /// Holders that answer, and have lost their log or cannot open it.
    pub without_log: Vec<u64>,
    /// Whether the shard was recovered.
    pub done: bool,
}

/// Node with a log of a shard that has lost its majority.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ShardSurvivor {
    /// The node.
    pub node: u64,
    /// Term of its last entry.
    pub term: u64,
    /// Index of its last entry.
    pub index: u64,
    /// Index of the last entry that it knows to be committed.
    pub committed: u64,
    /// Number of files that its manifest lists and that it lacks.
    pub missing: u64,
    /// Paths of the first 100 of these files.
    pub missing_paths: Vec<String>,
    /// Its copies of growing files.
    pub growing: Vec<SurvivingFile>,
}

/// Copy of a growing file on a survivor.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct SurvivingFile {
    /// Path of the file.
    pub path: String,
    /// Length of the copy.
    pub bytes: u64,
    /// Whether the copy has appends that the node from which the shard goes on lacks.
    pub further: bool,
}

/// Error of the recovery of one shard.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ShardRecoveryError {
    /// The cluster has no such shard.
    NoSuchShard(ShardId),
    /// A majority of the shard's voters answers, so the shard can go on by itself.
    HasMajority(Vec<NodeId>),
    /// This holder does not answer the node that was asked, and still answers the cluster's leader.
    StillAnswers(NodeId),
    /// No node that answers has a log of the shard, and the loss was not accepted. These holders are silent.
    NoSurvivor(Vec<NodeId>),
    /// This holder is opening the shard, perhaps for an earlier recovery, and cannot tell what it has.
    Opening(NodeId),
    /// This holder cannot open the shard, although its log may be intact, and the loss was not accepted.
    Unopened(NodeId),
    /// This survivor has appends that the one with the furthest log lacks, and the loss was not accepted.
    FurtherAppends(NodeId),
    /// This node has the furthest log, and never votes.
    NeverVotes(NodeId),
    /// The recovery is committed, and this node has not continued the shard in time. It goes on trying.
    NotContinued(NodeId),
    /// The cluster group took no change.
    #[error(transparent)]
    Cluster(#[from] DutyError),
}

impl ShardRecoveryError {
    /// Returns the text for a command. `Display` has the one for a caller of the library.
    pub(crate) fn for_command(&self) -> String {
        if let Self::NeverVotes(node) = self { never_votes(*node, Tools::Commands) } else { self.to_string() }
    }
}

impl Classified for ShardRecoveryError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Cluster(error) => error.kind(),
            Self::NoSuchShard(_) => ErrorKind::NotFound,
            Self::Opening(_) => ErrorKind::Unavailable,
            Self::HasMajority(_)
            | Self::StillAnswers(_)
            | Self::NoSurvivor(_)
            | Self::Unopened(_)
            | Self::FurtherAppends(_)
            | Self::NeverVotes(_)
            | Self::NotContinued(_) => ErrorKind::Conflict,
        }
    }
}

convertible!(ShardRecoveryError);

impl From<NoAnswer> for ShardRecoveryError {
    fn from(error: NoAnswer) -> Self {
        Self::Cluster(error.into())
    }
}

impl fmt::Display for ShardRecoveryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoSuchShard(shard) => write!(f, "there is no shard {shard}"),
            Self::HasMajority(nodes) => {
                write!(f, "the shard needs no recovery: a majority of its voters answers ({})", list(nodes))
            }
            Self::StillAnswers(node) => write!(
                f,
                "node {node} holds the shard and still answers the cluster's leader; stop it, or ask the leader"
            ),
            Self::NoSurvivor(nodes) => {
                f.write_str("no node that answers has a log of the shard; ")?;
                if !nodes.is_empty() {
                    write!(f, "start one of its holders ({}), or ", list(nodes))?;
                }
                f.write_str("let the shard go on empty with --accept-loss")
            }
            Self::Opening(node) => {
                write!(f, "node {node} is opening the shard; try again, or stop that node if it cannot go on")
            }
            Self::Unopened(node) => write!(
                f,
                "node {node} cannot open the shard, and its log may be intact; end its problem `shard_unopened`, or go \
                 on without that log with --accept-loss"
            ),
            Self::FurtherAppends(node) => write!(
                f,
                "node {node} has appends that the node with the furthest log lacks; with --accept-loss they go to its \
                 quarantine"
            ),
            Self::NeverVotes(node) => f.write_str(&never_votes(*node, Tools::Calls)),
            Self::NotContinued(node) => write!(
                f,
                "the recovery is committed, and node {node} has not continued the shard yet; see its problems"
            ),
            Self::Cluster(DutyError::NoLeader { .. }) => f.write_str(
                "the cluster group has no leader; if it has lost its majority too, run `ringway recover`",
            ),
            Self::Cluster(error) => error.fmt(f),
        }
    }
}

fn never_votes(node: NodeId, tools: Tools) -> String {
    advice!("node {node} has the furthest log and never votes; give it a vote with {}", Action::Promote(node))
        .text(tools)
}

pub(crate) fn list(nodes: &[NodeId]) -> String {
    let nodes: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    format!("{} {}", if nodes.len() == 1 { "node" } else { "nodes" }, nodes.join(", "))
}

/// The cluster was recovered without this node, which has stopped serving. The node joins the cluster when it is opened
/// again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct LeftBehind {
    /// Number of the cluster's present generation.
    pub generation: u32,
    /// Node on which the cluster was recovered.
    pub node: NodeId,
}
