//! One authenticated connection and its streams.
//!
//! A reader and a writer task serve the connection, and both stop when it ends. A connection ends exactly once, and
//! every stream on it receives the reason.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::rc::{Rc, Weak};

use crate::base::ids::{GroupId, LogIndex, Nanos, StreamId};
use crate::base::limits::{CONNECTION_LOADS_MAX, MUTE_AFTER, READ_AHEAD_BYTES, ZERO_COPY_COPIED_MAX};
use crate::base::log_target;
use crate::base::stats::Sent;
use crate::base::wire::{Body, Class, Close, Kind, Open, OpenIn, Purpose};
use crate::net::auth::{KeyId, SessionKeys, TlsSession};
use crate::uring::{Core, Priority, Semaphore, Socket};

use super::call_back::Ticket;
use super::credit::Budget;
use super::dial::DialKey;
use super::entry::{End, Entry};
use super::error::{Disconnect, ResetCode, StreamError};
use super::hand_over::ConnectionPermit;
use super::intake::{FrameReader, Liveness, patience};
use super::options::{Caps, ConnectionInfo, PeerIdentity, core_of};
use super::outbox::{Outbox, Outgoing};
use super::reader::Reader;
use super::secure_socket::{BULK_RECORDS, CONTROL_RECORDS, halves};
use super::send_path::{SendPath, SendPaths, WhyCopy};
use super::shared::Shared;
use super::stream::Stream;
use super::transport::Inner;
use super::writer::Writer;

/// Facts about a connection that are known when it begins.
pub(super) struct ConnectionFacts {
    pub(super) id: u64,
    pub(super) peer: PeerIdentity,
    pub(super) address: SocketAddr,
    pub(super) class: Class,
    pub(super) version: u16,
    pub(super) key: KeyId,
    /// Core of the peer that the connection leads to, and the peer's number of cores. None if the peer dialled.
    pub(super) remote_core: Option<(u16, u16)>,
    pub(super) dialled: Option<DialKey>,
    pub(super) caps: Caps,
    /// Permit of an accepted connection in the node's limits. None if this node dialled.
    pub(super) permit: Cell<Option<ConnectionPermit>>,
}

/// Socket and session keys of an authenticated connection.
pub(super) struct AuthenticatedSocket {
    pub(super) socket: Socket,
    /// Bytes that were received after the handshake.
    pub(super) ahead: Vec<u8>,
    pub(super) keys: SessionKeys,
    pub(super) tls: Option<TlsSession>,
}

/// One authenticated connection.
pub(super) struct Connection {
    pub(super) facts: ConnectionFacts,
    pub(super) shared: Rc<Shared>,
    pub(super) outbox: Outbox,
    pub(super) pulse: Rc<Liveness>,
    pub(super) paths: SendPaths,
    /// Time when the current send began, and the time that it may take on top of the idle time-out.
    pub(super) sending: Cell<Option<(Nanos, Nanos)>>,
    /// Time since which this call-back stands in for a dial that does not succeed.
    pub(super) needed: Cell<Option<Nanos>>,
    socket: Socket,
    owner: Weak<Inner>,
    streams: RefCell<BTreeMap<StreamId, Rc<Entry>>>,
    /// Highest number of a stream so far. Only the side that dialled opens streams.
    last_stream: Cell<u32>,
    disconnected: RefCell<Option<Disconnect>>,
    slab_buffers: u16,
    /// This connection's share of its peer's permits for payloads in memory.
    pub(super) loads: Semaphore,
    /// Receive budget of the peer, over all of its connections.
    budget: Rc<Budget>,
    put_budget: Rc<Budget>,
    pinged: Cell<Option<(u64, Nanos)>>,
    round_trip: Cell<Option<Nanos>>,
    unused_since: Cell<Option<Nanos>>,
}

impl Connection {
    /// Creates a connection, and starts its reader and its writer.
    pub(super) fn start(
        facts: ConnectionFacts,
        shared: Rc<Shared>,
        owner: Weak<Inner>,
        line: AuthenticatedSocket,
    ) -> Rc<Self> {
        let core = Core::current();
        let AuthenticatedSocket { socket, ahead, keys, tls } = line;
        let is_encrypted = tls.is_some();
        let pulse = Rc::new(Liveness::default());
        pulse.now();
        shared.stats.connections.count();
        let (priority, records) = match facts.class {
            Class::Control | Class::Tail => (Priority::Urgent, CONTROL_RECORDS),
            Class::Bulk => (Priority::Bulk, BULK_RECORDS),
        };
        shared.suit_distance(&socket);
        let (inbound, outbound) = halves(&socket, tls, records);
        let intake = FrameReader::new(inbound, READ_AHEAD_BYTES, &ahead, Rc::clone(&pulse));
        let who = facts.peer.who(facts.address);
        let connection = Rc::new(Self {
            loads: shared.loads.of(who).share(CONNECTION_LOADS_MAX, 0),
            budget: shared.budgets.of(who),
            put_budget: shared.put_budgets.of(who),
            paths: SendPaths::new(&core, &facts.address, is_encrypted),
            needed: Cell::new(facts.dialled.filter(|key| key.is_called_back).map(|_| core.now())),
            facts,
            shared,
            outbox: Outbox::default(),
            pulse,
            sending: Cell::new(None),
            socket,
            owner,
            streams: RefCell::default(),
            last_stream: Cell::new(0),
            disconnected: RefCell::new(None),
            slab_buffers: core.slab().count(),
            pinged: Cell::new(None),
            round_trip: Cell::new(None),
            unused_since: Cell::new(Some(core.now())),
        });
        let SessionKeys { send, receive } = keys;
        let reader = Reader::new(Rc::clone(&connection), intake, receive);
        let writer = Writer::new(Rc::clone(&connection), outbound, send);
        drop(core.spawn(priority, reader.run()));
        drop(core.spawn(priority, writer.run()));
        connection
    }

    /// Ends the connection. Only the first reason counts.
    pub(super) fn disconnect(&self, reason: Disconnect) {
        if self.is_disconnected() {
            return;
        }
        self.count_disconnect(&reason);
        drop(self.facts.permit.take());
        *self.disconnected.borrow_mut() = Some(reason.clone());
        if Core::try_current().is_some() {
            self.socket.abort();
        }
        for outgoing in self.outbox.close() {
            if let Some(payload) = outgoing.payload {
                payload.fail(StreamError::Connection(reason.clone()));
            }
        }
        let streams = std::mem::take(&mut *self.streams.borrow_mut());
        for entry in streams.into_values() {
            self.release(&entry);
            entry.changed.notify();
        }
        if let Some(owner) = self.owner.upgrade() {
            owner.ended(self.facts.id, &reason);
        }
    }

    fn count_disconnect(&self, reason: &Disconnect) {
        let stats = &self.shared.stats;
        if reason.is_rubbish() {
            stats.cut_for_rubbish.count();
        }
        match reason {
            Disconnect::Tag(_) => stats.tag_failures.count(),
            Disconnect::CreditOverrun { .. } => stats.credit_overruns.count(),
            Disconnect::Silent | Disconnect::Stalled => stats.cut_for_silence.count(),
            Disconnect::Ended
            | Disconnect::Socket { .. }
            | Disconnect::PayloadShort
            | Disconnect::Tls(_)
            | Disconnect::Plain
            | Disconnect::Header(_)
            | Disconnect::Frame(_)
            | Disconnect::Unexpected { .. }
            | Disconnect::UnknownStream { .. }
            | Disconnect::StreamReused { .. }
            | Disconnect::OtherGroup { .. }
            | Disconnect::AfterEnd { .. }
            | Disconnect::TooManyStreams { .. }
            | Disconnect::Unused
            | Disconnect::ShutDown => {}
        }
    }

    pub(super) fn is_encrypted(&self) -> bool {
        self.paths.now() == SendPath::Copy(WhyCopy::Encrypted)
    }

    pub(super) fn is_disconnected(&self) -> bool {
        self.disconnected.borrow().is_some()
    }

    /// Returns the reason why the connection ended, as a stream's error.
    pub(super) fn disconnect_error(&self) -> Option<StreamError> {
        self.disconnected.borrow().clone().map(StreamError::Connection)
    }

    /// Whether the connection leads to the peer's core that serves `group`.
    pub(super) fn leads_to(&self, group: GroupId) -> bool {
        self.facts.remote_core.is_some_and(|(index, count)| core_of(group, count) == index)
    }

    /// Whether no stream is open.
    pub(super) fn is_unused(&self) -> bool {
        self.streams.borrow().is_empty()
    }

    /// Whether no further stream can be opened now.
    pub(super) fn is_full(&self) -> bool {
        self.streams.borrow().len() >= self.facts.caps.streams
    }

    /// Opens a stream. Returns none if there are too many, or if the connection has ended.
    pub(super) fn open(
        self: &Rc<Self>,
        group: GroupId,
        purpose: Purpose,
        generation: LogIndex,
    ) -> Option<Stream> {
        // The side that dialled opens all streams, and gives them odd numbers.
        let number = self.last_stream.get().checked_add(if self.last_stream.get() == 0 { 1 } else { 2 })?;
        if self.is_disconnected() || self.is_full() {
            return None;
        }
        let entry = self.enter(StreamId(number), group, purpose);
        let opening = match generation {
            LogIndex(0) => Body::Open(Open { group, purpose }),
            generation => Body::OpenIn(OpenIn { purpose, generation }),
        };
        self.push(&entry, &opening).ok()?;
        self.shared.stats.streams_opened.count();
        self.widen(&entry);
        Some(Stream::new(Rc::clone(self), entry))
    }

    /// Accepts a stream that the peer opens.
    pub(super) fn opened(
        self: &Rc<Self>,
        id: StreamId,
        open: &Open,
        generation: LogIndex,
    ) -> Result<(), Disconnect> {
        if id.0 <= self.last_stream.get() || id.0.is_multiple_of(2) {
            return Err(Disconnect::StreamReused { stream: id });
        }
        let most = self.facts.caps.streams;
        if self.places_taken() >= most {
            return Err(Disconnect::TooManyStreams { most });
        }
        let entry = self.enter(id, open.group, open.purpose);
        self.shared.stats.streams_accepted.count();
        let Some(owner) = self.owner.upgrade() else { return Err(Disconnect::ShutDown) };
        match owner.incoming(self, &entry, generation) {
            Ok(()) => self.widen(&entry),
            Err(code) => self.reset(&entry, code),
        }
        Ok(())
    }

    /// Number of streams that the peer may take for open: those that are open here, and those whose end is not sent
    /// yet. Otherwise a peer that reads nothing could open and give up streams without limit. This node would have to
    /// keep an end for each of them.
    fn places_taken(&self) -> usize {
        let streams = self.streams.borrow();
        streams.len() + self.outbox.count_ends(|id| !streams.contains_key(&id))
    }

    fn enter(&self, id: StreamId, group: GroupId, purpose: Purpose) -> Rc<Entry> {
        let entry = Rc::new(Entry::new(id, group, purpose, self.budget(purpose)));
        self.budget.count_stream(self.facts.class, 1);
        self.last_stream.set(id.0);
        self.streams.borrow_mut().insert(id, Rc::clone(&entry));
        self.unused_since.set(None);
        entry
    }

    /// Grants a bulk stream its window at once, so that its first chunks need no round trip.
    fn widen(&self, entry: &Entry) {
        if self.facts.class == Class::Bulk && entry.inflow.widen(self.window(), self.budget(entry.purpose)) {
            self.outbox.credit(entry.id);
        }
    }

    pub(super) fn window(&self) -> i64 {
        self.budget.window(self.facts.class, self.slab_buffers)
    }

    /// Returns the receive budget for a stream.
    pub(super) fn budget(&self, purpose: Purpose) -> &Budget {
        if purpose == Purpose::Put { &self.put_budget } else { &self.budget }
    }

    pub(super) fn entry(&self, id: StreamId) -> Option<Rc<Entry>> {
        self.streams.borrow().get(&id).cloned()
    }

    /// Whether a stream with this number was ever opened.
    pub(super) fn has_been(&self, id: StreamId) -> bool {
        id.0 != 0 && id.0 <= self.last_stream.get() && !id.0.is_multiple_of(2)
    }

    /// Queues a small frame of a stream that needs no credit.
    fn push(&self, entry: &Entry, body: &Body<'_>) -> Result<(), StreamError> {
        let mut bytes = self.outbox.body();
        body.encode(&mut bytes).expect("an Open and a Close are within their bounds");
        let kind = body.kind();
        let group = entry.group;
        let stream = entry.id;
        let outgoing = Outgoing { kind, group, stream, body: bytes, payload: None };
        self.outbox.push(outgoing).map_err(|_| self.ended_error())
    }

    pub(super) fn ended_error(&self) -> StreamError {
        self.disconnect_error().unwrap_or(StreamError::Connection(Disconnect::ShutDown))
    }

    /// Ends this node's direction of a stream after all frames that were sent on it.
    pub(super) fn close(&self, entry: &Entry) {
        if !self.is_disconnected() && entry.end(End::Close) {
            let _ended_meanwhile = self.push(entry, &Body::Close(Close {}));
            self.forget_if_over(entry);
        }
    }

    /// Resets a stream.
    pub(super) fn reset(&self, entry: &Entry, code: ResetCode) {
        if self.is_disconnected() || !entry.end(End::Reset(code)) {
            return;
        }
        self.shared.stats.streams_reset.count();
        if self.outbox.reset(entry.id, entry.group, code) {
            self.forget(entry);
        } else {
            self.forget_if_over(entry);
        }
    }

    /// Handles the end of the peer's direction of a stream.
    pub(super) fn peer_ended(&self, entry: &Entry, end: End) -> Result<(), Disconnect> {
        entry.peer_ended(end)?;
        entry.inflow.release(self.budget(entry.purpose));
        if let End::Reset(code) = end {
            self.reset(entry, code);
        }
        self.forget_if_over(entry);
        Ok(())
    }

    fn forget_if_over(&self, entry: &Entry) {
        if entry.is_over() {
            self.forget(entry);
        }
    }

    fn forget(&self, entry: &Entry) {
        let Some(entry) = self.streams.borrow_mut().remove(&entry.id) else { return };
        self.release(&entry);
        if self.streams.borrow().is_empty() {
            self.unused_since.set(Core::try_current().map(|core| core.now()));
        }
    }

    fn release(&self, entry: &Entry) {
        entry.inflow.release(self.budget(entry.purpose));
        self.budget.count_stream(self.facts.class, -1);
        // A sender of this stream may wait for permits that other streams hold. The notification wakes it, to see the
        // end.
        self.loads.notify();
    }

    /// Records the round trip when the answer to the latest ping arrives.
    pub(super) fn ponged(&self, id: u64) {
        if let Some((pinged, at)) = self.pinged.get()
            && pinged == id
        {
            self.pinged.set(None);
            self.round_trip.set(Some(Core::current().now().since(at)));
        }
    }

    /// Checks the time-outs. A quiet peer is sent a ping; a silent, stalled or unused connection is ended.
    pub(super) fn check(&self, now: Nanos, ping: Nanos, idle: Nanos, unused: Nanos) {
        self.shared.suit_distance(&self.socket);
        let silence = now.since(self.pulse.heard.get());
        if silence > idle.plus(self.pulse.patience.get()) {
            return self.disconnect(Disconnect::Silent);
        }
        if let Some((since, allowed)) = self.sending.get()
            && now.since(since) > idle.plus(allowed)
        {
            return self.disconnect(Disconnect::Stalled);
        }
        let is_unused = |since: Nanos| now.since(since) > unused;
        if self.facts.dialled.is_some() && self.unused_since.get().is_some_and(is_unused) {
            return self.disconnect(Disconnect::Unused);
        }
        self.ping_if_quiet(now, ping);
    }

    /// Sends a ping after this much silence. A call-back gets one at once, because its round trip is needed.
    pub(super) fn ping_if_quiet(&self, now: Nanos, after: Nanos) {
        let is_unmeasured = self.needed.get().is_some() && self.round_trip.get().is_none();
        let is_due = is_unmeasured || now.since(self.pulse.heard.get()) > after;
        if is_due && self.pinged.get().is_none_or(|(_, at)| now.since(at) > after) {
            self.pinged.set(Some((now.0, now)));
            self.outbox.ping(now.0);
        }
    }

    /// Whether the peer has been silent for longer than a ping and its answer take.
    pub(super) fn is_mute(&self, now: Nanos) -> bool {
        now.since(self.pulse.heard.get()) > MUTE_AFTER
    }

    pub(super) fn round_trip(&self) -> Option<Nanos> {
        self.round_trip.get()
    }

    /// Notes that this call-back stands in for a dial. Returns the time since which it does.
    pub(super) fn need(&self, now: Nanos) -> Nanos {
        let since = self.needed.get().unwrap_or(now);
        self.needed.set(Some(since));
        since
    }

    /// Calls the peer back. Only a node that this node has dialled may ask, so the address is none of its choice.
    pub(super) fn call_back(&self, ticket: Ticket) -> Result<(), Disconnect> {
        let key = self.facts.dialled.ok_or(Disconnect::Unexpected { kind: Kind::CallBack })?;
        self.owner.upgrade().ok_or(Disconnect::ShutDown)?.call_back(key.address, ticket);
        Ok(())
    }

    /// Counts payload that was sent.
    pub(super) fn count_sent(&self, sent: Sent) {
        self.paths.count(sent);
        self.shared.stats.sent.add(sent);
    }

    /// Counts a zero-copy send, and whether the kernel copied it after all. After `ZERO_COPY_COPIED_MAX` copies, this
    /// connection gives zero-copy sends up.
    pub(super) fn count_zero_copy(&self, bytes: usize, copied: bool) {
        self.count_sent(Sent::zero_copy(bytes as u64, copied));
        if self.paths.sent().zero_copy_sends_copied >= ZERO_COPY_COPIED_MAX {
            self.copy_from_now_on(WhyCopy::Reported);
        }
    }

    /// Switches this connection from zero-copy sends to copies, and logs the reason.
    pub(super) fn copy_from_now_on(&self, why: WhyCopy) {
        if self.paths.give_zero_copy_up(why) {
            let node = self.facts.peer.node;
            let address = self.facts.address;
            if let WhyCopy::Refused { .. } = why {
                tracing::warn!(
                    target: log_target::TRANSPORT,
                    ?node,
                    %address,
                    %why,
                    "this connection gives zero-copy sends up"
                );
            } else {
                tracing::info!(
                    target: log_target::TRANSPORT,
                    ?node,
                    %address,
                    %why,
                    "this connection gives zero-copy sends up"
                );
            }
        }
    }

    /// Notes that the writer begins to send `bytes`, or has finished.
    pub(super) fn mark_sending(&self, bytes: Option<usize>) {
        self.sending.set(bytes.map(|bytes| (Core::current().now(), patience(bytes))));
    }

    pub(super) fn info(&self) -> ConnectionInfo {
        ConnectionInfo {
            peer: self.facts.peer,
            address: self.facts.address,
            class: self.facts.class,
            version: self.facts.version,
            key: self.facts.key,
            is_encrypted: self.is_encrypted(),
            is_called_back: self.facts.dialled.is_some_and(|key| key.is_called_back),
            streams: self.streams.borrow().len(),
            send_path: self.paths.now(),
            sent: self.paths.sent(),
            congestion: self.socket.congestion(),
            round_trip: self.round_trip.get(),
        }
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Connection({} to {:?}, {})", self.facts.id, self.facts.peer.node, self.facts.class)
    }
}

/// Whether frames of this kind are messages to a stream's user.
pub(super) fn is_message(kind: Kind) -> bool {
    match kind {
        Kind::Hello
        | Kind::Welcome
        | Kind::Proof
        | Kind::Ready
        | Kind::Refused
        | Kind::Ping
        | Kind::Pong
        | Kind::CallBack
        | Kind::Open
        | Kind::OpenIn
        | Kind::Credit
        | Kind::Close
        | Kind::Reset => false,
        Kind::RaftRequest
        | Kind::RaftResponse
        | Kind::Propose
        | Kind::ProposeReply
        | Kind::ProposeV3
        | Kind::ProposeV7
        | Kind::ProposeV9
        | Kind::ProposeV10
        | Kind::ProposeV13
        | Kind::ProposeV16
        | Kind::ProposeV20
        | Kind::ListPage
        | Kind::ListReply
        | Kind::Fetch
        | Kind::ChunkList
        | Kind::Chunk
        | Kind::FetchRefused
        | Kind::Announce
        | Kind::Compare
        | Kind::Suspect
        | Kind::Budget
        | Kind::Tail
        | Kind::TailReply
        | Kind::Put
        | Kind::PutReply => true,
    }
}
