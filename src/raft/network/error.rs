//! Errors of calls to other members.

use std::fmt;

use crate::ids::{Incarnation, Nanos};
use crate::raft::types::LogPosition;
use crate::transport::{DialError, StreamError};
use crate::wire::CodecError;

/// Reason for which a call to another member failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CallError {
    /// The member's address is invalid.
    Address {
        /// Text of the address.
        text: String,
    },
    /// No stream could be opened.
    Dial(DialError),
    /// The node has another incarnation than the member: its data root is new.
    OtherLife {
        /// Incarnation of the member.
        expected: Incarnation,
        /// Incarnation that answered.
        found: Incarnation,
    },
    /// The stream ended before the answer.
    Stream(StreamError),
    /// No answer arrived in time.
    TimedOut {
        /// Length of the time-out.
        after: Nanos,
    },
    /// The member refused the call.
    Refused {
        /// Message of the member.
        text: String,
    },
    /// The member lost its log of the group and waits to be admitted anew.
    LogLost,
    /// The member answered with a success, and has lost entries since the call was made.
    Outdated,
    /// The member is the log that this node had before the present one.
    FormerLog,
    /// This node's log lacks entries that it acknowledged: it does not stand for election.
    LogBehind,
    /// This node's log no longer has the next entry for the member, which therefore needs a snapshot.
    Purged {
        /// Last entry that was purged.
        up_to: LogPosition,
    },
    /// The answer cannot be decoded.
    Answer(CodecError),
    /// No quorum has answered this leader lately, so it sends no heartbeat for now.
    Paused,
    /// The group is shut down.
    Closed,
}

impl CallError {
    /// Returns whether an immediate retry is pointless.
    pub(super) fn is_unreachable(&self) -> bool {
        match self {
            Self::Address { .. }
            | Self::Dial(_)
            | Self::OtherLife { .. }
            | Self::Refused { .. }
            | Self::LogLost
            | Self::FormerLog
            | Self::LogBehind
            | Self::Paused
            | Self::Closed => true,
            Self::Stream(_)
            | Self::TimedOut { .. }
            | Self::Purged { .. }
            | Self::Answer(_)
            | Self::Outdated => false,
        }
    }
}

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address { text } => write!(f, "{text:?} is no address"),
            Self::Dial(error) => error.fmt(f),
            Self::OtherLife { expected, found } => {
                write!(f, "incarnation {found} answers where {expected} is the member")
            }
            Self::Stream(error) => error.fmt(f),
            Self::TimedOut { after } => write!(f, "no answer within {} ms", after.0 / 1_000_000),
            Self::Refused { text } => write!(f, "the member refused: {text}"),
            Self::LogLost => f.write_str("the member has lost its log of the group"),
            Self::Outdated => f.write_str("the member has lost entries since it was called"),
            Self::LogBehind => f.write_str("this node's log lacks entries that it acknowledged"),
            Self::FormerLog => f.write_str("the member is a log that this node has lost"),
            Self::Purged { up_to } => {
                write!(f, "the log is purged up to {up_to}; the member needs a snapshot")
            }
            Self::Answer(error) => write!(f, "the answer {error}"),
            Self::Paused => f.write_str("no quorum answers, and the heartbeats pause"),
            Self::Closed => f.write_str("the group is shut down"),
        }
    }
}

impl std::error::Error for CallError {}
