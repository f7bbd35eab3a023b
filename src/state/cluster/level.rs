//! Level of a cluster: the formats and calls that its members may rely on of each other (decision D21).

use std::fmt;

use crate::base::wire::PROTOCOL;

/// Level of a cluster, or highest level of a build. A build reads everything of its level and of all earlier ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Level(pub u32);

impl Level {
    /// Promise of a root that this build has made, until it knows its cluster. Older builds refuse such a root.
    pub const NONE: Self = Self(0);
    /// Level of the first release, and of every cluster at its founding.
    pub const FIRST: Self = Self(1);
    /// Level of the last release, and the lowest one at which a cluster runs.
    pub const PREVIOUS: Self = Self(19);
    /// Highest level of this build.
    pub const BUILD: Self = Self(20);

    // The rules apply a stored entry by the level that the cluster had then. No other code needs these.
    /// Level from which on the founding of a cluster has an id.
    pub(super) const FOUNDING: Self = Self(9);
    /// Level from which on a single shard can have a generation, leases and assignments of its own.
    pub(super) const SHARDS: Self = Self(11);
    /// Level from which on a shard can have cuts of a directory.
    pub(super) const CUTS: Self = Self(12);
    /// Level from which on the cluster knows the shards for buckets.
    pub(super) const BUCKETS: Self = Self(15);
    /// Level from which on the cluster has access keys.
    pub(super) const TEAMS: Self = Self(19);

    /// Returns the newest protocol version of the builds of this level, or of the last release below that.
    #[must_use]
    pub fn protocol(self) -> u8 {
        if self >= Self::BUILD { PROTOCOL } else { PROTOCOL - 1 }
    }
}

impl Default for Level {
    fn default() -> Self {
        Self::FIRST
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
