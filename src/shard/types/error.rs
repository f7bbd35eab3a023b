//! Errors of opening a node, of its requests and of its control: one type for each operation.

use std::fmt;
use std::path::{Path, PathBuf};

use super::absence::Absence;
use super::event::EventCursor;
use super::reply::{NODE_STOPPED, NoAnswer, SHARD_STOPPED};
use super::sync::SyncError;
use super::tail::{FollowError, TailError};
use crate::base::config::ConfigError;
use crate::base::error::{Classified, Error, ErrorKind, convertible};
use crate::base::ids::{LogIndex, NodeId, ShardId};
use crate::base::problems::{Action, Tools};
use crate::raft;
use crate::state::cluster::Holders;
use crate::store::segment::OpenError as StoreError;
use crate::uring::Errno;

/// Message for a change whose time-out passed after it was sent.
pub(crate) const OUTCOME_UNKNOWN: &str = "the time ran out after the change was sent; asking again is safe";

/// Writes the message for a change that reached no leader in time.
pub(crate) fn no_leader(last: &Option<NodeId>, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    f.write_str("no leader was reached in time")?;
    last.map_or(Ok(()), |node| write!(f, " (the last one known is node {node})"))?;
    f.write_str("; nothing was changed")
}

/// Reason for which a node that names no other first member has no other members.
pub(crate) const FOUNDS_ALONE: &str = "this node names no other member, so with an empty data root it would found a \
                                       second cluster; start it with `Builder::never_found` (in C, \
                                       `ringway_config_never_found`)";

/// Error of opening a node.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The configuration is invalid.
    #[error("{0}")]
    Config(#[source] ConfigError),
    /// The secret cannot be used.
    #[error("secret: {why}")]
    Secret {
        /// Reason. It never contains the secret.
        why: String,
    },
    /// The certificate belongs to another node.
    #[error("{}", match found {
        Some(found) => format!("the certificate belongs to node {found}, and this is node {node}"),
        None => format!("the certificate names no node; make one with `ringway certs DIR --node {node}`"),
    })]
    Certificate {
        /// This node.
        node: NodeId,
        /// Node in the certificate.
        found: Option<NodeId>,
    },
    /// An address is beyond loopback, and the node has neither TLS nor the permission for plain links.
    #[error("{address} is beyond loopback, and files would cross the network unencrypted; {remedy}")]
    Plain {
        /// The node's own address, or that of a member.
        address: std::net::SocketAddr,
        /// Step to take.
        remedy: String,
    },
    /// The root belongs to another node, or is damaged.
    #[error("{root}: {why}")]
    Root {
        /// Path of the root.
        root: PathBuf,
        /// Reason.
        why: String,
    },
    /// A core did not start: its ring or its thread cannot be created.
    #[error("{why}")]
    Core {
        /// Reason, with the remedy.
        why: String,
    },
    /// The node cannot listen on the address.
    #[error("cannot listen on {address}: {why}")]
    Listen {
        /// The address.
        address: std::net::SocketAddr,
        /// Reason.
        why: String,
    },
    /// The files of a shard or of the cluster group cannot be opened.
    #[error("{path}: {why}")]
    Files {
        /// Path of the directory.
        path: PathBuf,
        /// Reason.
        why: String,
    },
    /// The files of a shard or of the cluster group are damaged. Nothing was changed.
    #[error(
        "{path}: {why}; `ringway rejoin --config FILE` sets it aside, and the node gets it from its peers"
    )]
    Damaged {
        /// Path of the directory.
        path: PathBuf,
        /// Kind of damage, with the place.
        why: String,
    },
    /// The disk has too little space to open the files.
    #[error("{path}: {why}")]
    DiskFull {
        /// Path of the directory.
        path: PathBuf,
        /// Purpose of the space.
        why: String,
    },
    /// The process has reached its limit of open files.
    #[error("{why}")]
    TooManyOpenFiles {
        /// Operation that has failed.
        why: String,
    },
    /// The cluster has other members, and the builder would found a second one on an empty root.
    #[error("the cluster has other members: {FOUNDS_ALONE}")]
    FoundsAlone,
    /// The root is older than version 0.1.19, and its lift would shut out a running member. Nothing was changed.
    #[error(
        "node {node} runs an older version, and this data root is below level 19; stop all nodes and \
         start them with this version, or first upgrade to 0.1.19 and run {} there",
        Action::RaiseLevel.or_call().text(Tools::Commands)
    )]
    OlderMember {
        /// The member.
        node: NodeId,
    },
    /// The node was opened, but has not founded or found its cluster in time.
    #[error("the node is not ready: {why}")]
    NotReady {
        /// Reason, with the remedy.
        why: String,
    },
    /// Another process, or another engine of this one, uses the root or a shard's directory.
    #[error("{path}: {why}")]
    InUse {
        /// Path of the directory.
        path: PathBuf,
        /// Reason.
        why: String,
    },
}

impl OpenError {
    /// Returns a function for `map_err`, for the files of a group below `path`.
    pub(crate) fn group(path: &Path) -> impl FnOnce(raft::OpenError) -> Self {
        let path = path.to_owned();
        move |error| match error.is_damage() {
            true => Self::Damaged { path, why: error.to_string() },
            false => Self::files(&path, error),
        }
    }

    /// Returns the error for a root that cannot be used.
    pub(crate) fn root(root: &Path, error: impl Into<Error>) -> Self {
        Self::at(root, &error.into(), |root, why| Self::Root { root, why })
    }

    /// Returns the error for files below `path` that cannot be opened.
    pub(crate) fn files(path: &Path, error: impl Into<Error>) -> Self {
        let error: Error = error.into();
        match matches!(error.downcast_ref::<StoreError>(), Some(StoreError::Locked { .. })) {
            true => Self::InUse { path: path.to_owned(), why: error.to_string() },
            false => Self::at(path, &error, |path, why| Self::Files { path, why }),
        }
    }

    /// Returns a function for `map_err`, for a disk operation below `path`.
    pub(crate) fn disk(path: &Path) -> impl FnOnce(Errno) -> Self {
        let path = path.to_owned();
        move |errno| Self::files(&path, errno)
    }

    /// Returns the error for a core that does not start.
    pub(crate) fn core(error: &(dyn std::error::Error + 'static)) -> Self {
        Self::Core { why: error.to_string() }.unless_out_of_files(Errno::behind(error))
    }

    /// Returns this error, or `TooManyOpenFiles` with its text if that is the cause.
    pub(crate) fn unless_out_of_files(self, errno: Option<Errno>) -> Self {
        if errno == Some(Errno::TOO_MANY_FILES) {
            Self::TooManyOpenFiles { why: self.to_string() }
        } else {
            self
        }
    }

    /// Returns the variant for a lack of space or of descriptors, and `other` for any other error.
    fn at(path: &Path, error: &Error, other: fn(PathBuf, String) -> Self) -> Self {
        match error.kind() == ErrorKind::DiskFull {
            true => Self::DiskFull { path: path.to_owned(), why: error.to_string() },
            false => other(path.to_owned(), error.to_string()).unless_out_of_files(error.errno().map(Errno)),
        }
    }
}

impl Classified for OpenError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Config(_)
            | Self::Secret { .. }
            | Self::Certificate { .. }
            | Self::Plain { .. }
            | Self::Root { .. } => ErrorKind::Config,
            Self::Damaged { .. } => ErrorKind::Damaged,
            Self::TooManyOpenFiles { .. } => ErrorKind::TooManyOpenFiles,
            Self::DiskFull { .. } => ErrorKind::DiskFull,
            Self::FoundsAlone | Self::OlderMember { .. } | Self::InUse { .. } => ErrorKind::Conflict,
            Self::NotReady { .. } => ErrorKind::Unavailable,
            Self::Core { .. } | Self::Listen { .. } | Self::Files { .. } => ErrorKind::Other,
        }
    }
}

convertible!(OpenError);

impl From<NoAnswer> for OpenError {
    fn from(why: NoAnswer) -> Self {
        Self::Core { why: why.to_string() }
    }
}

/// Error of asking for a shard that the node does not have.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("there is no shard {shard}; the cluster has {count}, from 0")]
pub struct NoSuchShard {
    /// Requested shard.
    pub shard: ShardId,
    /// Number of shards.
    pub count: u32,
}

convertible!(NoSuchShard, NotFound);

/// Error of a leadership transfer. Leadership was not handed over.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TransferLeaderError {
    /// The node does not have this group.
    #[error("this node has no such group")]
    NoSuchGroup,
    /// The group's shard is not open on this node. Ask one of its holders.
    #[error("{0}")]
    Elsewhere(Holders),
    /// Only the leader can hand over leadership. Ask the node `leader`.
    #[error("{}", match leader {
        Some(node) => format!("only the leader can hand over; it is node {node}"),
        None => String::from("only the leader can hand over, and there is none now"),
    })]
    NotLeader {
        /// Id of the leader, if known.
        leader: Option<NodeId>,
    },
    /// The node is not a voter of the group.
    #[error("node {node} is no voter of the group")]
    NotAVoter {
        /// Id of the node.
        node: NodeId,
    },
    /// The other node did not take over in time.
    #[error("the other node did not take over in time")]
    TimedOut,
    /// The group or the node has stopped.
    #[error("the group has stopped")]
    Stopped,
    /// The limit on waiting requests is reached. This request was not accepted.
    #[error("{}", NoAnswer::Busy)]
    Busy,
}

impl Classified for TransferLeaderError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::NoSuchGroup => ErrorKind::NotFound,
            Self::NotLeader { .. } | Self::NotAVoter { .. } => ErrorKind::Conflict,
            Self::Elsewhere(_) | Self::TimedOut | Self::Stopped | Self::Busy => ErrorKind::Unavailable,
        }
    }
}

convertible!(TransferLeaderError);

/// Error of changing the limits in bytes per second. The previous limits stay in force.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RatesError {
    /// The limits are invalid.
    #[error(transparent)]
    Config(ConfigError),
    /// The node did not answer.
    #[error(transparent)]
    NoAnswer(#[from] NoAnswer),
}

impl Classified for RatesError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Config(_) => ErrorKind::InvalidInput,
            Self::NoAnswer(_) => ErrorKind::Unavailable,
        }
    }
}

convertible!(RatesError);

/// Error of waiting for segments. Not all of them are installed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum WaitError {
    /// The time-out passed.
    #[error("the time ran out: this node has the files only up to log entry {installed}")]
    TimedOut {
        /// Index up to which all entries are installed.
        installed: LogIndex,
    },
    /// The shard is not open on this node.
    #[error("{0}")]
    Elsewhere(Holders),
    /// The shard or the node has stopped.
    #[error("{SHARD_STOPPED}")]
    Stopped,
    /// The limit on waiting requests is reached. This request was not accepted.
    #[error("{}", NoAnswer::Busy)]
    Busy,
}

convertible!(WaitError, Unavailable);

/// Error of finding, reading, opening or pinning a segment on this node.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LocateError {
    /// The shard or the view has no file with this path or id.
    #[error("the shard has no file with this path or id")]
    NotFound,
    /// The manifest has the segment, but its file is not on this node yet.
    #[error(
        "the file is not on this node yet, and no other node has served it; retry after {retry_after_millis} ms"
    )]
    NotHere {
        /// Time after which to retry here, in milliseconds. Another node may have the file already.
        retry_after_millis: u64,
    },
    /// The file is one of those that a partial view lacks.
    #[error("{path:?} is absent from the view: {why}")]
    Absent {
        /// Path of the file.
        path: String,
        /// Reason.
        why: Absence,
    },
    /// The manifest does not have the segment, and this node cannot find out in time whether it has the latest one.
    #[error(
        "this node is behind, and cannot tell whether the file exists; retry after {retry_after_millis} ms"
    )]
    Behind {
        /// Time after which to retry, in milliseconds.
        retry_after_millis: u64,
    },
    /// The shard is not open on this node.
    #[error("{0}")]
    Elsewhere(Holders),
    /// The file cannot be opened, or is not the one that was verified.
    #[error("{why}")]
    File {
        /// Reason.
        why: String,
    },
    /// The shard or the node has stopped.
    #[error("{SHARD_STOPPED}")]
    Stopped,
    /// The limit on waiting requests is reached, which for reads is a million on one core. This one was not accepted.
    #[error("{}", NoAnswer::Busy)]
    Busy,
    /// No leader has confirmed in time what is committed, or this node has not caught up with the leader.
    #[error("this node cannot find out what is current; start the nodes that are down, or use a stale read")]
    NoLeader,
    /// The version of an object, a listing or a view is an old one, and can no longer be read on this node.
    #[error(
        "the version was overwritten or deleted, or its view has ended; get the current version, or a new view"
    )]
    Gone,
}

impl LocateError {
    /// Returns whether the same call may succeed later without any action by a person. After [`Gone`](Self::Gone), only
    /// a new look-up can.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::NotHere { .. } | Self::Behind { .. } | Self::Busy | Self::NoLeader)
            || matches!(self, Self::Elsewhere(holders) if holders.is_opening())
    }
}

impl Classified for LocateError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::NotFound => ErrorKind::NotFound,
            Self::Gone => ErrorKind::Conflict,
            Self::Absent { why: Absence::DiskFull, .. } => ErrorKind::DiskFull,
            Self::Absent { why: Absence::Lost | Absence::Damaged, .. } => ErrorKind::Damaged,
            Self::Absent { .. }
            | Self::NotHere { .. }
            | Self::Behind { .. }
            | Self::Elsewhere(_)
            | Self::Stopped
            | Self::Busy
            | Self::NoLeader => ErrorKind::Unavailable,
            Self::File { .. } => ErrorKind::Other,
        }
    }
}

convertible!(LocateError);

/// Error of founding the cluster.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BootstrapError {
    /// The cluster exists already, and this node is a member.
    #[error("the cluster is founded already; start without bootstrap")]
    AlreadyFounded,
    /// The node may not found a cluster, and has found none. It keeps running, and takes part when its cluster calls.
    #[error("this node does not found a cluster: {why}")]
    NotAllowed {
        /// Reason, with the remedy.
        why: String,
    },
    /// A cluster with other members exists, and the builder would found a second one on an empty root.
    #[error("{}", OpenError::FoundsAlone)]
    FoundsAlone,
    /// A member did not answer. All of the first members have to be up.
    #[error("node {node} does not answer ({why}); all first members have to be up")]
    Unreachable {
        /// Id of the member.
        node: NodeId,
        /// Reason.
        why: String,
    },
    /// The cluster group refused.
    #[error("the cluster group refuses: {why}")]
    Refused {
        /// Reason.
        why: String,
    },
    /// The node has stopped.
    #[error("{NODE_STOPPED}")]
    Stopped,
    /// The limit on waiting requests is reached. This request was not accepted.
    #[error("{}", NoAnswer::Busy)]
    Busy,
}

impl Classified for BootstrapError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::AlreadyFounded | Self::NotAllowed { .. } | Self::FoundsAlone | Self::Refused { .. } => {
                ErrorKind::Conflict
            }
            Self::Unreachable { .. } | Self::Stopped | Self::Busy => ErrorKind::Unavailable,
        }
    }
}

convertible!(BootstrapError);

/// Error of reading the events after a cursor.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EventsError {
    /// Events after the cursor are lost. The node has installed a snapshot, it lost power before they were durable, or
    /// the cursor is too far behind. Walk the manifest (`Shard::list`) to see the current state, then continue from
    /// `now`.
    #[error("events after the cursor are gone; walk the manifest, then go on from {now}")]
    Gap {
        /// Cursor to continue from. It was taken before the walk, so that no event is missed.
        now: EventCursor,
    },
    /// The shard is not open on this node.
    #[error("{0}")]
    Elsewhere(Holders),
    /// The shard or the node has stopped.
    #[error("{SHARD_STOPPED}")]
    Stopped,
    /// The limit on waiting requests is reached. This request was not accepted.
    #[error("{}", NoAnswer::Busy)]
    Busy,
}

impl Classified for EventsError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Gap { .. } => ErrorKind::Conflict,
            Self::Elsewhere(_) | Self::Stopped | Self::Busy => ErrorKind::Unavailable,
        }
    }
}

convertible!(EventsError);

macro_rules! from_no_answer {
    ($($error:ty)*) => {$(
        impl From<NoAnswer> for $error {
            fn from(why: NoAnswer) -> Self {
                match why {
                    NoAnswer::Stopped => Self::Stopped,
                    NoAnswer::Busy => Self::Busy,
                }
            }
        }
    )*};
}

from_no_answer!(TransferLeaderError WaitError LocateError BootstrapError EventsError SyncError);

const ON_THEIR_WAY: &str = "the missing files are on their way, unless the node's problems name them";

/// Error of a view.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ViewError {
    /// No version that is new enough is complete on this node yet.
    #[error("{}", match readable {
        Some(index) => format!("this node has every file of version {index} only; {ON_THEIR_WAY}"),
        None => format!("no version is complete on this node yet; {ON_THEIR_WAY}"),
    })]
    NotReadable {
        /// Log index of the version that is readable, if there is one.
        readable: Option<LogIndex>,
    },
    /// The node has given up deleted files of the view: they took too much space or were kept for an hour, or the disk
    /// was full. A view also ends when one of its files is lost, and when its shard is closed. Take a new view.
    #[error(
        "the view has ended: its deleted files were too large, too old or lost, the disk was full, or the shard was \
         closed; take a new view"
    )]
    Ended,
    /// No leader has confirmed in time what is committed.
    #[error("no leader has confirmed in time what is committed; start the nodes that are down")]
    NoLeader,
    /// The shard is not open on this node.
    #[error("{0}")]
    Elsewhere(Holders),
    /// The shard or the node has stopped.
    #[error("{SHARD_STOPPED}")]
    Stopped,
    /// The limit on waiting requests is reached. This request was not accepted.
    #[error("{}", NoAnswer::Busy)]
    Busy,
}

impl Classified for ViewError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Ended => ErrorKind::Conflict,
            Self::NotReadable { .. } | Self::NoLeader | Self::Elsewhere(_) | Self::Stopped | Self::Busy => {
                ErrorKind::Unavailable
            }
        }
    }
}

convertible!(ViewError);

impl From<NoAnswer> for ViewError {
    fn from(why: NoAnswer) -> Self {
        match why {
            NoAnswer::Stopped => Self::Stopped,
            NoAnswer::Busy => Self::Busy,
        }
    }
}

impl From<NoAnswer> for TailError {
    fn from(none: NoAnswer) -> Self {
        match none {
            NoAnswer::Stopped => Self::Stopped,
            NoAnswer::Busy => Self::Busy,
        }
    }
}

impl From<NoAnswer> for FollowError {
    fn from(none: NoAnswer) -> Self {
        match none {
            NoAnswer::Stopped => Self::Stopped,
            NoAnswer::Busy => Self::Busy,
        }
    }
}
