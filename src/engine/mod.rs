//! Embedding API: a storage engine opens a Ringway node in its own process, and the node replicates the engine's files.
//!
//! - [`Engine::builder`] describes a node and opens it. [`Engine`] is its handle, for members, status and control.
//! - [`Engine::shard`] returns a [`Shard`], the handle for files. [`Shard::register`] replicates a sealed file;
//!   [`Shard::batch`] changes several paths together.
//! - [`Shard::events`] reports every change of a shard on this node. [`Shard::open_segment`] and [`Shard::pin_segment`]
//!   read its files.
//! - [`Shard::open_log`] returns a [`Log`], a replicated write-ahead log. [`Shard::follow_log`] reads it on any node.
//! - [`Shard::checkpoint`] replicates files that the engine still writes to.
//! - `Backups` makes and restores backups, with the feature `backup`.
//! - [`DirectoryAdapter`] registers the files of an engine that cannot be changed.
//!
//! docs/embedding.md shows the engine's side of each task. The module also has the operations of the command line, such
//! as `serve`, `pull` and `doctor`.
//!
//! # Threads
//!
//! A node's cores run on threads of their own. With [`Builder::open_guest`] they run as guests in the embedder's
//! executors instead. The handles can be used from any thread. Their requests return a [`Reply`], which is a future and
//! can also be waited for.
//!
//! If the node has its own threads, three operations block: [`Builder::open`], [`Engine::shut_down`], and dropping the
//! last [`Engine`]. In an asynchronous runtime, call them on a thread that may block (`spawn_blocking` in tokio). The
//! other calls of the handles do not block.

mod access;
mod adapter;
#[cfg(feature = "backup")]
mod backup;
mod builder;
mod capabilities;
mod checked_file;
mod checkpoint;
mod commands;
#[doc(hidden)]
pub mod cuts;
mod digesting;
mod digests;
mod doctor;
mod duties;
mod file_calls;
mod file_owners;
mod generation;
mod guest;
mod handle;
mod health_calls;
mod join_token;
mod log;
mod membership;
mod node;
mod offline;
mod open_verified;
mod outline;
mod placer;
mod placing;
mod pull;
mod registrar;
mod replica_data;
mod root;
mod run_core;
mod segment_chunks;
mod stop_signal;
mod tail;
mod token;
mod trash;
mod types;
mod versioned;
mod view;
mod walk;

#[cfg(feature = "sim")]
#[doc(hidden)]
pub use self::{
    node::open::Opened,
    node::sim::{Opening, Seat, recover_here, rejoin_here, seal_here},
    node::test_hooks::Watch,
};
pub use crate::auth::{CertificateFacts, CertificateRole, Certificates, CertificatesError};
pub use crate::cluster::{
    Capability, Duty, HealthRules, LeaseKind, LeaseMode, LeaseRule, MoveReason, ReplicaState,
};
#[doc(hidden)]
pub use crate::cluster::{OfferedDirectory, WriterOffer};
pub use crate::problems::{Problem, ProblemKind, ProblemReporter};
pub use crate::raft::GroupRole;
pub use crate::repair::{ParseVersionError, VersionOrder, VersionVector};
#[doc(hidden)]
pub use crate::segment::{Attributes, is_cut_file};
pub use crate::segment::{TrashCause, TrashRules, TrashStatus};
pub use crate::shard::{Absence, AbsentFile, MissingFiles};
pub use crate::shard::{Event, EventCursor, EventKind, EventSegment, OwnData, ParseCursorError};
pub use crate::shard::{
    FollowError, GrowingEnd, ShardTails, TailBytes, TailError, TailOptions, TailReader, TailReplica,
    TailStatus,
};
pub use crate::stats::Sent;
#[doc(hidden)]
pub use crate::tail::is_log_file;
pub use crate::tail::{ParsePlaceError, TailPlace};
#[doc(hidden)]
pub use crate::uring::ProcessGroup;
pub use crate::uring::block_on;
#[doc(hidden)]
pub use crate::uring::{ignore_terminal_stops, raise_open_files, sync_together};
pub use access::{Access, AccessStatus, PlainConnection};
pub use adapter::{CommitError, DirectoryAdapter, DirectoryDiff, DirectoryScanError, SealRule};
#[cfg(feature = "backup")]
pub use backup::{
    BackupCheck, BackupError, BackupGap, BackupList, BackupNote, BackupOptions, BackupReport, BackupSource,
    BackupSummary, Backups, GapKind, GrowingFile, HeldShard, NodeError, RestoreOptions, RestoreReport,
    RestoreTarget, ShardLeft, SourceCluster, SourceFile, SourceVersion,
};
pub use builder::Builder;
pub use checked_file::CheckedFile;
pub use checkpoint::{
    ActiveFile, ActiveFiles, CaptureMode, CheckpointError, Checkpointed, Checkpointing, Frozen,
};
pub use commands::{
    ServeOptions, adopt, doctor, pull, pull_secured, pull_with, recover, recover_secured, rejoin, seal,
    serve, serve_renewing, serve_secured, take,
};
pub use digests::{flat_digest, tree_digest};
pub use doctor::{CheckStatus, DoctorError, HostCheck};
#[doc(hidden)]
pub use duties::HandOverDelay;
pub use duties::{Route, RouteError, Router, RouterStats, Strategy};
pub use generation::{
    FurtherCopy, LeftBehind, RecoverError, RecoverRequest, Recovery, RecoveryFile, RecoveryGroup,
    ShardRecovery, ShardRecoveryError, ShardRecoveryOptions, ShardSurvivor, SurvivingFile,
};
pub use guest::{GuestCore, GuestError, GuestNode};
pub use handle::{Engine, PinnedSegment, Segment, Shard};
pub use join_token::{Invitation, JoinRefused, JoinRequest, JoinToken};
pub use log::{Log, LogError, LogOptions, LogPosition, LogReader, LogRecord, ParsePositionError};
pub use offline::adopt::{AdoptError, Adopted};
pub use offline::applied_index::{OnDisk, OnDiskError, last_applied_on_disk};
pub use offline::rejoin::{RejoinError, Rejoining};
pub use offline::seal::SealError;
pub use offline::stopped_root::RootError;
#[doc(hidden)]
pub use outline::{Outline, Shape};
pub use placer::{FilePlacer, PlaceError, Placed};
pub use placing::{HookRunner, HookStats};
pub use pull::digest_directory::DigestProgress;
pub use pull::left_out::{LeftOut, LeftOutReason};
pub use pull::path_filter::{PathFilter, PatternError};
pub use pull::report::{
    FileFailure, PlannedFile, PullError, PullOptions, PullOutcome, PullPlan, PullProgress, PullReport,
    PullRequest,
};
pub use pull::serve::ServeError;
pub use replica_data::{DataError, DataStatus, FetchedData, ReplicaData, SyncManager, SyncedData};
pub use root::identity::IdentityError;
#[doc(hidden)]
pub use root::identity::check_root;
pub use segment_chunks::SegmentChunks;
pub use tail::{Follower, Tail};
pub use token::{
    TokenError, TokenRight, admin_token, limited_token, new_cluster_id, new_secret, same_token, token_right,
};
pub use trash::{
    NotRestored, TrashError, TrashListing, TrashRestored, TrashSelection, TrashSource, TrashedFile,
    UnaskedNode,
};
pub use types::change::{Change, ChangeError, ChangeOptions, Committed, Condition, Durability, NewSegment};
pub use types::copies::{CopyReport, FileAtRisk, RemovalOptions};
pub use types::duties::{
    ClusterEvent, ClusterMember, ClusterReport, DutyError, EngineRequest, EngineStats, LeaseStatus,
    NotAllowed, PlanChange,
};
pub use types::error::{
    BootstrapError, EventsError, LocateError, NoSuchShard, OpenError, RatesError, TransferLeaderError,
    WaitError,
};
pub use types::health::{DamagedSegment, ScrubReport, ShardHealth};
pub use types::lookup::{FindCursor, FoundSegments, SegmentFilter, SegmentInfo};
pub use types::members::{ClusterLevel, HeardStatus, LevelError, LowMember, MemberError, MemberRole};
pub use types::placement::{
    Holders, PlacedPin, PlacedReplica, PlacedShard, PlacementChange, PlacementReport, PlannedMove,
};
pub use types::presence::ShardError;
pub use types::registrar::{EnqueueError, RefusedChange, RegistrarStatus, Ticket};
pub use types::reply::{NoAnswer, Reply};
pub use types::request::SegmentRef;
pub use types::status::{
    ConnectionStatus, CoreStatus, FindingStatus, GroupStatus, MemberStatus, NodeStatus, SeatStatus,
    SegmentPage, SegmentStatus, ShardStatus, UnavailableStatus,
};
pub use types::status_counters::{
    CheckpointStatus, CountStatus, HistogramStatus, LagStatus, PeerStatus, ProposalStatus, RateStatus,
    TransferStatus, TransportStatus, WalkStatus, WorkStatus,
};
pub use types::sync::{AllSynced, Behind, SyncError, Synced};
pub use types::view_error::ViewError;
pub use versioned::{VERSION_LABEL, VersionedUpdate};
pub use view::View;
// Public in the first release without being meant for embedders.
pub use offline::verify::{Damage, Damaged, Verified, is_root, segment_bytes, shards_of, verify_segments};
#[doc(hidden)]
pub use walk::{Facts, Found, SkipReason, Skipped, Walk, walk, walk_folders, walk_readable};

/// Former names of types. Programs that use them keep compiling.
mod former_names {
    use super::{
        CaptureMode, ChangeOptions, CheckStatus, DirectoryDiff, DirectoryScanError, EventKind, FileFailure,
        HostCheck, NewSegment, SegmentRef,
    };

    /// Former name of [`ChangeOptions`].
    #[deprecated = "renamed to `ChangeOptions`"]
    pub type Ask = ChangeOptions;
    /// Former name of [`NewSegment`].
    #[deprecated = "renamed to `NewSegment`"]
    pub type Sealed = NewSegment;
    /// Former name of [`EventKind`].
    #[deprecated = "renamed to `EventKind`"]
    pub type What = EventKind;
    /// Former name of [`SegmentRef`].
    #[deprecated = "renamed to `SegmentRef`"]
    pub type Locator = SegmentRef;
    /// Former name of [`DirectoryDiff`].
    #[deprecated = "renamed to `DirectoryDiff`"]
    pub type Cut = DirectoryDiff;
    /// Former name of [`DirectoryScanError`].
    #[deprecated = "renamed to `DirectoryScanError`"]
    pub type CutError = DirectoryScanError;
    /// Former name of [`CaptureMode`].
    #[deprecated = "renamed to `CaptureMode`"]
    pub type How = CaptureMode;
    /// Former name of [`HostCheck`].
    #[deprecated = "renamed to `HostCheck`"]
    pub type Check = HostCheck;
    /// Former name of [`CheckStatus`].
    #[deprecated = "renamed to `CheckStatus`"]
    pub type Standing = CheckStatus;
    /// Former name of [`FileFailure`].
    #[deprecated = "renamed to `FileFailure`"]
    pub type Lost = FileFailure;
}
#[doc(hidden)]
#[expect(deprecated, reason = "former names are exported as such")]
pub use former_names::{Ask, Check, Cut, CutError, How, Locator, Lost, Sealed, Standing, What};
