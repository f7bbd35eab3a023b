//! Errors of calls to other members.

use crate::base::ids::{Incarnation, Nanos};
use crate::base::remote_reason::RemoteReason;
use crate::base::wire::CodecError;
use crate::net::transport::{DialError, StreamError};

/// Reason for which a call to another member failed.
///
/// The error has no `source()`, because openraft would print the cause a second time.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CallError {
    /// The member's address is invalid.
    #[error("{text:?} is no address")]
    Address {
        /// Text of the address.
        text: String,
    },
    /// No stream could be opened.
    #[error("{0}")]
    Dial(DialError),
    /// The node has another incarnation than the member: its data root is new.
    #[error("incarnation {found} answers where {expected} is the member")]
    OtherLife {
        /// Incarnation of the member.
        expected: Incarnation,
        /// Incarnation that answered.
        found: Incarnation,
    },
    /// The stream ended before the answer.
    #[error("{0}")]
    Stream(StreamError),
    /// No answer arrived in time.
    #[error("no answer within {} ms", after.0 / 1_000_000)]
    TimedOut {
        /// Length of the time-out.
        after: Nanos,
    },
    /// The member refused the call.
    #[error("the member refused: {text}")]
    Refused {
        /// Message of the member.
        text: String,
    },
    /// The member lost its log of the group and waits to be admitted anew.
    #[error("the member has lost its log of the group")]
    LogLost,
    /// The member is the log that this node had before the present one.
    #[error("the member is a log that this node has lost")]
    FormerLog,
    /// This node's log lacks entries that it acknowledged: it does not stand for election.
    #[error("this node's log lacks entries that it acknowledged")]
    LogBehind,
    /// The answer cannot be decoded.
    #[error("the answer {0}")]
    Answer(CodecError),
    /// No quorum has answered this leader lately, so it sends no heartbeat for now.
    #[error("no quorum answers, and the heartbeats pause")]
    Paused,
    /// The last election may not have ended, so this node asks for no pre-vote for now.
    #[error("the last election may still wait for a slow disk")]
    Settling,
    /// The group is shut down.
    #[error("the group is shut down")]
    Closed,
}

impl CallError {
    /// Returns the reason for which the member has refused the call.
    pub(crate) fn reason(&self) -> RemoteReason {
        if let Self::Refused { text } = self { RemoteReason::decode(text) } else { RemoteReason::Other }
    }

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
            | Self::Settling
            | Self::Closed => true,
            Self::Stream(_) | Self::TimedOut { .. } | Self::Answer(_) => false,
        }
    }
}
