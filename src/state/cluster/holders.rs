//! Holders of a shard, as errors name them.

use std::fmt;

use crate::base::ids::NodeId;
use crate::base::problems::{Action, Tools, advice};

/// Nodes that hold a shard, at most seven of them, and the reason for which the node that names them takes no call.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Holders {
    nodes: [NodeId; 7],
    why: NotHere,
}

/// Reason for which a node does not take a call to a shard.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) enum NotHere {
    /// The shard is placed on other nodes.
    #[default]
    Away,
    /// The node has the shard too, and refuses a change because it is being removed.
    Departing(Tools),
    /// The shard is placed on the node, which is about to open it.
    Opening,
    /// The shard's log or snapshot is damaged.
    Damaged,
    /// The disk has too little space to open the shard.
    DiskFull,
    /// Another file or a directory of the shard cannot be used.
    Inaccessible,
}

impl Holders {
    pub(crate) fn new(nodes: impl Iterator<Item = NodeId>) -> Self {
        let mut holders = Self::default();
        holders.nodes.iter_mut().zip(nodes).for_each(|(place, node)| *place = node);
        holders
    }

    pub(crate) fn because(self, why: NotHere) -> Self {
        Self { why, ..self }
    }

    /// Returns whether the shard is placed on other nodes only, or is leaving this one.
    #[must_use]
    pub fn is_away(&self) -> bool {
        matches!(self.why, NotHere::Away | NotHere::Departing(_))
    }

    /// Returns whether this node is opening the shard. The call may succeed here in a moment.
    #[must_use]
    pub fn is_opening(&self) -> bool {
        self.why == NotHere::Opening
    }

    /// Returns whether the shard is placed on this node, which cannot open it. The problem `shard_unopened` says why.
    #[must_use]
    pub fn is_unopened(&self) -> bool {
        !self.is_away() && !self.is_opening()
    }

    /// Returns the nodes.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        // Node ids count from 1, so 0 is an empty place.
        self.nodes.into_iter().filter(|node| node.0 != 0)
    }
}

impl fmt::Display for Holders {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes: Vec<String> = self.nodes().map(|node| node.to_string()).collect();
        let list = if nodes.is_empty() { "none".to_owned() } else { nodes.join(", ") };
        let unopened = |f: &mut fmt::Formatter<'_>, cause: &str| {
            write!(f, "this node cannot open the shard, because {cause}; see its problem `shard_unopened`")
        };
        match self.why {
            NotHere::Away if nodes.is_empty() => return f.write_str("no node holds the shard now"),
            NotHere::Away => return write!(f, "the shard is elsewhere, on these nodes: {list}"),
            NotHere::Departing(tools) => f.write_str(
                &advice!(
                    "this node takes no changes, because its removal has begun; {} cancels that",
                    Action::UndoDrain
                )
                .text(tools),
            ),
            NotHere::Opening => f.write_str("this node is opening the shard; try again"),
            NotHere::Damaged => unopened(f, "its log or snapshot is damaged"),
            NotHere::DiskFull => unopened(f, "the disk is full"),
            NotHere::Inaccessible => unopened(f, "a file or directory cannot be used"),
        }?;
        write!(f, ". Other holders of the shard: {list}")
    }
}
