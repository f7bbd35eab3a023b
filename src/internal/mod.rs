//! Names that only the program `ringway`, its adapter and its tests need. They may change or vanish in any release.
//!
//! No module that embedders import from exports them, because a glob import would collide with an embedder's own names.

#[cfg(feature = "sim")]
mod sim;

pub use crate::auth::{signer, signer_of};
pub use crate::cluster::{OfferedDirectory, WriterOffer};
pub use crate::copy::walk::walk_readable;
pub use crate::handles::duties::{has_own_writer, holds_buckets};
pub use crate::handles::join_token::{attachment_of, invite_with};
pub use crate::handles::put_stream::PutStream;
#[cfg(all(feature = "capi", not(test)))]
pub(crate) use crate::handles::repeat::repeat;
pub use crate::handles::restore::{RestoredFiles, RestoredObject};
pub use crate::handles::serving::{fitness, hand_leads_over};
pub use crate::handles::uploads::{Joined, Uploads};
pub use crate::handles::view::{append_segments, cached_segments};
pub use crate::host::cached::CachedPart;
pub use crate::host::imported::ImportWriter;
pub use crate::host::new_file::{create_anew, create_flushed, replace_durably, sync_folder, write_anew};
pub use crate::host::outline::{Outline, Shape};
pub use crate::host::paths::{entries_below, folders, with_folders};
pub use crate::node::fitness::Fitness;
#[cfg(feature = "sim")]
pub use crate::node::open::Opened;
pub use crate::node::state::section::HandOverDelay;
#[cfg(feature = "sim")]
pub use crate::node::state::test_hooks::{CoreProbe, Watch};
pub use crate::problems::{name_config_file, remedy_of_shards, remedy_pattern};
pub use crate::root::identity::check_root;
pub use crate::root::layout::ELSEWHERE;
pub use crate::segment::{Attributes, is_cut_file};
pub use crate::tail::is_log_file;
pub use crate::trash::{restore_folders, watchers};
pub use crate::types::upload_record::UploadRecord;
pub use crate::uring::{
    Foreground, ProcessGroup, ignore_terminal_stops, project_of, raise_open_files, sync_together,
    take_over_access,
};
#[cfg(feature = "sim")]
pub use sim::{Opening, recover_here, rejoin_here, seal_here};

/// Replication of an unchanged engine's directory.
pub mod cuts {
    pub use crate::cuts::*;
}

/// Buckets and their past.
pub mod buckets {
    #[cfg(feature = "backup")]
    pub use crate::backup::{SavedBucket, saved_bucket};
    pub use crate::buckets::{
        BUCKET_RECORDS, BUCKET_RESTORES, BUCKET_SETTINGS, DELETED_BUCKET, Doubt, KEEP_LABEL, Life, LogClock,
        Moment, NotedRange, Setback, Stamp, bucket_of, reach,
    };
    pub use crate::handles::buckets::{LocalBuckets, live_versions};
    pub use crate::host::digests::RootHasher;
    pub use crate::types::buckets::{
        BucketNote, BucketRoom, BucketVersion, LiveBucket, LivePage, NotePage, ShardBuckets, TrashedBucket,
    };
}
