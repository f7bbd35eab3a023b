//! Changes of a shard's manifest: what an embedder requests, how durable it has to be, and the outcome.

use super::condition::Condition;
use super::error::{OUTCOME_UNKNOWN, no_leader};
use super::reply::{NoAnswer, SHARD_STOPPED};
use crate::base::error::{Classified, ErrorKind, convertible};
use crate::base::ids::{Digest, LogIndex, Nanos, NodeId, SegmentId};
use crate::base::limits::PROPOSE_TIMEOUT;
use crate::state::cluster::Holders;
use crate::state::manifest::Refusal;
use crate::store::segment::{ATTRIBUTES_LABEL, Attributes};

pub use crate::store::records::{Change, NewSegment};

/// Point at which a change counts as done for its caller.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Durability {
    /// The entry is committed: a majority has it in its log. The bytes may still exist on the origin only.
    Committed,
    /// This many nodes store the bytes, verified and durable. The origin counts. With fewer replicas, all of them
    /// suffice.
    Landed(u32),
    /// A majority of the shard's voters stores the bytes, verified and durable.
    #[default]
    LandedQuorum,
}

/// Outcome of a committed change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Committed {
    /// Index of the entry in the shard's log. It is the manifest's version from then on.
    pub index: LogIndex,
    /// Ids of the registered and updated segments, in the order of the batch. A registration that is repeated keeps its
    /// id.
    pub segments: Vec<SegmentId>,
    /// Number of nodes that are known to store the bytes, the origin included.
    pub landed: u32,
    /// Number of replicas of the shard.
    pub replicas: u32,
    /// Whether the requested durability was reached. A call that succeeds without it has reached a majority.
    pub reached: bool,
}

/// Batch of changes that is to be applied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BatchRequest {
    /// Conditions on the manifest. The batch is applied only if all of them hold.
    pub conditions: Vec<Condition>,
    /// Changes, in order.
    pub changes: Vec<Change>,
    /// Durability and time-out.
    pub options: ChangeOptions,
    /// Whether the batch is a compaction, which needs no right to write.
    pub compacts: bool,
    /// Whether the wait for copies goes on while bytes move. Otherwise it ends with the time-out.
    pub is_patient: bool,
}

/// Options of a change: its durability and its time-out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ChangeOptions {
    /// Durability at which the change counts as done. The default is a majority.
    pub durability: Durability,
    /// Time-out of the commit, which begins when the files have been read, and of each wait for copies in which no
    /// bytes move. So a large file may take longer.
    pub timeout: Nanos,
}

impl ChangeOptions {
    /// Returns options with this durability and the default time-out of 5 seconds.
    #[must_use]
    pub fn durable(durability: Durability) -> Self {
        Self { durability, ..Self::default() }
    }

    /// Returns these options with another time-out.
    #[must_use]
    pub fn within(self, timeout: impl Into<Nanos>) -> Self {
        Self { timeout: timeout.into(), ..self }
    }

    /// Returns a batch with these options.
    pub(crate) fn batch(self, conditions: Vec<Condition>, changes: Vec<Change>) -> BatchRequest {
        BatchRequest { conditions, changes, options: self, compacts: false, is_patient: true }
    }
}

impl Default for ChangeOptions {
    fn default() -> Self {
        Self { durability: Durability::default(), timeout: PROPOSE_TIMEOUT }
    }
}

impl From<Durability> for ChangeOptions {
    fn from(durability: Durability) -> Self {
        Self::durable(durability)
    }
}

impl NewSegment {
    /// Returns this file with a label, by which the engine finds the segment.
    #[must_use]
    pub fn label(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.labels.push((name.into(), value.into()));
        self
    }

    /// Returns this file with the permissions and the modification time, in nanoseconds since 1970, that its copies
    /// get. Only the bits 0o777 of the mode count, and the owner can always read a copy. Both values are stored as the
    /// label `ringway.file`. Without them, a copy has mode 0600 and the time of its arrival.
    #[must_use]
    pub fn with_attributes(mut self, mode: u32, modified: i128) -> Self {
        self.labels.retain(|(name, _)| name != ATTRIBUTES_LABEL);
        self.label(ATTRIBUTES_LABEL, Attributes { mode: mode & 0o777, modified }.to_string())
    }
}

impl From<&str> for NewSegment {
    fn from(path: &str) -> Self {
        Self::at(path)
    }
}

impl From<String> for NewSegment {
    fn from(path: String) -> Self {
        Self::at(path)
    }
}

/// Error of a change. The change did not happen, except after `NotOnMajority`, `OutcomeUnknown` and `Stopped`.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeError {
    /// The manifest does not accept the path.
    #[error("{path:?} is not a path for a manifest: {why}")]
    Path {
        /// The path, with control characters escaped.
        path: String,
        /// Reason.
        why: String,
    },
    /// The file cannot be read as a sealed segment.
    #[error("{path}: {why}")]
    File {
        /// Path of the file.
        path: String,
        /// Reason.
        why: String,
    },
    /// The file changed while it was hashed, or since the engine chose it. It was not sealed.
    #[error("{path} changed while it was read; register it when it is sealed")]
    Changed {
        /// Path of the file.
        path: String,
    },
    /// The file does not have the digest that the caller gave.
    #[error("{path} has the SHA-256 {found}, not {expected} as given")]
    FlatDiffers {
        /// Path of the file.
        path: String,
        /// Digest that the caller gave.
        expected: Digest,
        /// Digest of the file.
        found: Digest,
    },
    /// The manifest refuses the batch. None of its changes happened.
    #[error("{}", match ordinal {
        Some(ordinal) => format!("change {ordinal} is refused: {why}"),
        None => format!("refused: {why}"),
    })]
    Refused {
        /// Position of the refused change in the batch, if a single change is the cause.
        ordinal: Option<u32>,
        /// Reason.
        why: String,
    },
    /// A condition of the batch does not hold. None of the batch's changes happened.
    #[error("condition {condition} does not hold: {why}")]
    ConditionFailed {
        /// Position of the condition, from 0.
        condition: u32,
        /// State of the manifest that contradicts it.
        why: String,
    },
    /// This version does not return this error. A feature that needs a higher level is refused as `NeedsLevel`.
    #[error("the cluster's level is too low for conditions or tokens; upgrade all members, then raise it")]
    LevelTooLow,
    /// Another node holds the lease for this work, or this node has lost it since it began the change. The change did
    /// not happen, at most an earlier attempt of it.
    #[error("{}", match holder {
        Some(holder) => format!("node {holder} holds the lease for this work, with epoch {epoch}; nothing was changed"),
        None => String::from("this node does not hold the lease for this work; nothing was changed"),
    })]
    NotHolder {
        /// Present epoch of the lease, as far as this node knows.
        epoch: u64,
        /// Node that holds the lease.
        holder: Option<NodeId>,
    },
    /// No leader was reached in time, and the proposal was never sent. The change did not happen.
    #[error(fmt = no_leader)]
    NoLeader {
        /// Id of the leader last known.
        last: Option<NodeId>,
    },
    /// The time-out passed after the proposal was sent, or the shard was closed on this node meanwhile. The change may
    /// or may not be committed. Repeat it: a registration that happened is recognized, and so is a batch with the
    /// token of `Batch::once`.
    #[error("{OUTCOME_UNKNOWN}")]
    OutcomeUnknown,
    /// The shard is not open on this node, or is leaving it. The change did not happen.
    #[error("{0}")]
    Elsewhere(Holders),
    /// The limit on waiting changes is reached. This change was not accepted.
    #[error("too many changes are waiting, and this one was not taken; try again")]
    TooMany,
    /// The disk of this node refuses the record of its proposals, or the file of a put. Nothing was sent.
    #[error("{why}")]
    Disk {
        /// Reason.
        why: String,
    },
    /// The node has stopped, or the shard has after a disk error. A change that was in progress may have happened.
    #[error("{SHARD_STOPPED}")]
    Stopped,
    /// The source of a copy or a rename does not exist. None of the batch's changes happened.
    #[error("{path} does not exist")]
    NotFound {
        /// Path of the source.
        path: String,
    },
    /// The content of a put, a copy, a rename or a compaction did not reach a majority. None of the batch's changes
    /// happened.
    #[error("no majority of the nodes has got the content of {path}; nothing was changed, try again")]
    NoMajority {
        /// Path that was to get the content.
        path: String,
    },
    /// The batch uses a feature that needs a higher level than the cluster has. This is the one refusal for every such
    /// feature. Nothing was sent.
    #[error("the change needs level {level} of the cluster; upgrade all members, then raise the level")]
    NeedsLevel {
        /// Level that the batch needs.
        level: u32,
    },
    /// No majority has room, or the content needs room on this node, whose disk is full up to its reserve. None of the
    /// batch's changes happened. Deletions go on, and puts succeed again as soon as there is room.
    #[error("{why}; delete files, or add space")]
    DiskFull {
        /// Disks that are full.
        why: String,
    },
    /// The change is committed, but no majority has got its files in time. The loss of this node may lose them, so keep
    /// them. Copying goes on, and a repetition of the change waits again.
    #[error(
        "the change is committed (log entry {}), but its files are not on a majority yet: copied to {} of {} nodes; {}",
        committed.index,
        committed.landed,
        committed.replicas,
        match is_full {
            true => "the disks of other nodes are full; delete files, or add space",
            false => "keep the files, and repeat the change to wait again",
        }
    )]
    NotOnMajority {
        /// Outcome of the commit.
        committed: Box<Committed>,
        /// Whether too few nodes have room for new files.
        is_full: bool,
    },
}

impl Classified for ChangeError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Path { .. } | Self::FlatDiffers { .. } => ErrorKind::InvalidInput,
            Self::NotFound { .. } => ErrorKind::NotFound,
            Self::Changed { .. }
            | Self::Refused { .. }
            | Self::ConditionFailed { .. }
            | Self::NotHolder { .. } => ErrorKind::Conflict,
            Self::LevelTooLow | Self::NeedsLevel { .. } => ErrorKind::Unsupported,
            Self::DiskFull { .. } | Self::NotOnMajority { is_full: true, .. } => ErrorKind::DiskFull,
            Self::NoLeader { .. }
            | Self::Elsewhere(_)
            | Self::TooMany
            | Self::Stopped
            | Self::NoMajority { .. } => ErrorKind::Unavailable,
            Self::OutcomeUnknown | Self::NotOnMajority { .. } => ErrorKind::OutcomeUnknown,
            Self::File { .. } | Self::Disk { .. } => ErrorKind::Other,
        }
    }
}

convertible!(ChangeError);

impl From<NoAnswer> for ChangeError {
    fn from(why: NoAnswer) -> Self {
        match why {
            NoAnswer::Stopped => Self::Stopped,
            NoAnswer::Busy => Self::TooMany,
        }
    }
}

impl ChangeError {
    /// Returns the error of a batch that the manifest has refused.
    pub(crate) fn refused(refusal: Refusal) -> Self {
        if let Refusal::Operation { ordinal, reason } = refusal {
            return Self::Refused { ordinal: Some(ordinal), why: reason.to_string() };
        }
        if let Refusal::Changed { condition, .. }
        | Refusal::OtherSegment { condition, .. }
        | Refusal::NotThere { condition } = refusal
        {
            return Self::ConditionFailed { condition, why: refusal.to_string() };
        }
        if let Refusal::Fenced { epoch, holder } = refusal {
            return Self::NotHolder { epoch, holder: Some(holder).filter(|holder| holder.0 != 0) };
        }
        Self::Refused { ordinal: None, why: refusal.to_string() }
    }

    /// Returns whether the change was refused because of a later attempt of its call.
    #[doc(hidden)]
    #[must_use]
    pub fn is_superseded(&self) -> bool {
        *self == Self::refused(Refusal::Superseded)
    }

    /// Returns the error of a put whose stream has ended with its shard. It is not retryable, because only a new stream
    /// helps.
    pub(crate) fn stream_closed() -> Self {
        let why = "the shard was closed on this node since the stream began; send the whole object again";
        Self::Disk { why: why.to_owned() }
    }

    /// Returns the outcome of a change that is committed in spite of this error. `result.or_else(into_committed)`
    /// suits a caller that goes on without a majority.
    ///
    /// # Errors
    /// Every error but `NotOnMajority` is returned as it is.
    pub fn into_committed(self) -> Result<Committed, Self> {
        if let Self::NotOnMajority { committed, .. } = self { Ok(*committed) } else { Err(self) }
    }

    /// Returns whether the same change may succeed later without any action by a person.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::NoLeader { .. } | Self::OutcomeUnknown | Self::TooMany | Self::NoMajority { .. })
            || matches!(self, Self::NotOnMajority { .. })
            || matches!(self, Self::Elsewhere(holders) if holders.is_opening())
    }
}
