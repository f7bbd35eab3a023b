//! Options, progress, report and errors of a pull.

use std::fmt;
use std::net::SocketAddr;
use std::num::NonZeroU16;
use std::path::PathBuf;

use crate::base::error::{Classified, ErrorKind, convertible};
use crate::base::ids::Nanos;
use crate::base::limits::SOURCE_BUSY_MAX;
use crate::flows::directory::left_out::LeftOut;
use crate::flows::directory::path_filter::PatternError;

/// Options of a pull.
#[derive(Clone, Debug)]
pub struct PullOptions {
    /// Address of the source.
    pub address: SocketAddr,
    /// Destination directory.
    pub dest: PathBuf,
    /// Delete files that an earlier pull created and the source no longer has.
    pub delete: bool,
    /// Wait for free space when the disk is full, instead of failing.
    pub wait_for_space: bool,
    /// Number of cores to use. Each core is a thread with a ring, a slab and a connection of its own. One core lands
    /// the segments, and the others fetch parts of segments of 16 MiB and more.
    ///
    /// A pull uses at most nine cores, and only one if less than 64 MiB is to be fetched. The default is the number
    /// that the process may use, but at most four.
    pub cores: Option<NonZeroU16>,
}

/// Options of a pull, with those that [`PullOptions`] lacks.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PullRequest {
    /// The options.
    pub options: PullOptions,
    /// Delete files that the source no longer has, even if it lists no file at all. Without this option such a pull
    /// fails, because the disk of the source may not be mounted.
    pub delete_all: bool,
    /// Patterns of the files to pull, or none for all. `*` and `?` match within a name, `**` also across folders. A
    /// pattern without a `/` matches names at any depth, and a folder selects everything in it.
    pub include: Vec<String>,
    /// Patterns of files to leave alone: they are neither fetched nor deleted. No pattern may be empty.
    pub exclude: Vec<String>,
    /// Change nothing, and report what would be fetched and deleted.
    pub dry_run: bool,
    /// Largest number of payload bytes to receive in a second.
    pub bytes_per_second: Option<u64>,
    /// Also copy empty folders, modes, modification times, and symbolic links that stay inside the tree.
    pub archive: bool,
}

impl PullRequest {
    /// Creates a request with these options.
    #[must_use]
    pub fn new(options: PullOptions) -> Self {
        Self {
            options,
            delete_all: false,
            include: Vec::new(),
            exclude: Vec::new(),
            dry_run: false,
            bytes_per_second: None,
            archive: false,
        }
    }
}

/// Result of a completed pull.
#[derive(Clone, PartialEq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct PullOutcome {
    /// The report.
    #[cfg_attr(feature = "serde", serde(flatten))]
    pub report: PullReport,
    /// Entries that the source has and does not replicate, in the order of their paths. No copy of them was deleted.
    pub left_out: Vec<LeftOut>,
    /// Plan of a pull with `dry_run`; `None` for every other pull.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "Option::is_none"))]
    pub plan: Option<PullPlan>,
}

/// Files that a pull would fetch and delete, in the order of their paths.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct PullPlan {
    /// Files to fetch.
    pub fetch: Vec<PlannedFile>,
    /// Paths to delete. In all lists, the path of a folder ends with a `/`.
    pub delete: Vec<String>,
    /// Paths of folders and links that a pull with `archive` would create.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "Vec::is_empty"))]
    pub create: Vec<String>,
    /// Paths at which a pull with `archive` would change only the mode or the time.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "Vec::is_empty"))]
    pub update: Vec<String>,
}

/// File that a pull would fetch.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct PlannedFile {
    /// Path of the file.
    pub path: String,
    /// Size of the file.
    pub bytes: u64,
}

/// Progress of a pull.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PullProgress {
    /// Number of files of the source.
    pub segments: u64,
    /// Number of those that are complete in the destination.
    pub segments_done: u64,
    /// Number of bytes of the source.
    pub bytes: u64,
    /// Number of those that are complete in the destination.
    pub bytes_done: u64,
    /// Whether the pull waits for free space on the disk.
    pub waits_for_space: bool,
    /// Whether the pull waits because the source is busy.
    pub waits_for_source: bool,
}

/// Report of a completed pull.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PullReport {
    /// Number of files of the source.
    pub segments: u64,
    /// Number of their bytes.
    pub bytes: u64,
    /// Number of payload bytes received over the network. Chunks with a wrong digest are not counted.
    pub bytes_fetched: u64,
    /// Number of those bytes that other cores than the pull's own received, verified and wrote.
    pub bytes_lent: u64,
    /// Number of bytes of the source that did not have to be fetched.
    pub bytes_reused: u64,
    /// Number of chunks that arrived with a wrong digest and were fetched again.
    pub chunks_refetched: u64,
    /// Number of entries that the source has and does not replicate.
    pub skipped: u64,
    /// Number of files, links and folders that were deleted because the source no longer has them.
    pub removed: u64,
    /// Duration of the pull.
    pub seconds: f64,
}

/// Reason why a pull failed. The next pull goes on from the chunks that this one verified.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PullError {
    /// The secret is not usable.
    #[error("secret: {why}")]
    Secret {
        /// Why. Never the secret.
        why: String,
    },
    /// The source is beyond loopback, and the access has neither TLS nor the permission for plain links.
    #[error("{address} is beyond loopback, and files would cross the network unencrypted")]
    Plain {
        /// The source.
        address: SocketAddr,
    },
    /// The source refuses the connection, or it failed to authenticate.
    #[error("{why}")]
    Refused {
        /// Why.
        why: String,
    },
    /// The source does not answer, or the connection broke and could not be opened again.
    #[error("{why}")]
    Unreachable {
        /// Why.
        why: String,
    },
    /// The source was busy for `SOURCE_BUSY_MAX` and sent nothing in that time.
    #[error(
        "{address} has been busy for {} s; what came is kept, pull again later",
        SOURCE_BUSY_MAX.0 / Nanos::SECOND.0
    )]
    Busy {
        /// The source.
        address: SocketAddr,
    },
    /// The source's list is not acceptable.
    #[error("{why}")]
    List {
        /// Why.
        why: String,
    },
    /// The destination or its state cannot be used.
    #[error("{why}")]
    Dest {
        /// Why.
        why: String,
    },
    /// The disk is full.
    #[error("the disk is full, or a quota is used up; what came is kept, pull again when there is room")]
    DiskFull,
    /// Files could not be fetched: they changed at the source, or the local disk refuses them.
    #[error(fmt = incomplete)]
    Incomplete {
        /// Number of files.
        count: u64,
        /// Path of one of them.
        path: String,
        /// Reason for that one.
        why: FileFailure,
    },
    /// Files could not be created, because files of an earlier pull are in the way. A file has become a folder, or a
    /// folder a file.
    #[error(fmt = blocked)]
    Blocked {
        /// Number of files.
        count: u64,
        /// Path of one of them.
        path: String,
    },
    /// The source lists no file, and the pull would delete all files of the destination.
    #[error(
        "the source lists no file, and --delete would delete all {count} here: nothing was deleted. Check that the \
         source's disk is mounted; --delete-all deletes them all the same"
    )]
    EmptySource {
        /// Number of files that would be deleted.
        count: u64,
    },
    /// A pattern cannot be used.
    #[error(transparent)]
    Pattern(PatternError),
    /// The pull was asked to stop.
    #[error("interrupted; what came is kept")]
    Interrupted,
    /// The kernel refuses an io_uring.
    #[error("{why}")]
    Ring {
        /// Why, and what to change.
        why: String,
    },
    /// The source runs a release before 0.1.19, whose list has another format.
    #[error("the version of `ringway serve` at {address} is older than 0.1.19; upgrade ringway there")]
    OldSource {
        /// The source.
        address: SocketAddr,
    },
}

impl Classified for PullError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Plain { .. } | Self::Pattern(_) => ErrorKind::InvalidInput,
            Self::Secret { .. } => ErrorKind::Config,
            Self::Refused { .. } => ErrorKind::Unauthorized,
            Self::Blocked { .. } | Self::EmptySource { .. } => ErrorKind::Conflict,
            Self::OldSource { .. } => ErrorKind::Unsupported,
            Self::Unreachable { .. } | Self::Busy { .. } => ErrorKind::Unavailable,
            Self::DiskFull => ErrorKind::DiskFull,
            Self::Interrupted => ErrorKind::Interrupted,
            Self::List { .. } | Self::Dest { .. } | Self::Incomplete { .. } | Self::Ring { .. } => {
                ErrorKind::Other
            }
        }
    }
}

convertible!(PullError);

/// Reason why a file could not be fetched in `FETCH_ATTEMPTS_MAX` attempts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileFailure {
    /// The file changed at the source after it was listed.
    Changed,
    /// The received content does not match the digest.
    Damaged,
    /// The local disk refuses the file.
    Disk,
}

impl fmt::Display for FileFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Changed => {
                "changed at the source since it was digested; pull again"
            }
            Self::Damaged => {
                "its content did not match its digest in any attempt; check the file and its disk at the source"
            }
            Self::Disk => "this disk does not take it; the log, which -q hides, has the reason",
        })
    }
}

fn incomplete(count: &u64, path: &str, why: &FileFailure, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    match count {
        1 => write!(f, "{path} could not be had: {why}"),
        _ => write!(f, "{count} files could not be had, {path} among them: {why}"),
    }
}

fn blocked(count: &u64, path: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let (files, among) = if *count == 1 { ("file", "") } else { ("files", " among them") };
    write!(
        f,
        "{count} {files} could not be had, {path}{among}: a file or folder of an earlier pull is in the way, and the \
         source no longer has it; pull with --delete"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_for_a_file_that_changed_at_the_source_points_to_the_source() {
        let lost = |count, why| PullError::Incomplete { count, path: "a".to_owned(), why }.to_string();
        assert!(lost(1, FileFailure::Changed).starts_with("a could not be had: changed at the source"));
        assert!(lost(2, FileFailure::Disk).starts_with("2 files could not be had, a among them: this disk"));
    }
}
