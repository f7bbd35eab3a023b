//! Frames that wait to be sent on a connection. The connection's own frames go first; they are bounded, because each
//! has one slot to wait in. The frames of streams follow, in the order in which they were queued.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::base::ids::{GroupId, StreamId};
use crate::base::limits::{CONNECTIONS_PEER_MAX, OUTBOX_BYTES_MAX};
use crate::base::wire::Kind;
use crate::uring::{Buffer, Extent, Notify, OneshotSender, OneshotSlots, Span};

use super::call_back::Ticket;
use super::error::{ResetCode, StreamError};

/// Result of sending a payload, and the payload's buffer.
pub type Delivered = (Result<(), StreamError>, Buffer);

/// Payload that is to be sent.
#[derive(Debug)]
pub(super) enum OutgoingPayload {
    /// Payload in a buffer.
    Memory(Loaded),
    /// Payload in the page cache.
    Cached { extent: Extent, answer: OneshotSender<Result<(), StreamError>> },
}

/// Payload in a buffer, which goes back to its owner with the answer.
#[derive(Debug)]
pub(super) struct Loaded {
    pub(super) buffer: Buffer,
    pub(super) span: Span,
    pub(super) answer: OneshotSender<Delivered>,
}

impl OutgoingPayload {
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Memory(loaded) => loaded.span.len(),
            Self::Cached { extent, .. } => extent.bytes,
        }
    }

    pub(super) fn fail(self, error: StreamError) {
        // The payload's owner may be gone. Then the buffer is freed here.
        match self {
            Self::Memory(Loaded { buffer, answer, .. }) => drop(answer.give((Err(error), buffer))),
            Self::Cached { answer, .. } => drop(answer.give(Err(error))),
        }
    }
}

/// Frame of a stream.
#[derive(Debug)]
pub(super) struct Outgoing {
    pub(super) kind: Kind,
    pub(super) group: GroupId,
    pub(super) stream: StreamId,
    pub(super) body: Vec<u8>,
    pub(super) payload: Option<OutgoingPayload>,
}

/// Frame of the connection itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Own {
    Ready,
    Pong(u64),
    Ping(u64),
    CallBack(Ticket),
    Reset(StreamId, GroupId, ResetCode),
    Credit(StreamId),
}

/// Queue of all frames that wait to be sent.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    ready: Cell<bool>,
    pong: Cell<Option<u64>>,
    ping: Cell<Option<u64>>,
    call_backs: RefCell<Vec<Ticket>>,
    resets: RefCell<BTreeMap<StreamId, (GroupId, ResetCode)>>,
    /// Streams with credit to announce, sorted and without duplicates.
    credits: RefCell<Vec<StreamId>>,
    data: RefCell<VecDeque<Outgoing>>,
    /// Streams whose Close waits in `data`.
    closes: RefCell<BTreeSet<StreamId>>,
    bytes: Cell<usize>,
    closed: Cell<bool>,
    /// Notifies the writer of frames to send, or of the end of the connection.
    pub(super) work: Notify,
    /// Notifies senders of space in the queue, or of the end of the connection.
    pub(super) room: Notify,
    spare: RefCell<Vec<Vec<u8>>>,
    /// Answers for payloads in memory.
    pub(super) deliveries: OneshotSlots<Delivered>,
    /// Answers for payloads in the page cache.
    pub(super) sendings: OneshotSlots<Result<(), StreamError>>,
}

/// Number of body buffers that are kept for reuse, each with at most `SPARE_BYTES_MAX` bytes.
const SPARE_MAX: usize = 16;
const SPARE_BYTES_MAX: usize = 4096;

impl Outbox {
    /// Returns an empty buffer for a body.
    pub(super) fn body(&self) -> Vec<u8> {
        self.spare.borrow_mut().pop().unwrap_or_default()
    }

    /// Takes the buffer of a sent body back.
    pub(super) fn recycle(&self, mut body: Vec<u8>) {
        let mut spare = self.spare.borrow_mut();
        if spare.len() < SPARE_MAX && body.capacity() <= SPARE_BYTES_MAX {
            body.clear();
            spare.push(body);
        }
    }

    pub(super) fn is_roomy(&self) -> bool {
        self.bytes.get() < OUTBOX_BYTES_MAX
    }

    pub(super) fn push(&self, outgoing: Outgoing) -> Result<(), Outgoing> {
        if self.closed.get() {
            return Err(outgoing);
        }
        self.bytes.set(self.bytes.get() + outgoing.body.len());
        if outgoing.kind == Kind::Close {
            self.closes.borrow_mut().insert(outgoing.stream);
        }
        self.data.borrow_mut().push_back(outgoing);
        self.work.notify();
        Ok(())
    }

    pub(super) fn ready(&self) {
        self.ready.set(true);
        self.work.notify();
    }

    pub(super) fn pong(&self, id: u64) {
        self.pong.set(Some(id));
        self.work.notify();
    }

    pub(super) fn ping(&self, id: u64) {
        self.ping.set(Some(id));
        self.work.notify();
    }

    /// Queues the request for a call-back, unless too many wait. The dial then fails, and is repeated.
    pub(super) fn call_back(&self, ticket: Ticket) {
        let mut tickets = self.call_backs.borrow_mut();
        if tickets.len() < CONNECTIONS_PEER_MAX {
            tickets.push(ticket);
        }
        self.work.notify();
    }

    pub(super) fn credit(&self, stream: StreamId) {
        let mut credits = self.credits.borrow_mut();
        if let Err(place) = credits.binary_search(&stream) {
            credits.insert(place, stream);
        }
        drop(credits);
        self.work.notify();
    }

    /// Removes the frames of a stream that is reset, and queues the `Reset`. Returns true if the peer has not heard of
    /// the stream yet. Then no `Reset` is sent.
    pub(super) fn reset(&self, stream: StreamId, group: GroupId, code: ResetCode) -> bool {
        let all = std::mem::take(&mut *self.data.borrow_mut());
        let mut unheard = false;
        let mut kept = VecDeque::with_capacity(all.len());
        for outgoing in all {
            if outgoing.stream != stream {
                kept.push_back(outgoing);
                continue;
            }
            self.bytes.set(self.bytes.get() - outgoing.body.len());
            unheard |= matches!(outgoing.kind, Kind::Open | Kind::OpenIn);
            if outgoing.kind == Kind::Close {
                self.closes.borrow_mut().remove(&stream);
            }
            if let Some(payload) = outgoing.payload {
                payload.fail(StreamError::Reset { code });
            }
        }
        self.data.replace(kept);
        self.credits.borrow_mut().retain(|waiting| *waiting != stream);
        if !unheard {
            self.resets.borrow_mut().insert(stream, (group, code));
        }
        self.work.notify();
        self.room.notify();
        unheard
    }

    pub(super) fn has_work(&self) -> bool {
        self.closed.get()
            || self.ready.get()
            || self.pong.get().is_some()
            || self.ping.get().is_some()
            || !self.call_backs.borrow().is_empty()
            || !self.resets.borrow().is_empty()
            || !self.data.borrow().is_empty()
            || !self.credits.borrow().is_empty()
    }

    /// Returns the number of streams whose end waits to be sent and for which `is_such` is true.
    pub(super) fn count_ends(&self, is_such: impl Fn(StreamId) -> bool) -> usize {
        let resets = self.resets.borrow();
        let closes = self.closes.borrow();
        resets.keys().chain(closes.iter()).filter(|id| is_such(**id)).count()
    }

    /// Returns the next frame of the connection itself.
    pub(super) fn next_own(&self) -> Option<Own> {
        if self.ready.take() {
            return Some(Own::Ready);
        }
        if let Some(id) = self.pong.take() {
            return Some(Own::Pong(id));
        }
        if let Some(id) = self.ping.take() {
            return Some(Own::Ping(id));
        }
        if let Some(ticket) = self.call_backs.borrow_mut().pop() {
            return Some(Own::CallBack(ticket));
        }
        if let Some((stream, (group, code))) = self.resets.borrow_mut().pop_first() {
            return Some(Own::Reset(stream, group, code));
        }
        // A stream's first credit follows its Open, which may still wait in the queue.
        let waiting = |stream: &StreamId| {
            self.data
                .borrow()
                .iter()
                .any(|o| matches!(o.kind, Kind::Open | Kind::OpenIn) && o.stream == *stream)
        };
        let mut credits = self.credits.borrow_mut();
        let place = credits.iter().position(|stream| !waiting(stream))?;
        Some(Own::Credit(credits.remove(place)))
    }

    /// Returns the next frame of a stream, if it fits.
    pub(super) fn next_data(&self, fits: impl Fn(&Outgoing) -> bool) -> Option<Outgoing> {
        let mut data = self.data.borrow_mut();
        let next = data.pop_front_if(|next| fits(next))?;
        drop(data);
        let was_full = !self.is_roomy();
        self.bytes.set(self.bytes.get() - next.body.len());
        if next.kind == Kind::Close {
            self.closes.borrow_mut().remove(&next.stream);
        }
        if was_full && self.is_roomy() {
            self.room.notify();
        }
        Some(next)
    }

    /// Closes the queue for good, and returns the frames that waited in it.
    pub(super) fn close(&self) -> VecDeque<Outgoing> {
        self.closed.set(true);
        self.bytes.set(0);
        self.work.notify();
        self.room.notify();
        std::mem::take(&mut *self.data.borrow_mut())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::uring::oneshot;

    fn frame(stream: u32, kind: Kind) -> Outgoing {
        Outgoing { kind, group: GroupId(1), stream: StreamId(stream), body: vec![0; 10], payload: None }
    }

    fn all(outbox: &Outbox) -> Vec<(u32, Kind)> {
        std::iter::from_fn(|| outbox.next_data(|_| true)).map(|o| (o.stream.0, o.kind)).collect()
    }

    #[test]
    fn the_connections_own_frames_go_first_and_each_waits_once() {
        let outbox = Outbox::default();
        outbox.push(frame(1, Kind::Fetch)).expect("open");
        outbox.pong(1);
        outbox.pong(2);
        outbox.credit(StreamId(1));
        outbox.credit(StreamId(1));
        let own: Vec<_> = std::iter::from_fn(|| outbox.next_own()).collect();
        assert_eq!(own, [Own::Pong(2), Own::Credit(StreamId(1))]);
        assert_eq!(all(&outbox), [(1, Kind::Fetch)]);
        assert!(!outbox.has_work());
    }

    #[test]
    fn a_reset_takes_its_streams_frames_out_and_gives_their_buffers_back() {
        let outbox = Outbox::default();
        let (answer, mut receiver) = oneshot();
        let payload = Some(OutgoingPayload::Memory(Loaded { buffer: Buffer::heap(1), span: 0..1, answer }));
        outbox.push(Outgoing { payload, ..frame(3, Kind::Chunk) }).expect("open");
        outbox.push(frame(5, Kind::Fetch)).expect("open");
        assert!(!outbox.reset(StreamId(3), GroupId(1), ResetCode::Dropped));
        assert_eq!(outbox.next_own(), Some(Own::Reset(StreamId(3), GroupId(1), ResetCode::Dropped)));
        assert_eq!(all(&outbox), [(5, Kind::Fetch)]);
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        let polled = std::pin::Pin::new(&mut receiver).poll(&mut context);
        assert!(matches!(polled, std::task::Poll::Ready(Some((Err(StreamError::Reset { .. }), _)))));
    }

    #[test]
    fn a_stream_that_the_peer_does_not_know_ends_without_a_frame() {
        let outbox = Outbox::default();
        outbox.push(frame(3, Kind::Open)).expect("open");
        assert!(outbox.reset(StreamId(3), GroupId(1), ResetCode::Dropped));
        assert_eq!(outbox.next_own(), None);
        assert!(all(&outbox).is_empty());
    }

    #[test]
    fn a_close_or_reset_is_counted_until_it_is_sent() {
        let outbox = Outbox::default();
        outbox.push(frame(3, Kind::Close)).expect("open");
        outbox.reset(StreamId(5), GroupId(1), ResetCode::Dropped);
        outbox.reset(StreamId(5), GroupId(1), ResetCode::Dropped);
        assert_eq!((outbox.count_ends(|_| true), outbox.count_ends(|id| id.0 == 5)), (2, 1));
        assert_eq!(all(&outbox), [(3, Kind::Close)]);
        assert!(outbox.next_own().is_some());
        assert_eq!(outbox.count_ends(|_| true), 0);
    }

    #[test]
    fn a_credit_never_goes_ahead_of_its_streams_open() {
        let outbox = Outbox::default();
        outbox.push(frame(3, Kind::Open)).expect("open");
        outbox.credit(StreamId(3));
        assert_eq!(outbox.next_own(), None);
        assert_eq!(all(&outbox), [(3, Kind::Open)]);
        assert_eq!(outbox.next_own(), Some(Own::Credit(StreamId(3))));
    }

    #[test]
    fn a_closed_outbox_takes_nothing_more() {
        let outbox = Outbox::default();
        outbox.push(frame(1, Kind::Fetch)).expect("open");
        assert_eq!(outbox.close().len(), 1);
        assert!(outbox.push(frame(1, Kind::Fetch)).is_err());
        assert!(outbox.has_work(), "the writer wakes and sees the end");
    }
}
