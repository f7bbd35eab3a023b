//! Operations on nodes, shards and clusters.
//!
//! [`EngineAdmin`] and [`ShardAdmin`] have the calls of a running node. The modules have their arguments and errors by
//! topic, and the work that needs no running node. Most reports are in the module `status`.
//!
//! ```no_run
//! # fn operate(engine: &ringway::Engine, shard: &ringway::Shard) -> Result<(), Box<dyn std::error::Error>> {
//! let minute = std::time::Duration::from_secs(60);
//! engine.admin().remove_member(ringway::NodeId(4), minute).wait()?;
//! println!("{} files were damaged", shard.admin().scrub(minute).wait()?.damaged.len());
//! # Ok(())
//! # }
//! ```

#[doc(inline)]
pub use crate::api::engine::{EngineAdmin, ShardAdmin, ShardError, new_cluster_id, new_secret};

/// Secrets, certificates, and the tokens of the admin endpoint.
pub mod access {
    #[doc(inline)]
    pub use crate::api::engine::{
        Access, CertificateFacts, CertificateRole, Certificates, CertificatesError, TokenError, TokenRight,
        admin_token, limited_token, same_token, token_right,
    };
}

/// Backups as plain files, and their restoration. Begin with `Backups`.
#[cfg(feature = "backup")]
pub mod backup {
    #[doc(inline)]
    pub use crate::api::engine::{
        BackupCheck, BackupError, BackupGap, BackupList, BackupNote, BackupOptions, BackupReport,
        BackupSource, BackupSummary, Backups, GapKind, GrowingFile, HeldShard, NodeError, RestoreOptions,
        RestoreReport, RestoreTarget, ShardLeft, SourceCluster, SourceFile, SourceVersion,
    };
}

/// Checkpoints of files that an engine still writes to, for [`ShardAdmin::checkpoint`].
pub mod checkpoint {
    #[doc(inline)]
    pub use crate::api::engine::{
        ActiveFile, ActiveFiles, CaptureMode, CheckpointError, Checkpointed, Checkpointing, Frozen,
    };
}

/// Settings of a node.
pub mod config {
    #[doc(inline)]
    pub use crate::api::engine::{HealthRules, RatesError};
    #[doc(inline)]
    pub use crate::base::config::{
        CONGESTION_AUTO, CONGESTION_CONTROLS, ConfigError, ConnectionTimeouts, CoreConfig, DIGEST_KERNELS,
        DigestConfig, Direction, NodeConfig, RaftConfig, Rates, Spread, TlsMode, TransferConfig,
        UNKNOWN_HOST, Work, WorkShares,
    };
}

/// Copies of a directory between two hosts without a cluster, as by `ringway serve` and `ringway pull`.
pub mod copy {
    #[doc(inline)]
    pub use crate::api::engine::{
        DigestProgress, FileFailure, LeftOut, LeftOutReason, PathFilter, PatternError, PlannedFile,
        PullError, PullOptions, PullOutcome, PullPlan, PullProgress, PullReport, PullRequest, ServeError,
        ServeOptions, pull_secured, serve_renewing,
    };
}

/// Registration of the files of an engine that does not call Ringway. Begin with `DirectoryAdapter`.
pub mod directory {
    #[doc(inline)]
    pub use crate::api::engine::{
        CommitError, DirectoryAdapter, DirectoryDiff, DirectoryScanError, Facts, SealRule, SkipReason,
        Skipped,
    };
}

/// Duties and leases of the members' engines, and the routing of requests by them.
pub mod duties {
    #[doc(inline)]
    pub use crate::api::engine::{
        Capability, Duty, DutyError, EngineRequest, HookRunner, LeaseKind, LeaseMode, LeaseRule, NotAllowed,
        PlanChange, Route, RouteError, Router, Strategy,
    };
}

/// Cores that run in the embedder's executor, for [`Builder::open_guest`](crate::api::engine::Builder::open_guest).
pub mod guest {
    #[doc(inline)]
    pub use crate::api::engine::{GuestCore, GuestError, GuestNode};
}

/// Checks of the host, and digests and durable placing of its files.
pub mod host {
    #[doc(inline)]
    pub use crate::api::engine::{
        CheckStatus, DoctorError, Errno, FilePlacer, HostCheck, PlaceError, Placed, doctor, flat_digest,
        tree_digest,
    };
}

/// Changes of the cluster's members, level, leaders and placement.
pub mod members {
    #[doc(inline)]
    pub use crate::api::engine::{
        BootstrapError, Invitation, JoinRefused, JoinRequest, JoinToken, LevelError, MemberError, MemberRole,
        PlacementChange, RemovalOptions, TransferLeaderError,
    };
}

/// Work on the data root of a stopped node.
pub mod offline {
    #[doc(inline)]
    pub use crate::api::engine::{
        AdoptError, Adopted, Damage, Damaged, FurtherCopy, IdentityError, OnDisk, OnDiskError, RecoverError,
        RecoverRequest, Recovery, RecoveryFile, RecoveryGroup, RejoinError, Rejoining, RootError, SealError,
        Verified, adopt, is_root, last_applied_on_disk, recover_secured, rejoin, seal, segment_bytes,
        shards_of, take, verify_segments,
    };
}

/// Errors of reading ids, cursors and positions from text.
pub mod parse {
    #[doc(inline)]
    pub use crate::api::engine::{ParseCursorError, ParsePlaceError, ParsePositionError, ParseVersionError};
    #[doc(inline)]
    pub use crate::base::ids::ParseIdError;
}

/// Repair of replicas that lag or differ: shards, versions of a file, and the engine's own data.
pub mod repair {
    #[doc(inline)]
    pub use crate::api::engine::{
        DataError, FetchedData, OwnData, ReplicaData, SegmentChunks, ShardRecoveryError,
        ShardRecoveryOptions, SyncError, SyncManager, SyncedData, VERSION_LABEL, VersionOrder, VersionVector,
        VersionedUpdate,
    };
}

/// Files that the nodes keep after their removal, for [`EngineAdmin::restore_trashed`].
pub mod trash {
    #[doc(inline)]
    pub use crate::api::engine::{
        NotRestored, TrashCause, TrashError, TrashListing, TrashRestored, TrashRules, TrashSelection,
        TrashSource, TrashedFile, UnaskedNode,
    };
}
