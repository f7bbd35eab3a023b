//! Backups as plain files, and their restoration (decision D35). The command line and embedders share this code.
//!
//! - [`directory`] reads a directory of backups, and [`document`] is the list of one backup.
//! - [`create`] holds a version of each shard at a [`source`]. A [`copier`] stores the content through a [`writer`].
//! - [`files`] lands the stored files and the document of a writer.
//! - [`growing`] reads the growing files of such a version.
//! - [`rules`] decides which backups go, and is pure. [`prune`] removes them.
//! - [`restore`] fills a plain directory, or the shards of a [`target`]. There [`reopen`] lets files grow again.
//! - [`bucket`] finds one bucket in the backups, for `ringway bucket restore`.
//! - [`placing`] writes the files of a restore in groups, and [`objects`] sends its objects to their shards.
//! - [`settings`] are the cluster's layout, leases and pins, which a backup records and a restore compares.
//! - [`latest`] is a node's record of the last complete backup, for its metrics.
//! - [`claims`] replaces file locks where a file system has none.
//!
//! All calls block, and need no ring: a directory of backups is often on a network file system.

mod bucket;
mod claims;
mod copier;
mod create;
mod directory;
mod document;
mod error;
mod files;
mod growing;
mod latest;
mod objects;
mod placing;
mod prune;
mod regroup;
mod reopen;
mod report;
mod restore;
mod rules;
#[cfg(test)]
mod rules_tests;
mod settings;
mod source;
mod target;
mod unfold;
mod writer;

pub use bucket::{SavedBucket, saved_bucket};
pub use create::BackupOptions;
pub use directory::Backups;
pub use error::{BackupError, NodeError};
#[cfg(feature = "sim")]
pub use files::BackupFiles;
#[cfg(feature = "server")]
pub(crate) use latest::{backup_age, record_backup};
pub use report::{
    BackupCheck, BackupGap, BackupList, BackupNote, BackupReport, BackupSummary, ClusterLayout, GapKind,
    GrowingFile, RestoreReport, ShardLeft,
};
pub use restore::RestoreOptions;
pub use source::{BackupSource, HeldShard, SourceCluster, SourceFile, SourceVersion};
pub use target::RestoreTarget;
