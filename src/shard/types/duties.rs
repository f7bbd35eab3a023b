//! The cluster as one node sees it: its members, their duties and health, and the leases.

use rkyv::{Archive, Deserialize, Serialize};

use super::error::{OUTCOME_UNKNOWN, no_leader};
use super::reply::{NoAnswer, Replier, SHARD_STOPPED};
use crate::base::error::{Classified, ErrorKind, convertible};
use crate::base::ids::{NodeId, ShardId};
use crate::base::problems::{Action, Problem, Tools, advice};
use crate::state::cluster::{
    Capability, Duty, Holders, LeaseId, LeaseKind, LeaseRule, MoveReason, ReplicaState,
};

/// State of the whole cluster, as one node has gathered it. The values are copies.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ClusterReport {
    /// Id of the cluster, in hexadecimal.
    pub cluster: String,
    /// Node that has gathered the report.
    pub node: u64,
    /// Leader of the cluster group, if there is one.
    pub leader: Option<u64>,
    /// Level of the cluster.
    pub level: u32,
    /// Members, in order of their ids.
    pub members: Vec<ClusterMember>,
    /// Leases, also those that are off.
    pub leases: Vec<LeaseStatus>,
    /// Leases of single shards that are on: of every placed shard, and of shards with a rule of their own. The other
    /// shards have the cluster's.
    pub shard_leases: Vec<LeaseStatus>,
    /// Shards for the buckets of S3. Empty until the first bucket has fixed them.
    pub bucket_shards: Vec<u32>,
    /// Warnings for the operator.
    pub warnings: Vec<String>,
}

/// Member of a cluster, with its duty and its health.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ClusterMember {
    /// Number of the node.
    pub node: u64,
    /// Name of the node.
    pub name: String,
    /// Address for the other nodes.
    pub address: String,
    /// Address for the clients of the node's engine. Empty if the engine has told none.
    pub client_address: String,
    /// Role in the Raft groups: `voter`, `promotable` or `non_voter`.
    pub role: String,
    /// Duty of the engine: `standalone`, `writer`, `reader` or `compactor`.
    pub duty: String,
    /// Preference as the holder of a lease; 0 means never.
    pub priority: u32,
    /// Failure domain. Empty if none is known.
    pub zone: String,
    /// State: `unknown`, `healthy`, `unhealthy`, `dead`, `joining` or `leaving`.
    pub state: String,
    /// Whether the node is drained, and is not being removed. Its state is `leaving` in both cases.
    pub is_drained: bool,
    /// Time since the state last changed, in seconds.
    pub state_seconds: u64,
    /// Time since the member last answered the leader, in milliseconds. `None` if the leader has not told it.
    pub silent_millis: Option<u64>,
    /// `primary` for the holder of the writer lease, and `standby` for the nodes that may get it. Otherwise empty.
    pub writer: String,
    /// Whether the node holds the compactor lease.
    pub is_compactor: bool,
    /// Raft groups that the node leads.
    pub leads: Vec<u32>,
    /// Number of log entries that the node has not installed yet, of all shards. `None` if it does not answer.
    pub lag: Option<u64>,
    /// Version of the node's program. `None` if the node does not answer.
    pub version: Option<String>,
    /// Free bytes on the disk of the data root. `None` if the node does not answer.
    pub disk_free: Option<u64>,
    /// Size of that disk in bytes. `None` if the node does not answer.
    pub disk_total: Option<u64>,
    /// Start of the node's process, in seconds since 1970. `None` if the node does not answer.
    pub started_at: Option<u64>,
    /// Index at which the node joined, in the log of the cluster group.
    pub joined_at: u64,
    /// Statistics that the node's engine has told.
    pub engine: EngineStats,
    /// Whether the node has told its problems.
    pub tells_problems: bool,
    /// Problems of the node.
    pub problems: Vec<Problem>,
}

/// Statistics of a storage engine, by its own account. Ringway passes them on.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct EngineStats {
    /// Use of the processors in per cent.
    pub cpu_percent: u64,
    /// Use of the memory in per cent.
    pub memory_percent: u64,
    /// Records ingested per second.
    pub ingest_rate: u64,
    /// Queries per second.
    pub query_rate: u64,
    /// Bytes stored.
    pub storage_bytes: u64,
    /// Open connections of clients.
    pub connections: u64,
    /// Queries that are running.
    pub queries: u64,
    /// Compactions that are running.
    pub compactions: u64,
}

/// State of a lease.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct LeaseStatus {
    /// Work that the lease is for: `writer` or `compactor`.
    pub lease: String,
    /// Choice of the holder: `off`, `manual` or `automatic`.
    pub mode: String,
    /// Node that holds the lease.
    pub holder: Option<u64>,
    /// Epoch of the latest grant.
    pub epoch: u64,
    /// Node to which the holder hands the lease over.
    pub successor: Option<u64>,
    /// Silence in milliseconds after which a holder has lost the lease.
    pub silence_millis: u32,
    /// Time in milliseconds for which a node that lost the lease is avoided.
    pub cool_down_millis: u32,
    /// Longest time of a switchover in milliseconds.
    pub hand_over_millis: u32,
    /// Shard of the lease. `None` for the cluster's.
    pub shard: Option<u32>,
    /// Whether the shard has a rule of its own, and not the cluster's.
    pub has_own_rule: bool,
    /// Reason why no node can do the work in the shard now.
    pub vacancy: Option<String>,
}

/// Event of the cluster, as one node has noticed it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum ClusterEvent {
    /// A node has joined.
    Joined(NodeId),
    /// A node was removed.
    Left(NodeId),
    /// A member answers. Only the leader of the cluster group reports this.
    Healthy(NodeId),
    /// A member does not answer. Only the leader of the cluster group reports this.
    Unhealthy(NodeId),
    /// The leader of the cluster group replaces the holder of a lease.
    FailoverStarted {
        /// The lease.
        lease: LeaseKind,
        /// Holder until now.
        from: Option<NodeId>,
    },
    /// A lease has another holder.
    FailoverCompleted {
        /// The lease.
        lease: LeaseKind,
        /// New holder.
        to: NodeId,
        /// New epoch.
        epoch: u64,
    },
    /// This node holds a lease from now on.
    LeaseGained {
        /// The lease.
        lease: LeaseKind,
        /// Epoch of the grant.
        epoch: u64,
    },
    /// This node holds a lease no longer, or is about to hand it over.
    LeaseLost {
        /// The lease.
        lease: LeaseKind,
        /// Epoch of the grant that has ended.
        epoch: u64,
    },
    /// This node may do the work of a lease in one shard from now on, and has every change of its predecessor there.
    ShardLeaseGained {
        /// The lease.
        lease: LeaseKind,
        /// The shard.
        shard: ShardId,
        /// Epoch of the grant.
        epoch: u64,
    },
    /// This node holds a lease in one shard no longer, or is about to hand it over.
    ShardLeaseLost {
        /// The lease.
        lease: LeaseKind,
        /// The shard.
        shard: ShardId,
        /// Epoch of the grant that has ended.
        epoch: u64,
    },
    /// A member answers again. Only the leader of the cluster group reports this.
    Rejoined {
        /// The member.
        node: NodeId,
        /// Time for which it did not answer, in seconds.
        away_seconds: u64,
    },
    /// A replica of a shard has another state. `Copying` means that the node fetches the shard from the sources. An
    /// engine with data of its own copies it then, and deletes it when the state is `Deleting`.
    ReplicaChanged {
        /// The shard.
        shard: ShardId,
        /// Node with the replica.
        node: NodeId,
        /// New state.
        state: ReplicaState,
        /// Nodes that have a complete copy.
        sources: Holders,
        /// Reason for which the replica was begun.
        reason: MoveReason,
    },
    /// Shards are moved to other nodes from now on.
    RebalanceStarted {
        /// Number of shards whose move has begun.
        shards: u32,
    },
    /// No shard is moved any more.
    RebalanceCompleted {
        /// Time since the first move, in seconds.
        seconds: u64,
    },
}

/// Change of the plan for a node.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum PlanChange {
    /// Duty of the node's engine.
    Duty(Duty),
    /// Preference as the holder of a lease; 0 means never.
    Priority(u32),
    /// Whether the node takes no new work. A drained node hands its leases over.
    Drained(bool),
    /// Failure domain of the node.
    Zone(String),
}

/// Change of duties or leases.
#[derive(Clone, Debug)]
pub(crate) enum DutyChange {
    /// Changes the plan for a node.
    Plan(NodeId, PlanChange),
    /// Notes that a node is about to be removed.
    Depart(NodeId),
    /// Sets the rule of a lease.
    Rule(LeaseId, LeaseRule),
    /// Hands a lease over, to this node or to the best one.
    HandOver(LeaseId, Option<NodeId>),
    /// Hands this node's automatic writer lease of a shard with sections to a node with a runner, if there is one.
    GiveWay(ShardId),
}

/// State of a Raft group on a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Archive, Serialize, Deserialize)]
pub(crate) struct GroupReport {
    pub(crate) group: u32,
    pub(crate) leads: bool,
    pub(crate) committed: u64,
    /// Index up to which everything is installed.
    pub(crate) installed: u64,
}

/// Request of another node's engine to this node's engine. Dropping it refuses the request.
#[derive(Debug)]
pub struct EngineRequest {
    /// Work that the request is for.
    pub work: Capability,
    /// Node whose engine sent the request.
    pub from: NodeId,
    /// Content of the request.
    pub bytes: Vec<u8>,
    pub(crate) answer: Replier<Result<Vec<u8>, NoAnswer>>,
}

impl EngineRequest {
    /// Answers the request.
    pub fn answer(self, bytes: Vec<u8>) {
        self.answer.answer(Ok(bytes));
    }
}

/// Error of a request to another node's engine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum SendError {
    /// No node took the request.
    NotTaken {
        /// Answer of the last node.
        why: String,
    },
    /// The program of the one node that was asked takes no requests.
    NotServed,
    /// A node may have taken the request, and has not answered in time.
    Unknown,
    /// This node gave no answer.
    None(NoAnswer),
}

impl From<NoAnswer> for SendError {
    fn from(none: NoAnswer) -> Self {
        Self::None(none)
    }
}

/// Error of a request about duties and leases. Nothing has changed, except after `OutcomeUnknown` or `HandOverWaits`.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DutyError {
    /// There is no cluster yet; found it first.
    #[error("there is no cluster yet; found it first")]
    NotFounded,
    /// This version does not return this error.
    #[error("the cluster's level is too low for this change; upgrade all members, then raise the level")]
    LevelTooLow,
    /// The cluster refuses the change.
    #[error("the cluster refuses: {why}")]
    Refused {
        /// Explanation.
        why: String,
    },
    /// The node is not a member.
    #[error("node {node} is not a member")]
    Unknown {
        /// The node.
        node: NodeId,
    },
    /// No other node can hold the lease.
    #[error("no other node that answers can hold the lease")]
    NoSuccessor,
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
    #[error("{SHARD_STOPPED}")]
    Stopped,
    /// The limit on waiting requests is reached. This request was not accepted.
    #[error("{}", NoAnswer::Busy)]
    Busy,
    /// The hand-over of a directory has begun, and goes on after the time-out.
    #[error("{}", hand_over_waits(Tools::Calls))]
    HandOverWaits,
}

fn hand_over_waits(tools: Tools) -> String {
    let advice = advice!(
        "the hand-over has begun, and still waits for the holder's last cut or the successor's copy; {} shows its \
         progress",
        Action::ShowCluster
    );
    advice.text(tools)
}

impl Classified for DutyError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Unknown { .. } => ErrorKind::NotFound,
            Self::NotFounded | Self::Refused { .. } | Self::NoSuccessor => ErrorKind::Conflict,
            Self::LevelTooLow => ErrorKind::Unsupported,
            Self::NoLeader { .. } | Self::Stopped | Self::Busy => ErrorKind::Unavailable,
            Self::OutcomeUnknown | Self::HandOverWaits => ErrorKind::OutcomeUnknown,
        }
    }
}

convertible!(DutyError);

/// Error: the duty of this node's engine does not include the work.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the duty of this node is {duty}, which does not include {work}")]
pub struct NotAllowed {
    /// Duty of the engine.
    pub duty: Duty,
    /// Refused work.
    pub work: Capability,
}

convertible!(NotAllowed, Conflict);

impl EngineStats {
    /// Returns the values in the order of the fields.
    pub(crate) fn to_array(self) -> [u64; 8] {
        let Self { cpu_percent, memory_percent, ingest_rate, query_rate, .. } = self;
        let Self { storage_bytes, connections, queries, compactions, .. } = self;
        [
            cpu_percent,
            memory_percent,
            ingest_rate,
            query_rate,
            storage_bytes,
            connections,
            queries,
            compactions,
        ]
    }

    /// Returns the statistics that `to_array` has written.
    pub(crate) fn from_array(values: [u64; 8]) -> Self {
        let [
            cpu_percent,
            memory_percent,
            ingest_rate,
            query_rate,
            storage_bytes,
            connections,
            queries,
            compactions,
        ] = values;
        Self {
            cpu_percent,
            memory_percent,
            ingest_rate,
            query_rate,
            storage_bytes,
            connections,
            queries,
            compactions,
        }
    }
}

impl ClusterReport {
    /// Returns a member.
    #[must_use]
    pub fn member(&self, node: NodeId) -> Option<&ClusterMember> {
        self.members.iter().find(|member| member.node == node.0)
    }

    /// Returns the members whose engine has this duty.
    pub fn with_duty(&self, duty: Duty) -> impl Iterator<Item = &ClusterMember> {
        let duty = duty.to_string();
        self.members.iter().filter(move |member| member.duty == duty)
    }

    /// Returns the members in this state.
    pub fn in_state(&self, state: &str) -> impl Iterator<Item = &ClusterMember> {
        self.members.iter().filter(move |member| member.state == state)
    }

    /// Returns the members that take work: healthy ones, and those that are joining.
    pub fn available(&self) -> impl Iterator<Item = &ClusterMember> {
        self.members.iter().filter(|member| member.is_available())
    }

    /// Returns the available members whose engine can do this work.
    pub fn able(&self, work: Capability) -> impl Iterator<Item = &ClusterMember> {
        let can = move |member: &&ClusterMember| Duty::parse(&member.duty).is_some_and(|duty| duty.can(work));
        self.available().filter(can)
    }

    /// Returns the primary writer.
    #[must_use]
    pub fn primary(&self) -> Option<&ClusterMember> {
        self.members.iter().find(|member| member.writer == "primary")
    }

    /// Returns the lease of a shard, which may be the cluster's.
    #[must_use]
    pub fn lease_of(&self, lease: LeaseKind, shard: ShardId) -> Option<&LeaseStatus> {
        let own = self.shard_leases.iter().filter(|own| own.shard == Some(shard.0));
        own.chain(&self.leases).find(|status| LeaseKind::parse(&status.lease) == Some(lease))
    }

    /// Returns the healthy standbys of the primary writer.
    pub fn standbys(&self) -> impl Iterator<Item = &ClusterMember> {
        self.in_state("healthy").filter(|member| member.writer == "standby")
    }

    /// Returns the holder of the compactor lease.
    #[must_use]
    pub fn compactor(&self) -> Option<&ClusterMember> {
        self.members.iter().find(|member| member.is_compactor)
    }
}

impl ClusterMember {
    /// Returns whether the member takes work.
    #[must_use]
    pub fn is_available(&self) -> bool {
        matches!(self.state.as_str(), "healthy" | "joining")
    }
}

impl DutyError {
    /// Returns the text for a command. `Display` has the one for a caller of the library.
    pub(crate) fn for_command(&self) -> String {
        if *self == Self::HandOverWaits { hand_over_waits(Tools::Commands) } else { self.to_string() }
    }

    /// Returns whether a retry may succeed without any action by a person.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::NoLeader { .. } | Self::OutcomeUnknown | Self::Busy | Self::HandOverWaits)
    }
}

impl From<NoAnswer> for DutyError {
    fn from(none: NoAnswer) -> Self {
        match none {
            NoAnswer::Stopped => Self::Stopped,
            NoAnswer::Busy => Self::Busy,
        }
    }
}
