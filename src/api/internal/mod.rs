//! Names that only the program `ringway`, its adapter and its tests need. They may change or vanish in any release.
//!
//! None of them has another path.

#[cfg(feature = "sim")]
mod sim;

pub use crate::base::limits::{
    BOOTSTRAP_TIMEOUT, CORES_MAX, INLINE_FILE_BYTES_MAX, LABEL_BYTES_MAX, LABELS_MAX, NODES_MAX,
};
#[cfg(feature = "daemon")]
pub use crate::base::log_target::selects_events;
pub use crate::base::problems::{name_config_file, remedy_of_shards, remedy_pattern};
pub use crate::base::remote_reason::RemoteReason;
pub use crate::flows::directory::walk::{Found, Walk, walk, walk_readable};
pub use crate::flows::undelete::{restore_folders, watchers};
pub use crate::handles::custody::{
    doubt_files, leave_files_to_engine, removed_files, returned_files, watch_files,
};
pub use crate::handles::duties::{has_own_writer, known_bucket_shards};
pub use crate::handles::files::FileChanges;
pub use crate::handles::join_token::{attachment_of, invite_with};
pub use crate::handles::object::get_at_once;
pub use crate::handles::piece_stream::PieceStream;
#[cfg(all(feature = "capi", not(test)))]
pub(crate) use crate::handles::repeat::repeat;
pub use crate::handles::restore::{RestoredFiles, RestoredObject};
pub use crate::handles::serving::fitness;
pub use crate::handles::uploads::{Joined, Uploads};
pub use crate::handles::view::append_segments;
pub use crate::net::auth::UnstatedLinks;
pub use crate::net::auth::{signer, signer_of};
pub use crate::node::fitness::Fitness;
#[cfg(feature = "sim")]
pub use crate::node::open::Opened;
pub use crate::node::root::identity::check_root;
pub use crate::node::root::layout::ELSEWHERE;
pub use crate::node::root::permit::Permit;
pub use crate::node::root::plain_links::{check_links, keeps_plain_links};
pub use crate::node::state::section::HandOverDelay;
#[cfg(feature = "sim")]
pub use crate::node::state::test_hooks::{CoreProbe, Watch};
pub use crate::shard::types::error::WaitError;
pub use crate::shard::types::lookup::{FindCursor, FoundSegments};
pub use crate::shard::types::upload_record::UploadRecord;
pub use crate::state::cluster::{OfferedDirectory, WriterOffer};
pub use crate::state::growing_rules::is_log_file;
pub use crate::store::blocking::imported::ImportWriter;
pub use crate::store::blocking::new_file::{
    create_flushed, replace_durably, replace_flushed, sync_folder, write_anew,
};
pub use crate::store::blocking::outline::{Outline, Shape};
pub use crate::store::blocking::paths::{entries_below, folders, with_folders};
pub use crate::store::segment::{Attributes, FolderModes, is_cut_file};
pub use crate::uring::{
    Foreground, ProcessGroup, ignore_terminal_stops, project_of, raise_open_files, sync_together,
    take_over_access,
};
#[cfg(feature = "sim")]
pub use sim::{Opening, recover_here, rejoin_here, seal_here};

/// Decoding of the text files that people write.
pub mod text {
    pub use crate::base::text::*;
}

/// Replication of an unchanged engine's directory.
#[cfg(feature = "server")]
pub mod cuts {
    pub use crate::flows::cut_format::saved::{StoredContent, StoredCut};
    pub use crate::flows::cuts::*;
}

/// The configuration file, and the bodies and answers of the admin endpoint.
#[cfg(feature = "server")]
pub mod daemon {
    pub use crate::daemon::*;
}

/// Settings and keys of the endpoint for S3.
#[cfg(feature = "server")]
pub mod s3 {
    pub use crate::s3::*;
}

/// The blocking way to land a file.
pub mod landing {
    #[cfg(all(feature = "sim", feature = "backup"))]
    pub use crate::flows::backup::BackupFiles;
    pub use crate::store::blocking::disk::{
        Existing, FoundEntry, NamingDisk, PathDisk, PathError, StagingDisk,
    };
    pub use crate::store::blocking::host_disk::HostDisk;
    pub use crate::store::blocking::landing::{
        Flushed, Names, Ready, StagingFile, UnnamedFile, have_directory,
    };
    #[cfg(feature = "sim")]
    pub use crate::store::blocking::placer::{Incoming, Wanted};
    #[cfg(feature = "sim")]
    pub use crate::store::blocking::placing::{Append, Placer, PlacingDisk};
    pub use crate::store::blocking::tree_copy::{CopiedTree, TreeCopy, TreeCopyError, TreeEntry, TreeSource};
}

/// Transfers of a backup's objects.
#[cfg(feature = "backup")]
pub mod restore {
    pub use crate::flows::restore::{
        ObjectOutcome, ObjectPiece, ObjectResult, ObjectsAnswer, ObjectsRequest, SavedObject, StopKind,
        Transfer, TransferStop, restore_objects,
    };
}

/// Access keys of the cluster.
pub mod keys {
    pub use crate::handles::keys::ClusterKeys;
    pub use crate::state::cluster::{AccessKey, AccessKeys, KeyChange};
}

/// Buckets and their past.
pub mod buckets {
    pub use crate::base::buckets::{
        BUCKET_EXPIRY, BUCKET_RECORDS, BUCKET_RESTORES, BUCKET_SETTINGS, DELETED_BUCKET, Doubt, Jump,
        KEEP_LABEL, Life, LogClock, Moment, NotedRange, QUOTA_LABEL, RULES_LABEL, Setback, Stamp, bucket_of,
        place_of, reach,
    };
    #[cfg(feature = "backup")]
    pub use crate::flows::backup::{SavedBucket, saved_bucket};
    #[cfg(feature = "server")]
    pub use crate::flows::restore::past::{Derivation, PastState};
    pub use crate::handles::bucket_limits::{
        BucketUse, Cutoff, OldPage, bucket_use, old_uploads, old_versions, ruled_buckets,
    };
    pub use crate::handles::buckets::LocalBuckets;
    pub use crate::handles::past::{kept_page, live_page};
    pub use crate::shard::types::buckets::{
        BucketNote, BucketRoom, BucketVersion, Horizon, KeptPage, KeptPast, KeptVersion, LiveBucket,
        LivePage, NotePage, ShardBuckets, TrashedBucket,
    };
    pub use crate::shard::types::erasure::{ErasureScope, ErasureStep, ScopePast};
    pub use crate::state::manifest::VERSIONS_PREFIX;
    pub use crate::store::blocking::digests::RootHasher;
}
