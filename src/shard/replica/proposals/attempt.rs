//! Result of one attempt at a proposal, and its bytes in the leader's reply.

use crate::base::ids::{LogIndex, NodeId};
use crate::base::wire::ProposeReply;
use crate::raft::{CommandBytes, CommandFormat, ProposeError};
use crate::state::manifest::{CommandV9, CommandV13, CommandV16};

/// Command in the bytes that are proposed, with their format.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Encoded<'a> {
    pub(super) bytes: &'a [u8],
    pub(super) format: CommandFormat,
}

impl<'a> Encoded<'a> {
    /// Returns the bytes of a `Command`.
    pub(crate) fn v1(bytes: &'a [u8]) -> Self {
        Self { bytes, format: CommandFormat::V1 }
    }

    /// Returns the bytes of a `CommandV3`.
    pub(super) fn v3(bytes: &'a [u8]) -> Self {
        Self { bytes, format: CommandFormat::V3 }
    }

    /// Returns the bytes of a `CommandV7`.
    pub(super) fn v7(bytes: &'a [u8]) -> Self {
        Self { bytes, format: CommandFormat::V7 }
    }

    /// Returns the bytes of a `CommandV9`.
    pub(super) fn v9(bytes: &'a [u8]) -> Self {
        Self {
            bytes,
            format: if CommandV9::has_files(bytes) { CommandFormat::V9Inline } else { CommandFormat::V9 },
        }
    }

    /// Returns the bytes of a `CommandV10`.
    pub(crate) fn v10(bytes: &'a [u8]) -> Self {
        Self { bytes, format: CommandFormat::V10 }
    }

    /// Returns the bytes of a `CommandV13`.
    pub(crate) fn v13(bytes: &'a [u8]) -> Self {
        let format = if CommandV13::has_files(bytes) { CommandFormat::V13Inline } else { CommandFormat::V13 };
        Self { bytes, format }
    }

    /// Returns the bytes of a `CommandV16`.
    pub(super) fn v16(bytes: &'a [u8]) -> Self {
        let format = if CommandV16::has_files(bytes) { CommandFormat::V16Inline } else { CommandFormat::V16 };
        Self { bytes, format }
    }

    /// Returns the bytes of a `CommandV20`.
    pub(super) fn v20(bytes: &'a [u8]) -> Self {
        Self { bytes, format: CommandFormat::V20 }
    }

    /// Copies the bytes into a buffer with the alignment that the log needs.
    pub(super) fn to_command(self) -> CommandBytes {
        CommandBytes::copy_of(self.bytes).in_format(self.format)
    }
}

/// Result of one attempt at a proposal.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Attempt {
    /// The proposal was applied at this index. The bytes encode the outcome.
    Applied(LogIndex, Vec<u8>),
    /// No leader took the proposal, so this attempt was not applied. The node is the presumed leader, if one is known.
    NotTaken(Option<NodeId>),
    /// The proposal was sent, and its outcome is not known.
    Unknown,
    /// The group has stopped.
    Stopped,
    /// The proposal is not in this node's own session, so the leader refuses it.
    Foreign,
}

/// Status bytes of a reply.
const APPLIED: u8 = 0;
const NOT_TAKEN: u8 = 1;
const UNKNOWN: u8 = 2;
const STOPPED: u8 = 3;
const FOREIGN: u8 = 4;

impl Attempt {
    /// Converts the result of a proposal to this node's own group.
    #[must_use]
    pub fn of(proposed: Result<(LogIndex, Vec<u8>), ProposeError>) -> Self {
        match proposed {
            Ok((index, outcome)) => Self::Applied(index, outcome),
            Err(ProposeError::NotLeader { leader, .. }) => Self::NotTaken(leader),
            Err(ProposeError::Stopped { .. }) => Self::Stopped,
            Err(ProposeError::TimedOut { .. } | ProposeError::OutcomeUnknown { .. }) => Self::Unknown,
            Err(ProposeError::NoQuorum { .. } | ProposeError::Full { .. } | ProposeError::TooLong { .. }) => {
                Self::NotTaken(None)
            }
        }
    }

    /// Decodes the leader's reply. A reply with an unknown status counts as no reply.
    #[must_use]
    pub fn read(reply: &ProposeReply<'_>) -> Self {
        match (reply.status, reply.bytes.split_first_chunk::<8>()) {
            (APPLIED, Some((index, outcome))) => {
                Self::Applied(LogIndex(u64::from_le_bytes(*index)), outcome.to_vec())
            }
            (NOT_TAKEN, Some((leader, _))) => {
                let leader = u64::from_le_bytes(*leader);
                Self::NotTaken((leader != 0).then_some(NodeId(leader)))
            }
            (STOPPED, _) => Self::Stopped,
            (FOREIGN, _) => Self::Foreign,
            _ => Self::Unknown,
        }
    }

    /// Returns the status and the bytes of a reply with this result.
    #[must_use]
    pub fn encode(self) -> (u8, Vec<u8>) {
        match self {
            Self::Applied(index, outcome) => {
                let mut bytes = index.0.to_le_bytes().to_vec();
                bytes.extend_from_slice(&outcome);
                (APPLIED, bytes)
            }
            Self::NotTaken(leader) => (NOT_TAKEN, leader.map_or(0, |node| node.0).to_le_bytes().to_vec()),
            Self::Unknown => (UNKNOWN, Vec::new()),
            Self::Stopped => (STOPPED, Vec::new()),
            Self::Foreign => (FOREIGN, Vec::new()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outcome_reads_back_and_a_malformed_reply_means_an_unknown_outcome() {
        let all = [
            Attempt::Applied(LogIndex(7), vec![1, 2, 3]),
            Attempt::NotTaken(None),
            Attempt::NotTaken(Some(NodeId(3))),
            Attempt::Unknown,
            Attempt::Stopped,
            Attempt::Foreign,
        ];
        for attempt in all {
            let (status, bytes) = attempt.clone().encode();
            assert_eq!(Attempt::read(&ProposeReply { id: 1, status, bytes: &bytes }), attempt);
        }
        for (status, bytes) in [(APPLIED, &[0; 7][..]), (NOT_TAKEN, &[]), (9, &[0; 8])] {
            assert_eq!(Attempt::read(&ProposeReply { id: 1, status, bytes }), Attempt::Unknown);
        }
    }
}
