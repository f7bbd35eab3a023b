//! Outcomes of commands, in format version 1.
//!
//! An outcome is the same on every replica. It is sent to the proposer and stored in snapshots. Outcomes are small,
//! because each session keeps a window of them.

use std::fmt;

use rkyv::{Archive, Deserialize, Serialize};

use super::path::PathError;
use crate::base::ids::{LogIndex, NodeId, SegmentId};
use crate::base::limits::{
    BATCH_OPERATIONS_MAX, ENTRIES_MAX, ENTRY_BYTES_MAX, HOLDS_MAX, LABEL_BYTES_MAX, LABELS_MAX,
    REASON_BYTES_MAX, SEGMENT_BYTES_MAX, SESSION_OUTCOMES_MAX, SESSIONS_MAX, TAILS_MAX,
};
use crate::base::wire::{DecodeError, ValueBytes, decode_value, encode_value};

/// Outcome of a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub enum Outcome {
    /// The session is open.
    SessionOpened,
    /// The session is closed for good.
    SessionRetired,
    /// All operations of the batch were performed.
    Applied {
        /// Log index of the batch. A segment registered by operation `n` has the id (index, n).
        index: LogIndex,
        /// Number of operations that changed something.
        changed: u32,
        /// Number of operations that changed nothing, because the state was already as they demand.
        unchanged: u32,
    },
    /// The command changed nothing.
    Refused(Refusal),
}

/// Reason why a command was refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// The bytes are not a command of this format.
    #[error("the bytes are no command that this version reads")]
    Undecodable,
    /// The command exceeds the size limit of a log entry. Split the batch.
    #[error("the command has {bytes} bytes, more than {ENTRY_BYTES_MAX}; split the batch")]
    EntryTooLong {
        /// Size of the command in bytes.
        bytes: u64,
    },
    /// The limit on open sessions is reached. Retire old ones.
    #[error("{SESSIONS_MAX} sessions are open; retire old ones")]
    SessionsFull,
    /// The session does not exist. Open one under a new id.
    #[error("the session is unknown; open one under a new id")]
    SessionUnknown,
    /// The session was retired, and its id is never reused. Open one under a new id.
    #[error("the session was retired; open one under a new id")]
    SessionRetired,
    /// The number is below the session's low-water mark. The proposal had its outcome, which is no longer stored.
    #[error("the proposal had its outcome: the session's low-water mark is {low_water}")]
    Expired {
        /// Low-water mark of the session.
        low_water: u64,
    },
    /// The number is too far above the session's low-water mark to store an outcome for it. Send a newer mark.
    #[error("the number is {SESSION_OUTCOMES_MAX} or more ahead of the low-water mark {low_water}")]
    TooFarAhead {
        /// Low-water mark of the session.
        low_water: u64,
    },
    /// The low-water mark of the proposal is above the proposal's number.
    #[error("the proposal's low-water mark is above its number")]
    LowWaterAboveNumber,
    /// The batch has no operations.
    #[error("the batch has no operations")]
    BatchEmpty,
    /// The batch has too many operations.
    #[error("the batch has {operations} operations, more than {BATCH_OPERATIONS_MAX}")]
    BatchTooLong {
        /// Number of operations.
        operations: u32,
    },
    /// One operation failed, and so none was performed.
    #[error("operation {ordinal}: {reason}")]
    Operation {
        /// Position of the operation in the batch, from 0.
        ordinal: u32,
        /// Reason of the failure.
        reason: Reason,
    },
    /// A condition of the batch does not hold: a segment has changed since. Exists from level 3 on, like the two
    /// refusals below.
    #[error("the manifest was changed at log entry {at}")]
    Changed {
        /// Position of the condition, from 0.
        condition: u32,
        /// Log index of the last change.
        at: LogIndex,
    },
    /// A condition of the batch does not hold: the path has another segment than expected.
    #[error("the path has segment {id}")]
    OtherSegment {
        /// Position of the condition, from 0.
        condition: u32,
        /// Segment that the path has.
        id: SegmentId,
    },
    /// A condition of the batch does not hold: the path has no segment.
    #[error("the path is not registered")]
    NotThere {
        /// Position of the condition, from 0.
        condition: u32,
    },
    /// The node may not change the manifest, or had lost that right when it began the proposal. Exists from level 5 on.
    #[error("{}", match holder {
        NodeId(0) => format!("this node had lost the right to write; every node has it again since epoch {epoch}"),
        _ => format!("this node had lost the right to write; node {holder} has epoch {epoch}"),
    })]
    Fenced {
        /// Epoch of the primary writer.
        epoch: u64,
        /// Primary writer. Node 0 means that every node may write by now.
        holder: NodeId,
    },
    /// Another batch was applied with the same token. Exists from level 9 on.
    #[error("other changes were applied with this token, at log entry {at}; use a new token")]
    TokenUsed {
        /// Log index of that batch.
        at: LogIndex,
    },
    /// The growing file was opened again, or has ended. Exists from level 10 on, like the refusal below.
    #[error("the growing file was opened again, or has ended")]
    Outdated,
    /// The limit on growing files is reached.
    #[error("the shard has {TAILS_MAX} growing files and takes no more")]
    GrowingFull,
    /// The drafts of the batch need new confirmations. Exists from level 16 on, like the refusal below.
    #[error("the contents were confirmed before log entry {floor}, and may be gone; put them again")]
    BelowFloor {
        /// Floor of the manifest.
        floor: LogIndex,
    },
    /// The client has given this attempt up, and has made a later one.
    #[error("a later attempt of this call has reached the log; give a new call a new id")]
    Superseded,
    /// The limit on holds of the past is reached. Exists from level 20 on.
    #[error("{HOLDS_MAX} restores hold the past of this shard's buckets; wait until one ends")]
    HoldsFull,
}

/// Reason why an operation failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize, thiserror::Error)]
pub enum Reason {
    /// The path is not safe.
    #[error("{0}")]
    Path(PathError),
    /// The path is registered with other content. Update it, or choose another path.
    #[error("already registered with other content (segment {id}); update it, or choose another path")]
    AlreadyExists {
        /// Segment at the path.
        id: SegmentId,
    },
    /// The path to update is not registered. Register it.
    #[error("not registered")]
    NotFound,
    /// The path needs the file of another segment as a directory, or a directory as a file.
    #[error("the path is file to one segment and directory to another, {by}")]
    Obstructed {
        /// Other segment.
        by: SegmentId,
    },
    /// The time of sealing is missing.
    #[error("the time that the segment was sealed at is missing")]
    SealedAtZero,
    /// The segment exceeds the size limit.
    #[error("the segment has {bytes} bytes, more than {SEGMENT_BYTES_MAX}")]
    TooLarge {
        /// Size of the segment in bytes.
        bytes: u64,
    },
    /// The segment has too many labels.
    #[error("{labels} labels are more than {LABELS_MAX}")]
    TooManyLabels {
        /// Number of labels.
        labels: u32,
    },
    /// A label has no name, is too long, or contains a control character.
    #[error(
        "label {label} must have a name, at most {LABEL_BYTES_MAX} bytes a side, and no control characters"
    )]
    LabelInvalid {
        /// Position of the label, from 0.
        label: u32,
    },
    /// Two labels have the same name and value.
    #[error("label {label} is there twice")]
    LabelRepeated {
        /// Position of the second one in order of name and value, from 0.
        label: u32,
    },
    /// The reason of a delete is too long.
    #[error("the reason has {bytes} bytes, more than {REASON_BYTES_MAX}")]
    DeleteReasonTooLong {
        /// Length of the reason in bytes.
        bytes: u32,
    },
    /// The limit on entries is reached.
    #[error("the manifest has {ENTRIES_MAX} entries and takes no more")]
    ManifestFull,
    /// A growing file has the path, is a directory of it, or needs it as a directory. Exists from level 10 on.
    #[error("a growing file needs the path; seal or remove that file first")]
    Growing,
}

impl Outcome {
    /// Returns the outcome in its wire format.
    #[must_use]
    pub fn encode(&self) -> ValueBytes {
        encode_value(self)
    }

    /// Decodes an outcome.
    ///
    /// # Errors
    /// The bytes are not an outcome of this format.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode_value(bytes)
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SessionOpened => write!(f, "the session is open"),
            Self::SessionRetired => write!(f, "the session is retired"),
            Self::Applied { index, changed, unchanged } => {
                write!(f, "applied at {index}: {changed} changed, {unchanged} were so already")
            }
            Self::Refused(refusal) => write!(f, "refused: {refusal}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_outcome_reads_back() {
        let id = SegmentId { index: LogIndex(7), ordinal: 2 };
        let refusals = [
            Refusal::Undecodable,
            Refusal::SessionRetired,
            Refusal::Expired { low_water: u64::MAX },
            Refusal::BatchTooLong { operations: 10_001 },
            Refusal::Operation { ordinal: 3, reason: Reason::Path(PathError::Parent { at: 9 }) },
            Refusal::Operation { ordinal: 0, reason: Reason::Obstructed { by: id } },
            Refusal::Changed { condition: 1, at: LogIndex(u64::MAX) },
            Refusal::OtherSegment { condition: 2, id },
            Refusal::NotThere { condition: 3 },
            Refusal::TokenUsed { at: LogIndex(4) },
            Refusal::Outdated,
            Refusal::BelowFloor { floor: LogIndex(5) },
            Refusal::Superseded,
            Refusal::Operation { ordinal: 1, reason: Reason::Growing },
            Refusal::Fenced { epoch: u64::MAX, holder: NodeId(7) },
        ];
        let mut outcomes: Vec<Outcome> = refusals.map(Outcome::Refused).to_vec();
        outcomes.push(Outcome::SessionOpened);
        outcomes.push(Outcome::Applied { index: LogIndex(9), changed: 2, unchanged: 1 });
        for outcome in outcomes {
            assert_eq!(Outcome::decode(&outcome.encode()), Ok(outcome));
        }
        assert!(Outcome::decode(&[1, 2, 3]).is_err());
        assert!(Outcome::decode(&[0xff; 48]).is_err());
    }

    #[test]
    fn an_outcome_stays_small_because_sessions_keep_many() {
        assert!(size_of::<Outcome>() <= 40, "{}", size_of::<Outcome>());
    }
}
