//! Rules for the form of a batch, which do not depend on the state. They are checked before a proposal and at apply.

use rkyv::util::AlignedVec;

use super::command::{
    self, ArchivedBatch, ArchivedCommand, ArchivedLabel, ArchivedOperation, ArchivedRegistration, Command,
};
use super::outcome::{Reason, Refusal};
use super::path::SafePath;
use crate::base::limits::{
    BATCH_OPERATIONS_MAX, LABEL_BYTES_MAX, LABELS_MAX, REASON_BYTES_MAX, SEGMENT_BYTES_MAX,
};

impl Command {
    /// Checks the bytes of a command before they are proposed, as far as no state is needed.
    ///
    /// # Errors
    /// The refusal that `apply` would return.
    pub fn check(bytes: &[u8]) -> Result<(), Refusal> {
        match Self::access(bytes, &mut AlignedVec::new()) {
            Err(error) => Err(command::refusal(&error)),
            Ok(ArchivedCommand::Batch(batch)) => batch.validate(),
            Ok(ArchivedCommand::OpenSession { .. } | ArchivedCommand::RetireSession { .. }) => Ok(()),
        }
    }
}

impl ArchivedBatch {
    /// Checks every rule of a batch that does not depend on the state.
    ///
    /// # Errors
    /// The batch as a whole breaks a rule, or one of its operations does. The first violation is returned.
    pub fn validate(&self) -> Result<(), Refusal> {
        let operations = u32::try_from(self.operations.len()).unwrap_or(u32::MAX);
        if self.operations.is_empty() {
            return Err(Refusal::BatchEmpty);
        }
        if self.operations.len() > BATCH_OPERATIONS_MAX {
            return Err(Refusal::BatchTooLong { operations });
        }
        for (ordinal, operation) in (0..operations).zip(self.operations.iter()) {
            check_operation(operation).map_err(|reason| Refusal::Operation { ordinal, reason })?;
        }
        Ok(())
    }
}

fn check_operation(operation: &ArchivedOperation) -> Result<(), Reason> {
    match operation {
        ArchivedOperation::Register(registration) | ArchivedOperation::Update(registration) => {
            check_registration(registration)
        }
        ArchivedOperation::Delete { path, reason } => {
            SafePath::parse(path).map_err(Reason::Path)?;
            if reason.len() > REASON_BYTES_MAX {
                return Err(Reason::DeleteReasonTooLong {
                    bytes: u32::try_from(reason.len()).unwrap_or(u32::MAX),
                });
            }
            Ok(())
        }
    }
}

fn check_registration(registration: &ArchivedRegistration) -> Result<(), Reason> {
    SafePath::parse(&registration.path).map_err(Reason::Path)?;
    let bytes = registration.bytes.to_native();
    if bytes > SEGMENT_BYTES_MAX {
        return Err(Reason::TooLarge { bytes });
    }
    if registration.sealed_at.native().0 == 0 {
        return Err(Reason::SealedAtZero);
    }
    check_labels(registration.labels.iter().map(|label| (label.name.as_str(), label.value.as_str())))
}

/// Checks the names and values of one segment's labels.
///
/// # Errors
/// The first rule that the labels break.
pub fn check_labels<'a>(labels: impl ExactSizeIterator<Item = (&'a str, &'a str)>) -> Result<(), Reason> {
    if labels.len() > LABELS_MAX {
        return Err(Reason::TooManyLabels { labels: u32::try_from(labels.len()).unwrap_or(u32::MAX) });
    }
    let mut labels = Vec::from_iter(labels);
    for (label, (name, value)) in (0..).zip(&labels) {
        if !label_is_valid(name, value) {
            return Err(Reason::LabelInvalid { label });
        }
    }
    labels.sort_unstable();
    for (label, pair) in (1..).zip(labels.windows(2)) {
        if pair[0] == pair[1] {
            return Err(Reason::LabelRepeated { label });
        }
    }
    Ok(())
}

/// Whether the name and the value of a label are valid.
pub(super) fn label_is_valid(name: &str, value: &str) -> bool {
    let fits = |text: &str| text.len() <= LABEL_BYTES_MAX && !text.chars().any(char::is_control);
    !name.is_empty() && fits(name) && fits(value)
}

/// Returns the labels ordered by name and value, as an entry stores them.
pub(super) fn sorted(labels: &[ArchivedLabel]) -> Vec<(&str, &str)> {
    let mut sorted: Vec<_> = labels.iter().map(|label| (label.name.as_str(), label.value.as_str())).collect();
    sorted.sort_unstable();
    sorted
}
