//! Duties of the storage engines, and the plan that the cluster has for each node.

use std::fmt;

use rkyv::{Archive, Deserialize, Serialize};

use super::node_record::{Node, Role};
use crate::base::limits::{NODE_TEXT_BYTES_MAX, SHARDS_MAX};

/// Duty of a node's storage engine.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Archive, Serialize, Deserialize,
)]
#[rkyv(derive(Clone, Copy, PartialEq, Eq, Debug))]
pub enum Duty {
    /// The engine does everything.
    #[default]
    Standalone,
    /// The engine ingests data and answers queries.
    Writer,
    /// The engine answers queries.
    Reader,
    /// The engine compacts.
    Compactor,
}

/// Work that an engine does according to its duty.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Capability {
    /// Accepting data.
    Ingest,
    /// Answering queries.
    Query,
    /// Compacting segments.
    Compact,
    /// Distributing requests to other nodes.
    Coordinate,
}

/// Plan that the cluster has for a node.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub struct NodePlan {
    /// Duty of the node's engine.
    pub duty: Duty,
    /// Preference of the node as the holder of a lease. The highest one is chosen first, and 0 means never.
    pub priority: u32,
    /// Whether the node takes no new work, because an operator is about to stop or remove it.
    pub is_drained: bool,
    /// Failure domain of the node. Empty if none is known. Copies of a shard are in different ones.
    pub zone: String,
    /// Whether the node may vote in the cluster group, if that has some of the nodes as voters only.
    pub may_vote: bool,
    /// Shards that may be placed on the node, in ascending order. Empty for all of them.
    pub shards: Vec<u32>,
}

/// Reason why a node cannot hold a lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub enum Unfit {
    /// The node is not a member.
    Unknown,
    /// The node has not installed all segments yet.
    Learning,
    /// The duty of the node's engine does not include the work.
    Duty,
    /// The plan says that the node never holds a lease.
    Never,
    /// The node is drained.
    Drained,
    /// The node has no complete copy of the shard. Exists from level 11 on, like the reason below.
    NoCopy,
    /// The shard has the holder of the cluster's lease, which is another node.
    NotPrimary,
    /// Other nodes have a section for the shard, and this one has none. Exists from level 12 on.
    NoSection,
}

/// Priority of a node without a plan.
pub const PRIORITY_DEFAULT: u32 = 100;

impl Default for NodePlan {
    fn default() -> Self {
        Self {
            duty: Duty::Standalone,
            priority: PRIORITY_DEFAULT,
            is_drained: false,
            zone: String::new(),
            may_vote: true,
            shards: Vec::new(),
        }
    }
}

impl Duty {
    /// All duties.
    pub const ALL: [Self; 4] = [Self::Standalone, Self::Writer, Self::Reader, Self::Compactor];

    /// Returns whether the duty includes this work.
    #[must_use]
    pub fn can(self, work: Capability) -> bool {
        match self {
            Self::Standalone => true,
            Self::Writer => work != Capability::Compact,
            Self::Reader => work == Capability::Query,
            Self::Compactor => work == Capability::Compact,
        }
    }

    /// Parses the text that `Display` writes. There is no default for other text.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|duty| duty.to_string() == text)
    }
}

impl NodePlan {
    /// Returns the plan of a node that is about to be removed: it is drained, and may not vote in the cluster group.
    #[must_use]
    pub fn departing(self) -> Self {
        Self { is_drained: true, may_vote: false, ..self }
    }

    /// Returns the plan with the node drained or not. The end of the drain also cancels a removal.
    #[must_use]
    pub fn drained(self, is_drained: bool) -> Self {
        Self { is_drained, may_vote: !(is_drained && self.is_departing()), ..self }
    }

    /// Returns whether the node is about to be removed.
    pub(super) fn is_departing(&self) -> bool {
        self.is_drained && !self.may_vote
    }

    /// Returns whether the node gives its shards up, because it is to be removed. Older builds mark that by
    /// priority 0. A node that is only drained returns soon, and keeps its shards.
    pub(super) fn is_vacated(&self) -> bool {
        self.is_departing() || (self.is_drained && self.priority == 0)
    }

    /// Returns the rule that the plan breaks, if any.
    pub(super) fn fault(&self) -> Option<&'static str> {
        let is_plain = !self.zone.chars().any(|c| c.is_control() || c.is_whitespace());
        if self.zone.len() > NODE_TEXT_BYTES_MAX || !is_plain {
            return Some("a zone has at most 255 visible characters, and no blank");
        }
        let is_sorted = self.shards.is_sorted_by(|less, more| less < more);
        if !is_sorted || self.shards.last().is_some_and(|last| *last as usize >= SHARDS_MAX) {
            return Some("the shards of a node ascend, and are shards of a cluster");
        }
        None
    }

    /// Returns the reason why the node cannot hold the lease for this work, if there is one.
    pub(super) fn unfit(&self, node: Option<&Node>, work: Capability) -> Option<Unfit> {
        match node {
            None => Some(Unfit::Unknown),
            Some(node) if node.record.role == Role::Promotable => Some(Unfit::Learning),
            Some(_) if !self.duty.can(work) => Some(Unfit::Duty),
            Some(_) if self.priority == 0 => Some(Unfit::Never),
            Some(_) if self.is_drained => Some(Unfit::Drained),
            Some(_) => None,
        }
    }
}

impl fmt::Display for Duty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Standalone => "standalone",
            Self::Writer => "writer",
            Self::Reader => "reader",
            Self::Compactor => "compactor",
        })
    }
}

impl fmt::Display for Capability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ingest => "ingest",
            Self::Query => "query",
            Self::Compact => "compact",
            Self::Coordinate => "coordinate",
        })
    }
}

impl fmt::Display for Unfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unknown => "it is not a member",
            Self::Learning => "it has not installed all segments yet",
            Self::Duty => "the duty of its engine does not include this work",
            Self::Never => "its priority is 0, which means never",
            Self::Drained => "it is drained",
            Self::NoCopy => "it has no complete copy of the shard",
            Self::NoSection => "it has no section with `engine` or `markers` for the shard",
            Self::NotPrimary => {
                "without placement, a shard has the cluster's lease; switch the lease on for this shard first"
            }
        })
    }
}
