//! TLS on a new connection, before the handshake of the cluster's secret. The side that was dialled recognises TLS by
//! its first byte.

use std::net::IpAddr;

use crate::base::ids::NodeId;
use crate::base::limits::{READ_AHEAD_UNPROVEN_BYTES, TLS_HANDSHAKE_BYTES_MAX, TLS_LINGER};
use crate::net::auth::{CertificateFacts, SecretSet, Tls, TlsError, TlsHandshake, TlsProgress};
use crate::uring::{Buffer, Errno, Socket, timeout};

use super::error::{DialError, DialPhase, Disconnect, RefusedCode};
use super::handshake::{Refusal, refuse};
use super::secure_socket::{Connected, halves};

/// First byte of every TLS connection: the record of a handshake. No frame of Ringway begins with it.
const FIRST_BYTE: u8 = 22;
/// Types that a record of TLS can have.
const RECORD_TYPES: std::ops::RangeInclusive<u8> = 20..=23;
/// Bytes of a refused peer that are read and dropped. If the socket were closed earlier, the peer could lose the alert.
const LINGER_BYTES: usize = 64 * 1024;

/// Begins TLS on a connection that this node dialled.
pub(super) async fn dial(tls: &Tls, socket: Socket) -> Result<Connected, DialError> {
    let handshake = TlsHandshake::dial(tls).map_err(DialError::Tls)?;
    shake(handshake, socket, &[]).await.map_err(|refusal| match refusal {
        Refusal::Tls(error) => DialError::Tls(error),
        Refusal::Disconnect(Disconnect::Socket { errno }) => {
            DialError::Socket { phase: DialPhase::Handshake, errno }
        }
        Refusal::Disconnect(_) | Refusal::Code(_) => DialError::Ended,
    })
}

/// Begins TLS on an accepted connection if the peer does, and refuses a plain connection where none is allowed.
pub(super) async fn accept(
    secrets: &SecretSet,
    socket: Socket,
    from: IpAddr,
    first: Vec<u8>,
) -> Result<Connected, Refusal> {
    if let Some(tls) = secrets.tls().filter(|_| first.first() == Some(&FIRST_BYTE)) {
        let handshake = TlsHandshake::accept(tls).map_err(Refusal::Tls)?;
        return shake(handshake, socket, &first).await;
    }
    match secrets.allows_plain(from) {
        true => Ok(Connected { ahead: first, ..Connected::plain(socket) }),
        false => Err(refuse(&mut halves(&socket, None, 0).1, RefusedCode::Plain).await),
    }
}

/// Checks that a node has the certificate of its own number.
pub(super) fn check_number(
    tls: Option<&Tls>,
    certificate: Option<CertificateFacts>,
    peer: Option<NodeId>,
) -> Result<(), TlsError> {
    let binds = tls.is_some_and(|tls| tls.binds_nodes);
    match (peer, certificate) {
        (Some(claimed), Some(CertificateFacts { node, .. })) if binds && node != Some(claimed) => {
            Err(TlsError::OtherNode { claimed, certified: node })
        }
        _ => Ok(()),
    }
}

pub(super) async fn receive(socket: &Socket, mut buffer: Buffer) -> Result<(usize, Buffer), Disconnect> {
    loop {
        let room = buffer.capacity();
        let (count, back) = socket.receive(buffer, 0..room).await;
        match count {
            Ok(0) | Err(Errno::RESET | Errno::BROKEN_PIPE) => return Err(Disconnect::Ended),
            Ok(count) => return Ok((count, back)),
            Err(Errno::INTERRUPTED) => buffer = back,
            Err(errno) => return Err(Disconnect::Socket { errno }),
        }
    }
}

/// Runs a handshake to its end. `first` was received before.
async fn shake(mut handshake: TlsHandshake, socket: Socket, first: &[u8]) -> Result<Connected, Refusal> {
    let mut send = Vec::new();
    let mut progress = handshake.advance(first, &mut send);
    let mut buffer = Buffer::heap(READ_AHEAD_UNPROVEN_BYTES);
    let mut is_answered = !first.is_empty();
    loop {
        if !send.is_empty() {
            let (sent, _) = socket.send_all(Buffer::from_bytes(&send), 0..send.len(), false).await;
            match sent {
                // A peer that refuses this side may have closed the connection after its alert, which is still to be
                // read.
                Ok(()) | Err(Errno::RESET | Errno::BROKEN_PIPE) => {}
                Err(errno) => return Err(Disconnect::Socket { errno }.into()),
            }
            send.clear();
        }
        match progress {
            TlsProgress::Done => break,
            TlsProgress::Failed(error) => {
                let _in_time = timeout(TLS_LINGER, linger(&socket, buffer)).await;
                return Err(Refusal::Tls(error));
            }
            TlsProgress::Waits if handshake.waiting() > TLS_HANDSHAKE_BYTES_MAX => {
                return Err(Refusal::Tls(TlsError::Unreadable));
            }
            TlsProgress::Waits => {}
        }
        let count = match receive(&socket, buffer).await {
            Ok((count, back)) => {
                buffer = back;
                count
            }
            Err(Disconnect::Ended) if !is_answered => return Err(Refusal::Tls(TlsError::NotSpoken)),
            Err(reason) => return Err(reason.into()),
        };
        let bytes = &buffer.memory()[..count];
        if !is_answered && !RECORD_TYPES.contains(&bytes[0]) {
            return Err(Refusal::Tls(TlsError::NotSpoken));
        }
        is_answered = true;
        progress = handshake.advance(bytes, &mut send);
    }
    let (session, ahead) = handshake.finish().map_err(Refusal::Tls)?;
    Ok(Connected { socket, tls: Some(session), ahead })
}

/// Reads what a refused peer still sends, until it has read the alert and closes the connection.
async fn linger(socket: &Socket, mut buffer: Buffer) {
    let mut left = LINGER_BYTES;
    while let Ok((count, back)) = receive(socket, buffer).await {
        buffer = back;
        left = left.saturating_sub(count);
        if left == 0 {
            return;
        }
    }
}
