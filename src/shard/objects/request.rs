//! Batch of puts, copies and other steps as its caller has written it, and the reasons why it fails.

use crate::limits::BATCH_OPERATIONS_MAX;
use crate::manifest::{PUTS_FOLDER, Refusal, check_labels};
use crate::segment::CUTS_FOLDER;
use crate::shard::proposals::{ProposalError, check_path};
use crate::tail::is_log_file;
use crate::types::batch::{CommitRequest, Step};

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

impl From<ProposalError> for CommitError {
    fn from(error: ProposalError) -> Self {
        Self::Proposal(error)
    }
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
}
