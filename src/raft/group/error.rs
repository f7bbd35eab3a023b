//! Errors of a group's operations, one type per operation. Each message says what a person can do.

use std::fmt;

use crate::ids::{LogIndex, Nanos, NodeId};
use crate::journal::LogMarkError;
use crate::raft::log::{LogOpenError, LogStopped};
use crate::raft::network::CallError;
use crate::raft::snapshot::SnapshotFault;

/// Error of opening a group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OpenError {
    /// The log cannot be opened.
    Log(LogOpenError),
    /// The snapshot cannot be loaded.
    Snapshot(SnapshotFault),
    /// The log begins after the snapshot ends, so a part of one of them is missing.
    Gap {
        /// Index of the last entry in the snapshot; 0 without one.
        snapshot: LogIndex,
        /// Index of the last entry that was purged from the log.
        purged: LogIndex,
    },
    /// The log stopped while it was read.
    Stopped(LogStopped),
    /// The data root's mark of the log.
    Mark(LogMarkError),
    /// The configured times contradict each other.
    Config {
        /// Explanation.
        why: String,
    },
    /// openraft refused to start.
    Start {
        /// Explanation.
        why: String,
    },
}

/// Error of bootstrapping a group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BootstrapError {
    /// The group has members already: from an earlier bootstrap or from a leader.
    Done,
    /// This node is not among the members.
    NotAMember,
    /// The group has stopped.
    Stopped {
        /// Explanation.
        why: String,
    },
}

/// Error of a proposal.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ProposeError {
    /// Another node leads, or none does. Nothing was proposed.
    NotLeader {
        /// Id of the leader, if it is known.
        leader: Option<NodeId>,
    },
    /// This node leads, but no quorum has answered it for some time. Nothing was proposed.
    NoQuorum {
        /// Time since a quorum last answered.
        since: Nanos,
    },
    /// The command is too long. Nothing was proposed.
    TooLong {
        /// Size of the command.
        bytes: usize,
        /// Largest allowed size.
        most: usize,
    },
    /// Too many proposals are waiting for their outcome. Nothing was proposed.
    Full {
        /// Largest number of waiting proposals.
        most: usize,
    },
    /// The time-out has passed. The proposal may still be committed.
    TimedOut {
        /// Length of the time-out.
        after: Nanos,
    },
    /// The leader changed. The proposal may or may not have been committed.
    OutcomeUnknown {
        /// Id of the new leader, if it is known.
        leader: Option<NodeId>,
    },
    /// The group has stopped.
    Stopped {
        /// Explanation.
        why: String,
    },
}

/// Error of a membership change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MembersError {
    /// Another node leads, or none does.
    NotLeader {
        /// Id of the leader, if it is known.
        leader: Option<NodeId>,
    },
    /// This node leads, but no quorum has answered it lately or since its election. Try again.
    NoQuorum,
    /// Another change is in progress. Try again.
    InProgress,
    /// The node is not a member.
    Unknown {
        /// Id of the node.
        node: NodeId,
    },
    /// The node is a member with another incarnation or another address. Remove it first.
    OtherLife {
        /// Id of the node.
        node: NodeId,
    },
    /// The change would leave no voter.
    LastVoter,
    /// This node leads and is to be demoted or removed. It handed over leadership; ask the new leader.
    HandedOver {
        /// Id of the new leader, if it is known.
        leader: Option<NodeId>,
    },
    /// openraft does not allow this change.
    Refused {
        /// Explanation.
        why: String,
    },
    /// The time-out has passed. The change may still happen.
    TimedOut {
        /// Length of the time-out.
        after: Nanos,
    },
    /// The group has stopped.
    Stopped {
        /// Explanation.
        why: String,
    },
}

/// Error of a read barrier.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BarrierError {
    /// No leader is known.
    NoLeader,
    /// The leader did not answer, or answered with an error.
    Leader(CallError),
    /// Another node leads.
    NotLeader {
        /// Id of the leader, if it is known.
        leader: Option<NodeId>,
    },
    /// No quorum answered the leader.
    NoQuorum,
    /// The entries were not applied in time.
    TimedOut {
        /// Length of the time-out.
        after: Nanos,
        /// Index that the read has to wait for; 0 if it is not known.
        due: LogIndex,
    },
    /// The group has stopped.
    Stopped {
        /// Explanation.
        why: String,
    },
}

/// Error of handing over leadership.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TransferError {
    /// This node does not lead.
    NotLeader {
        /// Id of the leader, if it is known.
        leader: Option<NodeId>,
    },
    /// The node is not a voter.
    NotAVoter {
        /// Id of the node.
        node: NodeId,
    },
    /// The other node did not take over in time.
    TimedOut {
        /// Length of the time-out.
        after: Nanos,
    },
    /// The group has stopped.
    Stopped {
        /// Explanation.
        why: String,
    },
}

/// Formats the leader for a person.
struct Leader(Option<NodeId>);

impl fmt::Display for Leader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(node) => write!(f, "node {node} leads"),
            None => f.write_str("no leader is known"),
        }
    }
}

fn millis(length: Nanos) -> u64 {
    length.0 / Nanos::MILLISECOND.0
}

impl OpenError {
    /// Returns whether the files are damaged: their bytes are not those that were written, or cannot be read.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Log(LogOpenError::Disk { errno, .. })
            | Self::Snapshot(SnapshotFault::Disk { errno, .. })
            | Self::Mark(LogMarkError::Disk { errno, .. }) => errno.is_damage(),
            Self::Log(LogOpenError::Corrupt { .. } | LogOpenError::Foreign { .. })
            | Self::Snapshot(SnapshotFault::Damaged { .. } | SnapshotFault::OtherPoint { .. })
            | Self::Stopped(LogStopped::Corrupt { .. })
            | Self::Mark(LogMarkError::Damaged)
            | Self::Gap { .. } => true,
            Self::Log(LogOpenError::Version { .. })
            | Self::Snapshot(
                SnapshotFault::Replaced
                | SnapshotFault::Busy { .. }
                | SnapshotFault::Log(_)
                | SnapshotFault::TooLarge { .. }
                | SnapshotFault::NoRoom { .. }
                | SnapshotFault::Order { .. },
            )
            | Self::Stopped(LogStopped::Disk { .. } | LogStopped::Closed)
            | Self::Mark(LogMarkError::Version { .. })
            | Self::Config { .. }
            | Self::Start { .. } => false,
        }
    }

    /// Returns whether the disk is full.
    #[must_use]
    pub fn is_disk_full(&self) -> bool {
        match self {
            Self::Log(LogOpenError::Disk { errno, .. })
            | Self::Snapshot(SnapshotFault::Disk { errno, .. })
            | Self::Stopped(LogStopped::Disk { errno, .. })
            | Self::Mark(LogMarkError::Disk { errno }) => errno.is_disk_full(),
            Self::Log(_)
            | Self::Stopped(_)
            | Self::Snapshot(_)
            | Self::Mark(_)
            | Self::Gap { .. }
            | Self::Config { .. }
            | Self::Start { .. } => false,
        }
    }
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Log(error) => error.fmt(f),
            Self::Snapshot(error) => error.fmt(f),
            Self::Stopped(error) => error.fmt(f),
            Self::Mark(error) => error.fmt(f),
            Self::Gap { snapshot, purged } => {
                write!(f, "the log begins after entry {purged}, the snapshot ends at {snapshot}")
            }
            Self::Config { why } => write!(f, "the group's times do not go together: {why}"),
            Self::Start { why } => write!(f, "the group cannot start: {why}"),
        }
    }
}

impl fmt::Display for BootstrapError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Done => f.write_str("the group has members already"),
            Self::NotAMember => f.write_str("this node is not among the members"),
            Self::Stopped { why } => write!(f, "the group has stopped: {why}"),
        }
    }
}

impl fmt::Display for ProposeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotLeader { leader } => write!(f, "this node does not lead; {}", Leader(*leader)),
            Self::NoQuorum { since } => write!(f, "no quorum has answered for {} ms", millis(*since)),
            Self::TooLong { bytes, most } => write!(f, "{bytes} bytes are too many; {most} are allowed"),
            Self::Full { most } => write!(f, "{most} proposals wait for their outcome already"),
            Self::TimedOut { after } => {
                write!(f, "no outcome within {} ms; it may still be committed", millis(*after))
            }
            Self::OutcomeUnknown { leader } => write!(
                f,
                "the leader changed; the proposal may have been committed or not; {}",
                Leader(*leader)
            ),
            Self::Stopped { why } => write!(f, "the group has stopped: {why}"),
        }
    }
}

impl fmt::Display for MembersError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotLeader { leader } => write!(f, "this node does not lead; {}", Leader(*leader)),
            Self::NoQuorum => f.write_str("no quorum has answered lately"),
            Self::InProgress => f.write_str("another change of members is under way"),
            Self::Unknown { node } => write!(f, "node {node} is no member"),
            Self::OtherLife { node } => {
                write!(
                    f,
                    "node {node} is a member with another data root or at another address; remove it first"
                )
            }
            Self::LastVoter => f.write_str("no voter would be left"),
            Self::HandedOver { leader } => write!(f, "leadership was handed over; {}", Leader(*leader)),
            Self::Refused { why } => write!(f, "the change is refused: {why}"),
            Self::TimedOut { after } => {
                write!(f, "no change within {} ms; it may still happen", millis(*after))
            }
            Self::Stopped { why } => write!(f, "the group has stopped: {why}"),
        }
    }
}

impl fmt::Display for BarrierError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoLeader => f.write_str("no leader is known"),
            Self::Leader(error) => write!(f, "the leader did not say up to where to wait: {error}"),
            Self::NotLeader { leader } => write!(f, "this node does not lead; {}", Leader(*leader)),
            Self::NoQuorum => f.write_str("a quorum did not answer the leader"),
            Self::TimedOut { after, due } => {
                write!(f, "entry {due} did not come within {} ms", millis(*after))
            }
            Self::Stopped { why } => write!(f, "the group has stopped: {why}"),
        }
    }
}

impl fmt::Display for TransferError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotLeader { leader } => write!(f, "this node does not lead; {}", Leader(*leader)),
            Self::NotAVoter { node } => write!(f, "node {node} is no voter"),
            Self::TimedOut { after } => {
                write!(f, "leadership was not taken over within {} ms", millis(*after))
            }
            Self::Stopped { why } => write!(f, "the group has stopped: {why}"),
        }
    }
}

impl std::error::Error for OpenError {}
impl std::error::Error for BootstrapError {}
impl std::error::Error for ProposeError {}
impl std::error::Error for MembersError {}
impl std::error::Error for BarrierError {}
impl std::error::Error for TransferError {}

impl From<LogOpenError> for OpenError {
    fn from(error: LogOpenError) -> Self {
        Self::Log(error)
    }
}

impl From<SnapshotFault> for OpenError {
    fn from(fault: SnapshotFault) -> Self {
        Self::Snapshot(fault)
    }
}
