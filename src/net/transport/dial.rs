//! Dialling. All streams to the same core of the same peer in the same class share one connection. Callers that ask for
//! it at the same time share one dial. The memory of failed dials is bounded.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::rc::Rc;

use crate::base::backoff::Backoff;
use crate::base::broken::{self, Broken};
use crate::base::config::UNKNOWN_HOST;
use crate::base::ids::{GroupId, Nanos, NodeId};
use crate::base::limits::{DIAL_BACKOFF_FIRST, DIAL_BACKOFF_MAX, DIAL_FAILURES_MAX, TLS_TRY_AGAIN};
use crate::base::wire::Class;
use crate::net::auth::TlsError;
use crate::uring::{Core, Errno, Notify, Priority, Socket, timeout};

use super::connection::{AuthenticatedSocket, Connection, ConnectionFacts};
use super::error::{DialError, DialPhase, Disconnect, RefusedCode};
use super::handshake::{self, Ours, Proven};
use super::options::{Peer, core_of};
use super::secure_socket::Connected;
use super::tls;
use super::transport::Inner;

/// Peer and class of a dial. An open connection serves a dial with the same key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct DialKey {
    pub(super) node: Option<NodeId>,
    pub(super) address: SocketAddr,
    pub(super) class: Class,
    /// Whether the peer opens the socket.
    pub(super) is_called_back: bool,
}

impl DialKey {
    pub(super) fn new(peer: Peer, class: Class) -> Self {
        Self { node: peer.node, address: peer.address, class, is_called_back: false }
    }

    /// Returns the key of the same connection with a socket from the other side.
    pub(super) fn reversed(self) -> Self {
        Self { is_called_back: !self.is_called_back, ..self }
    }
}

/// Dials in progress, and failed dials.
#[derive(Debug, Default)]
pub(super) struct Dials {
    under_way: RefCell<BTreeMap<DialKey, Rc<Attempt>>>,
    failures: RefCell<BTreeMap<DialKey, Failure>>,
    /// Peers that do not speak TLS, and the time from which on it is tried again.
    plain: RefCell<BTreeMap<SocketAddr, Nanos>>,
}

#[derive(Debug, Default)]
struct Attempt {
    ended: Notify,
    outcome: RefCell<Option<Result<Rc<Connection>, DialError>>>,
}

#[derive(Clone, Debug)]
struct Failure {
    count: u32,
    at: Nanos,
    retry_at: Nanos,
    error: DialError,
}

impl Dials {
    /// Returns an error if the last dial failed too recently to dial again.
    fn too_early(&self, key: &DialKey, now: Nanos) -> Option<DialError> {
        let failures = self.failures.borrow();
        let failure = failures.get(key).filter(|failure| now < failure.retry_at)?;
        let last = Box::new(failure.error.clone());
        Some(DialError::BackingOff { retry_at: failure.retry_at, last })
    }

    /// Records a failure. `chance` is random and spreads the retries of several nodes.
    fn failed(&self, key: DialKey, error: DialError, now: Nanos, chance: u64) {
        let mut failures = self.failures.borrow_mut();
        let count = failures.get(&key).map_or(0, |failure| failure.count).saturating_add(1);
        let pause = Backoff::new(DIAL_BACKOFF_FIRST, DIAL_BACKOFF_MAX).nth_delay(count - 1).0;
        // The pause is between half and all of its nominal length.
        let pause = Nanos(pause / 2 + chance % (pause / 2 + 1));
        failures.insert(key, Failure { count, at: now, retry_at: now.plus(pause), error });
        if failures.len() > DIAL_FAILURES_MAX {
            let oldest = failures.iter().min_by_key(|(_, failure)| failure.at).map(|(key, _)| *key);
            oldest.and_then(|key| failures.remove(&key));
        }
    }

    /// Returns the nodes whose last dial failed because one side rejected the other one's proof.
    pub(super) fn unproven(&self) -> BTreeSet<NodeId> {
        let failures = self.failures.borrow();
        let unproven = failures.iter().filter(|(_, failure)| failure.error.is_authentication());
        unproven.filter_map(|(key, _)| key.node).collect()
    }

    /// Returns the nodes that have refused the last dial because they do not know this node as a member.
    pub(super) fn disowning(&self) -> BTreeSet<NodeId> {
        let failures = self.failures.borrow();
        let refused =
            failures.iter().filter(|(_, failure)| failure.error.refusal() == Some(RefusedCode::UnknownNode));
        refused.filter_map(|(key, _)| key.node).collect()
    }

    fn succeeded(&self, key: &DialKey) {
        self.failures.borrow_mut().remove(key);
        self.failures.borrow_mut().remove(&DialKey { is_called_back: true, ..*key });
    }

    fn is_plain(&self, address: &SocketAddr, now: Nanos) -> bool {
        self.plain.borrow().get(address).is_some_and(|again| now < *again)
    }

    /// Notes that a peer does not speak TLS.
    fn note_plain(&self, address: SocketAddr, now: Nanos) {
        let mut plain = self.plain.borrow_mut();
        plain.retain(|_, again| now < *again);
        plain.insert(address, now.plus(TLS_TRY_AGAIN));
    }

    fn begin(&self, key: DialKey) -> Rc<Attempt> {
        let attempt = Rc::new(Attempt::default());
        self.under_way.borrow_mut().insert(key, Rc::clone(&attempt));
        attempt
    }

    fn end(&self, key: &DialKey) {
        self.under_way.borrow_mut().remove(key);
    }
}

impl Inner {
    /// Returns a connection to the core of `group` at `peer`: an open one, or a new one.
    pub(super) async fn connection(
        self: &Rc<Self>,
        peer: Peer,
        group: GroupId,
        class: Class,
    ) -> Result<Rc<Connection>, DialError> {
        let key = DialKey::new(peer, class);
        let may_ask = self.call_backs.is_on.get() && !broken::is(Broken::CallBacksUnasked);
        if may_ask && key.node.is_some() && self.standing(&key, group).is_none() {
            return Box::pin(self.either_way(key, group)).await;
        }
        self.connection_by(key, group).await
    }

    /// Returns a connection with this key to the core of `group`: an open one, or a new one.
    pub(super) async fn connection_by(
        self: &Rc<Self>,
        key: DialKey,
        group: GroupId,
    ) -> Result<Rc<Connection>, DialError> {
        let mut waited = false;
        loop {
            if self.is_shut_down() {
                return Err(DialError::ShutDown);
            }
            if let Some(connection) = self.standing(&key, group) {
                return Ok(connection);
            }
            let under_way = self.dials.under_way.borrow().get(&key).cloned();
            if let Some(attempt) = under_way {
                // The dial may lead to another core of the peer. Then the next round finds no connection and dials.
                let outcome = attempt.ended.until(|| attempt.outcome.borrow().clone()).await;
                outcome?;
                waited = true;
                continue;
            }
            let now = Core::current().now();
            if let Some(error) = self.dials.too_early(&key, now).filter(|_| !waited) {
                return Err(error);
            }
            let attempt = self.start_dial(key, group);
            return attempt.ended.until(|| attempt.outcome.borrow().clone()).await;
        }
    }

    /// Begins a dial that no caller waits for, unless one is under way or has just failed.
    pub(super) fn dial_soon(self: &Rc<Self>, key: DialKey, group: GroupId, now: Nanos) {
        if !self.dials.under_way.borrow().contains_key(&key) && self.dials.too_early(&key, now).is_none() {
            self.start_dial(key, group);
        }
    }

    /// Dials in a task of its own, so that other callers still get the connection when one gives up.
    fn start_dial(self: &Rc<Self>, key: DialKey, group: GroupId) -> Rc<Attempt> {
        let attempt = self.dials.begin(key);
        let transport = Rc::clone(self);
        let told = Rc::clone(&attempt);
        drop(Core::current().spawn(Priority::Urgent, async move {
            let dialled = transport.dial(key, group).await;
            let core = Core::current();
            match &dialled {
                Ok(_) => transport.dials.succeeded(&key),
                Err(error) => {
                    if !key.is_called_back {
                        transport.shared.stats.dial_failures.count();
                    }
                    let chance = u64::from_le_bytes(core.random());
                    transport.dials.failed(key, error.clone(), core.now(), chance);
                }
            }
            transport.dials.end(&key);
            told.outcome.replace(Some(dialled));
            told.ended.notify();
        }));
        attempt
    }

    /// Closes the unused connections for files to a peer, if this core dials it to help another core. A core helps one
    /// other at a time. It would otherwise keep a connection for each, with two descriptors and its buffers.
    fn close_earlier_help(&self, key: DialKey, group: GroupId) {
        if key.class == Class::Bulk && self.options.core_of(group) != self.options.core_index {
            let unused = self.connections_where(|one| one.facts.dialled == Some(key) && one.is_unused());
            unused.iter().for_each(|connection| connection.disconnect(Disconnect::Unused));
        }
    }

    async fn dial(self: &Rc<Self>, key: DialKey, group: GroupId) -> Result<Rc<Connection>, DialError> {
        self.close_earlier_help(key, group);
        let most = self.options.caps.connections;
        if self.connection_count() >= most {
            return Err(DialError::TooManyConnections { most });
        }
        if !key.is_called_back {
            self.shared.stats.dials.count();
        }
        let ours = self.ours();
        let connected = self.connect_secured(&key, &ours).await?;
        let limit = self.timeouts.get().handshake;
        let phase = DialPhase::Handshake;
        let proven = timeout(limit, handshake::dial(&ours, connected, key.node, key.class, group));
        let proven = proven.await.map_err(|_| DialError::TimedOut { phase })??;
        let admitted = (self.options.admit)(&proven.peer);
        if admitted == Err(RefusedCode::Incarnation) && !key.is_called_back {
            (self.options.other_life)(&proven.peer, key.address);
        }
        admitted.map_err(|code| DialError::NotAdmitted { code })?;
        if self.is_shut_down() {
            return Err(DialError::ShutDown);
        }
        let Proven { socket, tls, ahead, session, peer, class, core_count, .. } = proven;
        if let Some(known) = self.tls().filter(|_| tls.is_some()) {
            known.saw(peer.node, Some(key.address));
        }
        let facts = ConnectionFacts {
            id: self.next_id(),
            peer,
            address: key.address,
            class,
            version: session.version,
            key: session.key,
            remote_core: Some((core_of(group, core_count), core_count)),
            dialled: Some(key),
            caps: self.options.caps,
            permit: Cell::default(),
        };
        Ok(self.keep(facts, AuthenticatedSocket { socket, ahead, keys: session.keys, tls }))
    }

    async fn connect(&self, key: &DialKey) -> Result<Socket, DialError> {
        let phase = DialPhase::Connect;
        let address = key.address;
        if let Some(node) = key.node.filter(|_| key.is_called_back) {
            return self.called_back(node).await.ok_or(DialError::TimedOut { phase });
        }
        // The host name of the member does not resolve yet.
        if address.ip() == UNKNOWN_HOST {
            return Err(DialError::Socket { phase, errno: Errno::REFUSED });
        }
        let socket = timeout(self.timeouts.get().dial, Socket::connect(address, self.options.socket)).await;
        let socket = socket.map_err(|_| DialError::TimedOut { phase })?;
        socket.map_err(|errno| DialError::Socket { phase, errno })
    }

    /// Connects to a peer, with TLS if this node has certificates. A peer that does not speak TLS is dialled without it
    /// if this node accepts that, and if the peer has never spoken TLS.
    async fn connect_secured(&self, key: &DialKey, ours: &Ours) -> Result<Connected, DialError> {
        let peer = key.address.ip();
        if ours.secrets.tls().is_none() && peer != UNKNOWN_HOST && !ours.secrets.allows_plain(peer) {
            return Err(DialError::Plain);
        }
        let socket = self.connect(key).await?;
        let Some(tls) = ours.secrets.tls() else { return Ok(Connected::plain(socket)) };
        let may_be_plain = || ours.secrets.allows_plain(peer) && !tls.has_seen(key.node, &key.address);
        if may_be_plain() && self.dials.is_plain(&key.address, Core::current().now()) {
            return Ok(Connected::plain(socket));
        }
        let secured = timeout(self.timeouts.get().handshake, tls::dial(tls, socket)).await;
        match secured.map_err(|_| DialError::TimedOut { phase: DialPhase::Handshake })? {
            Err(DialError::Tls(TlsError::NotSpoken))
                if may_be_plain() || ours.secrets.plain.is_trying_tls() =>
            {
                // A peer that goes back to version 0.1.19 ignores its certificates again.
                tls.forget(key.node, &key.address);
                self.dials.note_plain(key.address, Core::current().now());
                Ok(Connected::plain(self.connect(key).await?))
            }
            secured => secured,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::uring::Errno;

    fn key(port: u16) -> DialKey {
        DialKey::new(Peer { node: None, address: SocketAddr::from(([10, 0, 0, 1], port)) }, Class::Control)
    }

    const ERROR: DialError = DialError::Socket { phase: DialPhase::Connect, errno: Errno::REFUSED };

    #[test]
    fn each_failure_in_a_row_doubles_the_pause_up_to_its_bound() {
        let dials = Dials::default();
        let mut pauses = Vec::new();
        for _ in 0..40 {
            dials.failed(key(1), ERROR, Nanos(0), u64::MAX);
            let Some(DialError::BackingOff { retry_at, .. }) = dials.too_early(&key(1), Nanos(0)) else {
                panic!("a failure is remembered")
            };
            pauses.push(retry_at);
            assert!(dials.too_early(&key(1), retry_at).is_none());
        }
        assert!(pauses[0] <= DIAL_BACKOFF_FIRST && pauses[0].0 >= DIAL_BACKOFF_FIRST.0 / 2);
        assert!(pauses[39] <= DIAL_BACKOFF_MAX && pauses[39].0 >= DIAL_BACKOFF_MAX.0 / 2);
        dials.succeeded(&key(1));
        assert!(dials.too_early(&key(1), Nanos(0)).is_none());
    }

    #[test]
    fn the_memory_of_failures_is_bounded_and_forgets_the_oldest() {
        let dials = Dials::default();
        for port in 0..=u16::try_from(DIAL_FAILURES_MAX).expect("small") {
            dials.failed(key(port), ERROR, Nanos(port.into()), 0);
        }
        assert_eq!(dials.failures.borrow().len(), DIAL_FAILURES_MAX);
        assert!(dials.too_early(&key(0), Nanos(0)).is_none(), "the oldest is forgotten");
        assert!(dials.too_early(&key(1), Nanos(0)).is_some());
    }
}
