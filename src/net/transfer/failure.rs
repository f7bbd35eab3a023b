//! Results of a fetch: success, or the reason why the segment did not arrive, and whether the source is at fault.

use crate::base::stats::FAILURES_COUNTED;

/// Successful result of a fetch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fetched {
    /// The segment has landed.
    Landed,
    /// The segment has landed with content that this node held already. The number is its size in bytes.
    Linked(u64),
    /// The segment was present already.
    Held,
}

/// Reason why a fetch ended without the segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Failure {
    /// The source does not have the segment.
    NotHere,
    /// The source refuses this node. The source rests before it is asked again.
    NotAllowed,
    /// The source is busy, or is stopping.
    Busy,
    /// There is no connection, or it broke.
    Unreachable,
    /// Nothing arrived for `PROGRESS_TIMEOUT`.
    NoProgress,
    /// The received bytes do not have the committed digest.
    Corrupt,
    /// This disk is full. All fetches pause.
    DiskFull,
    /// This disk failed in another way.
    Disk,
}

impl Failure {
    /// All failures, each at the index of its counter.
    pub const ALL: [Self; FAILURES_COUNTED] = [
        Self::NotHere,
        Self::NotAllowed,
        Self::Busy,
        Self::Unreachable,
        Self::NoProgress,
        Self::Corrupt,
        Self::DiskFull,
        Self::Disk,
    ];

    /// Returns the index of the failure's counter.
    #[must_use]
    pub const fn place(self) -> usize {
        match self {
            Self::NotHere => 0,
            Self::NotAllowed => 1,
            Self::Busy => 2,
            Self::Unreachable => 3,
            Self::NoProgress => 4,
            Self::Corrupt => 5,
            Self::DiskFull => 6,
            Self::Disk => 7,
        }
    }

    /// Whether the source, or the way to it, is at fault.
    #[must_use]
    pub fn blames_source(self) -> bool {
        match self {
            Self::NotAllowed | Self::Busy | Self::Unreachable | Self::NoProgress | Self::Corrupt => true,
            Self::NotHere | Self::DiskFull | Self::Disk => false,
        }
    }

    /// Whether the source could not be reached, or refused this node. Such a failure is over when the source contacts
    /// this node by itself.
    #[must_use]
    pub fn is_out_of_reach(self) -> bool {
        matches!(self, Self::NotAllowed | Self::Unreachable)
    }

    /// Returns the name of the failure in status and metrics.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::NotHere => "not_here",
            Self::NotAllowed => "not_allowed",
            Self::Busy => "busy",
            Self::Unreachable => "unreachable",
            Self::NoProgress => "no_progress",
            Self::Corrupt => "corrupt",
            Self::DiskFull => "disk_full",
            Self::Disk => "disk",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_failure_is_counted_in_a_slot_of_its_own() {
        assert!(Failure::ALL.into_iter().map(Failure::place).eq(0..FAILURES_COUNTED));
    }
}
