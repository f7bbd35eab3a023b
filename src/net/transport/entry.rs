//! State of one stream on its connection: received messages, credit in both directions, and the end of each direction.
//!
//! Each side ends its direction with exactly one frame: `Close` after its last message, or `Reset` at once. A side that
//! receives a `Reset` before it has ended its own direction answers with a `Reset`. The connection forgets a stream
//! when both directions have ended. Until then, messages that still arrive for a stream that was reset here are
//! discarded silently.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;

use crate::base::ids::{GroupId, StreamId};
use crate::base::wire::{Body, BodyError, Kind, Purpose};
use crate::uring::{Buffer, Notify};

use super::body::BodyBytes;
use super::credit::{Budget, Inflow, Outflow, charge};
use super::error::{Disconnect, ResetCode, StreamError};

/// One message of a stream.
#[derive(Debug)]
pub struct Message {
    /// Kind of the message.
    pub kind: Kind,
    /// Body, aligned to 16 bytes. Its tag is checked: the peer sent exactly this body, at this position in the order.
    pub body: BodyBytes,
    /// Payload, complete but not checked: its user compares it with the committed digest. The buffer is from the core's
    /// slab, unless the payload is small or the slab was short of buffers.
    pub payload: Option<Buffer>,
}

impl Message {
    /// Decodes the body.
    ///
    /// # Errors
    /// The peer sent bytes that are no body of this kind. The caller should reset the stream.
    pub fn decode(&self) -> Result<Body<'_>, BodyError> {
        Body::decode(self.kind, &self.body)
    }

    fn charge(&self) -> i64 {
        charge(self.body.len(), self.payload.as_ref().map_or(0, |payload| payload.filled().len()))
    }
}

/// End of one direction of a stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum End {
    /// Orderly end after the last message.
    Close,
    /// Reset with a reason.
    Reset(ResetCode),
}

/// One stream of a connection.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) id: StreamId,
    pub(super) group: GroupId,
    pub(super) purpose: Purpose,
    pub(super) outflow: Outflow,
    pub(super) inflow: Inflow,
    /// Notifies senders and receivers of every change that they wait for.
    pub(super) changed: Notify,
    inbox: RefCell<VecDeque<Message>>,
    our_end: Cell<Option<End>>,
    peer_end: Cell<Option<End>>,
    /// Whether the receiver on this side is gone.
    deaf: Cell<bool>,
}

impl Entry {
    pub(super) fn new(id: StreamId, group: GroupId, purpose: Purpose, budget: &Budget) -> Self {
        Self {
            id,
            group,
            purpose,
            outflow: Outflow::new(),
            inflow: Inflow::new(budget),
            changed: Notify::default(),
            inbox: RefCell::default(),
            our_end: Cell::new(None),
            peer_end: Cell::new(None),
            deaf: Cell::new(false),
        }
    }

    pub(super) fn our_end(&self) -> Option<End> {
        self.our_end.get()
    }

    /// Ends this side's direction. Returns false if it had ended before.
    pub(super) fn end(&self, end: End) -> bool {
        if self.our_end.get().is_some() {
            return false;
        }
        self.our_end.set(Some(end));
        self.changed.notify();
        true
    }

    /// Marks the peer's direction as ended.
    pub(super) fn peer_ended(&self, end: End) -> Result<(), Disconnect> {
        if self.peer_has_ended() {
            return Err(Disconnect::AfterEnd { stream: self.id });
        }
        self.peer_end.set(Some(end));
        self.changed.notify();
        Ok(())
    }

    pub(super) fn peer_has_ended(&self) -> bool {
        self.peer_end.get().is_some()
    }

    pub(super) fn is_over(&self) -> bool {
        self.our_end.get().is_some() && self.peer_end.get().is_some()
    }

    /// Discards the queued messages, and all that arrive from now on. Returns true if there is a grant to announce. The
    /// peer needs it to finish, because it does not know that its messages are discarded.
    pub(super) fn deafen(&self, window: i64, budget: &Budget) -> bool {
        self.deaf.set(true);
        self.drain(window, budget) && self.must_finish()
    }

    /// Discards the queued messages. Returns true if there is a grant to announce.
    pub(super) fn drain(&self, window: i64, budget: &Budget) -> bool {
        let waiting = std::mem::take(&mut *self.inbox.borrow_mut());
        let consume = |message: Message| self.inflow.consume(message.charge(), window, budget);
        waiting.into_iter().fold(false, |grant, message| grant | consume(message))
    }

    /// Whether the peer still sends without knowing that its messages are discarded.
    fn must_finish(&self) -> bool {
        !self.peer_has_ended() && !matches!(self.our_end.get(), Some(End::Reset(_)))
    }

    fn is_deaf(&self) -> bool {
        self.deaf.get() || matches!(self.our_end.get(), Some(End::Reset(_)))
    }

    /// Charges a message that begins to arrive. Fails if the peer may not send it now.
    pub(super) fn admit(
        &self,
        body_bytes: usize,
        payload_bytes: usize,
        budget: &Budget,
    ) -> Result<(), Disconnect> {
        if self.peer_has_ended() {
            return Err(Disconnect::AfterEnd { stream: self.id });
        }
        let cost = charge(body_bytes, payload_bytes);
        self.inflow.arrive(cost, budget).map_err(|_| Disconnect::CreditOverrun { stream: self.id })
    }

    /// Frees the charge of an admitted message that will not arrive.
    pub(super) fn lose(&self, body_bytes: usize, payload_bytes: usize, budget: &Budget) {
        self.inflow.lose(charge(body_bytes, payload_bytes), budget);
    }

    /// Queues an admitted message that has arrived whole. Returns true if the message was discarded and there is a
    /// grant to announce.
    pub(super) fn arrive(&self, message: Message, window: i64, budget: &Budget) -> bool {
        if self.is_deaf() {
            let grant = self.inflow.consume(message.charge(), window, budget);
            return grant && self.must_finish();
        }
        self.inbox.borrow_mut().push_back(message);
        self.changed.notify();
        false
    }

    /// Returns the next message and whether there is a grant to announce, or the reason why no message will come. None
    /// means that the caller has to wait.
    pub(super) fn take(&self, window: i64, budget: &Budget) -> Option<Result<(Message, bool), StreamError>> {
        if let Some(message) = self.inbox.borrow_mut().pop_front() {
            let grant = self.inflow.consume(message.charge(), window, budget);
            return Some(Ok((message, grant && !self.peer_has_ended())));
        }
        match (self.peer_end.get(), self.our_end.get()) {
            (Some(End::Reset(code)), _) | (_, Some(End::Reset(code))) => {
                Some(Err(StreamError::Reset { code }))
            }
            (Some(End::Close), _) => Some(Err(StreamError::Closed)),
            (None, _) => None,
        }
    }

    /// Returns the reason why nothing more can be sent, if there is one.
    pub(super) fn refuses(&self) -> Option<StreamError> {
        match (self.our_end.get(), self.peer_end.get()) {
            (Some(End::Reset(code)), _) | (_, Some(End::Reset(code))) => Some(StreamError::Reset { code }),
            (Some(End::Close), _) => Some(StreamError::Closed),
            (None, None | Some(End::Close)) => None,
        }
    }
}
