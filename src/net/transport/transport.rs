//! State of the transport on one core: the node's own identity, its listeners, its dials and its open connections.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::rc::{Rc, Weak};

use crate::base::config::ConnectionTimeouts;
use crate::base::ids::{GroupId, Incarnation, LogIndex, Nanos, NodeId};
use crate::base::limits::INCOMING_MAX;
use crate::base::log_target;
use crate::base::stats::{LogThrottle, TransportStats};
use crate::base::wire::{Class, Purpose};
use crate::net::auth::{SecretSet, Tls};
use crate::uring::{Core, Errno, Priority, QueueReceiver, QueueSender, Task, queue, sleep};

use super::call_back::{CallBacks, watch_directions};
use super::connection::{AuthenticatedSocket, Connection, ConnectionFacts};
use super::dial::{DialKey, Dials};
use super::entry::Entry;
use super::error::{DialError, Disconnect, ResetCode};
use super::generation::Generation;
use super::hand_over::{ConnectionPermits, HandOver};
use super::handshake::Ours;
use super::listen::Unproven;
use super::options::{ConnectionInfo, Peer, PeerIdentity, Timeouts, TransportOptions, core_of};
use super::shared::Shared;
use super::stream::{Incoming, Stream};

/// Connections between this core and the cores of other nodes. Clones share one state.
///
/// Creating a transport starts no task. Dropping the last clone ends all of its connections.
#[derive(Clone)]
pub struct Transport(pub(super) Rc<Inner>, pub(super) Option<Rc<Generation>>);

pub(super) struct Inner {
    pub(super) options: TransportOptions,
    pub(super) shared: Rc<Shared>,
    pub(super) dials: Dials,
    pub(super) call_backs: CallBacks,
    pub(super) permits: ConnectionPermits,
    pub(super) unproven: Unproven,
    pub(super) listeners: RefCell<Vec<Task<()>>>,
    secrets: RefCell<SecretSet>,
    pub(super) timeouts: Cell<Timeouts>,
    connections: RefCell<BTreeMap<u64, Rc<Connection>>>,
    next_id: Cell<u64>,
    incoming: (QueueSender<Incoming>, RefCell<Option<QueueReceiver<Incoming>>>),
    shut_down: Cell<bool>,
    keeper: Cell<bool>,
    /// Throttle for the log messages about refused connections.
    pub(super) refusal_told: LogThrottle,
}

impl Transport {
    /// Creates a transport for the current core.
    #[must_use]
    pub fn new(options: TransportOptions) -> Self {
        let (sender, receiver) = queue(INCOMING_MAX);
        let shared = Shared { suits_distance: options.suits_distance, ..Shared::default() };
        Self(
            Rc::new(Inner {
                secrets: RefCell::new(options.secrets.clone()),
                timeouts: Cell::new(options.timeouts),
                options,
                shared: Rc::new(shared),
                dials: Dials::default(),
                call_backs: CallBacks::default(),
                permits: ConnectionPermits::default(),
                unproven: Unproven::default(),
                listeners: RefCell::default(),
                connections: RefCell::default(),
                next_id: Cell::new(0),
                incoming: (sender, RefCell::new(Some(receiver))),
                shut_down: Cell::new(false),
                keeper: Cell::new(false),
                refusal_told: LogThrottle::default(),
            }),
            None,
        )
    }

    /// Returns the incarnation that this side proves.
    #[must_use]
    pub fn incarnation(&self) -> Incarnation {
        self.0.options.incarnation
    }

    /// Accepts connections on `address`. Returns the address with its actual port.
    ///
    /// # Errors
    /// `ADDRESS_IN_USE`, or another error of the system.
    pub async fn listen(&self, address: SocketAddr) -> Result<SocketAddr, Errno> {
        self.0.listen(address).await
    }

    /// Opens a stream to the core of `group` at `peer`, over an open connection or a new one. The peer may still refuse
    /// the stream. Its first use then returns the error.
    ///
    /// # Errors
    /// `DialError`.
    pub async fn open_stream(
        &self,
        peer: Peer,
        group: GroupId,
        class: Class,
        purpose: Purpose,
    ) -> Result<Stream, DialError> {
        self.open_stream_by(peer, group, group, class, purpose).await
    }

    /// Opens the stream of a put to the core of `peer` that corresponds to this one, whichever core runs the group.
    pub(crate) async fn open_put_beside(&self, peer: Peer, group: GroupId) -> Result<Stream, DialError> {
        let of_this_core = GroupId(self.0.options.core_index.into());
        self.open_stream_by(peer, of_this_core, group, Class::Bulk, Purpose::Put).await
    }

    /// Opens a stream about `group` to the core that runs the group `way`.
    async fn open_stream_by(
        &self,
        peer: Peer,
        way: GroupId,
        group: GroupId,
        class: Class,
        purpose: Purpose,
    ) -> Result<Stream, DialError> {
        let generation = self.named(purpose).ok_or(DialError::Silent)?;
        // A connection that ends at this moment, or that other callers fill, opens no stream. The next round then uses
        // another connection.
        let mut is_full = false;
        for _ in 0..=self.0.options.caps.dialled {
            let connection = self.0.connection(peer, way, class).await?;
            if let Some(stream) = connection.open(group, purpose, generation) {
                return Ok(stream);
            }
            is_full = !connection.is_disconnected();
        }
        match is_full {
            true => Err(DialError::TooManyStreams { most: self.0.options.caps.streams }),
            false => Err(DialError::Ended),
        }
    }

    /// Returns the identity of the node that answers at the address of `peer`. A call-back does not count.
    ///
    /// # Errors
    /// `DialError`.
    pub async fn identify(&self, peer: Peer) -> Result<PeerIdentity, DialError> {
        let connection = self.0.connection_by(DialKey::new(peer, Class::Control), GroupId::CLUSTER).await?;
        Ok(connection.facts.peer)
    }

    /// Asks nodes that cannot be dialled to call back, from now on. All members have to support that.
    pub fn use_call_backs(&self) {
        if !self.0.call_backs.is_on.replace(true) {
            drop(Core::current().spawn(Priority::Urgent, watch_directions(Rc::downgrade(&self.0))));
        }
    }

    /// Returns the nodes that call back because this core cannot dial them, each with the address that fails.
    #[must_use]
    pub fn undialled(&self) -> BTreeMap<NodeId, SocketAddr> {
        self.0.undialled()
    }

    /// Returns the time at which a peer last asked this core to call back.
    #[must_use]
    pub fn asked_to_call_back(&self) -> Option<Nanos> {
        self.0.call_backs.asked.get()
    }

    /// Returns the queue of streams that peers open.
    ///
    /// # Panics
    /// Panics at the second call, because the queue has one consumer.
    #[must_use]
    pub fn incoming(&self) -> QueueReceiver<Incoming> {
        self.0.incoming.1.borrow_mut().take().expect("streams of peers have one taker")
    }

    /// Takes over a connection that another core of the node accepted.
    #[expect(clippy::boxed_local, reason = "the mailboxes between the cores carry the box")]
    pub fn adopt(&self, hand_over: Box<HandOver>) {
        if !self.0.is_shut_down() {
            self.0.adopt(*hand_over);
        }
    }

    /// Replaces the secrets and certificates for new handshakes. Open connections are not affected, except for plain
    /// ones: those end that are forbidden from now on, and those that this node dialled end if it has TLS now.
    /// They are dialled again, and show the peer that this node has TLS.
    pub fn set_secrets(&self, secrets: SecretSet) {
        let secrets = secrets.after(&self.0.secrets.borrow());
        let has_tls = secrets.tls().is_some();
        let had_tls = self.0.secrets.replace(secrets).tls().is_some();
        self.0.end_plain();
        if has_tls && !had_tls {
            self.disconnect_unless(|connection| connection.is_encrypted || !connection.peer.dialled);
        }
    }

    /// Sets new secrets and certificates, and ends the connections that rely on a removed secret or authority.
    pub(crate) fn replace_secrets(&self, secrets: &SecretSet) {
        let both = self.tls().zip(secrets.tls());
        let is_distrusted =
            both.is_some_and(|(before, now)| now.certificates.distrusts_any_of(&before.certificates));
        self.set_secrets(secrets.clone());
        self.disconnect_unless(|info| secrets.holds(info.key) && !(is_distrusted && info.is_encrypted));
    }

    /// Returns the secrets and certificates in force.
    #[must_use]
    pub fn secrets(&self) -> SecretSet {
        self.0.secrets.borrow().clone()
    }

    /// Replaces the time limits for connecting, for handshakes and for silent peers.
    pub fn set_timeouts(&self, new: &ConnectionTimeouts) {
        let timeouts = &self.0.timeouts;
        let ping = Nanos(new.idle.0 / 3);
        timeouts.set(Timeouts {
            dial: new.connect,
            handshake: new.handshake,
            idle: new.idle,
            ping,
            ..timeouts.get()
        });
    }

    /// Returns the node's certificates and its rule for plain connections.
    #[must_use]
    pub fn tls(&self) -> Option<Tls> {
        self.0.tls()
    }

    /// Ends all connections for which `keep` returns false, such as those with a removed node, another incarnation or
    /// an old secret.
    pub fn disconnect_unless(&self, keep: impl Fn(&ConnectionInfo) -> bool) {
        let gone: Vec<_> =
            self.0.connections.borrow().values().filter(|c| !keep(&c.info())).cloned().collect();
        for connection in gone {
            connection.disconnect(Disconnect::ShutDown);
        }
    }

    /// Returns the transport's counters.
    #[must_use]
    pub fn stats(&self) -> &TransportStats {
        &self.0.shared.stats
    }

    /// Returns the open connections.
    #[must_use]
    pub fn connections(&self) -> Vec<ConnectionInfo> {
        self.0.connections.borrow().values().map(|connection| connection.info()).collect()
    }

    /// Returns the nodes that could not be dialled lately because one side rejected the other one's proof.
    #[must_use]
    pub fn unproven(&self) -> BTreeSet<NodeId> {
        self.0.dials.unproven()
    }

    /// Returns the nodes that have refused this node lately because they do not know it as a member.
    #[must_use]
    pub fn disowning(&self) -> BTreeSet<NodeId> {
        self.0.dials.disowning()
    }

    /// Stops accepting and dialling, and ends all open connections.
    pub fn shut_down(&self) {
        self.0.end();
    }
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Transport({:?}, {} connections)", self.0.options, self.0.connection_count())
    }
}

impl Inner {
    pub(super) fn ours(&self) -> Ours {
        let secrets = self.secrets.borrow().clone();
        Ours {
            side: self.options.side(),
            role: self.options.role(),
            secrets,
            core_count: self.options.core_count,
            protocol: self.options.protocol,
        }
    }

    pub(super) fn tls(&self) -> Option<Tls> {
        self.secrets.borrow().tls().cloned()
    }

    /// Ends the plain connections that must not exist any more: those that the rule forbids, and those that
    /// this node dialled to peers that speak TLS. The next dial uses TLS.
    fn end_plain(&self) {
        let secrets = self.secrets.borrow();
        let connections = self.connections.borrow();
        let plain = connections.values().filter(|connection| !connection.is_encrypted());
        let is_over = |connection: &&Rc<Connection>| {
            let facts = &connection.facts;
            let is_known = || secrets.tls().is_some_and(|tls| tls.has_seen(facts.peer.node, &facts.address));
            !secrets.allows_plain(facts.address.ip()) || (facts.dialled.is_some() && is_known())
        };
        let over: Vec<_> = plain.filter(is_over).cloned().collect();
        drop(connections);
        drop(secrets);
        over.iter().for_each(|connection| connection.disconnect(Disconnect::Plain));
    }

    pub(super) fn next_id(&self) -> u64 {
        self.next_id.set(self.next_id.get() + 1);
        self.next_id.get()
    }

    pub(super) fn is_shut_down(&self) -> bool {
        self.shut_down.get()
    }

    pub(super) fn connection_count(&self) -> usize {
        self.connections.borrow().len()
    }

    pub(super) fn connections_where(&self, is_such: impl Fn(&Connection) -> bool) -> Vec<Rc<Connection>> {
        self.connections.borrow().values().filter(|connection| is_such(connection)).cloned().collect()
    }

    /// Returns an open connection that was dialled under `key` and leads to the core of `group`. If all of them are
    /// full and another one may be dialled, returns none.
    pub(super) fn standing(&self, key: &DialKey, group: GroupId) -> Option<Rc<Connection>> {
        let connections = self.connections.borrow();
        let is_it = |connection: &&Rc<Connection>| {
            connection.facts.dialled.as_ref() == Some(key) && connection.leads_to(group)
        };
        let has_room = connections.values().filter(is_it).find(|connection| !connection.is_full());
        let count = connections.values().filter(is_it).count();
        let full = || connections.values().find(is_it).filter(|_| count >= self.options.caps.dialled);
        has_room.or_else(full).cloned()
    }

    /// Starts a connection and keeps it until it ends.
    pub(super) fn keep(self: &Rc<Self>, facts: ConnectionFacts, line: AuthenticatedSocket) -> Rc<Connection> {
        let id = facts.id;
        let connection = Connection::start(facts, Rc::clone(&self.shared), Rc::downgrade(self), line);
        self.connections.borrow_mut().insert(id, Rc::clone(&connection));
        if !self.keeper.replace(true) {
            let tick = Nanos((self.timeouts.get().ping.0 / 4).max(1));
            drop(Core::current().spawn(Priority::Urgent, keep_alive(Rc::downgrade(self), tick)));
        }
        connection
    }

    /// Adds a stream that a peer opened to the queue of incoming streams.
    pub(super) fn incoming(
        &self,
        connection: &Rc<Connection>,
        entry: &Rc<Entry>,
        generation: LogIndex,
    ) -> Result<(), ResetCode> {
        let runs_group = core_of(entry.group, self.options.core_count) == self.options.core_index;
        if !runs_group && entry.purpose != Purpose::Put {
            return Err(ResetCode::WrongCore);
        }
        let stream = Stream::new(Rc::clone(connection), Rc::clone(entry));
        let facts = &connection.facts;
        let group = entry.group;
        let purpose = entry.purpose;
        let incoming = Incoming { peer: facts.peer, group, generation, purpose, class: facts.class, stream };
        self.incoming.0.try_send(incoming).map_err(|refused| {
            refused.stream.give_up(ResetCode::Busy);
            ResetCode::Busy
        })
    }

    /// Removes a connection that has ended, and logs the reason.
    pub(super) fn ended(&self, id: u64, reason: &Disconnect) {
        let Some(connection) = self.connections.borrow_mut().remove(&id) else { return };
        let peer = connection.facts.peer;
        let node = peer.node;
        let address = connection.facts.address;
        if reason.is_rubbish() {
            tracing::warn!(
                target: log_target::TRANSPORT,
                ?node,
                %address,
                cut = %reason,
                "closed the connection to a peer"
            );
        } else {
            tracing::debug!(
                target: log_target::TRANSPORT, ?node, %address, cut = %reason, "a connection ended"
            );
        }
    }

    fn end(&self) {
        self.shut_down.set(true);
        self.listeners.take().iter().for_each(Task::abort);
        self.unproven.abort_all();
        let all: Vec<_> = self.connections.borrow().values().cloned().collect();
        for connection in all {
            connection.disconnect(Disconnect::ShutDown);
        }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.end();
    }
}

/// Checks all connections periodically, and stops when there are none.
async fn keep_alive(transport: Weak<Inner>, tick: Nanos) {
    loop {
        sleep(tick).await;
        let Some(transport) = transport.upgrade() else { return };
        let all: Vec<_> = transport.connections.borrow().values().cloned().collect();
        if all.is_empty() {
            transport.keeper.set(false);
            return;
        }
        transport.end_plain();
        let now = Core::current().now();
        let timeouts = transport.timeouts.get();
        for connection in all {
            connection.check(now, timeouts.ping, timeouts.idle, timeouts.unused);
        }
    }
}
