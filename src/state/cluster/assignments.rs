//! Assignments keep a shard on a node, from level 11 on. Commands, messages and the API call them the *pins* of a
//! shard.
//!
//! An operator sets an assignment, or a node requests one for itself. The two kinds are independent, so neither owner
//! removes an assignment of the other one.

use std::fmt;

use rkyv::{Archive, Deserialize, Serialize};

use crate::base::ids::{NodeId, ShardId};

/// Largest number of assignments. They have to fit into one snapshot.
pub(super) const ASSIGNMENTS_MAX: usize = 16 * 1024;

/// Assignment of a shard to a node, which keeps the shard there.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Archive, Serialize, Deserialize)]
pub struct Assignment {
    /// The shard.
    pub shard: ShardId,
    /// Node that is to hold the shard.
    pub node: NodeId,
    /// Whether the node has requested the assignment. Otherwise an operator has set it.
    pub is_requested: bool,
}

/// Change of the assignments.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub enum AssignmentCommand {
    /// Sets or removes an operator's assignment.
    Set {
        /// The shard.
        shard: ShardId,
        /// Node that is to hold the shard.
        node: NodeId,
        /// Whether the assignment exists afterwards.
        is_assigned: bool,
    },
    /// Replaces the assignments that a node has requested.
    Request {
        /// The node.
        node: NodeId,
        /// Shards that the node wants to hold.
        shards: Vec<ShardId>,
    },
}

/// Reason for which an assignment is not obeyed, or breaks another rule.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AssignmentObstacle {
    /// Other assignments take all copies of the shard.
    TooMany,
    /// The node has not answered for the time after which it is replaced.
    Replaced,
    /// The node does not answer, and has no copy yet.
    Silent,
    /// The disk of the node is full, and the node has no copy yet.
    DiskFull,
    /// The node is drained and has no copy yet, or is being removed.
    Drained,
    /// The plan of the node excludes the shard.
    Excluded,
    /// The assignment is obeyed, but keeps two copies in one zone while another zone has none.
    SharesZone,
}

impl fmt::Display for AssignmentObstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::TooMany => "the pin is not obeyed, because other pins take all copies of the shard",
            Self::Replaced => "the pin has ended until the node answers again",
            Self::Silent => "the pin waits, because the node does not answer",
            Self::DiskFull => "the pin waits, because the disk of the node is full",
            Self::Drained => "the pin is not obeyed, because the node is drained or is being removed",
            Self::Excluded => "the pin is not obeyed, because the plan of the node excludes the shard",
            Self::SharesZone => "pins keep two copies in one zone, while another zone has none",
        })
    }
}
