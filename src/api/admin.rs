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

pub use crate::handles::admin::{EngineAdmin, ShardAdmin};
pub use crate::shard::types::presence::ShardError;
pub use crate::store::blocking::random::{new_cluster_id, new_secret};

/// Secrets, certificates, and the tokens of the admin endpoint.
pub mod access {
    pub use crate::embed::token::{
        TokenError, TokenRight, admin_token, limited_token, same_token, token_right,
    };
    pub use crate::net::auth::{CertificateFacts, CertificateRole, Certificates, CertificatesError};
    pub use crate::shard::types::access::Access;
}

/// Backups as plain files, and their restoration. Begin with `Backups`.
#[cfg(feature = "backup")]
pub mod backup {
    pub use crate::flows::backup::{
        BackupCheck, BackupError, BackupGap, BackupList, BackupNote, BackupOptions, BackupReport,
        BackupSource, BackupSummary, Backups, ClusterLayout, GapKind, GrowingFile, HeldShard, NodeError,
        RestoreOptions, RestoreReport, RestoreTarget, ShardLeft, SourceCluster, SourceFile, SourceVersion,
    };
}

/// Checkpoints of files that an engine still writes to, for [`ShardAdmin::checkpoint`].
pub mod checkpoint {
    pub use crate::embed::checkpoint::{
        ActiveFile, ActiveFiles, CaptureMode, Checkpointed, Checkpointing, Frozen,
    };
    pub use crate::shard::types::checkpoint::CheckpointError;
}

/// Settings of a node.
pub mod config {
    pub use crate::base::config::{
        CONGESTION_AUTO, CONGESTION_CONTROLS, ConfigError, ConnectionTimeouts, CoreConfig, DIGEST_KERNELS,
        DigestConfig, Direction, NodeConfig, RaftConfig, Rates, Spread, TlsMode, TransferConfig,
        UNKNOWN_HOST, Work, WorkShares,
    };
    pub use crate::shard::types::error::RatesError;
    pub use crate::state::cluster::HealthRules;
}

/// Copies of a directory between two hosts without a cluster, as by `ringway serve` and `ringway pull`.
#[cfg(feature = "pull")]
pub mod copy {
    pub use crate::embed::copy::{ServeOptions, pull_secured, serve_renewing};
    pub use crate::flows::directory::left_out::{LeftOut, LeftOutReason};
    pub use crate::flows::directory::path_filter::{PathFilter, PatternError};
    pub use crate::flows::pull::digest_directory::DigestProgress;
    pub use crate::flows::pull::report::{
        FileFailure, PlannedFile, PullError, PullOptions, PullOutcome, PullPlan, PullProgress, PullReport,
        PullRequest,
    };
    pub use crate::flows::pull::serve::ServeError;
}

/// Registration of the files of an engine that does not call Ringway. Begin with `DirectoryAdapter`.
pub mod directory {
    pub use crate::embed::directory::{
        CommitError, DirectoryAdapter, DirectoryDiff, DirectoryScanError, SealRule,
    };
    pub use crate::flows::directory::walk::{Facts, SkipReason, Skipped};
}

/// Duties and leases of the members' engines, and the routing of requests by them.
pub mod duties {
    pub use crate::embed::hooks::HookRunner;
    pub use crate::handles::router::{Route, RouteError, Router, Strategy};
    pub use crate::shard::types::duties::{DutyError, EngineRequest, NotAllowed, PlanChange};
    pub use crate::state::cluster::{Capability, Duty, LeaseKind, LeaseMode, LeaseRule};
}

/// Cores that run in the embedder's executor, for [`Builder::open_guest`](crate::Builder::open_guest).
pub mod guest {
    pub use crate::embed::guest::{GuestCore, GuestError, GuestNode};
}

/// Checks of the host, and digests and durable placing of its files.
pub mod host {
    pub use crate::embed::commands::doctor;
    pub use crate::node::host::doctor::{CheckStatus, DoctorError, HostCheck};
    pub use crate::store::blocking::digests::{flat_digest, tree_digest};
    pub use crate::store::blocking::placer::{FilePlacer, PlaceError, Placed};
    pub use crate::uring::Errno;
}

/// Changes of the cluster's members, level, leaders and placement.
pub mod members {
    pub use crate::handles::join_token::{Invitation, JoinRefused, JoinRequest, JoinToken};
    pub use crate::shard::types::copies::RemovalOptions;
    pub use crate::shard::types::error::{BootstrapError, TransferLeaderError};
    pub use crate::shard::types::members::{LevelError, MemberError, MemberRole};
    pub use crate::shard::types::placement::PlacementChange;
}

/// Settings and reports of a node that [`start`](crate::start) runs from its configuration file.
#[cfg(feature = "server")]
pub mod node {
    pub use crate::daemon::admin::access::ReloadReport;
    pub use crate::daemon::host::Host;
    pub use crate::daemon::node::Options;
    pub use crate::daemon::recent::log_layer;
}

/// Work on the data root of a stopped node.
pub mod offline {
    pub use crate::embed::commands::{adopt, recover_secured, rejoin, seal, take};
    pub use crate::node::offline::adopt::{AdoptError, Adopted};
    pub use crate::node::offline::applied_index::{OnDisk, OnDiskError, last_applied_on_disk};
    pub use crate::node::offline::generation::growing::{FurtherCopy, RecoveryFile};
    pub use crate::node::offline::generation::recover::{
        RecoverError, RecoverRequest, Recovery, RecoveryGroup,
    };
    pub use crate::node::offline::rejoin::{RejoinError, Rejoining};
    pub use crate::node::offline::seal::SealError;
    pub use crate::node::offline::stopped_root::RootError;
    pub use crate::node::offline::verify::{
        Damage, Damaged, Verified, is_root, segment_bytes, shards_of, verify_segments,
    };
    pub use crate::node::root::identity::IdentityError;
}

/// Errors of reading ids, cursors and positions from text.
pub mod parse {
    pub use crate::base::ids::ParseIdError;
    pub use crate::shard::types::event::ParseCursorError;
    pub use crate::shard::types::log::ParsePositionError;
    pub use crate::state::growing_rules::ParsePlaceError;
    pub use crate::state::health_rules::ParseVersionError;
}

/// Repair of replicas that lag or differ: shards, versions of a file, and the engine's own data.
pub mod repair {
    pub use crate::embed::replica_data::{DataError, FetchedData, ReplicaData, SyncManager, SyncedData};
    pub use crate::handles::versioned::{VERSION_LABEL, VersionedUpdate};
    pub use crate::shard::types::health::OwnData;
    pub use crate::shard::types::recovery::{ShardRecoveryError, ShardRecoveryOptions};
    pub use crate::shard::types::sync::SyncError;
    pub use crate::state::health_rules::{VersionOrder, VersionVector};
    pub use crate::store::blocking::segment_chunks::SegmentChunks;
}

/// Files that the nodes keep after their removal, for [`EngineAdmin::restore_trashed`].
pub mod trash {
    pub use crate::flows::undelete::{TrashSelection, TrashSource};
    pub use crate::shard::types::trash::{
        NotRestored, TrashError, TrashListing, TrashRestored, TrashedFile, UnaskedNode,
    };
    pub use crate::store::segment::{TrashCause, TrashRules};
}
