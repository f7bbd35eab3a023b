//! Reasons why a keeper cannot go on, with the problems that tell an operator.

use std::fmt::{self, Display};
use std::io::{self, ErrorKind};

use super::host::PathError;
use crate::base::problems::{Action, Advice, Problem, ProblemKind, advice};

/// Remedy for a path that no cut can have.
pub(super) const EXCLUDE: &str = "correct that, or add the path to `exclude` in the section `[register.N]`";
/// Remedy for a directory that has files and has never had a marker.
pub(super) const COMMIT: &str = "let the engine commit, or correct `engine` and `markers`";
/// Remedy for a file that a power cut seems to have torn.
pub(super) const TORN: &str = "remove the file and the markers that name it, or stop this node, so that another one \
    goes on from the last cut; if the file is whole, `touch` it";
/// Remedy for a file that either a program or the disk has changed.
pub(super) const DECIDE: &str = "if the present bytes are right, touch the file; if not, stop the engine and copy the \
    file from a replica";
/// Remedy for a cut that cannot be read.
pub(super) const FROM_BACKUP: &str = "restore the shard from a backup";

#[derive(Debug)]
pub(super) enum Trouble {
    /// The lease or the last cut is another one now.
    Outdated,
    /// An attempt has failed.
    Failed { path: Option<String>, why: String, remedy: Advice },
}

impl Trouble {
    pub(super) fn new(why: impl Display, remedy: impl Into<Advice>) -> Self {
        Self::Failed { path: None, why: why.to_string(), remedy: remedy.into() }
    }

    pub(super) fn at(path: &str, why: impl Display, remedy: impl Into<Advice>) -> Self {
        let remedy = remedy.into();
        Self::Failed { path: (!path.is_empty()).then(|| path.to_owned()), why: why.to_string(), remedy }
    }

    pub(super) fn of_shard(why: impl Display) -> Self {
        Self::new(why, wait_for_cluster())
    }

    /// Returns the problem for a node that makes cuts, or for one that lands them.
    pub(super) fn problem(&self, is_writer: bool) -> Option<Problem> {
        let Self::Failed { remedy, path, .. } = self else { return None };
        if let Some(path) = path.as_ref().filter(|_| *remedy == DECIDE.into()) {
            let message = format!("the directory gives no cut: {self}");
            return Some(Problem::new(ProblemKind::FileChanged, message, DECIDE).at_path(path));
        }
        let (kind, what) = match is_writer {
            true => (ProblemKind::NotRegistered, "the directory gives no cut"),
            false => (ProblemKind::CutNotLanded, "the directory does not follow the cuts"),
        };
        // The path is no key of the problem: attempts that fail at ever new files are one problem, which lasts.
        Some(Problem::advising(kind, format!("{what}: {self}"), remedy.clone()))
    }
}

impl Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Outdated => f.write_str("the shard has another cut now"),
            Self::Failed { path: Some(path), why, .. } => write!(f, "{path:?}: {why}"),
            Self::Failed { why, .. } => f.write_str(why),
        }
    }
}

/// Returns the remedy for a directory that has lost files.
pub(super) fn restore_files() -> Advice {
    advice!(
        "mount the disk if it is missing; on this node, {} brings the files back, and {} deletes them on every node",
        Action::DiscardDeletions,
        Action::ConfirmDeletions
    )
}

/// Returns the remedy for a marker that is not complete.
pub(super) fn rename_marker() -> Advice {
    advice!(
        "let the engine write it under an excluded name, and rename it; remove a marker that a power cut has emptied; \
         {} accepts it",
        Action::ConfirmDeletions
    )
}

/// Returns the remedy for a call that the shard does not answer.
pub(super) fn wait_for_cluster() -> Advice {
    advice!("the node tries again; {} shows the members that are down", Action::ShowCluster)
}

/// Returns a function that blames a failed call of the file system on a path.
pub(super) fn on(path: &str) -> impl Fn(io::Error) -> Trouble {
    move |error| {
        let remedy = match error.kind() == ErrorKind::CrossesDevices {
            true => {
                "put mounts, subvolumes and project quotas on the folder above the directory, and none below it"
            }
            false if error.raw_os_error() == Some(libc::EMFILE) => {
                "if this lasts, raise the limit of open files (`ulimit -n`, systemd LimitNOFILE=), and restart the node"
            }
            false => "check the disk, and the rights of the node's user; the node tries again",
        };
        Trouble::at(path, error, remedy)
    }
}

/// Returns the trouble for an error of the keeper's own files.
pub(super) fn on_memory(error: io::Error) -> Trouble {
    on(".ringway/cuts")(error)
}

/// Converts an error that comes with its path.
pub(super) fn on_path(failed: PathError<'_>) -> Trouble {
    on(failed.0)(failed.1)
}
