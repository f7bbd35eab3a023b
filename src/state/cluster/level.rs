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
    /// Highest level whose formats this build reads. It is higher than `BUILD` while a level is being developed.
    pub const READ: Self = Self(20);
    /// Level from which on the members know duties and leases.
    pub const DUTIES: Self = Self(5);
    /// Level from which on the members replicate growing files.
    pub const TAIL: Self = Self(6);
    /// Level from which on a shard may be on some of the nodes only.
    pub const PLACEMENT: Self = Self(6);
    /// Level from which on the holders of a shard say file by file what they have, before a copy goes.
    pub const HOLDINGS: Self = Self(9);
    /// Level from which on the members list and read each other's trash.
    pub const TRASH: Self = Self(9);
    /// Level from which on small files travel in the entries of the log.
    pub const INLINE: Self = Self(7);
    /// Level from which on the record of a growing file may have the file's last bytes.
    pub const TAIL_BYTES: Self = Self(8);
    /// Level from which on a manifest keeps receipts, which recognise a repeated change.
    pub const RECEIPTS: Self = Self(9);
    /// Level from which on the members tell each other that the loss of a growing file is accepted.
    pub const TAIL_LOSS: Self = Self(9);
    /// Level from which on an announcement may leave out a range of log entries.
    pub const ANNOUNCED_RANGE: Self = Self(9);
    /// Level from which on the members tell each other their problems.
    pub const PROBLEMS: Self = Self(9);
    /// Level from which on the founding of a cluster has an id.
    pub const FOUNDING: Self = Self(9);
    /// Level from which on a growing file is an entry of the manifest.
    pub const GROWING: Self = Self(10);
    /// Level from which on a single shard can have a generation, leases and assignments of its own.
    pub const SHARDS: Self = Self(11);
    /// Level from which on a shard can have cuts of a directory, and a file can have a mode and a time.
    pub const CUTS: Self = Self(12);
    /// Level from which on a shard has puts, copies and renames.
    pub const OBJECTS: Self = Self(13);
    /// Level from which on a shard keeps the last cut before a large loss, and the trash has folders and links.
    pub const KEPT_CUTS: Self = Self(14);
    /// Level from which on the cluster knows the shards for buckets.
    pub const BUCKETS: Self = Self(15);
    /// Level from which on a put streams into drafts, and the parts of uploads are objects.
    pub const STREAMS: Self = Self(16);
    /// Level from which on the entries of a shard have the leader's time, and buckets have settings.
    pub const DATED: Self = Self(17);
    /// Level from which on any core of a holder takes the stream of a put.
    pub const STREAMS_ON_ANY_CORE: Self = Self(18);
    /// Level from which on the cluster has access keys, buckets have quotas and expiry, and placement minds the disks.
    pub const TEAMS: Self = Self(19);
    /// Level from which on no link beyond loopback is plain without a permission.
    pub const SAFE_DEFAULTS: Self = Self(20);
}

impl Level {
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
