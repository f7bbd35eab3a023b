//! Errors of a group's operations, one type per operation. Each message says what a person can do.

use std::fmt;

use crate::base::error::{Classified, ErrorKind, convertible};
use crate::base::ids::{LogIndex, Nanos, NodeId};
use crate::raft::log::{LogOpenError, LogStopped};
use crate::raft::network::CallError;
use crate::raft::snapshot::SnapshotFault;
use crate::store::records::LogMarkError;

/// Error of opening a group.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum OpenError {
    /// The log cannot be opened.
    #[error(transparent)]
    Log(#[from] LogOpenError),
    /// The snapshot cannot be loaded.
    #[error(transparent)]
    Snapshot(#[from] SnapshotFault),
    /// The log begins after the snapshot ends, so a part of one of them is missing.
    #[error("the log begins after entry {purged}, the snapshot ends at {snapshot}")]
    Gap {
        /// Index of the last entry in the snapshot; 0 without one.
        snapshot: LogIndex,
        /// Index of the last entry that was purged from the log.
        purged: LogIndex,
    },
    /// The log stopped while it was read.
    #[error(transparent)]
    Stopped(LogStopped),
    /// The data root's mark of the log.
    #[error(transparent)]
    Mark(LogMarkError),
    /// The configured times contradict each other.
    #[error("the group's times do not go together: {why}")]
    Config {
        /// Explanation.
        why: String,
    },
    /// openraft refused to start.
    #[error("the group cannot start: {why}")]
    Start {
        /// Explanation.
        why: String,
    },
}

/// Error of bootstrapping a group.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BootstrapError {
    /// The group has members already: from an earlier bootstrap or from a leader.
    #[error("the group has members already")]
    Done,
    /// This node is not among the members.
    #[error("this node is not among the members")]
    NotAMember,
    /// The group has stopped.
    #[error("the group has stopped: {why}")]
    Stopped {
        /// Explanation.
        why: String,
    },
}

/// Error of a proposal.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ProposeError {
    /// Another node leads, or none does. Nothing was proposed.
    #[error("this node does not lead; {}", Leader(*leader))]
    NotLeader {
        /// Id of the leader, if it is known.
        leader: Option<NodeId>,
    },
    /// This node leads, but no quorum has answered it for some time. Nothing was proposed.
    #[error("no quorum has answered for {} ms", millis(*since))]
    NoQuorum {
        /// Time since a quorum last answered.
        since: Nanos,
    },
    /// The command is too long. Nothing was proposed.
    #[error("{bytes} bytes are too many; {most} are allowed")]
    TooLong {
        /// Size of the command.
        bytes: usize,
        /// Largest allowed size.
        most: usize,
    },
    /// Too many proposals are waiting for their outcome. Nothing was proposed.
    #[error("{most} proposals wait for their outcome already")]
    Full {
        /// Largest number of waiting proposals.
        most: usize,
    },
    /// The time-out has passed. The proposal may still be committed.
    #[error("no outcome within {} ms; it may still be committed", millis(*after))]
    TimedOut {
        /// Length of the time-out.
        after: Nanos,
    },
    /// The leader changed. The proposal may or may not have been committed.
    #[error("the leader changed; the proposal may have been committed or not; {}", Leader(*leader))]
    OutcomeUnknown {
        /// Id of the new leader, if it is known.
        leader: Option<NodeId>,
    },
    /// The group has stopped.
    #[error("the group has stopped: {why}")]
    Stopped {
        /// Explanation.
        why: String,
    },
}

/// Error of a membership change.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum MembersError {
    /// Another node leads, or none does.
    #[error("this node does not lead; {}", Leader(*leader))]
    NotLeader {
        /// Id of the leader, if it is known.
        leader: Option<NodeId>,
    },
    /// This node leads, but no quorum has answered it lately or since its election. Try again.
    #[error("no quorum has answered lately")]
    NoQuorum,
    /// Another change is in progress. Try again.
    #[error("another change of members is under way")]
    InProgress,
    /// The node is not a member.
    #[error("node {node} is no member")]
    Unknown {
        /// Id of the node.
        node: NodeId,
    },
    /// The node is a member with another incarnation or another address. Remove it first.
    #[error("node {node} is a member with another data root or at another address; remove it first")]
    OtherLife {
        /// Id of the node.
        node: NodeId,
    },
    /// The change would leave no voter.
    #[error("no voter would be left")]
    LastVoter,
    /// This node leads and is to be demoted or removed. It handed over leadership; ask the new leader.
    #[error("leadership was handed over; {}", Leader(*leader))]
    HandedOver {
        /// Id of the new leader, if it is known.
        leader: Option<NodeId>,
    },
    /// openraft does not allow this change.
    #[error("the change is refused: {why}")]
    Refused {
        /// Explanation.
        why: String,
    },
    /// The time-out has passed. The change may still happen.
    #[error("no change within {} ms; it may still happen", millis(*after))]
    TimedOut {
        /// Length of the time-out.
        after: Nanos,
    },
    /// The group has stopped.
    #[error("the group has stopped: {why}")]
    Stopped {
        /// Explanation.
        why: String,
    },
}

/// Error of a read barrier.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BarrierError {
    /// No leader is known.
    #[error("no leader is known")]
    NoLeader,
    /// The leader did not answer, or answered with an error.
    #[error("the leader did not say up to where to wait: {0}")]
    Leader(#[source] CallError),
    /// Another node leads.
    #[error("this node does not lead; {}", Leader(*leader))]
    NotLeader {
        /// Id of the leader, if it is known.
        leader: Option<NodeId>,
    },
    /// No quorum answered the leader.
    #[error("a quorum did not answer the leader")]
    NoQuorum,
    /// The entries were not applied in time.
    #[error("entry {due} did not come within {} ms", millis(*after))]
    TimedOut {
        /// Length of the time-out.
        after: Nanos,
        /// Index that the read has to wait for; 0 if it is not known.
        due: LogIndex,
    },
    /// The group has stopped.
    #[error("the group has stopped: {why}")]
    Stopped {
        /// Explanation.
        why: String,
    },
}

/// Error of handing over leadership.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TransferError {
    /// This node does not lead.
    #[error("this node does not lead; {}", Leader(*leader))]
    NotLeader {
        /// Id of the leader, if it is known.
        leader: Option<NodeId>,
    },
    /// The node is not a voter.
    #[error("node {node} is no voter")]
    NotAVoter {
        /// Id of the node.
        node: NodeId,
    },
    /// The other node did not take over in time.
    #[error("leadership was not taken over within {} ms", millis(*after))]
    TimedOut {
        /// Length of the time-out.
        after: Nanos,
    },
    /// The group has stopped.
    #[error("the group has stopped: {why}")]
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
}

convertible!(OpenError);

impl Classified for OpenError {
    fn kind(&self) -> ErrorKind {
        if self.is_damage() { ErrorKind::Damaged } else { ErrorKind::Other }
    }

    fn errno(&self) -> Option<i32> {
        match self {
            Self::Log(LogOpenError::Disk { errno, .. })
            | Self::Snapshot(SnapshotFault::Disk { errno, .. })
            | Self::Stopped(LogStopped::Disk { errno, .. })
            | Self::Mark(LogMarkError::Disk { errno }) => Some(errno.0),
            Self::Log(_)
            | Self::Stopped(_)
            | Self::Snapshot(_)
            | Self::Mark(_)
            | Self::Gap { .. }
            | Self::Config { .. }
            | Self::Start { .. } => None,
        }
    }
}
