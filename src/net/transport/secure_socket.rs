//! Halves of a connection's socket. With a TLS session, the receiving half decrypts and the sending half encrypts, each
//! in buffers that it keeps. A plain connection passes every call on to its socket.

use std::ops::Range;

use crate::net::auth::{
    CertificateFacts, RECORD_AROUND_BYTES, RECORD_BYTES_MAX, RECORD_TEXT_BYTES_MAX, RecordOpener,
    RecordSealer, TlsSession,
};
use crate::uring::{Buffer, Errno, Extent, Socket, Span};

use super::error::Disconnect;

/// Number of records in the buffers of a connection for data.
pub(super) const BULK_RECORDS: usize = 16;
/// Number of records in the buffers of a connection for control messages, and of one that is not authenticated yet.
pub(super) const CONTROL_RECORDS: usize = 2;

/// Connected socket, with its TLS session if it has one.
#[derive(Debug)]
pub(super) struct Connected {
    pub(super) socket: Socket,
    pub(super) tls: Option<TlsSession>,
    /// Received bytes that nobody has read yet, decrypted.
    pub(super) ahead: Vec<u8>,
}

impl Connected {
    /// Returns a connection without TLS.
    pub(super) fn plain(socket: Socket) -> Self {
        Self { socket, tls: None, ahead: Vec::new() }
    }
}

/// Receiving half of a socket.
pub(super) struct Inbound {
    socket: Socket,
    tls: Option<Box<Decryption>>,
}

struct Decryption {
    opener: RecordOpener,
    /// Received records. None only while an operation uses the buffer, or after an operation was given up.
    buffer: Option<Buffer>,
    /// Records that are not decrypted yet.
    records: Range<usize>,
    /// Rest of the last record's text.
    text: Range<usize>,
}

/// Sending half of a socket.
pub(super) struct Outbound {
    socket: Socket,
    tls: Option<Box<Encryption>>,
}

struct Encryption {
    sealer: RecordSealer,
    bytes: usize,
    /// Buffer for encrypted records.
    records: Option<Buffer>,
    /// Buffer for text that comes from a file.
    text: Option<Buffer>,
}

/// Returns both halves of a socket. Each buffer has space for `records` records.
pub(super) fn halves(socket: &Socket, tls: Option<TlsSession>, records: usize) -> (Inbound, Outbound) {
    let mut opening = None;
    let mut sealing = None;
    if let Some(TlsSession { sealer, opener, received, .. }) = tls {
        let bytes = records * RECORD_BYTES_MAX;
        let mut buffer = Buffer::heap(bytes.max(received.len()));
        buffer.append(&received);
        let records = 0..received.len();
        opening = Some(Box::new(Decryption { opener, buffer: Some(buffer), records, text: 0..0 }));
        sealing = Some(Box::new(Encryption { sealer, bytes, records: None, text: None }));
    }
    (Inbound { socket: socket.clone(), tls: opening }, Outbound { socket: socket.clone(), tls: sealing })
}

/// Joins both halves of a socket again. Returns the session, and the received text that nobody has read.
pub(super) fn join(
    inbound: Inbound,
    outbound: Outbound,
    certificate: Option<CertificateFacts>,
) -> (Option<TlsSession>, Vec<u8>) {
    let (Some(opening), Some(sealing), Some(certificate)) = (inbound.tls, outbound.tls, certificate) else {
        return (None, Vec::new());
    };
    let Decryption { opener, buffer, records, text } = *opening;
    let part = |range: Range<usize>| {
        buffer.as_ref().and_then(|buffer| buffer.memory().get(range)).unwrap_or_default().to_vec()
    };
    let received = part(records);
    let text = part(text);
    (Some(TlsSession { sealer: sealing.sealer, opener, received, certificate }), text)
}

impl Inbound {
    /// Receives at least one byte into `buffer[span]`, or none if a signal interrupted the call.
    pub(super) async fn receive(
        &mut self,
        mut buffer: Buffer,
        span: Span,
    ) -> (Result<usize, Disconnect>, Buffer) {
        let Some(tls) = &mut self.tls else {
            let (count, buffer) = self.socket.receive(buffer, span).await;
            return (received(count), buffer);
        };
        let filled = tls.fill(&self.socket, 0).await;
        (filled.map(|()| tls.take(&mut buffer.memory_mut()[span])), buffer)
    }

    /// Receives the whole of `buffer[span]`.
    pub(super) async fn receive_all(&mut self, mut buffer: Buffer, span: Span) -> Result<Buffer, Disconnect> {
        let Some(tls) = &mut self.tls else {
            let bytes = span.len();
            let (count, buffer) = self.socket.receive_all(buffer, span).await;
            return match count {
                Ok(count) if count == bytes => Ok(buffer),
                Ok(_) => Err(Disconnect::Ended),
                Err(errno) => Err(Disconnect::Socket { errno }),
            };
        };
        let mut at = span.start;
        while at < span.end {
            tls.fill(&self.socket, span.end - at).await?;
            at += tls.take(&mut buffer.memory_mut()[at..span.end]);
        }
        Ok(buffer)
    }
}

impl Decryption {
    /// Decrypts the next record, unless the last one has text left. The peer is about to send `due` more bytes of text
    /// at least.
    async fn fill(&mut self, socket: &Socket, due: usize) -> Result<(), Disconnect> {
        while self.text.is_empty() {
            let mut buffer = self.buffer.take().ok_or(Disconnect::Ended)?;
            let start = self.records.start;
            let ahead = &mut buffer.memory_mut()[self.records.clone()];
            if let Some(length) = RecordOpener::length(ahead)?.filter(|length| *length <= ahead.len()) {
                let text = self.opener.open(&mut ahead[..length])?;
                self.text = start + text.start..start + text.end;
                self.records.start += length;
                self.buffer = Some(buffer);
                continue;
            }
            let here = self.records.len();
            if here == 0 || buffer.capacity() - start < RECORD_BYTES_MAX {
                buffer.memory_mut().copy_within(self.records.clone(), 0);
                self.records = 0..here;
            }
            let end = self.records.end;
            let room = buffer.capacity() - self.records.end;
            let sealed = due + due.div_ceil(RECORD_TEXT_BYTES_MAX) * RECORD_AROUND_BYTES;
            let (count, back) = match sealed.saturating_sub(here).min(room) {
                0 => socket.receive(buffer, end..end + room).await,
                missing => socket.receive_all(buffer, end..end + missing).await,
            };
            self.buffer = Some(back);
            self.records.end += received(count)?;
        }
        Ok(())
    }

    /// Moves text of the last record to `out`, and returns the number of bytes.
    fn take(&mut self, out: &mut [u8]) -> usize {
        let from = self.text.start;
        let count = self.text.len().min(out.len());
        let text = self.buffer.as_ref().and_then(|buffer| buffer.memory().get(from..from + count));
        out[..count].copy_from_slice(text.expect("the text is in the buffer until it is taken"));
        self.text.start += count;
        count
    }
}

impl Outbound {
    /// Returns whether the half encrypts.
    pub(super) fn is_encrypted(&self) -> bool {
        self.tls.is_some()
    }

    /// Returns the socket of a plain connection.
    pub(super) fn socket(&self) -> &Socket {
        &self.socket
    }

    /// Sends the whole of `buffer[span]`. With `more`, further bytes follow at once.
    pub(super) async fn send_all(
        &mut self,
        buffer: Buffer,
        span: Span,
        more: bool,
    ) -> (Result<(), Errno>, Buffer) {
        let Some(tls) = &mut self.tls else { return self.socket.send_all(buffer, span, more).await };
        (tls.send(&self.socket, &buffer.memory()[span], more).await, buffer)
    }

    /// Sends an extent of a file. A plain connection sends it from the page cache without a copy. Returns false if the
    /// file ends before the extent does.
    pub(super) async fn send_extent(&mut self, extent: &Extent) -> Result<bool, Errno> {
        let Some(tls) = &mut self.tls else { return self.socket.send_extent(extent).await };
        let mut sent = 0;
        while sent < extent.bytes {
            let text = tls.text.take().unwrap_or_else(|| Buffer::heap(BULK_RECORDS * RECORD_TEXT_BYTES_MAX));
            let count = text.capacity().min(extent.bytes - sent);
            let (read, text) = extent.file.read_at(text, 0..count, extent.offset + sent as u64).await;
            let count = read?;
            if count == 0 {
                return Ok(false);
            }
            sent += count;
            tls.send(&self.socket, &text.memory()[..count], sent < extent.bytes).await?;
            tls.text = Some(text);
        }
        Ok(true)
    }
}

impl Encryption {
    async fn send(&mut self, socket: &Socket, mut text: &[u8], more: bool) -> Result<(), Errno> {
        while !text.is_empty() {
            let mut records = self.records.take().unwrap_or_else(|| Buffer::heap(self.bytes));
            // There is always a next key in a session of TLS 1.3.
            let sealed = self.sealer.seal(text, records.memory_mut()).map_err(|_| Errno::IO);
            let (taken, written) = sealed?;
            text = &text[taken..];
            let (sent, back) = socket.send_all(records, 0..written, more || !text.is_empty()).await;
            self.records = Some(back);
            sent?;
        }
        Ok(())
    }
}

fn received(count: Result<usize, Errno>) -> Result<usize, Disconnect> {
    match count {
        Ok(0) | Err(Errno::RESET | Errno::BROKEN_PIPE) => Err(Disconnect::Ended),
        Ok(count) => Ok(count),
        Err(Errno::INTERRUPTED) => Ok(0),
        Err(errno) => Err(Disconnect::Socket { errno }),
    }
}
