//! Hand-over of an authenticated connection from the core that accepted it to the core that serves its group.
//! [`ConnectionPermits`] limits the connections that a node accepts, whichever core serves them.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::base::ids::NodeId;
use crate::base::limits::CONNECTIONS_PEER_MAX;
use crate::net::auth::{SessionKeys, TlsSession};
use crate::uring::Loose;

use super::call_back::Ticket;
use super::connection::ConnectionFacts;
use super::options::{Caps, Who};

/// Message between the transports of two cores. Dropping it closes its connection and frees the permit.
pub struct HandOver(pub(super) Cargo);

/// Content of a [`HandOver`].
pub(super) enum Cargo {
    /// Connection for the core that serves its group.
    Accepted(Box<Accepted>),
    /// Request of `core` to the listening core: `node` is to call back.
    Request { node: NodeId, ticket: Ticket, core: u16 },
    /// Answer to `Request`, with the socket if the node has called.
    Answer { ticket: Ticket, loose: Option<Loose> },
}

/// Authenticated connection on its way between two cores.
pub(super) struct Accepted {
    pub(super) loose: Loose,
    pub(super) keys: SessionKeys,
    pub(super) tls: Option<TlsSession>,
    pub(super) facts: ConnectionFacts,
    /// Bytes that were received after the handshake.
    pub(super) ahead: Vec<u8>,
}

impl fmt::Debug for HandOver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Cargo::Accepted(line) => write!(f, "HandOver({:?}, {})", line.facts.peer, line.facts.class),
            Cargo::Request { .. } | Cargo::Answer { .. } => f.write_str("HandOver(call-back)"),
        }
    }
}

/// Compile-time check that a hand-over can pass between threads.
const _: fn() = || {
    fn passes_threads<T: Send>() {}
    passes_threads::<HandOver>();
};

/// Counts the accepted connections of a node, in all and for each peer.
#[derive(Debug, Default)]
pub(super) struct ConnectionPermits {
    total: Arc<AtomicUsize>,
    peers: RefCell<BTreeMap<Who, Arc<AtomicUsize>>>,
}

/// Permit of one accepted connection. Dropping it frees the permit, on any core.
#[derive(Debug)]
pub(super) struct ConnectionPermit {
    total: Arc<AtomicUsize>,
    peer: Arc<AtomicUsize>,
}

impl ConnectionPermits {
    /// Takes a permit for a connection of `peer`. Returns none if the peer or the node has as many as it may have.
    pub(super) fn take(&self, peer: Who, caps: &Caps) -> Option<ConnectionPermit> {
        let mut peers = self.peers.borrow_mut();
        peers.retain(|_, count| count.load(Ordering::Relaxed) > 0);
        let count = Arc::clone(peers.entry(peer).or_default());
        let most = match peer {
            Who::Node(_) => caps.peer,
            Who::From(_) => caps.peer.min(CONNECTIONS_PEER_MAX),
        };
        let is_full = count.load(Ordering::Relaxed) >= most;
        if is_full || self.total.load(Ordering::Relaxed) >= caps.connections {
            return None;
        }
        count.fetch_add(1, Ordering::Relaxed);
        self.total.fetch_add(1, Ordering::Relaxed);
        Some(ConnectionPermit { total: Arc::clone(&self.total), peer: count })
    }

    #[cfg(test)]
    fn taken(&self) -> usize {
        self.total.load(Ordering::Relaxed)
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        self.peer.fetch_sub(1, Ordering::Relaxed);
        self.total.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::Incarnation;
    use crate::base::wire::Role;
    use crate::net::transport::PeerIdentity;

    fn peer(node: u64) -> Who {
        Who::Node(NodeId(node))
    }

    /// Regression test: each incarnation once counted as a peer of its own, so that one puller could take all
    /// connections.
    #[test]
    fn a_puller_with_changing_incarnations_counts_as_one_peer() {
        let permits = ConnectionPermits::default();
        let caps = Caps { connections: 9, peer: 2, ..Caps::default() };
        let take = |draw: u8, from: [u8; 4]| {
            let cluster = None;
            let node = None;
            let role = Role::Puller;
            let incarnation = Incarnation([draw; 16]);
            let identity = PeerIdentity { cluster, node, incarnation, role, dialled: false, version: 1 };
            permits.take(identity.who((from, u16::from(draw)).into()), &caps)
        };
        let _two = (take(1, [10, 0, 0, 1]).expect("room"), take(2, [10, 0, 0, 1]).expect("room"));
        assert!(take(3, [10, 0, 0, 1]).is_none());
        assert!(take(3, [10, 0, 0, 2]).is_some(), "from elsewhere");
    }

    #[test]
    fn permits_are_bounded_for_each_peer_and_in_total_and_are_freed_on_drop() {
        let permits = ConnectionPermits::default();
        let caps = Caps { connections: 3, peer: 2, ..Caps::default() };
        let first = permits.take(peer(1), &caps).expect("room");
        let _second = permits.take(peer(1), &caps).expect("room");
        assert!(permits.take(peer(1), &caps).is_none(), "the peer's bound");
        let third = permits.take(peer(2), &caps).expect("another peer");
        assert!(permits.take(peer(3), &caps).is_none(), "the node's bound");
        std::thread::spawn(move || drop((first, third))).join().expect("it ends");
        assert_eq!(permits.taken(), 1);
        assert!(permits.take(peer(1), &caps).is_some());
        assert_eq!(permits.peers.borrow().len(), 1, "who has gone is forgotten");
    }
}
