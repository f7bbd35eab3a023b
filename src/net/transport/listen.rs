//! Accepting connections. One deadline covers the time from the accept to the end of the handshake. The number of peers
//! that are not authenticated yet is limited. An authenticated connection passes to the core that serves its group.

use std::cell::{Cell, RefCell};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::rc::{Rc, Weak};

use crate::base::limits::{ACCEPT_BACKLOG, ACCEPT_PAUSE, READ_AHEAD_UNPROVEN_BYTES};
use crate::base::log_target;
use crate::net::auth::TlsSession;
use crate::uring::{Buffer, Core, Errno, Listener, Priority, Socket, Task, sleep, timeout};

use super::call_back::Opening;
use super::connection::{AuthenticatedSocket, ConnectionFacts};
use super::error::{Disconnect, RefusedCode};
use super::hand_over::{Accepted, Cargo, ConnectionPermit, HandOver};
use super::handshake::{self, Proven, Refusal, refuse};
use super::options::PeerIdentity;
use super::secure_socket::{CONTROL_RECORDS, halves};
use super::tls::receive;
use super::transport::Inner;

/// Accepted connections whose peers are not authenticated yet, in the order of their arrival.
#[derive(Default)]
pub(super) struct Unproven {
    next: Cell<u64>,
    waiting: RefCell<BTreeMap<u64, Stranger>>,
}

/// Source address of an unauthenticated connection, and the task of its handshake.
type Stranger = (IpAddr, Option<Task<()>>);

/// Number of connections from one address or network, and the oldest of them.
struct Crowd {
    count: usize,
    oldest: u64,
}

impl Crowd {
    fn rank(&self) -> (usize, Reverse<u64>) {
        (self.count, Reverse(self.oldest))
    }
}

/// Returns the range of addresses that one host may have: the upper half of an IPv6 address, or a whole IPv4 address.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(six) => IpAddr::from(Ipv6Addr::from_bits(six.to_bits() >> 64 << 64)),
        four @ IpAddr::V4(_) => four,
    }
}

impl Unproven {
    fn enter(&self, from: IpAddr) -> u64 {
        let id = self.next.get();
        self.next.set(id + 1);
        self.waiting.borrow_mut().insert(id, (from, None));
        id
    }

    fn leave(&self, id: u64) -> Option<Task<()>> {
        self.waiting.borrow_mut().remove(&id).and_then(|(_, task)| task)
    }

    fn len(&self) -> usize {
        self.waiting.borrow().len()
    }

    /// Returns the connection that gives way to a new one. The network with the most connections is chosen first, then
    /// its address with the most, and then the oldest connection of that address.
    ///
    /// So a host that opens many connections does not displace hosts that open few, even with the many addresses of an
    /// IPv6 host. Each connection has as much time as the crowd leaves to it.
    fn victim(&self) -> Option<u64> {
        let waiting = self.waiting.borrow();
        let mut networks: BTreeMap<IpAddr, Crowd> = BTreeMap::new();
        for (id, (from, _)) in waiting.iter() {
            networks.entry(network(*from)).or_insert(Crowd { count: 0, oldest: *id }).count += 1;
        }
        let (largest, _) = networks.iter().max_by_key(|(_, crowd)| crowd.rank())?;
        let mut addresses: BTreeMap<IpAddr, Crowd> = BTreeMap::new();
        for (id, (from, _)) in waiting.iter().filter(|(_, (from, _))| network(*from) == *largest) {
            addresses.entry(*from).or_insert(Crowd { count: 0, oldest: *id }).count += 1;
        }
        addresses.values().max_by_key(|crowd| crowd.rank()).map(|crowd| crowd.oldest)
    }

    pub(super) fn abort_all(&self) {
        let all = std::mem::take(&mut *self.waiting.borrow_mut());
        all.into_values().filter_map(|(_, task)| task).for_each(|task| task.abort());
    }
}

impl Inner {
    pub(super) async fn listen(self: &Rc<Self>, address: SocketAddr) -> Result<SocketAddr, Errno> {
        let listener = Listener::bind_with(address, ACCEPT_BACKLOG, self.options.socket).await?;
        let address = listener.address();
        let task = Core::current().spawn(Priority::Urgent, accept(Rc::downgrade(self), listener));
        self.listeners.borrow_mut().push(task);
        Ok(address)
    }

    /// Starts the handshake of an accepted connection. If too many handshakes are in progress, an earlier one gives
    /// way.
    pub(super) fn accepted(self: &Rc<Self>, socket: Socket, from: SocketAddr) {
        self.shared.stats.accepts.count();
        while self.unproven.len() >= self.options.caps.unproven.max(1) {
            let Some(victim) = self.unproven.victim() else { break };
            self.shared.stats.unproven_evicted.count();
            if let Some(task) = self.unproven.leave(victim) {
                task.abort();
            }
        }
        let id = self.unproven.enter(from.ip());
        let transport = Rc::downgrade(self);
        let ours = self.ours();
        let limit = self.timeouts.get().handshake;
        let task = Core::current().spawn(Priority::Urgent, async move {
            let answer = async {
                match first_bytes(&socket).await? {
                    (Opening::CallBack(ticket), _) => {
                        if let Some(transport) = transport.upgrade() {
                            transport.take_call_back(&ticket, Some(socket));
                        }
                        Ok(None)
                    }
                    (Opening::Dial | Opening::Short, first) => {
                        handshake::answer(&ours, socket, from.ip(), first).await.map(Some)
                    }
                }
            };
            let answered = timeout(limit, answer).await;
            let Some(transport) = transport.upgrade() else { return };
            let _mine = transport.unproven.leave(id);
            match answered {
                Ok(Ok(Some(proven))) => transport.proven(proven, from).await,
                Ok(Ok(None)) => {}
                Ok(Err(refusal)) => transport.count_refusal(&refusal, from),
                Err(_) => transport.shared.stats.unproven_timed_out.count(),
            }
        });
        // The task has not run yet: spawning only makes it ready.
        if let Some((_, place)) = self.unproven.waiting.borrow_mut().get_mut(&id) {
            *place = Some(task);
        }
    }

    fn count_refusal(&self, refusal: &Refusal, from: SocketAddr) {
        match refusal {
            Refusal::Code(code) => self.count_refused(*code, from),
            Refusal::Tls(error) => self.count_refused_as(RefusedCode::Certificate, error, from),
            Refusal::Disconnect(reason) if reason.is_rubbish() => {
                self.count_refused(RefusedCode::Protocol, from)
            }
            Refusal::Disconnect(_) => {}
        }
    }

    /// Counts a refused handshake and logs it. The log is throttled, so that a flood does not fill it.
    fn count_refused(&self, code: RefusedCode, from: SocketAddr) {
        self.count_refused_as(code, &code, from);
    }

    fn count_refused_as(&self, code: RefusedCode, why: &dyn fmt::Display, from: SocketAddr) {
        self.shared.stats.count_refused(code.number());
        let now = Core::current().now();
        if self.refusal_told.is_due(now) {
            tracing::warn!(target: log_target::TRANSPORT, %from, code = %why, "refused a connection");
        }
    }

    /// Checks whether an authenticated peer is admitted, and passes its connection to the right core.
    async fn proven(self: &Rc<Self>, proven: Proven, from: SocketAddr) {
        let core = self.options.core_of(proven.group);
        let permit = match self.take_permit(&proven.peer, from, core) {
            Ok(permit) => permit,
            Err(code) => return self.turn_away(&proven.socket, proven.tls, from, code).await,
        };
        let Proven { socket, tls, ahead, session, peer, class, .. } = proven;
        if let Some(known) = self.tls().filter(|_| tls.is_some()) {
            known.saw(peer.node, None);
        }
        let facts = ConnectionFacts {
            id: self.next_id(),
            peer,
            address: from,
            class,
            version: session.version,
            key: session.key,
            remote_core: None,
            dialled: None,
            caps: self.options.caps,
            permit: Cell::new(Some(permit)),
        };
        let keys = session.keys;
        if core == self.options.core_index {
            return self.keep(facts, AuthenticatedSocket { socket, ahead, keys, tls }).outbox.ready();
        }
        let Some(carry) = &self.options.carry else { return };
        let accepted = Box::new(Accepted { loose: socket.release(), keys, tls, facts, ahead });
        match carry(core, Box::new(HandOver(Cargo::Accepted(accepted)))) {
            Ok(()) => self.shared.stats.hand_overs.count(),
            Err(back) => {
                let HandOver(Cargo::Accepted(back)) = *back else { return };
                let Accepted { loose, tls, .. } = *back;
                self.turn_away(&Socket::adopt(loose), tls, from, RefusedCode::NoCore).await;
            }
        }
    }

    /// Takes a permit for an authenticated peer whose group runs on `core`.
    fn take_permit(
        &self,
        peer: &PeerIdentity,
        from: SocketAddr,
        core: u16,
    ) -> Result<ConnectionPermit, RefusedCode> {
        if self.is_shut_down() {
            return Err(RefusedCode::Stopping);
        }
        (self.options.admit)(peer)?;
        if core != self.options.core_index && self.options.carry.is_none() {
            return Err(RefusedCode::NoCore);
        }
        self.permits.take(peer.who(from), &self.options.caps).ok_or(RefusedCode::Busy)
    }

    async fn turn_away(&self, socket: &Socket, tls: Option<TlsSession>, from: SocketAddr, code: RefusedCode) {
        self.count_refused(code, from);
        let (_, mut outbound) = halves(socket, tls, CONTROL_RECORDS);
        // The time-out closes the socket of a peer that does not read its refusal.
        let _in_time = timeout(self.timeouts.get().handshake, refuse(&mut outbound, code)).await;
    }

    /// Takes over what another core has sent.
    pub(super) fn adopt(self: &Rc<Self>, HandOver(cargo): HandOver) {
        match cargo {
            Cargo::Accepted(accepted) => {
                let Accepted { loose, keys, tls, facts, ahead } = *accepted;
                let facts = ConnectionFacts { id: self.next_id(), ..facts };
                let socket = Socket::adopt(loose);
                self.keep(facts, AuthenticatedSocket { socket, ahead, keys, tls }).outbox.ready();
            }
            Cargo::Request { node, ticket, core } => {
                let asking = Rc::clone(self).ask_for_core(node, ticket, core);
                drop(Core::current().spawn(Priority::Urgent, asking));
            }
            Cargo::Answer { ticket, loose } => self.take_call_back(&ticket, loose.map(Socket::adopt)),
        }
    }
}

/// Receives until it is clear whether the peer dials or calls back. Returns that, and the bytes.
async fn first_bytes(socket: &Socket) -> Result<(Opening, Vec<u8>), Disconnect> {
    let mut first = Vec::new();
    loop {
        let (count, buffer) = receive(socket, Buffer::heap(READ_AHEAD_UNPROVEN_BYTES)).await?;
        first.extend_from_slice(&buffer.memory()[..count]);
        let opening = Opening::of(&first);
        if opening != Opening::Short {
            return Ok((opening, first));
        }
    }
}

async fn accept(transport: Weak<Inner>, listener: Listener) {
    loop {
        let accepted = listener.accept().await;
        let Some(transport) = transport.upgrade() else { return };
        match accepted {
            Ok((socket, from)) => transport.accepted(socket, from),
            Err(_) => {
                transport.shared.stats.accept_failures.count();
                drop(transport);
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::{ClusterId, Incarnation, NodeId};
    use crate::net::auth::{Secret, SecretSet};
    use crate::net::transport::{Transport, TransportOptions};
    use crate::uring::{Congestion, Op, SocketOptions};

    #[test]
    fn a_listener_has_the_options_of_the_connections_that_it_will_take() {
        let (core, script, _) = crate::uring::test_ring::core();
        let options = SocketOptions { congestion: Some(Congestion::Bbr) };
        core.spawn(Priority::Urgent, async move {
            let mut random = std::array::from_fn(|at| u8::try_from(at).expect("of 32"));
            let secrets = SecretSet::new(Secret::generate(&mut random).expect("not all alike"), None);
            let cluster = Some(ClusterId([1; 16]));
            let node = Some(NodeId(1));
            let ours = TransportOptions::new(cluster, node, Incarnation([2; 16]), secrets);
            let transport = Transport::new(TransportOptions { socket: options, ..ours });
            transport.listen(([127, 0, 0, 1], 0).into()).await
        });
        core.turn();
        let asked = |op: &Op| matches!(op, Op::Listen { options: found, .. } if *found == options);
        assert!(script.borrow().held.iter().any(|(_, op)| asked(op)));
    }

    #[test]
    fn the_oldest_connection_of_the_address_with_the_most_is_closed() {
        let unproven = Unproven::default();
        let ip = |last: u8| IpAddr::from([10, 0, 0, last]);
        assert_eq!(unproven.victim(), None);
        let lone = unproven.enter(ip(1));
        let first = unproven.enter(ip(2));
        let _second = unproven.enter(ip(2));
        assert_eq!(unproven.victim(), Some(first));
        unproven.leave(first);
        assert_eq!(unproven.victim(), Some(lone), "all alike: the oldest");
    }

    #[test]
    fn addresses_of_one_host_count_together_and_the_busiest_one_loses_a_connection() {
        let unproven = Unproven::default();
        let ip = |host: u16, last: u16| IpAddr::from([0x2001, 0xdb8, 0, host, 0, 0, 0, last]);
        let honest = unproven.enter(ip(1, 1));
        let crowd: Vec<u64> = (0..5).map(|last| unproven.enter(ip(2, last))).collect();
        assert_eq!(unproven.victim(), Some(crowd[0]), "not {honest}, which is older");
        let _twice = unproven.enter(ip(2, 3));
        assert_eq!(unproven.victim(), Some(crowd[3]), "a neighbour with one is not concerned");
        let mapped = IpAddr::from([0, 0, 0, 0, 0, 0xffff, 0x0a00, 1]);
        assert_eq!(network(mapped), IpAddr::from([10, 0, 0, 1]), "IPv4 in the clothes of IPv6");
    }
}
