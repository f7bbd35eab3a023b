//! Errors of the handshake. Each text tells the operator how to correct the error, and none contains a secret.

use std::fmt;

use crate::base::ids::{ClusterId, Incarnation, NodeId};

use super::transcript::Versions;

/// Side of a handshake.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// Side that dialled.
    Initiator,
    /// Side that was dialled.
    Responder,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Initiator => "initiator",
            Self::Responder => "responder",
        })
    }
}

/// Reason why a handshake was refused. The connection is closed, and the peer's claims are ignored.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum HandshakeError {
    /// The peer belongs to another cluster.
    #[error(
        "the peer is of cluster {theirs}, this node of {ours}: unless one of them has yet to follow a recovery, \
         correct the peer's address"
    )]
    OtherCluster {
        /// Cluster of this node.
        ours: ClusterId,
        /// Cluster of the peer.
        theirs: ClusterId,
    },
    /// Neither side belongs to a cluster yet.
    #[error("neither side belongs to a cluster: bootstrap one, or join through a member")]
    NoCluster,
    /// The peer claims the id of this node. Either this node's own messages came back, or a data root was copied.
    #[error(
        "the peer claims to be node {node}, as we do: correct its address, or start the copy from an empty root"
    )]
    OurselvesAgain {
        /// Id that both sides claim.
        node: NodeId,
    },
    /// Another node answers at the address that was dialled.
    #[error("node {found} answers where node {expected} was dialled: correct the address")]
    OtherNode {
        /// Node that was dialled.
        expected: NodeId,
        /// Node that answered.
        found: NodeId,
    },
    /// The node that answers has another data root than the one that was dialled.
    #[error("node {node} answers as incarnation {found}, {expected} was dialled: read its entry again")]
    OtherIncarnation {
        /// Id of the node.
        node: NodeId,
        /// Incarnation that was dialled.
        expected: Incarnation,
        /// Incarnation that answered.
        found: Incarnation,
    },
    /// The two sides support no common version.
    #[error("no common version: we speak {ours}, the peer {theirs}: upgrade the older side")]
    NoCommonVersion {
        /// Versions that this node supports.
        ours: Versions,
        /// Versions that the peer supports.
        theirs: Versions,
    },
    /// The responder did not choose the newest version that both sides support.
    #[error("the peer chose version {chosen} where both speak {best}: something tampers, or it is faulty")]
    Downgrade {
        /// Newest version that both sides support.
        best: u16,
        /// Version that the responder chose.
        chosen: u16,
    },
    /// The two sides have no secret in common.
    #[error("no secret in common: give both nodes the cluster's secret file")]
    NoCommonSecret,
    /// The responder chose a secret that was not offered.
    #[error("the peer chose a secret that was not offered: something tampers, or it is faulty")]
    SecretNotOffered,
    /// The peer sent this node's own nonce back.
    #[error("the peer sent our own nonce back: something reflects our messages")]
    NonceRepeated,
    /// The proof is wrong: its sender does not have the secret, or saw other messages.
    #[error("the {of}'s proof is wrong: its secret is another one, or something changed the messages")]
    WrongProof {
        /// Side that sent the proof.
        of: Role,
    },
}
