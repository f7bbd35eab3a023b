//! Errors of backups and restores.

use std::path::{Path, PathBuf};
use std::{fmt, io};

use super::report::{BackupCheck, BackupGap, BackupReport, RestoreReport};

/// Error of a backup, a check or a restore. Work that was done in part is an error too, which has the report.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// The backup was made, and lacks the shards or files that the report names.
    Incomplete(Box<BackupReport>),
    /// The restore has brought every file but those that the report names.
    PartlyRestored(Box<RestoreReport>),
    /// The check has found damage.
    Damaged(Box<BackupCheck>),
    /// No shard could be read, so no backup was made.
    NoShard(Vec<BackupGap>),
    /// The node failed a request.
    #[error(transparent)]
    Node(#[from] NodeError),
    /// The request does not fit the backups, the cluster or the directory to fill.
    Request {
        /// Reason, and what to do.
        why: String,
    },
    /// The directory or a document cannot be used, or the backup does not fit the cluster.
    Unusable {
        /// Path of the directory or the document.
        path: PathBuf,
        /// Reason, and what to do.
        why: String,
    },
    /// Another backup to the directory runs.
    Busy {
        /// Path of the directory.
        directory: PathBuf,
        /// File that stands for the other run, if the file system has no locks.
        claim: Option<PathBuf>,
    },
    /// A file cannot be read or written. A repeated call continues with what is there.
    Disk {
        /// Path of the file.
        path: PathBuf,
        /// Error of the system.
        #[source]
        error: io::Error,
    },
}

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
}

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
            Self::Unavailable(why) | Self::Refused(why) => Ok(why),
            Self::Unreachable(_) | Self::Unauthorized(_) => Err(BackupError::Node(self)),
        }
    }
}

/// Writes the first of several things, and the number of the others.
fn first_of(f: &mut fmt::Formatter<'_>, all: impl IntoIterator<Item = String>) -> fmt::Result {
    let mut all = all.into_iter();
    f.write_str(&all.next().unwrap_or_default())?;
    match all.count() {
        0 => Ok(()),
        others => write!(f, " (and {others} more)"),
    }
}

fn texts<T: ToString>(all: &[T]) -> impl Iterator<Item = String> {
    all.iter().map(T::to_string)
}

impl fmt::Display for BackupError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Incomplete(report) => {
                write!(f, "backup {} is incomplete: ", report.backup)?;
                first_of(f, texts(&report.missing))
            }
            Self::PartlyRestored(report) => {
                f.write_str("the restore is incomplete: ")?;
                let gaps = texts(&report.failed).chain(texts(&report.left)).chain(texts(&report.missing));
                first_of(f, gaps.chain(texts(&report.maybe_newer)))
            }
            Self::Damaged(check) => {
                f.write_str("the backups are damaged: ")?;
                first_of(f, texts(&check.affected).chain(texts(&check.unreadable)))
            }
            Self::NoShard(gaps) => {
                f.write_str("no backup was made: ")?;
                first_of(f, texts(gaps))
            }
            Self::Node(error) => error.fmt(f),
            Self::Request { why } => f.write_str(why),
            Self::Unusable { path, why } => write!(f, "{}: {why}", path.display()),
            Self::Busy { directory, claim } => {
                write!(f, "{}: another backup to this directory runs", directory.display())?;
                claim.iter().try_for_each(|claim| write!(f, "; if it has ended, remove {}", claim.display()))
            }
            Self::Disk { path, error } => write!(f, "{}: {error}", path.display()),
        }
    }
}
