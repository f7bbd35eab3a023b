//! Reports of a node about itself, its shards and its cluster.
//!
//! [`Problem`] is anything that waits, is skipped or was given up. [`NodeStatus`] describes one node, and
//! [`ClusterReport`] all of them. The other types are their parts, and the reports of single operations.

#[doc(inline)]
pub use crate::api::engine::{
    Absence, AbsentFile, AccessStatus, AllSynced, Behind, CheckpointStatus, ClusterEvent, ClusterLevel,
    ClusterMember, ClusterReport, ConnectionStatus, CopyReport, CoreStatus, CountStatus, DamagedSegment,
    DataStatus, EngineStats, FileAtRisk, FindingStatus, GroupRole, GroupStatus, GrowingEnd, HeardStatus,
    HistogramStatus, Holders, HookStats, LagStatus, LeaseStatus, LeftBehind, LowMember, MemberStatus,
    MissingFiles, MoveReason, NodeStatus, PeerStatus, PlacedPin, PlacedReplica, PlacedShard, PlacementReport,
    PlainConnection, PlannedMove, Problem, ProblemKind, ProblemReporter, ProposalStatus, RateStatus,
    RefusedChange, RegistrarStatus, ReplicaState, RouterStats, ScrubReport, SeatStatus, SegmentPage,
    SegmentStatus, Sent, ShardHealth, ShardRecovery, ShardStatus, ShardSurvivor, ShardTails, SurvivingFile,
    Synced, TailReader, TailReplica, TailStatus, TransferStatus, TransportStatus, TrashStatus,
    UnavailableStatus, WalkStatus, WorkStatus,
};
#[doc(inline)]
pub use crate::base::ids::{GroupId, Incarnation, LogEnd, ServerId, SessionId, StreamId, Term, UnixNanos};
#[doc(inline)]
pub use crate::base::problems::Severity;
