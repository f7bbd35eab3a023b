//! Common parts of `serve` and `pull`, which work from point to point. Neither end is a member of a cluster. The two
//! ends share only a secret.

use std::rc::Rc;

use crate::base::ids::{ClusterId, Incarnation, NodeId};
use crate::net::auth::SecretSet;
use crate::net::transport::{RefusedCode, Transport, TransportOptions};
use crate::uring::{Congestion, Core, SocketOptions};

/// Node id of the serving end.
pub(crate) const SOURCE: NodeId = NodeId(1);
/// Congestion control of connections between the two ends, unless their round trip is long.
pub(crate) const CONGESTION: Congestion = Congestion::Cubic;
/// Cluster id that both ends name. With it, no connection of a real cluster is taken for one of these.
const CLUSTER: ClusterId = ClusterId(*b"ringway-point-v1");

/// Creates a transport of the current core for one end. The source is node 1, and a puller has no node id.
pub(crate) fn transport(secrets: SecretSet, node: Option<NodeId>) -> Transport {
    let incarnation = Incarnation(Core::current().random());
    let mut options = TransportOptions::new(Some(CLUSTER), node, incarnation, secrets);
    options.socket = SocketOptions { congestion: Some(CONGESTION) };
    options.suits_distance = true;
    if node.is_some() {
        // The source refuses peers that name a node id. Each id would count as another peer.
        options.admit = Rc::new(|peer| if peer.node.is_some() { Err(RefusedCode::Role) } else { Ok(()) });
    }
    Transport::new(options)
}
