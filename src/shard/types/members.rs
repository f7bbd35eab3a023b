//! Members of a cluster: their roles, the cluster's level, and the errors of changing them.

use std::fmt;

use super::copies::CopyReport;
use super::error::{OUTCOME_UNKNOWN, no_leader};
use super::reply::{NODE_STOPPED, NoAnswer};
use crate::base::error::{Classified, ErrorKind, convertible};
use crate::base::ids::NodeId;

/// Role that a member is to have.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MemberRole {
    /// The node learns first, and votes once it has installed every segment committed when it joined. A vote without
    /// the bytes would let a quorum consist of nodes that do not hold them. Until then its role is reported as
    /// `promotable`.
    Voter,
    /// The node learns and fetches segments, and never votes.
    NonVoter,
}

/// Error of a membership change. The members were not changed, except perhaps after `OutcomeUnknown`.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MemberError {
    /// There is no cluster yet; found it first.
    #[error("there is no cluster yet; found it first")]
    NotFounded,
    /// The node to add did not answer, or refused this node. It has to run with the cluster's secret and id, and its
    /// configuration has to list the current members.
    #[error(
        "node {node} cannot be added: {why}; is it running, with this cluster's secret and id, and with the present \
         members in its configuration?"
    )]
    Unreachable {
        /// Id of the node.
        node: NodeId,
        /// Explanation.
        why: String,
    },
    /// This node would found a second cluster on an empty root. Open it with
    /// [`Builder::never_found`](crate::Builder::never_found) first.
    #[error("no member can be added: {}", super::error::FOUNDS_ALONE)]
    FoundsAlone,
    /// The node is a member at another address; remove it first.
    #[error("node {node} is a member at {address}; remove it first")]
    OtherAddress {
        /// Id of the node.
        node: NodeId,
        /// Address that the cluster knows.
        address: String,
    },
    /// The node is not a member.
    #[error("node {node} is no member")]
    Unknown {
        /// Id of the node.
        node: NodeId,
    },
    /// The change would leave no voter.
    #[error("no voter would be left")]
    LastVoter,
    /// The node gives its shards up before it is removed, and that takes longer than the time-out. The moves go on by
    /// themselves. Repeat the change.
    #[error(
        "node {node} still has copies of {shards} shards, which other nodes are fetching; it can be removed when \
         they have them"
    )]
    HoldsShards {
        /// Id of the node.
        node: NodeId,
        /// Number of shards that it still has.
        shards: usize,
    },
    /// The node has files that too few other nodes have, and the time to wait for them is over. Repeat the change.
    #[error("{report}")]
    CopiesNeeded {
        /// Files and shards that are waited for.
        report: Box<CopyReport>,
        /// Whether the node was taken for running. It then takes no changes until it is removed or no longer drained.
        answers: bool,
    },
    /// The node does not answer, and a shard has no majority without it. The shard works again if the node returns.
    #[error("{0}\nstart the nodes that do not answer, or accept the loss (`--accept-loss`)")]
    MajorityNeeded(Box<CopyReport>),
    /// The cluster group refused the change.
    #[error("the cluster group refuses: {why}")]
    Refused {
        /// Explanation.
        why: String,
    },
    /// No leader was reached in time. Nothing has changed.
    #[error(fmt = no_leader)]
    NoLeader {
        /// Id of the leader last known.
        last: Option<NodeId>,
    },
    /// The time-out passed after the change was sent. It is safe to repeat the change.
    #[error("{OUTCOME_UNKNOWN}")]
    OutcomeUnknown,
    /// The node has stopped.
    #[error("{NODE_STOPPED}")]
    Stopped,
    /// The limit on waiting requests is reached. This request was not accepted.
    #[error("{}", NoAnswer::Busy)]
    Busy,
}

impl MemberError {
    /// Returns whether a retry may succeed without any action by a person.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        matches!(
            self,
            Self::NoLeader { .. }
                | Self::OutcomeUnknown
                | Self::HoldsShards { .. }
                | Self::CopiesNeeded { .. }
                | Self::Busy
        )
    }
}

impl Classified for MemberError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Unknown { .. } => ErrorKind::NotFound,
            Self::NotFounded
            | Self::FoundsAlone
            | Self::OtherAddress { .. }
            | Self::LastVoter
            | Self::HoldsShards { .. }
            | Self::CopiesNeeded { .. }
            | Self::MajorityNeeded(_)
            | Self::Refused { .. } => ErrorKind::Conflict,
            Self::Unreachable { .. } | Self::NoLeader { .. } | Self::Stopped | Self::Busy => {
                ErrorKind::Unavailable
            }
            Self::OutcomeUnknown => ErrorKind::OutcomeUnknown,
        }
    }
}

convertible!(MemberError);

impl From<NoAnswer> for MemberError {
    fn from(none: NoAnswer) -> Self {
        match none {
            NoAnswer::Stopped => Self::Stopped,
            NoAnswer::Busy => Self::Busy,
        }
    }
}

/// Connection state of a member, as this node sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct HeardStatus {
    /// Id of the member.
    pub node: u64,
    /// Whether this node has a connection with the member.
    pub heard: bool,
    /// Time since `heard` last changed, in seconds.
    pub seconds: u64,
    /// Version of the member's program. `None` until the member has sent it.
    pub version: Option<String>,
    /// Bytes that the member may still write to the disk of its data root, as it last announced.
    pub disk_free: Option<u64>,
    /// Size of the member's disk in bytes.
    pub disk_total: Option<u64>,
}

/// Level of a cluster: the formats and calls that its members rely on of each other.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ClusterLevel {
    /// Level that the cluster has agreed on (docs/internals/formats.md#levels).
    pub level: u32,
    /// Highest level of this node's build.
    pub supported: u32,
    /// Members that hold the level back, as this node last heard. It asks every 10 seconds while `level` is lower than
    /// `supported`.
    pub held_back_by: Vec<LowMember>,
}

/// Member that holds the level of its cluster back.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct LowMember {
    /// Id of the node.
    pub node: u64,
    /// Reason: its version is too old, it has plain links without a permission, or it does not answer.
    pub why: String,
}

/// Error of raising the level. The level was not raised, except perhaps after `OutcomeUnknown`.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LevelError {
    /// There is no cluster yet, or its shards have no members yet.
    #[error("there is no cluster yet; found it first")]
    NotFounded,
    /// Members run an older build, or do not answer.
    #[error(fmt = held_back)]
    HeldBack {
        /// The members, with the reason for each.
        by: Vec<LowMember>,
    },
    /// No leader was reached in time.
    #[error(fmt = no_leader)]
    NoLeader {
        /// Id of the leader last known.
        last: Option<NodeId>,
    },
    /// The time-out passed after the command was sent. It is safe to try again.
    #[error("{OUTCOME_UNKNOWN}")]
    OutcomeUnknown,
    /// The node has stopped.
    #[error("{NODE_STOPPED}")]
    Stopped,
    /// The limit on waiting requests is reached. This request was not accepted.
    #[error("{}", NoAnswer::Busy)]
    Busy,
}

impl LevelError {
    /// Returns whether a retry may succeed without any action by a person.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::NoLeader { .. } | Self::OutcomeUnknown | Self::Busy)
    }
}

impl Classified for LevelError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::NotFounded | Self::HeldBack { .. } => ErrorKind::Conflict,
            Self::NoLeader { .. } | Self::Stopped | Self::Busy => ErrorKind::Unavailable,
            Self::OutcomeUnknown => ErrorKind::OutcomeUnknown,
        }
    }
}

convertible!(LevelError);

impl From<NoAnswer> for LevelError {
    fn from(none: NoAnswer) -> Self {
        match none {
            NoAnswer::Stopped => Self::Stopped,
            NoAnswer::Busy => Self::Busy,
        }
    }
}

fn held_back(by: &[LowMember], f: &mut fmt::Formatter<'_>) -> fmt::Result {
    f.write_str("the level is held back")?;
    by.iter().try_for_each(|low| write!(f, "; node {}: {}", low.node, low.why))
}
