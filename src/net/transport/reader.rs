//! Receiving half of a connection. The reader takes one frame after another, trusts none before its tag is checked, and
//! hands each message to its stream. The reader never waits for a consumer, so that one slow stream delays no other.
//! Credit bounds the bytes that it accepts.

use std::rc::Rc;

use crate::base::ids::LogIndex;
use crate::base::limits::{PAYLOAD_PACKED_BYTES_MAX, PAYLOAD_SMALL_BYTES};
use crate::base::wire::{Body, FrameError, HEADER_BYTES, Header, Open, TAG_BYTES};
use crate::net::auth::Checker;
use crate::uring::{Buffer, Core};

use super::body::BodyBytes;
use super::connection::{Connection, is_message};
use super::entry::{End, Message};
use super::error::{Disconnect, ResetCode};
use super::intake::FrameReader;

/// Receives on one connection until it ends.
pub(super) struct Reader {
    connection: Rc<Connection>,
    intake: FrameReader,
    checker: Checker,
}

impl Reader {
    pub(super) fn new(connection: Rc<Connection>, intake: FrameReader, checker: Checker) -> Self {
        Self { connection, intake, checker }
    }

    pub(super) async fn run(mut self) {
        while !self.connection.is_disconnected() {
            if let Err(reason) = self.frame().await {
                self.connection.disconnect(reason);
            }
        }
    }

    async fn frame(&mut self) -> Result<(), Disconnect> {
        self.intake.fill(HEADER_BYTES).await?;
        let head: [u8; HEADER_BYTES] = *self.intake.ahead().first_chunk().ok_or(Disconnect::Ended)?;
        let header = Header::decode(&head).map_err(Disconnect::Header)?;
        if !header.tagged {
            return Err(Disconnect::Unexpected { kind: header.kind });
        }
        let whole = HEADER_BYTES + header.control_bytes();
        self.connection.shared.stats.control_bytes_in.add_bytes(whole);
        if !is_message(header.kind) {
            self.intake.fill(whole).await?;
            return self.own_frame(&head, &header);
        }
        let body = self.body(&head, &header).await?;
        self.intake.expect_payload(header.payload_bytes > PAYLOAD_PACKED_BYTES_MAX);
        self.message(header, body).await
    }

    /// Receives and checks the body of a message.
    async fn body(&mut self, head: &[u8; HEADER_BYTES], header: &Header) -> Result<BodyBytes, Disconnect> {
        let whole = HEADER_BYTES + header.control_bytes();
        if whole <= self.intake.capacity() {
            self.intake.fill(whole).await?;
            let control = self.intake.ahead().get(HEADER_BYTES..whole).unwrap_or_default();
            let body = check(&mut self.checker, head, header, control)?;
            let own = BodyBytes::of(body);
            self.intake.consume(whole);
            return Ok(own);
        }
        self.intake.consume(HEADER_BYTES);
        let mut control = self.intake.long(header.control_bytes()).await?;
        check(&mut self.checker, head, header, &control)?;
        control.resize(header.body_bytes, 0);
        Ok(control.into())
    }

    /// Handles a frame of the connection itself. The whole frame is in the read-ahead buffer.
    fn own_frame(&mut self, head: &[u8; HEADER_BYTES], header: &Header) -> Result<(), Disconnect> {
        let whole = HEADER_BYTES + header.control_bytes();
        let control = self.intake.ahead().get(HEADER_BYTES..whole).unwrap_or_default();
        let body = check(&mut self.checker, head, header, control)?;
        let connection = &self.connection;
        connection.shared.stats.frames_in.count();
        #[expect(clippy::wildcard_enum_match_arm, reason = "all other kinds are out of place here")]
        match header.decode_body(body).map_err(Disconnect::Frame)? {
            Body::Ping(ping) => connection.outbox.pong(ping.id),
            Body::Pong(pong) => connection.ponged(pong.id),
            Body::CallBack(asked) => connection.call_back(asked.ticket)?,
            Body::Open(open) if !connection.facts.peer.dialled => {
                if open.group != header.group {
                    let stream = header.stream;
                    let expected = header.group;
                    let found = open.group;
                    return Err(Disconnect::OtherGroup { stream, expected, found });
                }
                connection.opened(header.stream, &open, LogIndex(0))?;
            }
            Body::OpenIn(open) if !connection.facts.peer.dialled => {
                let group = header.group;
                let purpose = open.purpose;
                connection.opened(header.stream, &Open { group, purpose }, open.generation)?;
            }
            Body::Credit(credit) => match connection.entry(header.stream) {
                Some(entry) => {
                    entry.outflow.grant(credit.bytes.into());
                    entry.changed.notify();
                }
                // The credit was on its way when the stream ended.
                None if connection.has_been(header.stream) => {}
                None => return Err(Disconnect::UnknownStream { stream: header.stream }),
            },
            Body::Close(_) => self.peer_ended(header, End::Close)?,
            Body::Reset(reset) => self.peer_ended(header, End::Reset(ResetCode::of(reset.code)))?,
            _ => return Err(Disconnect::Unexpected { kind: header.kind }),
        }
        self.intake.consume(whole);
        Ok(())
    }

    fn peer_ended(&self, header: &Header, end: End) -> Result<(), Disconnect> {
        let stream = header.stream;
        let entry = self.connection.entry(stream).ok_or(Disconnect::UnknownStream { stream })?;
        self.connection.peer_ended(&entry, end)
    }

    async fn message(&mut self, header: Header, body: BodyBytes) -> Result<(), Disconnect> {
        let stream = header.stream;
        let connection = Rc::clone(&self.connection);
        connection.shared.stats.frames_in.count();
        let entry = connection.entry(stream).ok_or(Disconnect::UnknownStream { stream })?;
        if entry.group != header.group {
            return Err(Disconnect::OtherGroup { stream, expected: entry.group, found: header.group });
        }
        let budget = connection.budget(entry.purpose);
        entry.admit(header.body_bytes, header.payload_bytes, budget)?;
        let payload = match self.payload(header.payload_bytes).await {
            Ok(payload) if !connection.is_disconnected() => payload,
            ended => {
                // No consumer will free the admitted bytes, so the budget would lack them for as long as the core runs.
                entry.lose(header.body_bytes, header.payload_bytes, budget);
                return ended.map(drop);
            }
        };
        let message = Message { kind: header.kind, body, payload };
        if entry.arrive(message, connection.window(), budget) {
            connection.outbox.credit(stream);
        }
        if budget.is_overloaded() {
            connection.reset(&entry, ResetCode::Overloaded);
            let _told_by_the_reset = entry.drain(0, budget);
        }
        Ok(())
    }

    /// Receives the payload after a frame, if there is one.
    async fn payload(&mut self, bytes: usize) -> Result<Option<Buffer>, Disconnect> {
        if bytes == 0 {
            return Ok(None);
        }
        let (buffer, moved) = self.intake.payload(self.place(bytes), bytes).await?;
        let stats = &self.connection.shared.stats;
        stats.payload_bytes_in.add_bytes(bytes);
        stats.payload_bytes_moved.add_bytes(moved);
        Ok(Some(buffer))
    }

    /// Returns the buffer for a payload: a spare registered buffer, or else memory of its own, which credit bounds.
    fn place(&self, bytes: usize) -> Buffer {
        if bytes > PAYLOAD_SMALL_BYTES
            && let Some(buffer) = Core::current().slab().spare(bytes)
        {
            return buffer;
        }
        self.connection.shared.stats.payloads_unregistered.count();
        Buffer::scratch(bytes)
    }
}

/// Splits the control bytes into body and tag, and checks both with the header.
fn check<'a>(
    checker: &mut Checker,
    head: &[u8; HEADER_BYTES],
    header: &Header,
    control: &'a [u8],
) -> Result<&'a [u8], Disconnect> {
    let (body, tag) = control.split_last_chunk::<TAG_BYTES>().ok_or(Disconnect::Ended)?;
    let found = header.checksum_over(body);
    if found != header.checksum {
        return Err(Disconnect::Frame(FrameError::Checksum {
            kind: header.kind,
            expected: header.checksum,
            found,
        }));
    }
    checker.check(header.sequence, head, body, *tag).map_err(Disconnect::Tag)?;
    Ok(body)
}
