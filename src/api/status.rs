//! Reports of a node about itself, its shards and its cluster.
//!
//! [`Problem`] is anything that waits, is skipped or was given up. [`NodeStatus`] describes one node, and
//! [`ClusterReport`] all of them. The other types are their parts, and the reports of single operations.

pub use crate::base::ids::{GroupId, Incarnation, LogEnd, ServerId, SessionId, StreamId, Term, UnixNanos};
pub use crate::base::problems::{Problem, ProblemKind, ProblemReporter, Severity};
pub use crate::base::stats::Sent;
pub use crate::embed::hooks::HookStats;
pub use crate::embed::replica_data::DataStatus;
pub use crate::handles::router::RouterStats;
pub use crate::raft::GroupRole;
pub use crate::shard::types::absence::{Absence, AbsentFile, MissingFiles};
pub use crate::shard::types::access::{AccessStatus, PlainConnection};
pub use crate::shard::types::copies::{CopyReport, FileAtRisk};
pub use crate::shard::types::duties::{ClusterEvent, ClusterMember, ClusterReport, EngineStats, LeaseStatus};
pub use crate::shard::types::health::{DamagedSegment, ScrubReport, ShardHealth};
pub use crate::shard::types::members::{ClusterLevel, HeardStatus, LowMember};
pub use crate::shard::types::placement::{
    Holders, PlacedPin, PlacedReplica, PlacedShard, PlacementReport, PlannedMove,
};
pub use crate::shard::types::recovery::{LeftBehind, ShardRecovery, ShardSurvivor, SurvivingFile};
pub use crate::shard::types::registrar::{RefusedChange, RegistrarStatus};
pub use crate::shard::types::status::{
    ConnectionStatus, CoreStatus, FindingStatus, GroupStatus, MemberStatus, NodeStatus, SeatStatus,
    SegmentPage, SegmentStatus, ShardStatus, UnavailableStatus,
};
pub use crate::shard::types::status_counters::{
    CheckpointStatus, CountStatus, HistogramStatus, LagStatus, PeerStatus, ProposalStatus, RateStatus,
    TransferStatus, TransportStatus, WalkStatus, WorkStatus,
};
pub use crate::shard::types::sync::{AllSynced, Behind, Synced};
pub use crate::shard::types::tail::{GrowingEnd, ShardTails, TailReader, TailReplica, TailStatus};
pub use crate::state::cluster::{MoveReason, ReplicaState};
pub use crate::store::segment::TrashStatus;
