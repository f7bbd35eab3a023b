//! openraft's types as this crate configures them, and the conversion between its log ids and `LogPosition`.
//!
//! openraft counts log indexes from 0. `LogIndex` counts from 1, and 0 is the position before the first entry.

use std::fmt;

use openraft::entry::RaftEntry;
use openraft::impls::leader_id_std;
use openraft::vote::RaftLeaderId;
use openraft::{EntryPayload, RaftTypeConfig};

use crate::base::ids::{GroupId, Incarnation, LogIndex, NodeId, Term};

use super::edit::Step;
use super::payload::{CommandBytes, OutcomeBytes};
use super::runtime::CoreRuntime;

/// Type configuration of openraft.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Types;

/// Member of a group, as recorded in the group's log.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Member {
    /// Address on which the node listens, as `host:port`.
    pub address: String,
    /// Incarnation of the node's data root that was admitted.
    pub incarnation: Incarnation,
}

/// Identifies a member to openraft: a log, which is what a server in Raft is.
///
/// On disk and wire a member has its node's number alone. A node that reads a membership which means an earlier log of
/// its own marks that member as `is_former`, so that openraft never finds this node in it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct RaftId {
    /// Number of the node.
    pub(super) node: u64,
    /// The member is the log that this node had before the present one.
    pub(super) is_former: bool,
}

/// Lets openraft's storage suite name nodes.
#[cfg(test)]
impl From<u64> for RaftId {
    fn from(node: u64) -> Self {
        Self::of(node)
    }
}

impl RaftId {
    /// Returns the id of a node's present log.
    pub(super) const fn of(node: u64) -> Self {
        Self { node, is_former: false }
    }
}

impl From<RaftId> for NodeId {
    fn from(id: RaftId) -> Self {
        Self(id.node)
    }
}

impl fmt::Display for RaftId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.node, if self.is_former { " (its former log)" } else { "" })
    }
}

pub(super) type LeaderId = leader_id_std::LeaderId<u64, RaftId>;
pub(super) type Leader = <LeaderId as RaftLeaderId>::Committed;
pub(super) type Vote = openraft::impls::Vote<LeaderId>;
pub(super) type LogId = openraft::LogId<Leader>;
pub(super) type Payload = EntryPayload<CommandBytes, Membership>;
pub(super) type Entry = openraft::impls::Entry<Leader, Payload>;
pub(super) type Membership = openraft::Membership<RaftId, Member>;
pub(super) type StoredMembership = openraft::StoredMembership<Leader, Membership>;
pub(super) type SnapshotMeta = openraft::SnapshotMeta<Leader, Membership>;

impl RaftTypeConfig for Types {
    type D = CommandBytes;
    type R = OutcomeBytes;
    type NodeId = RaftId;
    type Node = Member;
    type Term = u64;
    type LeaderId = LeaderId;
    type Vote = Vote;
    type Membership = Membership;
    type MembershipEdit = Step;
    type Payload = Payload;
    type Entry = Entry;
    type AsyncRuntime = CoreRuntime;
    type Responder<T>
        = openraft::impls::OneshotResponder<Self, T>
    where
        T: 'static;
    type Batch<T>
        = openraft::impls::InlineBatch<T>
    where
        T: 'static;
    type ErrorSource = openraft::AnyError;
}

/// Position in the log: term and index of an entry. `LogPosition::START` is the position before the first entry.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct LogPosition {
    /// Term in which the entry was proposed.
    pub term: Term,
    /// Index of the entry.
    pub index: LogIndex,
}

impl LogPosition {
    /// Position before the first entry.
    pub const START: Self = Self { term: Term(0), index: LogIndex(0) };

    pub(super) fn of(id: Option<&LogId>) -> Self {
        id.map_or(Self::START, |id| Self { term: Term(id.leader_id.term), index: log_index(id.index) })
    }

    pub(super) fn of_entry(entry: &Entry) -> Self {
        Self::of(Some(&entry.log_id()))
    }

    pub(super) fn log_id(self) -> Option<LogId> {
        let index = self.index.0.checked_sub(1)?;
        Some(LogId::new(Leader::new(self.term.0), index))
    }
}

impl fmt::Display for LogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of term {}", self.index, self.term)
    }
}

/// Converts an index of openraft into a `LogIndex`.
pub(super) fn log_index(index: u64) -> LogIndex {
    LogIndex(index.checked_add(1).expect("no log has 2^64 entries"))
}

/// Identity of a replica: its group and its node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplicaId {
    /// Id of the group.
    pub group: GroupId,
    /// Id of this node.
    pub node: NodeId,
}
