//! Holders of a shard, as errors name them.

use std::fmt;

use crate::ids::NodeId;

/// Nodes that hold a shard, at most seven of them.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Holders {
    nodes: [NodeId; 7],
    /// Whether the node that names them has the shard too, and refuses a change because it is being removed.
    is_departing: bool,
}

impl Holders {
    pub(crate) fn new(nodes: impl Iterator<Item = NodeId>) -> Self {
        let mut holders = Self::default();
        holders.nodes.iter_mut().zip(nodes).for_each(|(place, node)| *place = node);
        holders
    }

    pub(crate) fn departing(self, is_departing: bool) -> Self {
        Self { is_departing, ..self }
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
        match nodes.is_empty() {
            is_alone if self.is_departing => write!(
                f,
                "this node takes no changes, because its removal has begun; `ringway drain --undo` cancels that. \
                 Other holders of the shard: {}",
                if is_alone { "none".to_owned() } else { nodes.join(", ") }
            ),
            true => f.write_str("no node holds the shard now"),
            false => write!(f, "the shard is elsewhere, on these nodes: {}", nodes.join(", ")),
        }
    }
}
