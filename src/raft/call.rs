//! The calls that members of a group make.

/// Calls that a member makes to another.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Call {
    /// Appends entries; without entries, a heartbeat.
    Append,
    /// Requests a vote for a candidate.
    Vote,
    /// Asks whether the candidate would get the vote.
    PreVote,
    /// Hands leadership to another voter.
    Transfer,
    /// Announces a snapshot.
    SnapshotBegin,
    /// Sends one piece of the snapshot.
    SnapshotPiece,
    /// Ends the snapshot: all pieces were sent.
    SnapshotEnd,
    /// Asks the leader up to which entry a read has to wait.
    Barrier,
    /// Whether the log of the node takes part in the group.
    LogState,
    /// The log that began after a loss takes part from now on.
    Admit,
    /// The log has lost entries that it had acknowledged to this leader.
    Reverted,
    /// Asks for the member's level, and for its promise of a level.
    Level,
    /// Tells the caller's address.
    Address,
    /// Asks a member about itself.
    Facts,
    /// Asks a member something about the cluster.
    Query,
    /// Sign of life of a node, in the cluster group.
    Sign,
    /// Asks a follower that has the whole log to wait for no more heartbeats.
    Sleep,
}

impl Call {
    const ALL: [Self; 17] = [
        Self::Append,
        Self::Vote,
        Self::PreVote,
        Self::Transfer,
        Self::SnapshotBegin,
        Self::SnapshotPiece,
        Self::SnapshotEnd,
        Self::Barrier,
        Self::LogState,
        Self::Admit,
        Self::Reverted,
        Self::Level,
        Self::Address,
        Self::Facts,
        Self::Query,
        Self::Sign,
        Self::Sleep,
    ];

    /// Whether the call wakes a group that sleeps. A candidate's call does so in its own way.
    pub(super) fn is_news(self) -> bool {
        match self {
            Self::Append
            | Self::Transfer
            | Self::SnapshotBegin
            | Self::SnapshotPiece
            | Self::SnapshotEnd
            | Self::Barrier
            | Self::Admit
            | Self::Reverted => true,
            Self::Vote
            | Self::PreVote
            | Self::LogState
            | Self::Level
            | Self::Address
            | Self::Facts
            | Self::Query
            | Self::Sign
            | Self::Sleep => false,
        }
    }

    pub(super) fn number(self) -> u8 {
        match self {
            Self::Append => 1,
            Self::Vote => 2,
            Self::PreVote => 3,
            Self::Transfer => 4,
            Self::SnapshotBegin => 5,
            Self::SnapshotPiece => 6,
            Self::SnapshotEnd => 7,
            Self::Barrier => 8,
            Self::LogState => 9,
            Self::Admit => 10,
            Self::Reverted => 11,
            Self::Level => 12,
            Self::Address => 13,
            Self::Facts => 14,
            Self::Query => 15,
            Self::Sign => 16,
            Self::Sleep => 17,
        }
    }

    pub(super) fn of_number(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|call| call.number() == number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_call_has_its_own_number() {
        for call in Call::ALL {
            assert_eq!(Call::of_number(call.number()), Some(call));
        }
    }
}
