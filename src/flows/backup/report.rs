//! Results of backups, checks and restores. The command line prints them as JSON.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::base::error::ErrorKind;

/// Result of a backup.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct BackupReport {
    /// Name of the backup: its time in UTC.
    pub backup: String,
    /// Number of the backup in its directory.
    pub number: u64,
    /// Number of files.
    pub files: usize,
    /// Size of the files.
    pub bytes: u64,
    /// Number of files that the directory did not have, or had damaged.
    pub files_copied: usize,
    /// Size of these files.
    pub bytes_copied: u64,
    /// Shards and files that the backup lacks.
    pub missing: Vec<BackupGap>,
    /// Shards that may lack acknowledged changes, because a stale version was allowed.
    pub stale: Vec<u32>,
    /// Growing files that the backup leaves out. `missing` has each of them too, with the reason.
    pub growing: Vec<GrowingFile>,
    /// Growing files that the backup has. They count among `files`.
    pub growing_included: Vec<GrowingFile>,
    /// Backups that were removed.
    pub removed: Vec<String>,
    /// Backups that stay, whatever the number or the days to keep.
    pub spared: Vec<BackupNote>,
    /// Documents that cannot be read. Nothing is removed while there is one, because its files are unknown.
    pub unreadable: Vec<BackupNote>,
}

/// Result of a restore.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct RestoreReport {
    /// Name of the backup.
    pub backup: String,
    /// Number of files that are restored, those of an earlier attempt included.
    pub files: usize,
    /// Size of these files.
    pub bytes: u64,
    /// Number of these files that the cluster or the directory had already.
    pub files_present: usize,
    /// Leases, pins and zones that the cluster has otherwise than the backup, each with the command that restores it.
    pub differences: Vec<String>,
    /// Shards with files that only other nodes can restore.
    pub left: Vec<ShardLeft>,
    /// Shards and files of the backup that were not restored.
    pub failed: Vec<BackupGap>,
    /// Shards and files that the backup has always lacked.
    pub missing: Vec<BackupGap>,
    /// Shards that were backed up in a version that may lack acknowledged changes.
    pub stale: Vec<u32>,
    /// Growing files that the backup has left out.
    pub growing: Vec<GrowingFile>,
    /// Restored files that were growing. They count among `files`, and a cluster has them as growing files again.
    pub growing_included: Vec<GrowingFile>,
    /// Other backups that may be the wanted one, if no name was given.
    pub others: Vec<BackupNote>,
    /// Documents that cannot be read and may be newer than the restored backup, if no name was given.
    pub maybe_newer: Vec<BackupNote>,
}

/// Backups of a directory.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct BackupList {
    /// Backups, the oldest first.
    pub backups: Vec<BackupSummary>,
    /// Documents that cannot be read.
    pub unreadable: Vec<BackupNote>,
}

/// Backup in a listing.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct BackupSummary {
    /// Name of the backup.
    pub name: String,
    /// Number of the backup in its directory. `None` if an older version has made it.
    pub number: Option<u64>,
    /// Id of the cluster.
    pub cluster: String,
    /// Id of the cluster's founding. `None` if the cluster had none yet.
    pub founding: Option<String>,
    /// Number of shards.
    pub shards: usize,
    /// Number of files.
    pub files: usize,
    /// Size of the files.
    pub bytes: u64,
    /// Whether the backup lacks nothing that was asked for, and has no stale shard.
    pub complete: bool,
    /// Layout of the cluster. `None` if the backup has not noted it.
    pub layout: Option<ClusterLayout>,
}

/// Settings with which a cluster is founded that is like the one of a backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ClusterLayout {
    /// Number of the cluster's shards.
    pub shards: u32,
    /// Number of nodes that hold each shard. `None` if all do, or if `members` is empty.
    pub copies: Option<u32>,
    /// Addresses of the members, in the order of their numbers. Empty if an older version has made the backup.
    pub members: Vec<String>,
    /// Whether the cluster has shards for the buckets of S3.
    pub has_buckets: bool,
}

/// Result of reading all stored files again.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct BackupCheck {
    /// Number of stored files that the backups need.
    pub files: usize,
    /// Size of these files.
    pub bytes: u64,
    /// SHA-256 of each stored file that is damaged or missing.
    pub damaged: Vec<String>,
    /// Files of the shards that have such content.
    pub affected: Vec<BackupGap>,
    /// Documents that cannot be read.
    pub unreadable: Vec<BackupNote>,
}

/// Shard or file that a backup or a restore lacks.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct BackupGap {
    /// Number of the shard.
    pub shard: u32,
    /// Path of the file. `None` if the gap concerns the shard.
    pub path: Option<String>,
    /// Kind of the reason.
    pub kind: GapKind,
    /// Reason, for people.
    pub why: String,
}

/// Kind of reason for a [`BackupGap`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum GapKind {
    /// The node could not serve the shard or the file.
    Unavailable,
    /// The content is damaged or missing.
    Damaged,
    /// The path has other content.
    Occupied,
    /// The disk of the node or of the directory is full.
    DiskFull,
    /// The node or the directory refuses the file, or the reason is one of a later version.
    #[serde(other)]
    Refused,
}

/// Growing file of a shard.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct GrowingFile {
    /// Number of the shard.
    pub shard: u32,
    /// Path of the file.
    pub path: String,
}

/// Remark about a backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct BackupNote {
    /// Name of the backup.
    pub backup: String,
    /// Remark, for people.
    pub why: String,
}

/// Shard whose files are not restored yet, because the node does not hold it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ShardLeft {
    /// Number of the shard.
    pub shard: u32,
    /// Nodes that hold the shard.
    pub nodes: Vec<u64>,
}

impl GapKind {
    /// Returns the kind for a file or a shard that a disk or the node has refused with an error of this kind.
    pub(super) fn of_refusal(kind: ErrorKind) -> Self {
        if kind == ErrorKind::DiskFull { Self::DiskFull } else { Self::Refused }
    }
}

impl BackupGap {
    pub(super) fn new(shard: u32, path: Option<&str>, kind: GapKind, why: impl fmt::Display) -> Self {
        Self { shard, path: path.map(str::to_owned), kind, why: why.to_string() }
    }
}

impl BackupNote {
    pub(super) fn new(backup: &str, why: impl fmt::Display) -> Self {
        Self { backup: backup.to_owned(), why: why.to_string() }
    }
}

/// Returns a text without control characters. Anybody may have edited a document, or named its file.
pub(super) fn plain(text: &str) -> String {
    text.replace(char::is_control, "\u{fffd}")
}

impl fmt::Display for BackupGap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "shard {}: ", self.shard)?;
        self.path.iter().try_for_each(|path| write!(f, "{}: ", plain(path)))?;
        f.write_str(&plain(&self.why))
    }
}

impl fmt::Display for GrowingFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "shard {}: {}", self.shard, plain(&self.path))
    }
}

impl fmt::Display for BackupNote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "backup {}: {}", plain(&self.backup), plain(&self.why))
    }
}

impl fmt::Display for ShardLeft {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes: Vec<String> = self.nodes.iter().map(ToString::to_string).collect();
        write!(
            f,
            "shard {} is on these nodes only: {}; repeat the command on one of them",
            self.shard,
            nodes.join(", ")
        )
    }
}
