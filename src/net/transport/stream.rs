//! Both ends of a stream, as its users hold them.
//!
//! A stream ends in one of these ways:
//! - `close` ends the sending direction after all messages that were sent.
//! - Dropping an end whose direction has not ended resets the whole stream.
//! - Dropping a receiver after its sender has closed lets the peer finish. The peer's messages are discarded.

use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use crate::base::ids::{GroupId, LogIndex};
use crate::base::limits::FRAME_PAYLOAD_BYTES_MAX;
use crate::base::wire::{Body, Class, Purpose};
use crate::uring::{Buffer, Extent, OneshotReceiver, Permit, Span};

use super::connection::{Connection, is_message};
use super::credit::charge;
use super::entry::{Entry, Message};
use super::error::{Disconnect, ResetCode, StreamError};
use super::options::{PeerIdentity, Who};
use super::outbox::{Delivered, Loaded, Outgoing, OutgoingPayload};

/// Stream of messages in both directions.
#[derive(Debug)]
pub struct Stream {
    sender: StreamSender,
    receiver: StreamReceiver,
}

/// Sending end of a stream.
#[derive(Debug)]
pub struct StreamSender(End);

/// Receiving end of a stream.
#[derive(Debug)]
pub struct StreamReceiver(End);

#[derive(Clone, Debug)]
struct End {
    connection: Rc<Connection>,
    entry: Rc<Entry>,
}

/// Payload that is being sent. The future returns the result and the payload's buffer.
#[derive(Debug)]
#[must_use = "the buffer comes back with it"]
pub struct Delivery(OneshotReceiver<Delivered>);

impl Future for Delivery {
    type Output = Delivered;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Delivered> {
        // The answer is missing only when the core shuts down. The buffer is gone with the core.
        let lost = || (Err(StreamError::Connection(Disconnect::ShutDown)), Buffer::heap(0));
        Pin::new(&mut self.0).poll(context).map(|answer| answer.unwrap_or_else(lost))
    }
}

/// Stream that a peer opened.
#[derive(Debug)]
pub struct Incoming {
    /// Peer that opened the stream.
    pub peer: PeerIdentity,
    /// Group that the stream is about.
    pub group: GroupId,
    /// Generation of the group that the peer has named. The first one is 0.
    pub generation: LogIndex,
    /// Purpose of the stream.
    pub purpose: Purpose,
    /// Class of the stream's connection.
    pub class: Class,
    /// The stream.
    pub stream: Stream,
}

impl Stream {
    pub(super) fn new(connection: Rc<Connection>, entry: Rc<Entry>) -> Self {
        let end = End { connection, entry };
        Self { sender: StreamSender(end.clone()), receiver: StreamReceiver(end) }
    }

    /// Returns both ends, so that each can have its own task.
    #[must_use]
    pub fn split(self) -> (StreamSender, StreamReceiver) {
        (self.sender, self.receiver)
    }

    /// Returns the identity of the peer.
    #[must_use]
    pub fn peer(&self) -> PeerIdentity {
        self.sender.0.connection.facts.peer
    }

    /// Returns the key under which the peer counts in the limits per peer.
    #[must_use]
    pub fn who(&self) -> Who {
        let facts = &self.sender.0.connection.facts;
        facts.peer.who(facts.address)
    }

    /// Sends a message. See [`StreamSender::send`].
    ///
    /// # Errors
    /// Those of [`StreamSender::send`].
    pub async fn send<'a>(&self, body: impl Into<Body<'a>>) -> Result<(), StreamError> {
        self.sender.send(body).await
    }

    /// Sends a message with a payload. See [`StreamSender::send_payload`].
    pub async fn send_payload<'a>(
        &self,
        body: impl Into<Body<'a>>,
        buffer: Buffer,
        span: Span,
    ) -> (Result<(), StreamError>, Buffer) {
        self.sender.send_payload(body, buffer, span).await
    }

    /// Returns the next message. See [`StreamReceiver::receive`].
    ///
    /// # Errors
    /// Those of [`StreamReceiver::receive`].
    pub async fn receive(&mut self) -> Result<Message, StreamError> {
        self.receiver.receive().await
    }

    /// Resets the stream with `code` as the reason.
    pub fn give_up(self, code: ResetCode) {
        self.sender.0.connection.reset(&self.sender.0.entry, code);
    }

    /// Ends the sending direction in good order. Messages that the peer still sends are discarded.
    pub fn close(self) {
        self.sender.close();
    }
}

impl StreamSender {
    /// Waits for credit of the peer and queues a message. On return the message is queued, but not received.
    ///
    /// # Errors
    /// The stream or its connection is over, or a stream cannot carry the message.
    pub async fn send<'a>(&self, body: impl Into<Body<'a>>) -> Result<(), StreamError> {
        let outgoing = self.0.encode(&body.into(), 0)?;
        self.0.pass(outgoing.body.len(), 0).await?;
        self.0.push(outgoing)
    }

    /// Sends a message with `buffer[span]` as its payload, straight from the buffer. Returns the buffer when the kernel
    /// has finished with it.
    pub async fn send_payload<'a>(
        &self,
        body: impl Into<Body<'a>>,
        buffer: Buffer,
        span: Span,
    ) -> (Result<(), StreamError>, Buffer) {
        match self.start_payload(body, buffer, span).await {
            Ok(delivery) => delivery.await,
            Err((error, buffer)) => (Err(error), buffer),
        }
    }

    /// Sends a message with a file's extent as its payload, straight from the page cache if its pages are there. A file
    /// that is shorter than the extent ends the connection, because the frame has announced the length by then.
    ///
    /// # Errors
    /// Those of [`StreamSender::send`].
    pub async fn send_extent<'a>(
        &self,
        body: impl Into<Body<'a>>,
        extent: Extent,
    ) -> Result<(), StreamError> {
        let bytes = extent.bytes;
        let outgoing = self.0.encode(&body.into(), bytes)?;
        self.0.pass(outgoing.body.len(), bytes).await?;
        let (answer, question) = self.0.connection.outbox.sendings.oneshot();
        // An error comes back through `answer`.
        let _answered =
            self.0.push(Outgoing { payload: Some(OutgoingPayload::Cached { extent, answer }), ..outgoing });
        question.await.unwrap_or(Err(StreamError::Connection(Disconnect::ShutDown)))
    }

    /// Queues a message with `buffer[span]` as its payload, and returns when the message has its position in the queue.
    /// The buffer comes back later: after a round trip where the route does not copy. For throughput, a caller keeps
    /// several payloads in flight.
    ///
    /// # Errors
    /// Those of [`StreamSender::send`], with the buffer.
    pub async fn start_payload<'a>(
        &self,
        body: impl Into<Body<'a>>,
        buffer: Buffer,
        span: Span,
    ) -> Result<Delivery, (StreamError, Buffer)> {
        let bytes = span.len();
        let outgoing = match self.0.encode(&body.into(), bytes) {
            Ok(outgoing) if span.end <= buffer.capacity() => outgoing,
            Ok(outgoing) => return Err((unsendable(&outgoing, bytes), buffer)),
            Err(error) => return Err((error, buffer)),
        };
        if let Err(error) = self.0.pass(outgoing.body.len(), bytes).await {
            return Err((error, buffer));
        }
        let (answer, question) = self.0.connection.outbox.deliveries.oneshot();
        if bytes == 0 {
            let sent = self.0.push(outgoing);
            let _the_question_waits = answer.give((sent, buffer));
        } else {
            let payload = Some(OutgoingPayload::Memory(Loaded { buffer, span, answer }));
            // An error comes back through `answer`, with the buffer.
            let _answered = self.0.push(Outgoing { payload, ..outgoing });
        }
        Ok(Delivery(question))
    }

    /// Waits until the peer has granted credit for a message, and the connection's queue has space for its body. A
    /// message that is sent right after this call does not wait.
    ///
    /// Callers wait here before they take a buffer or build a large body. Otherwise, buffers that wait for a peer's
    /// credit would be missing where its payloads arrive.
    ///
    /// # Errors
    /// The stream or its connection is over.
    pub async fn ready(&self) -> Result<(), StreamError> {
        self.0.roomy().await
    }

    /// Waits for a permit for a payload in memory. The connection, its peer and the core each limit these permits.
    /// Callers hold the permit from before they take a buffer until the buffer is back. So a peer that does not read
    /// leaves buffers for others.
    ///
    /// # Errors
    /// The stream or its connection is over.
    pub async fn load(&self) -> Result<Permit, StreamError> {
        let loads = &self.0.connection.loads;
        let look = || match self.0.over() {
            Some(error) => Some(Err(error)),
            None => loads.has_room().then(|| Ok(loads.take())),
        };
        loads.until(look).await
    }

    /// Waits until the stream is reset, or its connection is over.
    pub(crate) async fn until_over(&self) {
        self.0.entry.changed.until(|| self.0.over()).await;
    }

    /// Ends this direction after all messages that were sent.
    pub fn close(self) {
        self.0.connection.close(&self.0.entry);
    }
}

impl Drop for StreamSender {
    fn drop(&mut self) {
        // The reset has no effect if the direction has ended.
        self.0.connection.reset(&self.0.entry, ResetCode::Dropped);
    }
}

impl StreamReceiver {
    /// Returns the next message. Messages that arrived before an end are returned before the error.
    ///
    /// # Errors
    /// `Closed` at the peer's orderly end. After any other error the stream or its connection is over, and messages may
    /// be missing.
    pub async fn receive(&mut self) -> Result<Message, StreamError> {
        let End { connection, entry } = &self.0;
        let take = || {
            let taken = entry.take(connection.window(), connection.budget(entry.purpose));
            taken.or_else(|| connection.disconnect_error().map(Err))
        };
        let (message, grant) = entry.changed.until(take).await?;
        if grant {
            connection.outbox.credit(entry.id);
        }
        Ok(message)
    }
}

impl Drop for StreamReceiver {
    fn drop(&mut self) {
        let End { connection, entry } = &self.0;
        if !entry.peer_has_ended() && entry.our_end().is_none() {
            connection.reset(entry, ResetCode::Dropped);
        }
        if entry.deafen(connection.window(), connection.budget(entry.purpose))
            && !connection.is_disconnected()
        {
            connection.outbox.credit(entry.id);
        }
    }
}

impl End {
    fn encode(&self, body: &Body<'_>, payload_bytes: usize) -> Result<Outgoing, StreamError> {
        let kind = body.kind();
        let mut bytes = self.connection.outbox.body();
        let encoded = body.encode(&mut bytes);
        let outgoing =
            Outgoing { kind, group: self.entry.group, stream: self.entry.id, body: bytes, payload: None };
        let most = kind.payload_bytes_max().min(FRAME_PAYLOAD_BYTES_MAX);
        if encoded.is_err() || !is_message(kind) || payload_bytes > most {
            return Err(unsendable(&outgoing, payload_bytes));
        }
        Ok(outgoing)
    }

    /// Queues a frame whose credit is spent. If the connection is over, the payload goes back to its owner.
    fn push(&self, outgoing: Outgoing) -> Result<(), StreamError> {
        self.connection.outbox.push(outgoing).map_err(|refused| {
            let error = self.connection.ended_error();
            if let Some(payload) = refused.payload {
                payload.fail(error.clone());
            }
            error
        })
    }

    /// Waits for credit.
    async fn open(&self) -> Result<(), StreamError> {
        let look = || {
            if let Some(error) = self.over() {
                return Some(Err(error));
            }
            self.entry.outflow.is_open().then_some(Ok(()))
        };
        self.entry.changed.until(look).await
    }

    /// Waits for credit and for space in the queue, and spends the credit.
    async fn pass(&self, body_bytes: usize, payload_bytes: usize) -> Result<(), StreamError> {
        self.roomy().await?;
        self.entry.outflow.spend(charge(body_bytes, payload_bytes));
        Ok(())
    }

    /// Waits for credit and for space in the queue.
    async fn roomy(&self) -> Result<(), StreamError> {
        let outbox = &self.connection.outbox;
        loop {
            self.open().await?;
            if outbox.is_roomy() {
                return Ok(());
            }
            outbox.room.until(|| (outbox.is_roomy() || self.over().is_some()).then_some(())).await;
        }
    }

    fn over(&self) -> Option<StreamError> {
        self.connection.disconnect_error().or_else(|| self.entry.refuses())
    }
}

fn unsendable(outgoing: &Outgoing, payload_bytes: usize) -> StreamError {
    StreamError::Unsendable { kind: outgoing.kind, body_bytes: outgoing.body.len(), payload_bytes }
}
