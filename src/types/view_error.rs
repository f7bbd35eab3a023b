//! Error of a view.

use std::fmt;

use super::placement::Holders;
use super::reply::{NODE_STOPPED, NoAnswer};
use crate::ids::LogIndex;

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
