//! Batch of puts, copies and other steps as its caller has written it, and the reasons why it fails.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::{fs, io, mem};

use crate::ids::{Digest, UnixNanos};
use crate::journal::NewSegment;
use crate::limits::BATCH_OPERATIONS_MAX;
use crate::manifest::{PUTS_FOLDER, Refusal, check_labels};
use crate::segment::CUTS_FOLDER;
use crate::tail::is_log_file;

use crate::shard::proposals::condition::Condition;
use crate::shard::proposals::durability::Durability;
use crate::shard::proposals::error::ProposalError;
use crate::shard::proposals::prepare::check_path;

/// Steps that are committed together or not at all.
#[derive(Debug, Default)]
pub(crate) struct CommitRequest {
    pub(crate) steps: Vec<Step>,
    /// Content of each put, in order.
    pub(crate) contents: Vec<PutContent>,
    /// Positions of the puts that restore an object, in order, each with the time of that object.
    pub(crate) times: Vec<(usize, UnixNanos)>,
    /// Cell for the root of the first put's content.
    pub(crate) root: Option<Arc<OnceLock<Digest>>>,
    pub(crate) conditions: Vec<Condition>,
    pub(crate) token: Option<String>,
    pub(crate) compacts: bool,
    /// Durability to wait for after the commit. `None` is a majority.
    pub(crate) durability: Option<Durability>,
}

/// One step. It sees the results of the steps before it.
#[derive(Debug)]
pub(crate) enum Step {
    Put(NewSegment),
    Register(NewSegment),
    Copy { from: String, to: NewSegment, has_labels: bool },
    Rename { from: String, to: NewSegment },
    Delete { path: String, reason: String },
}

/// Content of a put.
pub(crate) enum PutContent {
    Bytes(Vec<u8>),
    File(PrivateFile),
}

/// Name of a private file. Dropping the value removes the file.
#[derive(Debug)]
pub(crate) struct PrivateFile {
    pub(super) folder: String,
    pub(super) name: String,
}

/// Reason why a batch was not committed, or is not known to be.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum CommitError {
    Proposal(ProposalError),
    /// The step at this position is refused.
    Refused {
        step: u32,
        why: String,
    },
    /// The source of a copy or a rename does not exist.
    NotFound {
        path: String,
    },
    /// No majority has got the content for this path.
    NoMajority {
        path: String,
    },
    /// The cluster's level is too low for objects.
    Level,
}

impl CommitRequest {
    /// Checks the rules that depend neither on the manifest nor on the contents.
    pub(super) fn check(&self) -> Result<(), CommitError> {
        self.check_length(0)?;
        for (ordinal, step) in (0..).zip(&self.steps) {
            for path in step.source().into_iter().chain([step.path()]) {
                check_path(path)?;
                let (top, is_deleted) = (path.split('/').next(), matches!(step, Step::Delete { .. }));
                if top == Some(PUTS_FOLDER)
                    || (!is_deleted && (top == Some(CUTS_FOLDER) || is_log_file(path)))
                {
                    let why = "the name is reserved for the files of puts, cuts and logs".to_owned();
                    return Err(ProposalError::Path { path: path.to_owned(), why }.into());
                }
            }
            let labels = step.target().map_or(&[][..], |new| &new.labels);
            check_labels(labels.iter().map(|(name, value)| (name.as_str(), value.as_str())))
                .map_err(|reason| ProposalError::Refused(Refusal::Operation { ordinal, reason }))?;
        }
        Ok(())
    }

    /// Checks the number of operations, if this many puts go by a hidden path.
    pub(super) fn check_length(&self, hidden: usize) -> Result<(), ProposalError> {
        match self.paths().count() + hidden {
            0 => Err(ProposalError::Refused(Refusal::BatchEmpty)),
            1..=BATCH_OPERATIONS_MAX => Ok(()),
            more => {
                let operations = u32::try_from(more).unwrap_or(u32::MAX);
                Err(ProposalError::Refused(Refusal::BatchTooLong { operations }))
            }
        }
    }

    /// Returns the path of each operation, with whether the operation gives it a file.
    pub(super) fn paths(&self) -> impl Iterator<Item = (&str, bool)> {
        self.steps.iter().flat_map(|step| {
            let left = step.renamed().map(|from| (from, false));
            left.into_iter().chain([(step.path(), step.target().is_some())])
        })
    }

    /// Returns whether any step gives a path a file. Only such a batch needs level 13.
    pub(super) fn has_files(&self) -> bool {
        self.steps.iter().any(|step| step.target().is_some())
    }
}

impl Step {
    /// Returns the file that the step makes.
    pub(super) fn target(&self) -> Option<&NewSegment> {
        match self {
            Self::Put(to) | Self::Register(to) | Self::Copy { to, .. } | Self::Rename { to, .. } => Some(to),
            Self::Delete { .. } => None,
        }
    }

    /// Returns the path of the target, or the deleted one.
    pub(super) fn path(&self) -> &str {
        match self {
            Self::Put(to) | Self::Register(to) | Self::Copy { to, .. } | Self::Rename { to, .. } => &to.path,
            Self::Delete { path, .. } => path,
        }
    }

    pub(super) fn source(&self) -> Option<&str> {
        match self {
            Self::Copy { from, .. } | Self::Rename { from, .. } => Some(from),
            Self::Put(_) | Self::Register(_) | Self::Delete { .. } => None,
        }
    }

    /// Returns the path that a rename frees. A rename onto itself frees none.
    pub(super) fn renamed(&self) -> Option<&str> {
        self.source().filter(|from| matches!(self, Self::Rename { .. }) && *from != self.path())
    }
}

impl PutContent {
    pub(super) fn memory_bytes(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::File(_) => 0,
        }
    }
}

impl std::fmt::Debug for PutContent {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Bytes(bytes) => write!(f, "{} bytes", bytes.len()),
            Self::File(file) => write!(f, "{}", file.path().display()),
        }
    }
}

impl PrivateFile {
    pub(crate) fn path(&self) -> PathBuf {
        Path::new(&self.folder).join(&self.name)
    }

    /// Returns the name, which the caller has to remove. A core does that without blocking.
    pub(super) fn into_name(mut self) -> String {
        mem::take(&mut self.name)
    }
}

impl Drop for PrivateFile {
    fn drop(&mut self) {
        if !self.name.is_empty()
            && let Err(error) = fs::remove_file(self.path())
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(%error, name = %self.name, "the private file of a put is removed at the next start");
        }
    }
}

impl From<ProposalError> for CommitError {
    fn from(error: ProposalError) -> Self {
        Self::Proposal(error)
    }
}
