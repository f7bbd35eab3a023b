//! Reason why a batch was not applied.

use std::fmt;

use crate::ids::{Digest, NodeId};
use crate::manifest::Refusal;
use crate::segment::DigestError;
use crate::stats::{Counter, ProposalStats};

/// Reason why a batch was not applied, or is not known to be applied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ProposalError {
    /// No manifest accepts the path.
    Path {
        /// The path, escaped.
        path: String,
        /// Reason of the refusal.
        why: String,
    },
    /// The file cannot be digested.
    Digest {
        /// Path of the file.
        path: String,
        /// Reason of the failure.
        error: DigestError,
    },
    /// The file has changed since it was chosen.
    Changed {
        /// Path of the file.
        path: String,
    },
    /// The file does not have the digest that the engine gave.
    FlatDiffers {
        /// Path of the file.
        path: String,
        /// Digest that the engine gave.
        expected: Digest,
        /// Digest of the file.
        found: Digest,
    },
    /// The manifest refuses the batch.
    Refused(Refusal),
    /// No leader has taken the batch, so it was not applied.
    NoLeader {
        /// Last known leader.
        last: Option<NodeId>,
    },
    /// The batch was sent, and the time ran out before an answer came.
    OutcomeUnknown,
    /// Too many proposals are outstanding.
    TooMany,
    /// The record of this node's own proposals cannot be written.
    Disk {
        /// Reason of the failure.
        why: String,
    },
    /// A disk that the batch needs is full.
    DiskFull(FullDisks),
    /// The batch has conditions or a token, and the cluster's level is too low for that.
    NoConditions,
    /// The batch is not in this node's own session, so the leader refuses it.
    Foreign,
    /// The shard has stopped.
    Stopped,
}

/// Disks that take no new data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FullDisks {
    /// A disk of this node.
    Own,
    /// Disks of so many other voters that the rest are no majority.
    Others,
}

impl fmt::Display for FullDisks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Own => "the disk of this node is full",
            Self::Others => "the disks of the other nodes are full, so that no majority has room",
        })
    }
}

impl ProposalError {
    /// Returns the counter of this error.
    pub(super) fn counter<'a>(&self, stats: &'a ProposalStats) -> &'a Counter {
        match self {
            Self::Path { .. }
            | Self::Digest { .. }
            | Self::Changed { .. }
            | Self::FlatDiffers { .. }
            | Self::Refused(_)
            | Self::NoConditions
            | Self::Foreign => &stats.refused,
            Self::NoLeader { .. } => &stats.not_taken,
            Self::OutcomeUnknown => &stats.unknown,
            Self::TooMany | Self::Disk { .. } | Self::DiskFull(_) | Self::Stopped => &stats.failed,
        }
    }
}
