//! Options of a transport: the node's own identity, the admission of peers, time-outs and limits.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;

use crate::base::ids::{ClusterId, GroupId, Incarnation, Nanos, NodeId};
use crate::base::limits::{
    CONNECTIONS_DIALLED_MAX, CONNECTIONS_MAX, CONNECTIONS_PEER_MAX, CONNECTIONS_UNPROVEN_MAX, CORES_MAX,
    DIAL_TIMEOUT, HANDSHAKE_TIMEOUT, IDLE_TIMEOUT, LEND_CORES_MAX, PING_AFTER, STREAMS_MAX, UNUSED_TIMEOUT,
};
use crate::base::stats::Sent;
use crate::base::wire::{Class, PROTOCOL, Role};
use crate::net::auth::{KeyId, SecretSet, Side};
use crate::uring::SocketOptions;

use super::error::RefusedCode;
use super::hand_over::HandOver;
use super::send_path::SendPath;

/// Callback that decides whether an authenticated peer may connect. Such a peer holds the secret. The callback decides
/// whether it is a member, with the right incarnation.
pub type Admit = Rc<dyn Fn(&PeerIdentity) -> Result<(), RefusedCode>>;
/// Callback for a peer that answered a dial at this address, and that is not admitted for its incarnation.
type OtherLife = Rc<dyn Fn(&PeerIdentity, SocketAddr)>;
/// Callback that carries a connection to the core with this index, which calls `Transport::adopt`. On failure the
/// callback returns the connection.
pub type Carry = Rc<dyn Fn(u16, Box<HandOver>) -> Result<(), Box<HandOver>>>;

/// Options of a transport.
#[derive(Clone)]
pub struct TransportOptions {
    /// Cluster of this node; none before the node has bootstrapped or joined one.
    pub cluster: Option<ClusterId>,
    /// Id of this node; none for a puller, which is no member.
    pub node: Option<NodeId>,
    /// Incarnation of this node's data root. A puller draws one.
    pub incarnation: Incarnation,
    /// Secrets that this node holds.
    pub secrets: SecretSet,
    /// Time-outs.
    pub timeouts: Timeouts,
    /// Limits on connections and streams.
    pub caps: Caps,
    /// Socket options of every connection.
    pub socket: SocketOptions,
    /// Whether each connection uses the congestion control that suits its round trip. `socket` has the one to begin
    /// with.
    pub suits_distance: bool,
    /// Index of this core among the node's cores.
    pub core_index: u16,
    /// Number of the node's cores. Group `g` runs on core `g % core_count`.
    pub core_count: u16,
    /// Callback that admits peers.
    pub admit: Admit,
    /// Callback for a dialled peer with another incarnation than the admitted one.
    pub other_life: OtherLife,
    /// Callback that carries connections to the node's other cores. Without it, connections for those cores are
    /// refused.
    pub carry: Option<Carry>,
    /// Newest protocol version to agree on. It is lower than `PROTOCOL` only in simulations.
    pub protocol: u8,
}

impl TransportOptions {
    /// Returns the options of a node with one core and default limits, which admits every holder of the secret.
    #[must_use]
    pub fn new(
        cluster: Option<ClusterId>,
        node: Option<NodeId>,
        incarnation: Incarnation,
        secrets: SecretSet,
    ) -> Self {
        Self {
            cluster,
            node,
            incarnation,
            secrets,
            timeouts: Timeouts::default(),
            caps: Caps::default(),
            socket: SocketOptions::default(),
            suits_distance: false,
            core_index: 0,
            core_count: 1,
            admit: Rc::new(|_| Ok(())),
            other_life: Rc::new(|_, _| {}),
            carry: None,
            protocol: PROTOCOL,
        }
    }

    pub(super) fn role(&self) -> Role {
        if self.node.is_some() { Role::Node } else { Role::Puller }
    }

    pub(super) fn side(&self) -> Side {
        let node = self.node.unwrap_or(NO_NODE);
        Side { cluster: self.cluster, node, incarnation: self.incarnation }
    }

    pub(super) fn core_of(&self, group: GroupId) -> u16 {
        core_of(group, self.core_count)
    }
}

impl fmt::Debug for TransportOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cluster, node, core_index, core_count, .. } = self;
        write!(f, "TransportOptions({node:?} of {cluster:?}, core {core_index} of {core_count})")
    }
}

/// Node id on the wire for a peer that has none. Real ids count from 1.
pub(super) const NO_NODE: NodeId = NodeId(0);

/// Returns the core of a group on a node with `core_count` cores.
pub(super) fn core_of(group: GroupId, core_count: u16) -> u16 {
    u16::try_from(group.0 % u32::from(core_count.max(1))).expect("a remainder is below its 16-bit divisor")
}

/// Time-outs of a transport.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Timeouts {
    /// Longest time to connect.
    pub dial: Nanos,
    /// Longest time from the connect or accept to the end of the handshake.
    pub handshake: Nanos,
    /// Silence after which a ping is sent to the peer.
    pub ping: Nanos,
    /// Silence after which a connection is ended.
    pub idle: Nanos,
    /// Time without an open stream after which a connection is closed, if this node dialled it.
    pub unused: Nanos,
}

impl Default for Timeouts {
    fn default() -> Self {
        Self {
            dial: DIAL_TIMEOUT,
            handshake: HANDSHAKE_TIMEOUT,
            ping: PING_AFTER,
            idle: IDLE_TIMEOUT,
            unused: UNUSED_TIMEOUT,
        }
    }
}

/// Limits of a transport.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Caps {
    /// Number of connections in all.
    pub connections: usize,
    /// Number of accepted connections whose peers are not authenticated yet. Beyond it, the oldest connection of the
    /// address with the most connections gives way.
    pub unproven: usize,
    /// Number of accepted connections of one authenticated peer.
    pub peer: usize,
    /// Number of streams of one connection.
    pub streams: usize,
    /// Number of connections that are dialled for the streams of one class to one core of a peer.
    pub dialled: usize,
}

impl Default for Caps {
    fn default() -> Self {
        Self {
            connections: CONNECTIONS_MAX,
            unproven: CONNECTIONS_UNPROVEN_MAX,
            peer: CONNECTIONS_PEER_MAX,
            streams: STREAMS_MAX,
            dialled: CONNECTIONS_DIALLED_MAX,
        }
    }
}

impl Caps {
    /// Returns the limits of a node with these numbers of cores and shards, whose process may open `descriptors` files.
    ///
    /// Each pair of cores that share a group has a connection of each class, and each helping core has one more. A peer
    /// that dials does not tell its number of cores, so the limits have room for every number. Helping cores thus have
    /// places of their own.
    pub(crate) fn of_node(cores: u16, shards: u32, descriptors: usize) -> Self {
        let least = Self::default();
        let groups = shards as usize + 1;
        let pairs_max = usize::from(cores) * CORES_MAX;
        let control_and_tail = 2 * groups.min(pairs_max);
        let helpers = groups * usize::from(LEND_CORES_MAX);
        // A core that streams the puts of other cores has one connection for them all.
        let bulk = (groups + helpers + helpers.min(CORES_MAX)).min(pairs_max);
        let peer = least.peer + control_and_tail + bulk;
        // A node dials about as many connections as it accepts.
        let connections = (peer * (least.connections / least.peer)).min(descriptors / 2);
        // When a node starts, all cores of its peers dial at once.
        let unproven = (4 * groups).min(descriptors / 16).clamp(least.unproven, least.connections);
        Self { connections: connections.max(least.connections), unproven, peer, ..least }
    }
}

/// Peer to dial.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Peer {
    /// Node that must answer; none where only the address is known.
    pub node: Option<NodeId>,
    /// Address to dial.
    pub address: SocketAddr,
}

/// Identity of a peer. The peer's proof covers all of it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct PeerIdentity {
    /// Cluster of the peer; none for a node that has not joined yet.
    pub cluster: Option<ClusterId>,
    /// Node id of the peer; none for a puller.
    pub node: Option<NodeId>,
    /// Incarnation of the peer's data root.
    pub incarnation: Incarnation,
    /// Whether the peer is a node or a puller.
    pub role: Role,
    /// Whether this node dialled the peer. Otherwise the peer dialled this node.
    pub dialled: bool,
    /// Protocol version of the connection, which both sides support.
    pub version: u16,
}

/// Key under which a peer counts in the limits per peer. A node counts by its id. All other peers count by their source
/// address, because each of them draws its incarnation itself.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Who {
    /// Node with this id.
    Node(NodeId),
    /// All peers with this address that are no nodes.
    From(IpAddr),
}

impl PeerIdentity {
    /// Returns the key under which this peer counts when it connects from `address`.
    #[must_use]
    pub fn who(&self, address: SocketAddr) -> Who {
        self.node.map_or(Who::From(address.ip().to_canonical()), Who::Node)
    }
}

/// Status of one connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConnectionInfo {
    /// Identity of the peer.
    pub peer: PeerIdentity,
    /// Address of the peer.
    pub address: SocketAddr,
    /// Class of the connection.
    pub class: Class,
    /// Protocol version in use.
    pub version: u16,
    /// Id of the secret that authenticated the connection.
    pub key: KeyId,
    /// Whether the connection uses TLS.
    pub is_encrypted: bool,
    /// Whether the peer opened the socket in the place of a dial. `address` is the one that could not be dialled.
    pub is_called_back: bool,
    /// Number of open streams.
    pub streams: usize,
    /// Path by which payloads in buffers are sent.
    pub send_path: SendPath,
    /// Payload bytes that were sent, by path.
    pub sent: Sent,
    /// Congestion control in force, where the ring can report it.
    pub congestion: Option<String>,
    /// Last measured time from a ping to its answer.
    pub round_trip: Option<Nanos>,
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn all_cores_of_a_peer_and_their_helpers_fit_whatever_their_number() {
        let counts = [1, 2, 8, 31, 32, 256];
        for (ours, theirs) in counts.into_iter().flat_map(|ours| counts.map(|theirs| (ours, theirs))) {
            for shards in [1, 8, 64, 1024] {
                let pair = |group| (core_of(GroupId(group), theirs), core_of(GroupId(group), ours));
                let own = BTreeSet::from_iter((0..=shards).map(pair));
                let bulk = BTreeSet::from_iter(own.iter().flat_map(|&(from, to)| {
                    let helpers = (0..=LEND_CORES_MAX).map(move |next| (from + next) % theirs);
                    helpers.flat_map(move |helper| [(helper, to), (helper, helper % ours)])
                }));
                let needed = 2 * own.len() + bulk.len();
                let caps = Caps::of_node(ours, shards, 65_536);
                assert!(needed < caps.peer && 2 * needed < caps.connections, "{ours} {theirs} {shards}");
            }
        }
    }

    #[test]
    fn accepted_connections_take_at_most_half_of_the_open_files() {
        assert_eq!([1024, 4096].map(|files| Caps::of_node(32, 64, files).connections), [512, 2048]);
    }
}
