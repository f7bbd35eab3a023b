//! Leases: work that only one node may do at a time, in the cluster or in one shard. The epoch of a lease rises with
//! each grant. The logs of the shards enforce them (`manifest::Fence`).

use std::fmt;

use rkyv::{Archive, Deserialize, Serialize};

use super::duty::Capability;
use crate::base::ids::{Incarnation, Nanos, NodeId, ShardId};

/// Work that a lease is for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Archive, Serialize, Deserialize)]
#[rkyv(derive(Clone, Copy, PartialEq, Eq, Debug))]
pub enum LeaseKind {
    /// Writing: the holder is the primary writer, and the other writers are its standbys.
    Writer,
    /// Compaction.
    Compactor,
}

/// Name of a lease: the cluster's, or that of one shard.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Archive, Serialize, Deserialize)]
pub struct LeaseId {
    /// Work that the lease is for.
    pub kind: LeaseKind,
    /// Shard of the lease. `None` for the cluster's.
    pub shard: Option<ShardId>,
}

/// Choice of the holder.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Archive, Serialize, Deserialize,
)]
#[rkyv(derive(Clone, Copy, PartialEq, Eq, Debug))]
pub enum LeaseMode {
    /// There is no lease, and every node may do the work.
    #[default]
    Off,
    /// The cluster chooses the first holder. Afterwards only an operator replaces one that is silent.
    Manual,
    /// The cluster also replaces a holder that is silent.
    Automatic,
}

/// Settings of a lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub struct LeaseRule {
    /// Choice of the holder.
    pub mode: LeaseMode,
    /// Silence in milliseconds after which a holder has lost the lease.
    pub silence_millis: u32,
    /// Time in milliseconds for which a node that lost the lease by its silence is chosen only if there is no other.
    pub cool_down_millis: u32,
    /// Longest time in milliseconds that a holder has to complete its work before it hands the lease over.
    pub hand_over_millis: u32,
}

/// Node that holds a lease, with the incarnation of its data root.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub struct Holder {
    /// The node.
    pub node: NodeId,
    /// Incarnation that got the lease. Another incarnation lacks segments, and does not hold it.
    pub incarnation: Incarnation,
}

/// State of a lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Archive, Serialize, Deserialize)]
pub struct Lease {
    /// Settings of the lease.
    pub rule: LeaseRule,
    /// Epoch of the latest grant. It also rises when the lease is switched off.
    pub epoch: u64,
    /// Present holder.
    pub holder: Option<Holder>,
    /// Node to which the holder is to hand the lease over.
    pub successor: Option<NodeId>,
    /// Node that held the lease before, and lost it by its silence.
    pub lost_by: Option<NodeId>,
}

/// Command about the leases of single shards.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub enum LeaseCommand {
    /// Gives a shard a rule of its own. With the mode `Off`, the shard has the cluster's rule again.
    SetRule {
        /// Kind of the lease.
        kind: LeaseKind,
        /// Shard of the lease.
        shard: ShardId,
        /// New rule.
        rule: LeaseRule,
    },
    /// Changes leases. Each change is performed or refused by itself.
    Change(Vec<LeaseChange>),
}

/// Change of the holder of one lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub struct LeaseChange {
    /// Lease to change.
    pub lease: LeaseId,
    /// Next holder.
    pub to: NodeId,
    /// Epoch that the proposer saw.
    pub seen: u64,
    /// Way in which the next holder gets the lease.
    pub way: Way,
}

/// Way in which a node gets a lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub enum Way {
    /// The node has the lease from now on, under the next epoch.
    Grant {
        /// Whether the present holder lost the lease by its silence.
        by_silence: bool,
    },
    /// The present holder completes its changes, and then grants the lease.
    HandOver {
        /// Whether an operator has asked for this.
        is_chosen: bool,
    },
}

impl Default for LeaseRule {
    fn default() -> Self {
        Self { mode: LeaseMode::Off, silence_millis: 1500, cool_down_millis: 60_000, hand_over_millis: 5000 }
    }
}

impl LeaseKind {
    /// Both kinds.
    pub const ALL: [Self; 2] = [Self::Writer, Self::Compactor];

    /// Returns the work that the lease is for.
    #[must_use]
    pub fn work(self) -> Capability {
        match self {
            Self::Writer => Capability::Ingest,
            Self::Compactor => Capability::Compact,
        }
    }

    /// Parses the text that `Display` writes.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.to_string() == text)
    }
}

impl LeaseId {
    /// Returns the name of a shard's lease.
    #[must_use]
    pub fn of_shard(kind: LeaseKind, shard: ShardId) -> Self {
        Self { kind, shard: Some(shard) }
    }

    /// Returns the name of a shard's writer lease.
    #[must_use]
    pub fn writer(shard: ShardId) -> Self {
        Self::of_shard(LeaseKind::Writer, shard)
    }
}

impl From<LeaseKind> for LeaseId {
    fn from(kind: LeaseKind) -> Self {
        Self { kind, shard: None }
    }
}

impl LeaseMode {
    /// Parses the text that `Display` writes.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        [Self::Off, Self::Manual, Self::Automatic].into_iter().find(|mode| mode.to_string() == text)
    }
}

impl LeaseRule {
    /// Shortest silence that may end a lease. A leader of a group may be silent for as long during an election.
    const SILENCE_MILLIS_MIN: u32 = 500;

    pub(super) fn is_valid(&self) -> bool {
        self.silence_millis >= Self::SILENCE_MILLIS_MIN
    }

    /// Returns the silence after which a holder has lost the lease.
    #[must_use]
    pub fn silence(&self) -> Nanos {
        Nanos::from_millis(self.silence_millis.into())
    }

    /// Returns the time for which a node that lost the lease is avoided.
    #[must_use]
    pub fn cool_down(&self) -> Nanos {
        Nanos::from_millis(self.cool_down_millis.into())
    }

    /// Returns the longest time of a switchover.
    #[must_use]
    pub fn hand_over(&self) -> Nanos {
        Nanos::from_millis(self.hand_over_millis.into())
    }
}

impl Lease {
    /// Returns whether the lease is in use.
    #[must_use]
    pub fn is_on(&self) -> bool {
        self.rule.mode != LeaseMode::Off
    }

    pub(super) fn is_valid(&self) -> bool {
        self.rule.is_valid() && (self.is_on() || self.holder.is_none())
    }
}

impl fmt::Display for LeaseKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Writer => "writer",
            Self::Compactor => "compactor",
        })
    }
}

impl fmt::Display for LeaseMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Off => "off",
            Self::Manual => "manual",
            Self::Automatic => "automatic",
        })
    }
}
