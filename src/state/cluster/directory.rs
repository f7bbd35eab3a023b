//! Directory of the nodes. A node sends it to a lagging peer that has met a node it does not know.

use rkyv::{Archive, Deserialize, Serialize};

use super::node_record::NodeRecord;
use super::state::ClusterState;
use crate::base::ids::LogIndex;
use crate::base::limits::NODES_MAX;
use crate::base::wire::{DecodeError, ValueBytes, decode_value, encode_value};

/// Records of all nodes, as of one entry of the cluster's log.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub struct NodeDirectory {
    /// Log index of the latest change of any node.
    pub changed: LogIndex,
    /// Records of the nodes, in order of their ids.
    pub nodes: Vec<NodeRecord>,
}

impl NodeDirectory {
    /// Returns the directory of this state.
    #[must_use]
    pub fn of(state: &ClusterState) -> Self {
        let nodes = state.nodes().map(|node| node.record.clone()).collect();
        Self { changed: state.nodes_changed(), nodes }
    }

    /// Returns the bytes to send.
    #[must_use]
    pub fn encode(&self) -> ValueBytes {
        encode_value(self)
    }

    /// Decodes a directory.
    ///
    /// # Errors
    /// The bytes are not a directory of this format, or name more nodes than a cluster may have.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let directory: Self = decode_value(bytes)?;
        if directory.nodes.len() > NODES_MAX {
            return Err(DecodeError::Invalid {
                why: format!("{} nodes are too many", directory.nodes.len()),
            });
        }
        Ok(directory)
    }
}
