//! Options, results and errors of growing files.

use std::fmt;

use crate::base::error::{Classified, ErrorKind, convertible};
use crate::base::ids::{Nanos, NodeId};
use crate::base::limits::PROPOSE_TIMEOUT;
use crate::state::cluster::{Duty, Holders};
use crate::state::growing_rules::TailPlace;

/// Options for opening a growing file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct TailOptions {
    /// Number of replicas on which an append has to be durable to be in the tail of every later writer, this node's
    /// included. `None` is a majority. A smaller number needs more replicas at each opening.
    pub survives_on: Option<u32>,
    /// Longest time to wait: for the writer lease if it is on, for a leader, and for the replicas. Fetching the bytes
    /// that this node lacks and comparing the copies do not count while they make progress.
    pub timeout: Nanos,
    /// Whether Ringway owns the file, so that no engine reads or writes it.
    pub(crate) is_owned: bool,
    /// Epoch of a writer that has to be the latest one of its file.
    pub(crate) next_to: Option<u64>,
}

impl Default for TailOptions {
    fn default() -> Self {
        Self { survives_on: None, timeout: PROPOSE_TIMEOUT, is_owned: false, next_to: None }
    }
}

impl TailOptions {
    /// Returns these options with another time-out.
    #[must_use]
    pub fn within(self, timeout: impl Into<Nanos>) -> Self {
        Self { timeout: timeout.into(), ..self }
    }

    /// Returns these options with another number of replicas for `survives_on`.
    #[must_use]
    pub fn surviving_on(self, replicas: u32) -> Self {
        Self { survives_on: Some(replicas), ..self }
    }

    /// Returns options for a file that Ringway owns. Its bytes come by `Tail::append`.
    #[doc(hidden)]
    #[must_use]
    pub fn owned(self) -> Self {
        Self { is_owned: true, ..self }
    }

    /// Returns options that open a file only while the writer of this epoch is the latest one of its own file.
    #[doc(hidden)]
    #[must_use]
    pub fn next_to(self, epoch: u64) -> Self {
        Self { next_to: Some(epoch), ..self }
    }
}

/// Error of a writer of a growing file.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TailError {
    /// This version does not return this error.
    #[error("the cluster's level is too low for growing files; upgrade all members, then raise the level")]
    LevelTooLow,
    /// Another node holds the writer lease, or none does.
    #[error(fmt = not_the_writer)]
    NotHolder {
        /// Node that holds it.
        holder: Option<NodeId>,
    },
    /// The duty of this node's engine does not include writing.
    #[error("the duty of this node is {duty}, which does not include writing")]
    Duty {
        /// The duty.
        duty: Duty,
    },
    /// Too few replicas have answered in time.
    #[error("{found} replicas have answered in time, and {needed} are needed")]
    NoQuorum {
        /// Number of replicas that have answered.
        found: u32,
        /// Number of replicas that are needed.
        needed: u32,
    },
    /// The path is registered already. A growing file is a new one.
    #[error("the path is registered already; append to a new file")]
    Registered,
    /// A later writer has opened the file, on this node or on another one.
    #[error("a later writer has opened the file, in epoch {epoch}")]
    Superseded {
        /// Epoch of the later writer.
        epoch: u64,
    },
    /// The file was cut or opened too often. No build returns this error any more.
    #[error("the file was cut or opened too often; seal it")]
    TooManyTerms,
    /// The shard has as many growing files as it may.
    #[error("the shard has as many growing files as it may; seal some")]
    TooMany,
    /// The path is not one for a segment.
    #[error("the path is refused: {why}")]
    Path {
        /// Reason.
        why: String,
    },
    /// The file is shorter than its engine has said.
    #[error("the file has {found} bytes, and its engine has given {expected}")]
    Short {
        /// Length that the engine has given.
        expected: u64,
        /// Length of the file.
        found: u64,
    },
    /// The bytes are not durable on as many replicas yet. They stay in the tail, and may be waited for again.
    #[error("the bytes are durable on {durable} replicas so far")]
    TimedOut {
        /// Number of replicas on which they are durable.
        durable: u32,
    },
    /// The disk of this node refuses an operation.
    #[error("{why}")]
    Disk {
        /// Reason.
        why: String,
    },
    /// The writer has ended, or the shard has stopped. A later writer may have taken the file over and sealed it.
    #[error(
        "the file is no longer open here: a later writer has taken it over, it was sealed or closed, the shard has \
         stopped, or the last `Engine` was dropped"
    )]
    Stopped,
    /// Too many requests wait for the node.
    #[error("the node is busy and has not taken the request; try again")]
    Busy,
    /// The shard has no such growing file, or it was removed.
    #[error("the shard has no such growing file, or it was removed")]
    Removed,
    /// No voter has kept its copy of the file. Remove the file, or accept the loss to go on with an empty one.
    #[error("no voter has kept its copy of the file; remove it, or accept the loss")]
    Lost,
    /// The call waits for more replicas than the cluster has nodes.
    #[error("{asked} replicas are asked for, and the cluster has {nodes} nodes; wait for a majority")]
    TooFewReplicas {
        /// Number of replicas that the call asks for.
        asked: u32,
        /// Number of nodes.
        nodes: u32,
    },
    /// Other nodes hold the shard, or this node is giving it up.
    #[error("{0}")]
    Elsewhere(Holders),
    /// An argument of the call is not valid.
    #[error("{why}")]
    Invalid {
        /// Reason.
        why: String,
    },
    /// The disk of this node is full. The append is not in the file, and the writer goes on.
    #[error("the disk of this node is full; delete files, or add space")]
    DiskFull,
    /// Copies of the file differ, and no majority of them tells which is right. The node reports the problem
    /// `file_damaged`, which names the copies and the ways to decide.
    #[error(
        "the copies of the file differ after offset {offset}, and no majority tells which is right; start the nodes \
         that are down, or see the problem `file_damaged`"
    )]
    Differs {
        /// Offset up to which the copies agree at least.
        offset: u64,
    },
}

impl Classified for TailError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Path { .. } | Self::Invalid { .. } | Self::TooFewReplicas { .. } => ErrorKind::InvalidInput,
            Self::Removed => ErrorKind::NotFound,
            Self::NotHolder { .. }
            | Self::Duty { .. }
            | Self::Registered
            | Self::Superseded { .. }
            | Self::TooManyTerms
            | Self::TooMany
            | Self::Short { .. } => ErrorKind::Conflict,
            Self::LevelTooLow => ErrorKind::Unsupported,
            Self::NoQuorum { .. } | Self::Stopped | Self::Busy | Self::Elsewhere(_) => ErrorKind::Unavailable,
            Self::TimedOut { .. } => ErrorKind::OutcomeUnknown,
            Self::DiskFull => ErrorKind::DiskFull,
            Self::Lost | Self::Differs { .. } => ErrorKind::Damaged,
            Self::Disk { .. } => ErrorKind::Other,
        }
    }
}

convertible!(TailError);

/// Error of a reader of a growing file.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FollowError {
    /// The tail no longer has the bytes before the reader's place, because a later writer went on without them or the
    /// engine has cut them off. The reader undoes what it has read after `from`, and goes on there. If a new file
    /// has taken the path, `from` is its beginning.
    #[error("{}", if from.offset == 0 {
        String::from("all bytes were replaced, or a new file has the path; go on from the beginning")
    } else {
        format!("the bytes after place {from} were replaced; go on from there")
    })]
    Gap {
        /// Place up to which the reader's bytes are still part of the tail.
        from: TailPlace,
    },
    /// This version does not return this error.
    #[error("the cluster's level is too low for durable readers; upgrade all members, then raise the level")]
    LevelTooLow,
    /// The file cannot be read.
    #[error("{why}")]
    Disk {
        /// Reason.
        why: String,
    },
    /// The node has stopped.
    #[error("the shard has stopped, or the last `Engine` was dropped")]
    Stopped,
    /// Too many requests wait for the node.
    #[error("the node is busy and has not taken the request; try again")]
    Busy,
    /// The path is not one for a segment.
    #[error("the path is refused: {why}")]
    Path {
        /// Reason.
        why: String,
    },
    /// The file of which the reader has bytes was removed, or was sealed and deleted.
    #[error("the file was removed, or was sealed and deleted")]
    Removed,
    /// Other nodes hold the shard.
    #[error("{0}")]
    Elsewhere(Holders),
}

impl Classified for FollowError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Path { .. } => ErrorKind::InvalidInput,
            Self::Removed => ErrorKind::NotFound,
            Self::Gap { .. } => ErrorKind::Conflict,
            Self::LevelTooLow => ErrorKind::Unsupported,
            Self::Stopped | Self::Busy | Self::Elsewhere(_) => ErrorKind::Unavailable,
            Self::Disk { .. } => ErrorKind::Other,
        }
    }
}

convertible!(FollowError);

/// Bytes of a growing file, or of the segment that it has become.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct TailBytes {
    /// The bytes. They are empty if none came in time, and at the end.
    pub bytes: Vec<u8>,
    /// Place after the bytes, from which the reader goes on. Valid on every node, and across restarts.
    pub place: TailPlace,
    /// Whether the file is sealed, and the reader has all of it.
    pub is_end: bool,
    /// Number of bytes that the reader lacks, as far as this node knows the writer's file.
    pub lag_bytes: u64,
    /// Time in milliseconds since the first byte was appended that the reader lacks. 0 if it lacks none.
    pub lag_millis: u64,
}

/// State of a growing file on one node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct TailStatus {
    /// Number of the shard.
    pub shard: u32,
    /// Path of the file.
    pub path: String,
    /// Node that has opened the file last: for its engine, or as the leader that completes the copies. `None` until
    /// the file of an earlier version is adopted.
    pub writer: Option<u64>,
    /// Nodes on whose copies the appends count. Empty until the file of an earlier version is adopted.
    pub voters: Vec<u64>,
    /// Whether the manifest lists the file and this node has no copy. The sizes are then unknown, and 0.
    pub is_missing: bool,
    /// Whether this node's engine appends to the file.
    pub is_writer: bool,
    /// Place of the last byte that readers may see here.
    pub place: TailPlace,
    /// Number of bytes that are durable here.
    pub durable: u64,
    /// Length of the writer's file, as far as this node knows.
    pub end: u64,
    /// Time in milliseconds since the writer was last heard. `None` on the writer itself, and if it was never heard.
    pub heard_millis: Option<u64>,
    /// Replicas, as the writer knows them. Empty on other nodes.
    pub replicas: Vec<TailReplica>,
}

/// Progress of one replica of a growing file.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct TailReplica {
    /// Id of the node.
    pub node: u64,
    /// Number of bytes that the replica has.
    pub received: u64,
    /// Number of bytes that are durable on the replica.
    pub durable: u64,
}

/// Reader of growing files on one node, as of its last request.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct TailReader {
    /// Number of the shard.
    pub shard: u32,
    /// Name that the reader has given itself.
    pub name: String,
    /// Path of the file that it reads.
    pub path: String,
    /// Place of the reader.
    pub place: TailPlace,
    /// Number of bytes that the reader lacks.
    pub lag_bytes: u64,
    /// Time in milliseconds since the first byte was appended that the reader lacks.
    pub lag_millis: u64,
}

/// Growing files of a shard on one node, and their readers.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ShardTails {
    /// Growing files.
    pub tails: Vec<TailStatus>,
    /// Readers on this node, each as of its last request.
    pub readers: Vec<TailReader>,
    /// Holders of the shard, if this node does not have it. The lists are then empty.
    #[cfg_attr(feature = "serde", serde(skip))]
    pub elsewhere: Option<Holders>,
}

/// End up to which a growing file belongs to a backup.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct GrowingEnd {
    /// Path of the file.
    pub path: String,
    /// Place after the last byte.
    pub place: TailPlace,
    /// Reason why the node does not have the acknowledged bytes, if that is so.
    pub absent: Option<String>,
    /// Whether the file was cut or removed meanwhile, so that the backup needs a newer version.
    pub is_replaced: bool,
}

impl GrowingEnd {
    /// Reason for a file whose bytes are no longer those of the version.
    pub(crate) const REPLACED: &'static str = "the growing file was cut or removed while it was read";

    pub(crate) fn absent(path: &str, why: impl ToString) -> Self {
        Self { path: path.to_owned(), absent: Some(why.to_string()), ..Self::default() }
    }

    pub(crate) fn replaced(path: &str) -> Self {
        Self { is_replaced: true, ..Self::absent(path, Self::REPLACED) }
    }
}

/// Writes the text of a change or an append that needs the writer lease.
pub(super) fn not_the_writer(holder: &Option<NodeId>, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    match holder {
        Some(holder) => write!(f, "node {holder} holds the writer lease"),
        None => f.write_str("this node does not hold the writer lease"),
    }
}
