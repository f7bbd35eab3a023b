//! Agreed time, as a replica sees it.

use super::context::Replica;
use crate::base::clocks::Clocks;
use crate::base::ids::UnixNanos;
use crate::uring::Core;

/// Clocks by which a replica dates entries.
pub(crate) struct Dates {
    clocks: Clocks,
}

impl Dates {
    pub(crate) fn new(clocks: Clocks) -> Self {
        Self { clocks }
    }
}

impl Replica {
    /// Returns the time on which the voters of the cluster agree, if there is one.
    pub(crate) fn agreed_time(&self) -> Option<UnixNanos> {
        Some(self.dates.clocks.agreed(Core::current().clocks())?.time)
    }
}
