//! Errors of opening a node, of its requests and of its control: one type for each operation.

use std::fmt;
use std::path::{Path, PathBuf};

use super::placement::Holders;
use super::reply::{NODE_STOPPED, NoAnswer};
use super::sync::SyncError;
use crate::config::ConfigError;
use crate::ids::{LogIndex, NodeId, ShardId};
use crate::raft;
use crate::shard::{Absence, EventCursor, FollowError, TailError};
use crate::uring::Errno;

/// Message for a change whose time-out passed after it was sent.
pub(crate) const OUTCOME_UNKNOWN: &str = "the time ran out after the change was sent; asking again is safe";

/// Writes the message for a change that reached no leader in time.
pub(crate) fn no_leader(f: &mut fmt::Formatter<'_>, last: Option<NodeId>) -> fmt::Result {
    f.write_str("no leader was reached in time")?;
    last.map_or(Ok(()), |node| write!(f, " (the last one known is node {node})"))?;
    f.write_str("; nothing was changed")
}

/// Error of opening a node.
#[derive(Debug)]
#[non_exhaustive]
pub enum OpenError {
    /// The configuration is invalid.
    Config(ConfigError),
    /// The secret cannot be used.
    Secret {
        /// Reason. It never contains the secret.
        why: String,
    },
    /// The certificate belongs to another node.
    Certificate {
        /// This node.
        node: NodeId,
        /// Node in the certificate.
        found: Option<NodeId>,
    },
    /// The root belongs to another node, or is damaged.
    Root {
        /// Path of the root.
        root: PathBuf,
        /// Reason.
        why: String,
    },
    /// A core did not start: its ring or its thread cannot be created.
    Core {
        /// Reason, with the remedy.
        why: String,
    },
    /// The node cannot listen on the address.
    Listen {
        /// The address.
        address: std::net::SocketAddr,
        /// Reason.
        why: String,
    },
    /// The files of a shard or of the cluster group cannot be opened.
    Files {
        /// Path of the directory.
        path: PathBuf,
        /// Reason.
        why: String,
    },
    /// The files of a shard or of the cluster group are damaged. Nothing was changed.
    Damaged {
        /// Path of the directory.
        path: PathBuf,
        /// Kind of damage, with the place.
        why: String,
    },
    /// The disk has too little space to open the files.
    DiskFull {
        /// Path of the directory.
        path: PathBuf,
        /// Purpose of the space.
        why: String,
    },
}

impl OpenError {
    /// Returns a function for `map_err`, for the files of a group below `path`.
    pub(crate) fn group(path: &Path) -> impl FnOnce(raft::OpenError) -> Self {
        let path = path.to_owned();
        move |error| {
            let why = error.to_string();
            if error.is_damage() {
                Self::Damaged { path, why }
            } else {
                Self::files(&path, error.is_disk_full(), &why)
            }
        }
    }

    /// Returns the error for a root that cannot be used, for lack of disk space or for another reason.
    pub(crate) fn root(root: &Path, is_disk_full: bool, why: &dyn fmt::Display) -> Self {
        let (root, why) = (root.to_owned(), why.to_string());
        if is_disk_full { Self::DiskFull { path: root, why } } else { Self::Root { root, why } }
    }

    /// Returns the error for files below `path` that cannot be opened, for lack of disk space or for another reason.
    pub(crate) fn files(path: &Path, is_disk_full: bool, why: &dyn fmt::Display) -> Self {
        let (path, why) = (path.to_owned(), why.to_string());
        if is_disk_full { Self::DiskFull { path, why } } else { Self::Files { path, why } }
    }

    /// Returns a function for `map_err`, for a disk operation below `path`.
    pub(crate) fn disk(path: &Path) -> impl FnOnce(Errno) -> Self {
        let path = path.to_owned();
        move |errno| Self::files(&path, errno.is_disk_full(), &errno)
    }
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Config(error) => write!(f, "{error}"),
            Self::Secret { why } => write!(f, "secret: {why}"),
            Self::Certificate { node, found: Some(found) } => {
                write!(f, "the certificate belongs to node {found}, and this is node {node}")
            }
            Self::Certificate { node, found: None } => {
                write!(f, "the certificate names no node; make one with `ringway certs DIR --node {node}`")
            }
            Self::Root { root, why } => write!(f, "{}: {why}", root.display()),
            Self::Core { why } => f.write_str(why),
            Self::Listen { address, why } => write!(f, "cannot listen on {address}: {why}"),
            Self::Files { path, why } | Self::DiskFull { path, why } => {
                write!(f, "{}: {why}", path.display())
            }
            Self::Damaged { path, why } => write!(
                f,
                "{}: {why}; `ringway rejoin --config FILE` sets it aside, and the node gets it from its peers",
                path.display()
            ),
        }
    }
}

impl std::error::Error for OpenError {}

impl From<NoAnswer> for OpenError {
    fn from(why: NoAnswer) -> Self {
        Self::Core { why: why.to_string() }
    }
}

/// Error of asking for a shard that the node does not have.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NoSuchShard {
    /// Requested shard.
    pub shard: ShardId,
    /// Number of shards.
    pub count: u32,
}

impl fmt::Display for NoSuchShard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "there is no shard {}; the cluster has {}, from 0", self.shard, self.count)
    }
}

impl std::error::Error for NoSuchShard {}

/// Error of a leadership transfer. Leadership was not handed over.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum TransferLeaderError {
    /// The node does not have this group.
    NoSuchGroup,
    /// The group's shard is not open on this node. Ask one of its holders.
    Elsewhere(Holders),
    /// Only the leader can hand over leadership. Ask the node `leader`.
    NotLeader {
        /// Id of the leader, if known.
        leader: Option<NodeId>,
    },
    /// The node is not a voter of the group.
    NotAVoter {
        /// Id of the node.
        node: NodeId,
    },
    /// The other node did not take over in time.
    TimedOut,
    /// The group or the node has stopped.
    Stopped,
    /// The limit on waiting requests is reached. This request was not accepted.
    Busy,
}

impl fmt::Display for TransferLeaderError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoSuchGroup => f.write_str("this node has no such group"),
            Self::Elsewhere(holders) => holders.fmt(f),
            Self::NotLeader { leader: Some(node) } => {
                write!(f, "only the leader can hand over; it is node {node}")
            }
            Self::NotLeader { leader: None } => {
                f.write_str("only the leader can hand over, and there is none now")
            }
            Self::NotAVoter { node } => write!(f, "node {node} is no voter of the group"),
            Self::TimedOut => f.write_str("the other node did not take over in time"),
            Self::Stopped => f.write_str("the group has stopped"),
            Self::Busy => NoAnswer::Busy.fmt(f),
        }
    }
}

impl std::error::Error for TransferLeaderError {}

/// Error of changing the limits in bytes per second. The previous limits stay in force.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum RatesError {
    /// The limits are invalid.
    Config(ConfigError),
    /// The node did not answer.
    NoAnswer(NoAnswer),
}

impl fmt::Display for RatesError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Config(error) => error.fmt(f),
            Self::NoAnswer(why) => why.fmt(f),
        }
    }
}

impl std::error::Error for RatesError {}

impl From<NoAnswer> for RatesError {
    fn from(why: NoAnswer) -> Self {
        Self::NoAnswer(why)
    }
}

/// Error of waiting for segments. Not all of them are installed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum WaitError {
    /// The time-out passed.
    TimedOut {
        /// Index up to which all entries are installed.
        installed: LogIndex,
    },
    /// The shard is not open on this node.
    Elsewhere(Holders),
    /// The shard or the node has stopped.
    Stopped,
    /// The limit on waiting requests is reached. This request was not accepted.
    Busy,
}

impl fmt::Display for WaitError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TimedOut { installed } => write!(f, "the time ran out at log entry {installed}"),
            Self::Elsewhere(holders) => holders.fmt(f),
            Self::Stopped => f.write_str("the shard has stopped"),
            Self::Busy => NoAnswer::Busy.fmt(f),
        }
    }
}

impl std::error::Error for WaitError {}

/// Error of opening or pinning a segment on this node.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum LocateError {
    /// The manifest does not have the segment.
    NotFound,
    /// The manifest has the segment, but its file is not on this node yet.
    NotHere {
        /// Time after which to retry here, in milliseconds. Another node may have the file already.
        retry_after_millis: u64,
    },
    /// The file is one of those that a partial view lacks.
    Absent {
        /// Path of the file.
        path: String,
        /// Reason.
        why: Absence,
    },
    /// The manifest does not have the segment, and this node cannot find out in time whether it has the latest one.
    Behind {
        /// Time after which to retry, in milliseconds.
        retry_after_millis: u64,
    },
    /// The shard is not open on this node.
    Elsewhere(Holders),
    /// The file cannot be opened, or is not the one that was verified.
    File {
        /// Reason.
        why: String,
    },
    /// The shard or the node has stopped.
    Stopped,
    /// The limit on waiting requests is reached. This request was not accepted.
    Busy,
}

impl fmt::Display for LocateError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotFound => f.write_str("the manifest has no such segment"),
            Self::Elsewhere(holders) => holders.fmt(f),
            Self::NotHere { retry_after_millis } => {
                write!(f, "the segment is not here yet; retry after {retry_after_millis} ms")
            }
            Self::Absent { path, why } => write!(f, "{path:?} is absent from the view: {why}"),
            Self::Behind { retry_after_millis } => {
                write!(
                    f,
                    "this node is behind and does not know the segment; retry after {retry_after_millis} ms"
                )
            }
            Self::File { why } => f.write_str(why),
            Self::Stopped => f.write_str("the shard has stopped"),
            Self::Busy => NoAnswer::Busy.fmt(f),
        }
    }
}

impl std::error::Error for LocateError {}

/// Error of founding the cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum BootstrapError {
    /// The cluster exists already, and this node is a member.
    AlreadyFounded,
    /// A member did not answer. All of the first members have to be up.
    Unreachable {
        /// Id of the member.
        node: NodeId,
        /// Reason.
        why: String,
    },
    /// The cluster group refused.
    Refused {
        /// Reason.
        why: String,
    },
    /// The node has stopped.
    Stopped,
    /// The limit on waiting requests is reached. This request was not accepted.
    Busy,
}

impl fmt::Display for BootstrapError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AlreadyFounded => f.write_str("the cluster is founded already; start without bootstrap"),
            Self::Unreachable { node, why } => {
                write!(f, "node {node} does not answer ({why}); all first members have to be up")
            }
            Self::Refused { why } => write!(f, "the cluster group refuses: {why}"),
            Self::Stopped => f.write_str(NODE_STOPPED),
            Self::Busy => NoAnswer::Busy.fmt(f),
        }
    }
}

impl std::error::Error for BootstrapError {}

/// Error of reading the events after a cursor.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum EventsError {
    /// Events after the cursor are lost. The node has installed a snapshot, it lost power before they were durable, or
    /// the cursor is too far behind. Walk the manifest (`Shard::segments`) to see the current state, then continue from
    /// `now`.
    Gap {
        /// Cursor to continue from. It was taken before the walk, so that no event is missed.
        now: EventCursor,
    },
    /// The shard is not open on this node.
    Elsewhere(Holders),
    /// The shard or the node has stopped.
    Stopped,
    /// The limit on waiting requests is reached. This request was not accepted.
    Busy,
}

impl fmt::Display for EventsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Gap { now } => {
                write!(f, "events after the cursor are gone; walk the manifest, then go on from {now}")
            }
            Self::Elsewhere(holders) => holders.fmt(f),
            Self::Stopped => f.write_str("the shard has stopped"),
            Self::Busy => NoAnswer::Busy.fmt(f),
        }
    }
}

impl std::error::Error for EventsError {}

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
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum ViewError {
    /// No version that is new enough is complete on this node yet.
    NotReadable {
        /// Log index of the version that is readable, if there is one.
        readable: Option<LogIndex>,
    },
    /// Some files of the view had to go: they took too much space, or the view was older than an hour. Take a new view.
    Ended,
    /// No leader has confirmed in time what is committed.
    NoLeader,
    /// The shard is not open on this node.
    Elsewhere(Holders),
    /// The shard or the node has stopped.
    Stopped,
    /// The limit on waiting requests is reached. This request was not accepted.
    Busy,
}

impl From<NoAnswer> for ViewError {
    fn from(why: NoAnswer) -> Self {
        match why {
            NoAnswer::Stopped => Self::Stopped,
            NoAnswer::Busy => Self::Busy,
        }
    }
}

impl fmt::Display for ViewError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotReadable { readable: Some(index) } => {
                write!(f, "this node has every file of version {index} only; {ON_THEIR_WAY}")
            }
            Self::NotReadable { readable: None } => {
                write!(f, "no version is complete on this node yet; {ON_THEIR_WAY}")
            }
            Self::NoLeader => f.write_str("no leader says what is committed; start the nodes that are down"),
            Self::Elsewhere(holders) => holders.fmt(f),
            Self::Ended => f.write_str("files of the view had to go; take a new view"),
            Self::Stopped => f.write_str(NODE_STOPPED),
            Self::Busy => NoAnswer::Busy.fmt(f),
        }
    }
}

impl std::error::Error for ViewError {}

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
