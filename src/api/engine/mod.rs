//! Embedding API: the builder, guests, logs, checkpoints, and the operations of the command line. `legacy` has the
//! released calls that the program does not use.
//!
//! The documentation shows each name of this module at the crate root, in `admin` or in `status`. A name with
//! `doc(hidden)` here has no page: it is a second way to do a task.

mod builder;
mod checkpoint;
mod commands;
mod guest;
mod hooks;
mod legacy;
mod log;
mod token;

pub use crate::base::problems::{Problem, ProblemKind, ProblemReporter};
pub use crate::base::stats::Sent;
#[cfg(feature = "backup")]
pub use crate::flows::backup::{
    BackupCheck, BackupError, BackupGap, BackupList, BackupNote, BackupOptions, BackupReport, BackupSource,
    BackupSummary, Backups, GapKind, GrowingFile, HeldShard, NodeError, RestoreOptions, RestoreReport,
    RestoreTarget, ShardLeft, SourceCluster, SourceFile, SourceVersion,
};
pub use crate::flows::pull::digest_directory::DigestProgress;
pub use crate::flows::pull::left_out::{LeftOut, LeftOutReason};
pub use crate::flows::pull::path_filter::{PathFilter, PatternError};
pub use crate::flows::pull::report::{
    FileFailure, PlannedFile, PullError, PullOptions, PullOutcome, PullPlan, PullProgress, PullReport,
    PullRequest,
};
pub use crate::flows::pull::serve::ServeError;
pub use crate::flows::pull::walk::{Facts, SkipReason, Skipped};
pub use crate::flows::undelete::{TrashSelection, TrashSource};
pub use crate::handles::admin::{EngineAdmin, ShardAdmin};
pub use crate::handles::checked_file::CheckedFile;
pub use crate::handles::engine::Engine;
pub use crate::handles::follower::Follower;
pub use crate::handles::join_token::{Invitation, JoinRefused, JoinRequest, JoinToken};
pub use crate::handles::legacy::versioned::{VERSION_LABEL, VersionedUpdate};
pub use crate::handles::listing::Listing;
pub use crate::handles::object::Object;
pub use crate::handles::router::{Route, RouteError, Router, RouterStats, Strategy};
pub use crate::handles::shard::{PinnedSegment, Segment, Shard};
pub use crate::handles::tail::Tail;
pub use crate::handles::view::View;
pub use crate::net::auth::{CertificateFacts, CertificateRole, Certificates, CertificatesError};
pub use crate::node::host::doctor::{CheckStatus, DoctorError, HostCheck};
pub use crate::node::offline::adopt::{AdoptError, Adopted};
pub use crate::node::offline::applied_index::{OnDisk, OnDiskError, last_applied_on_disk};
pub use crate::node::offline::generation::growing::{FurtherCopy, RecoveryFile};
pub use crate::node::offline::generation::recover::RecoverError;
pub use crate::node::offline::generation::recover::{RecoverRequest, Recovery, RecoveryGroup};
pub use crate::node::offline::rejoin::{RejoinError, Rejoining};
pub use crate::node::offline::seal::SealError;
pub use crate::node::offline::stopped_root::RootError;
pub use crate::node::root::identity::IdentityError;
pub use crate::raft::GroupRole;
pub use crate::shard::types::absence::{Absence, AbsentFile, MissingFiles};
pub use crate::shard::types::access::{Access, AccessStatus, PlainConnection};
pub use crate::shard::types::batch::Batch;
pub use crate::shard::types::change::{
    Change, ChangeError, ChangeOptions, Committed, Durability, NewSegment,
};
pub use crate::shard::types::checkpoint::CheckpointError;
pub use crate::shard::types::condition::Condition;
pub use crate::shard::types::content::{Content, NewFile};
pub use crate::shard::types::copies::{CopyReport, FileAtRisk, RemovalOptions};
pub use crate::shard::types::duties::{
    ClusterEvent, ClusterMember, ClusterReport, DutyError, EngineRequest, EngineStats, LeaseStatus,
    NotAllowed, PlanChange,
};
pub use crate::shard::types::error::ViewError;
#[doc(hidden)]
pub use crate::shard::types::error::WaitError;
pub use crate::shard::types::error::{
    BootstrapError, EventsError, LocateError, NoSuchShard, OpenError, RatesError, TransferLeaderError,
};
pub use crate::shard::types::event::{Event, EventCursor, EventKind, EventSegment, ParseCursorError};
pub use crate::shard::types::health::{DamagedSegment, OwnData, ScrubReport, ShardHealth};
pub use crate::shard::types::log::{LogError, LogOptions, LogPosition, LogRecord, ParsePositionError};
#[doc(hidden)]
pub use crate::shard::types::lookup::{FindCursor, FoundSegments};
pub use crate::shard::types::lookup::{SegmentFilter, SegmentInfo, SegmentRef};
pub use crate::shard::types::members::{
    ClusterLevel, HeardStatus, LevelError, LowMember, MemberError, MemberRole,
};
pub use crate::shard::types::placement::{
    Holders, PlacedPin, PlacedReplica, PlacedShard, PlacementChange, PlacementReport, PlannedMove,
};
pub use crate::shard::types::presence::ShardError;
pub use crate::shard::types::recovery::LeftBehind;
pub use crate::shard::types::recovery::{
    ShardRecovery, ShardRecoveryError, ShardRecoveryOptions, ShardSurvivor, SurvivingFile,
};
pub use crate::shard::types::registrar::{EnqueueError, RefusedChange, RegistrarStatus, Ticket};
pub use crate::shard::types::reply::{NoAnswer, Reply};
pub use crate::shard::types::status::{
    ConnectionStatus, CoreStatus, FindingStatus, GroupStatus, MemberStatus, NodeStatus, SeatStatus,
    SegmentPage, SegmentStatus, ShardStatus, UnavailableStatus,
};
pub use crate::shard::types::status_counters::{
    CheckpointStatus, CountStatus, HistogramStatus, LagStatus, PeerStatus, ProposalStatus, RateStatus,
    TransferStatus, TransportStatus, WalkStatus, WorkStatus,
};
pub use crate::shard::types::sync::{AllSynced, Behind, SyncError, Synced};
pub use crate::shard::types::tail::{
    FollowError, GrowingEnd, ShardTails, TailBytes, TailError, TailOptions, TailReader, TailReplica,
    TailStatus,
};
pub use crate::shard::types::trash::{
    NotRestored, TrashError, TrashListing, TrashRestored, TrashedFile, UnaskedNode,
};
pub use crate::state::cluster::{
    Capability, Duty, HealthRules, LeaseKind, LeaseMode, LeaseRule, MoveReason, ReplicaState,
};
pub use crate::state::growing_rules::{ParsePlaceError, TailPlace};
pub use crate::state::health_rules::{ParseVersionError, VersionOrder, VersionVector};
pub use crate::store::blocking::digests::{flat_digest, tree_digest};
pub use crate::store::blocking::placer::{FilePlacer, PlaceError, Placed};
pub use crate::store::blocking::random::{new_cluster_id, new_secret};
pub use crate::store::blocking::segment_chunks::SegmentChunks;
pub use crate::store::segment::{TrashCause, TrashRules, TrashStatus};
pub use crate::uring::{Errno, block_on};
pub use builder::Builder;
pub use checkpoint::{ActiveFile, ActiveFiles, CaptureMode, Checkpointed, Checkpointing, Frozen};
pub use commands::{
    ServeOptions, adopt, doctor, pull_secured, recover_secured, rejoin, seal, serve_renewing, take,
};
pub use guest::{GuestCore, GuestError, GuestNode};
pub use hooks::{HookRunner, HookStats};
pub use legacy::adapter::{CommitError, DirectoryAdapter, DirectoryDiff, DirectoryScanError, SealRule};
pub use legacy::commands::{pull, pull_with, recover, serve, serve_secured};
pub use legacy::replica_data::{DataError, DataStatus, FetchedData, ReplicaData, SyncManager, SyncedData};
pub use log::{Log, LogReader};
pub use token::{TokenError, TokenRight, admin_token, limited_token, same_token, token_right};
// Public in the first release without being meant for embedders.
#[doc(hidden)]
pub use crate::flows::pull::walk::{Found, Walk, walk};
pub use crate::node::offline::verify::{
    Damage, Damaged, Verified, is_root, segment_bytes, shards_of, verify_segments,
};

#[doc(hidden)]
#[expect(deprecated, reason = "former names are exported as such")]
pub use legacy::former::{Ask, Check, Cut, CutError, How, Locator, Lost, Sealed, Standing, What};
