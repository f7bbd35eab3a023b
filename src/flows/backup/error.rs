//! Errors of backups and restores.

use std::path::{Path, PathBuf};
use std::{fmt, io};

use super::report::{BackupCheck, BackupGap, BackupReport, GapKind, RestoreReport};
use crate::base::error::{Classified, ErrorKind, convertible};
use crate::uring::Errno;

/// Error of a backup, a check or a restore. Work that was done in part is an error too, which has the report.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// The backup was made, and lacks the shards or files that the report names.
    #[error("backup {} is incomplete: {}", .0.backup, first_of(texts(&.0.missing)))]
    Incomplete(Box<BackupReport>),
    /// The restore has brought every file but those that the report names.
    #[error("the restore is incomplete: {}", first_of(gaps_of(.0)))]
    PartlyRestored(Box<RestoreReport>),
    /// The check has found damage.
    #[error("the backups are damaged: {}", first_of(texts(&.0.affected).chain(texts(&.0.unreadable))))]
    Damaged(Box<BackupCheck>),
    /// No shard could be read, so no backup was made.
    #[error("no backup was made: {}", first_of(texts(.0)))]
    NoShard(Vec<BackupGap>),
    /// The node failed a request.
    #[error(transparent)]
    Node(#[from] NodeError),
    /// The request does not fit the backups, the cluster or the directory to fill.
    #[error("{why}")]
    Request {
        /// Reason, and what to do.
        why: String,
    },
    /// A URL was given in place of a directory.
    #[error("{given} is a URL; give a directory, and copy that with a tool such as rclone")]
    Url {
        /// The URL.
        given: String,
    },
    /// The directory or a document cannot be used, or the backup does not fit the cluster.
    #[error("{path}: {why}")]
    Unusable {
        /// Path of the directory or the document.
        path: PathBuf,
        /// Reason, and what to do.
        why: String,
    },
    /// Another backup to the directory runs.
    #[error("{directory}: another backup to this directory runs{}", claim_remedy(.claim.as_deref()))]
    Busy {
        /// Path of the directory.
        directory: PathBuf,
        /// File that stands for the other run, if the file system has no locks.
        claim: Option<PathBuf>,
    },
    /// A file cannot be read or written. A repeated call continues with what is there.
    #[error("{path}: {error}")]
    Disk {
        /// Path of the file.
        path: PathBuf,
        /// Error of the system.
        #[source]
        error: io::Error,
    },
    /// The directory has no backups, or not the one that was asked for.
    #[error("{why}")]
    NotFound {
        /// Reason, and what to do.
        why: String,
    },
}

impl Classified for BackupError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Node(error) => error.kind(),
            Self::PartlyRestored(report) => kind_of(report),
            Self::Disk { error, .. } => ErrorKind::of_io(error),
            Self::Incomplete(_) => ErrorKind::Incomplete,
            Self::Damaged(_) => ErrorKind::Damaged,
            Self::NoShard(_) => ErrorKind::Unavailable,
            Self::NotFound { .. } => ErrorKind::NotFound,
            Self::Url { .. } => ErrorKind::InvalidInput,
            Self::Unusable { .. } => ErrorKind::Config,
            Self::Request { .. } | Self::Busy { .. } => ErrorKind::Conflict,
        }
    }

    fn errno(&self) -> Option<i32> {
        Errno::behind(self).map(|errno| errno.0)
    }
}

convertible!(BackupError);

/// Error of a request to the node that is backed up or restored. Each variant has the message.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NodeError {
    /// The node does not answer.
    #[error("{0}")]
    Unreachable(String),
    /// The node does not accept the caller.
    #[error("{0}")]
    Unauthorized(String),
    /// The node cannot serve the request now, for example without a leader.
    #[error("{0}")]
    Unavailable(String),
    /// The node refuses the request.
    #[error("{0}")]
    Refused(String),
    /// The disk of the node, or those of a majority, are full.
    #[error("{0}")]
    DiskFull(String),
}

impl Classified for NodeError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Unreachable(_) | Self::Unavailable(_) => ErrorKind::Unavailable,
            Self::Unauthorized(_) => ErrorKind::Unauthorized,
            Self::DiskFull(_) => ErrorKind::DiskFull,
            Self::Refused(_) => ErrorKind::Conflict,
        }
    }
}

convertible!(NodeError);

impl BackupError {
    pub(super) fn disk(path: &Path) -> impl Fn(io::Error) -> Self {
        move |error| Self::Disk { path: path.to_owned(), error }
    }

    pub(super) fn unusable(path: &Path, why: impl fmt::Display) -> Self {
        Self::Unusable { path: path.to_owned(), why: why.to_string() }
    }
}

impl NodeError {
    /// Returns the message of an error that concerns one shard or file. Any other error ends the whole run.
    pub(super) fn limited(self) -> Result<String, BackupError> {
        match self {
            Self::Unavailable(why) | Self::Refused(why) | Self::DiskFull(why) => Ok(why),
            Self::Unreachable(_) | Self::Unauthorized(_) => Err(BackupError::Node(self)),
        }
    }
}

/// Returns the first of several things, and the number of the others.
fn first_of(mut all: impl Iterator<Item = String>) -> String {
    let first = all.next().unwrap_or_default();
    match all.count() {
        0 => first,
        others => format!("{first} (and {others} more)"),
    }
}

/// Returns the kind of the worst reason why a restore is incomplete.
fn kind_of(report: &RestoreReport) -> ErrorKind {
    let has = |kind: GapKind| report.failed.iter().any(|gap| gap.kind == kind);
    if has(GapKind::Damaged) || !report.maybe_newer.is_empty() {
        ErrorKind::Damaged
    } else if has(GapKind::DiskFull) {
        ErrorKind::DiskFull
    } else if has(GapKind::Unavailable) {
        ErrorKind::Unavailable
    } else if report.failed.is_empty() {
        ErrorKind::Incomplete
    } else {
        ErrorKind::Conflict
    }
}

/// Returns all reasons why a restore is incomplete.
fn gaps_of(report: &RestoreReport) -> impl Iterator<Item = String> {
    let RestoreReport { failed, left, missing, maybe_newer, .. } = report;
    texts(failed).chain(texts(left)).chain(texts(missing)).chain(texts(maybe_newer))
}

fn claim_remedy(claim: Option<&Path>) -> String {
    claim.map(|claim| format!("; if it has ended, remove {}", claim.display())).unwrap_or_default()
}

fn texts<T: ToString>(all: &[T]) -> impl Iterator<Item = String> {
    all.iter().map(T::to_string)
}
