//! Errors of `ringway recover`.

use std::fmt;

use crate::ids::{GroupId, NodeId};
use crate::offline::stopped_root::RootError;

/// Error of a recovery.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum RecoverError {
    /// The root cannot be used, or belongs to another node.
    Root(RootError),
    /// The root's generation cannot be read.
    Generation {
        /// Explanation.
        why: String,
    },
    /// None of the given roots has a log of the group.
    NoLog {
        /// Id of the group.
        group: GroupId,
    },
    /// None of the given roots has a log of the group, because other nodes hold its shard.
    Elsewhere {
        /// Id of the group.
        group: GroupId,
        /// Nodes that hold the shard.
        nodes: Vec<NodeId>,
    },
    /// The node is not a member of the cluster.
    NotAMember {
        /// Id of the node.
        node: NodeId,
    },
    /// A majority of a group's voters runs without this node. Two histories would come of a recovery.
    GoesOn {
        /// Id of the group.
        group: GroupId,
        /// Members that answered.
        nodes: Vec<NodeId>,
    },
    /// With this node there is a majority of every group.
    NotNeeded {
        /// Members that answered.
        nodes: Vec<NodeId>,
    },
    /// The secret cannot be used.
    Secret {
        /// Explanation.
        why: String,
    },
}

impl From<RootError> for RecoverError {
    fn from(error: RootError) -> Self {
        Self::Root(error)
    }
}

pub(crate) fn list(nodes: &[NodeId]) -> String {
    let nodes: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    format!("{} {}", if nodes.len() == 1 { "node" } else { "nodes" }, nodes.join(", "))
}

impl fmt::Display for RecoverError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Root(error) => error.fmt(f),
            Self::Generation { why } | Self::Secret { why } => f.write_str(why),
            Self::NoLog { group } => write!(
                f,
                "the root has no log of {}; run the command on a node that has one, or name a copy of that node's \
                 root with --root, or let a shard go on empty with --accept-loss",
                group.folder()
            ),
            Self::Elsewhere { group, nodes } => write!(
                f,
                "this node does not hold {}; let it go on empty with --accept-loss, or name a copy of the root of one \
                 of these nodes with --root: {}",
                group.folder(),
                list(nodes)
            ),
            Self::NotAMember { node } => write!(f, "node {node} is not a member of the cluster"),
            Self::GoesOn { group, nodes } => write!(
                f,
                "{} of the cluster still run and can go on with {} by themselves; stop them first",
                list(nodes),
                group.folder()
            ),
            Self::NotNeeded { nodes } => write!(
                f,
                "there is a majority of every group together with {}; start this node as usual",
                list(nodes)
            ),
        }
    }
}

impl std::error::Error for RecoverError {}
