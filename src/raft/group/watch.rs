//! Progress, role and statistics of a group, taken from openraft's metrics.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;

use openraft::{RaftMetrics, ServerState};
use openraft_rt::{Watch, WatchReceiver};

use crate::base::ids::{LogIndex, Nanos, NodeId, Term};
use crate::raft::log::LogFigures;
use crate::raft::runtime::CoreRuntime;
use crate::raft::types::{LogPosition, Types};
use crate::uring::Notify;

pub(super) type Metrics = RaftMetrics<Types>;
pub(in crate::raft) type MetricsReceiver =
    <<CoreRuntime as openraft_rt::AsyncRuntime>::Watch as Watch>::Receiver<Metrics>;

/// Role of a node in a group.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum GroupRole {
    /// The node receives entries and does not vote.
    #[default]
    Learner,
    /// The node follows a leader.
    Follower,
    /// The node stands for election.
    Candidate,
    /// The node leads.
    Leader,
    /// The group has stopped on this node, for good.
    Stopped,
}

impl GroupRole {
    /// Returns the role's name in status and metrics.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Learner => "learner",
            Self::Follower => "follower",
            Self::Candidate => "candidate",
            Self::Leader => "leader",
            Self::Stopped => "stopped",
        }
    }
}

/// Progress of a group on this node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Watermarks {
    /// Index of the last entry that this node knows to be committed.
    pub committed: LogIndex,
    /// Index of the last entry that this node has applied.
    pub applied: LogIndex,
    /// Current term.
    pub term: Term,
    /// Id of the leader, if it is known.
    pub leader: Option<NodeId>,
    /// Role of this node.
    pub role: GroupRole,
}

/// Statistics of a group, for status and metrics.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct GroupFigures {
    /// Progress of the group.
    pub watermarks: Watermarks,
    /// Position of the last entry in the log.
    pub last: LogPosition,
    /// Position of the last entry that is in a snapshot and purged from the log.
    pub purged: LogPosition,
    /// Position and size in bytes of the latest snapshot.
    pub snapshot: Option<(LogPosition, u64)>,
    /// Total size of the log's files.
    pub log_bytes: u64,
    /// Statistics of the log.
    pub log: LogFigures,
    /// Index of the last entry that each member is known to have. Only the leader knows it.
    pub matched: BTreeMap<NodeId, LogIndex>,
    /// Time since a quorum last answered. Only the leader knows it.
    pub quorum_answered: Option<Nanos>,
    /// Number of snapshots that could not be written.
    pub snapshots_failed: u64,
    /// Number of calls that were refused because a peer made them in another node's name.
    pub foreign_calls: u64,
}

fn role(metrics: &Metrics) -> GroupRole {
    if metrics.running_state.is_err() {
        return GroupRole::Stopped;
    }
    match metrics.state {
        ServerState::Learner => GroupRole::Learner,
        ServerState::Follower => GroupRole::Follower,
        ServerState::Candidate => GroupRole::Candidate,
        ServerState::Leader => GroupRole::Leader,
        ServerState::Shutdown => GroupRole::Stopped,
    }
}

pub(super) fn watermarks(metrics: &Metrics, applied: LogPosition) -> Watermarks {
    Watermarks {
        // Applied entries are committed, even if the metrics do not show it yet.
        committed: LogPosition::of(metrics.local_committed.as_ref()).index.max(applied.index),
        applied: applied.index,
        term: Term(metrics.current_term),
        leader: metrics.current_leader.map(NodeId::from),
        role: role(metrics),
    }
}

/// Forwards changes of openraft's metrics to `changed`, until openraft has ended.
pub(super) async fn pass_on(mut metrics: MetricsReceiver, changed: Rc<Notify>, ended: Rc<Cell<bool>>) {
    while metrics.changed().await.is_ok() {
        changed.notify();
    }
    ended.set(true);
    changed.notify();
}
