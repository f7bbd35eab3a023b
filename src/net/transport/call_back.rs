//! Call-backs: connections to a node that cannot be dialled, but that dials this one (D38).
//!
//! 1. The listening core sends a `CallBack` with a random ticket over the connections that the peer has dialled.
//! 2. The peer connects to the address that it dialled before, and sends the same frame without a tag.
//! 3. The peer treats the socket as an accepted one, and this node as a dialled one. TLS, the handshake and the
//!    admission follow as always, so the ticket proves nothing: it only leads the socket to the dial that waits.
//!
//! A blocked port also silences the connections that are open already. Each core therefore pings its quiet connections,
//! and ends a mute one as soon as only the other direction works.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::{Rc, Weak};

use futures_util::future::{Either, select};

use crate::base::ids::{GroupId, Nanos, NodeId};
use crate::base::limits::{CALL_BACK_AFTER, CALL_BACK_LOOK, CALL_BACK_TIMEOUT, QUIET_AFTER};
use crate::base::wire::{Body, CallBack, Class, Envelope};
use crate::uring::{Buffer, Core, OneshotSender, Priority, Socket, oneshot, sleep, timeout};

use super::connection::Connection;
use super::dial::DialKey;
use super::error::{DialError, Disconnect};
use super::hand_over::{Cargo, HandOver};
use super::transport::Inner;

/// Random number that names one call-back.
pub(super) type Ticket = [u8; 32];

/// Core that has the listener.
const LISTENING_CORE: u16 = 0;
/// Bytes at the start of a frame that say its kind: the magic, the version and the kind.
const KIND_BYTES: usize = 6;
/// Round trips of a dial with TLS, and some to spare.
const DIAL_ROUND_TRIPS: u64 = 8;

/// Call-backs of one core.
#[derive(Default)]
pub(super) struct CallBacks {
    /// Whether this node asks for call-backs. Every node answers.
    pub(super) is_on: Cell<bool>,
    /// Time at which a peer last asked this core for one.
    pub(super) asked: Cell<Option<Nanos>>,
    waiting: RefCell<BTreeMap<Ticket, OneshotSender<Socket>>>,
    /// Number of sockets that are being connected for peers.
    connecting: Cell<usize>,
}

/// Meaning of the first bytes of an accepted connection.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Opening {
    /// More bytes are needed to tell.
    Short,
    /// The peer calls back.
    CallBack(Ticket),
    /// The peer dials.
    Dial,
}

impl Opening {
    pub(super) fn of(bytes: &[u8]) -> Self {
        let model = first_frame(Ticket::default());
        if bytes.iter().zip(&model).take(KIND_BYTES).any(|(found, expected)| found != expected) {
            return Self::Dial;
        }
        match bytes.last_chunk() {
            _ if bytes.len() < model.len() => Self::Short,
            Some(ticket) if first_frame(*ticket) == bytes => Self::CallBack(*ticket),
            Some(_) | None => Self::Dial,
        }
    }
}

fn first_frame(ticket: Ticket) -> Vec<u8> {
    let mut bytes = Vec::new();
    Envelope::default().encode(&Body::CallBack(CallBack { ticket }), 0, &mut bytes).expect("it is small");
    bytes
}

impl Inner {
    /// Returns a connection to a node to which none was dialled. A call-back is asked for if the dial fails or is slow.
    pub(super) async fn either_way(
        self: &Rc<Self>,
        key: DialKey,
        group: GroupId,
    ) -> Result<Rc<Connection>, DialError> {
        if let Some(back) = self.standing(&key.reversed(), group) {
            back.need(Core::current().now());
            return Ok(back);
        }
        let is_blocked = self.undialled().iter().any(|(node, _)| Some(*node) == key.node);
        let mut direct = pin!(self.connection_by(key, group));
        let back = pin!(self.connection_by(key.reversed(), group));
        let failed = match timeout(if is_blocked { Nanos(0) } else { CALL_BACK_AFTER }, &mut direct).await {
            Ok(Err(error)) if !error.is_refusal() => Some(error),
            Ok(answered) => return answered,
            Err(_slow) => None,
        };
        // The caller gets the error of the dial, which says more.
        if let Some(error) = failed {
            return back.await.map_err(|_| error);
        }
        match select(direct, back).await {
            Either::Left((Ok(connection), _)) | Either::Right((Ok(connection), _)) => Ok(connection),
            Either::Left((Err(error), back)) => back.await.map_err(|_| error),
            Either::Right((Err(_), direct)) => direct.await,
        }
    }

    /// Asks a node to call back, and returns the socket. Returns none at once if that node has no connection here.
    pub(super) async fn called_back(&self, node: NodeId) -> Option<Socket> {
        let core = Core::current();
        let ticket = core.random();
        let now = core.now();
        if self.options.core_index == LISTENING_CORE {
            let lines = self.connections_where(|connection| {
                let facts = &connection.facts;
                let is_accepted = facts.dialled.is_none() && facts.class == Class::Control;
                is_accepted && facts.peer.node == Some(node) && !connection.is_mute(now)
            });
            lines.first()?;
            lines.iter().for_each(|line| line.outbox.call_back(ticket));
        } else {
            self.send_to(LISTENING_CORE, Cargo::Request { node, ticket, core: self.options.core_index })?;
        }
        let (sender, socket) = oneshot();
        self.call_backs.waiting.borrow_mut().insert(ticket, sender);
        let socket = timeout(CALL_BACK_TIMEOUT, socket).await;
        self.call_backs.waiting.borrow_mut().remove(&ticket);
        socket.ok()?
    }

    /// Asks a node to call back for another core, and passes the socket on.
    pub(super) async fn ask_for_core(self: Rc<Self>, node: NodeId, ticket: Ticket, core: u16) {
        let loose = self.called_back(node).await.map(Socket::release);
        self.send_to(core, Cargo::Answer { ticket, loose });
    }

    /// Returns none if the other core takes no message now. A socket is closed then.
    fn send_to(&self, core: u16, cargo: Cargo) -> Option<()> {
        let Err(back) = self.options.carry.as_ref()?(core, Box::new(HandOver(cargo))) else {
            return Some(());
        };
        if let Cargo::Answer { loose, .. } = back.0 {
            drop(loose.map(Socket::adopt));
        }
        None
    }

    /// Ends the wait for a call-back. A socket that no dial waits for is closed.
    pub(super) fn take_call_back(&self, ticket: &Ticket, socket: Option<Socket>) {
        let waiting = self.call_backs.waiting.borrow_mut().remove(ticket);
        if let Some((waiting, socket)) = waiting.zip(socket) {
            let _too_late = waiting.give(socket);
        }
    }

    /// Calls a peer back. `address` is the one at which this node has dialled it.
    pub(super) fn call_back(self: Rc<Self>, address: SocketAddr, ticket: Ticket) {
        let core = Core::current();
        let count = self.call_backs.connecting.get();
        if count >= self.options.caps.unproven {
            return;
        }
        self.call_backs.connecting.set(count + 1);
        self.call_backs.asked.set(Some(core.now()));
        drop(core.spawn(Priority::Urgent, async move {
            let connect = async {
                let socket = Socket::connect(address, self.options.socket).await.ok()?;
                let frame = first_frame(ticket);
                let (sent, _) = socket.send_all(Buffer::from_bytes(&frame), 0..frame.len(), false).await;
                sent.ok().map(|()| socket)
            };
            let connected = timeout(CALL_BACK_TIMEOUT, connect).await;
            self.call_backs.connecting.set(self.call_backs.connecting.get() - 1);
            if let Some(socket) = connected.ok().flatten().filter(|_| !self.is_shut_down()) {
                self.accepted(socket, address);
            }
        }));
    }

    /// Returns the nodes that call back because this core cannot dial them, each with the address that fails.
    pub(super) fn undialled(&self) -> BTreeMap<NodeId, SocketAddr> {
        let now = Core::current().now();
        let needed = self.connections_where(|back| back.needed.get().is_some() && !back.is_mute(now));
        needed.iter().filter_map(|back| Some((back.facts.peer.node?, back.facts.address))).collect()
    }

    /// Returns a connection with this key that answers, and that leads to the core of `group`.
    fn answering(&self, key: DialKey, group: GroupId, now: Nanos) -> Option<Rc<Connection>> {
        let is_it = |connection: &Connection| {
            connection.facts.dialled == Some(key) && connection.leads_to(group) && !connection.is_mute(now)
        };
        self.connections_where(is_it).pop()
    }

    /// Looks for the direction that works, in the place of a connection that is mute or needs a call-back.
    ///
    /// A slow link makes a connection mute too. A new dial succeeds then, and the connection stays.
    fn examine(self: &Rc<Self>, connection: &Connection, now: Nanos) {
        let facts = &connection.facts;
        let (Some(key), Some((index, _))) = (facts.dialled, facts.remote_core) else { return };
        let group = GroupId(index.into());
        let (direct, back) = if key.is_called_back { (key.reversed(), key) } else { (key, key.reversed()) };
        if self.answering(direct, group, now).is_some() {
            connection.needed.set(None);
            if key.is_called_back && connection.is_mute(now) {
                connection.disconnect(Disconnect::Silent);
            }
        } else if key.is_called_back {
            self.dial_soon(direct, group, now);
        } else if let Some(other) = self.answering(back, group, now) {
            let since = other.need(now);
            let trial = other.round_trip().map(|time| QUIET_AFTER.plus(Nanos(time.0 * DIAL_ROUND_TRIPS)));
            if trial.is_some_and(|trial| now.since(since) > trial) {
                connection.disconnect(Disconnect::Silent);
            }
        } else {
            self.dial_soon(back, group, now);
        }
    }
}

/// Pings and examines the connections that this core has dialled, until the transport ends.
pub(super) async fn watch_directions(transport: Weak<Inner>) {
    loop {
        sleep(CALL_BACK_LOOK).await;
        let Some(transport) = transport.upgrade().filter(|inner| !inner.is_shut_down()) else { return };
        let now = Core::current().now();
        let doubtful = transport.connections_where(|connection| {
            if connection.facts.dialled.is_none_or(|key| key.node.is_none()) {
                return false;
            }
            connection.ping_if_quiet(now, QUIET_AFTER);
            connection.is_mute(now) || connection.needed.get().is_some()
        });
        doubtful.iter().for_each(|connection| transport.examine(connection, now));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_whole_and_unchanged_frame_is_a_call_back() {
        let ticket: Ticket = std::array::from_fn(|at| at as u8 ^ 0x5a);
        let frame = first_frame(ticket);
        assert_eq!(Opening::of(&frame), Opening::CallBack(ticket));
        for at in 0..frame.len() {
            assert_eq!(Opening::of(&frame[..at]), Opening::Short, "{at}");
            for bit in 0..8 {
                let mut changed = frame.clone();
                changed[at] ^= 1 << bit;
                assert_eq!(Opening::of(&changed), Opening::Dial, "{at}");
            }
        }
        assert_eq!(Opening::of(&[&frame[..], &[0]].concat()), Opening::Dial);
        assert_eq!(Opening::of(&[22]), Opening::Dial, "TLS");
    }
}
