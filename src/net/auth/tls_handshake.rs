//! Handshake of TLS 1.3 with certificates of both sides. Received bytes come in as arguments, and the bytes to send are
//! returned. `rustls` does the work, with its unbuffered interface.

use std::sync::Arc;

use parking_lot::Mutex;
use rustls::client::{ClientConnectionData, UnbufferedClientConnection};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::{ServerConnectionData, UnbufferedServerConnection};
use rustls::unbuffered::{
    ConnectionState, EncodeError, EncodeTlsData, InsufficientSizeError, UnbufferedStatus,
};
use rustls::{Error, ExtractedSecrets};

use super::certificates::{CertificateFacts, NETWORK_NAME};
use super::record::{RecordOpener, RecordSealer, SharedKeys};
use super::tls::{Tls, TlsError};

/// One side of a handshake.
pub struct TlsHandshake {
    side: Side,
    /// Received bytes that are not processed yet.
    received: Vec<u8>,
    /// Text that followed the peer's handshake.
    text: Vec<u8>,
}

enum Side {
    Dialler(Box<UnbufferedClientConnection>),
    Acceptor(Box<UnbufferedServerConnection>),
}

/// Session after a handshake.
#[derive(Debug)]
pub struct TlsSession {
    /// Encrypts what this side sends.
    pub sealer: RecordSealer,
    /// Decrypts what the peer sends.
    pub opener: RecordOpener,
    /// Received records that are not decrypted yet.
    pub received: Vec<u8>,
    /// Certificate of the peer.
    pub certificate: CertificateFacts,
}

/// Progress of a handshake.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TlsProgress {
    /// More bytes of the peer are needed.
    Waits,
    /// The handshake is complete.
    Done,
    /// The handshake has failed.
    Failed(TlsError),
}

impl TlsHandshake {
    /// Begins the handshake of the side that dialled.
    ///
    /// # Errors
    /// The certificates cannot be used.
    pub fn dial(tls: &Tls) -> Result<Self, TlsError> {
        let name = ServerName::try_from(NETWORK_NAME).expect("a name");
        let connection = UnbufferedClientConnection::new(tls.certificates.client(), name)?;
        Ok(Self::new(Side::Dialler(Box::new(connection))))
    }

    /// Begins the handshake of the side that was dialled.
    ///
    /// # Errors
    /// The certificates cannot be used.
    pub fn accept(tls: &Tls) -> Result<Self, TlsError> {
        let connection = UnbufferedServerConnection::new(tls.certificates.server())?;
        Ok(Self::new(Side::Acceptor(Box::new(connection))))
    }

    fn new(side: Side) -> Self {
        Self { side, received: Vec::new(), text: Vec::new() }
    }

    /// Returns the number of received bytes that wait for more.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.received.len()
    }

    /// Handles received bytes, and appends the bytes to send to `send`. After a failure, these are an alert.
    pub fn advance(&mut self, bytes: &[u8], send: &mut Vec<u8>) -> TlsProgress {
        self.received.extend_from_slice(bytes);
        let received = &mut self.received;
        let text = &mut self.text;
        match &mut self.side {
            Side::Dialler(connection) => advance(&mut **connection, received, text, send),
            Side::Acceptor(connection) => advance(&mut **connection, received, text, send),
        }
    }

    /// Returns the session of a completed handshake, and the text that the peer has sent since.
    ///
    /// # Errors
    /// The peer's certificate cannot be read.
    pub fn finish(self) -> Result<(TlsSession, Vec<u8>), TlsError> {
        let (certificate, secrets, keys): (_, ExtractedSecrets, SharedKeys) = match self.side {
            Side::Dialler(connection) => {
                let certificate = facts(connection.peer_certificates())?;
                let (secrets, keys) = connection.dangerous_into_kernel_connection()?;
                (certificate, secrets, Arc::new(Mutex::new(keys)))
            }
            Side::Acceptor(connection) => {
                let certificate = facts(connection.peer_certificates())?;
                let (secrets, keys) = connection.dangerous_into_kernel_connection()?;
                (certificate, secrets, Arc::new(Mutex::new(keys)))
            }
        };
        let sealer = RecordSealer::new(secrets.tx, keys)?;
        let opener = RecordOpener::new(secrets.rx, &sealer)?;
        Ok((TlsSession { sealer, opener, received: self.received, certificate }, self.text))
    }
}

fn facts(chain: Option<&[CertificateDer<'_>]>) -> Result<CertificateFacts, TlsError> {
    let certificate = chain.and_then(<[_]>::first).ok_or(TlsError::NoCertificate)?;
    CertificateFacts::read(certificate).map_err(|why| TlsError::Other { why })
}

/// Side of a handshake, as the library has it.
trait Steps {
    type Data;
    fn step<'c, 'i>(&'c mut self, received: &'i mut [u8]) -> UnbufferedStatus<'c, 'i, Self::Data>;
}

impl Steps for UnbufferedClientConnection {
    type Data = ClientConnectionData;
    fn step<'c, 'i>(&'c mut self, received: &'i mut [u8]) -> UnbufferedStatus<'c, 'i, Self::Data> {
        self.process_tls_records(received)
    }
}

impl Steps for UnbufferedServerConnection {
    type Data = ServerConnectionData;
    fn step<'c, 'i>(&'c mut self, received: &'i mut [u8]) -> UnbufferedStatus<'c, 'i, Self::Data> {
        self.process_tls_records(received)
    }
}

fn advance<S: Steps>(
    connection: &mut S,
    received: &mut Vec<u8>,
    text: &mut Vec<u8>,
    send: &mut Vec<u8>,
) -> TlsProgress {
    loop {
        let UnbufferedStatus { discard, state } = connection.step(received);
        let progress = match state {
            Ok(ConnectionState::EncodeTlsData(data)) => encode(data, send),
            Ok(ConnectionState::TransmitTlsData(data)) => {
                data.done();
                None
            }
            Ok(ConnectionState::ReadTraffic(mut traffic)) => {
                while let Some(Ok(record)) = traffic.next_record() {
                    text.extend_from_slice(record.payload);
                }
                None
            }
            Ok(ConnectionState::BlockedHandshake) => Some(TlsProgress::Waits),
            Ok(ConnectionState::WriteTraffic(_)) => Some(TlsProgress::Done),
            Ok(_) => Some(TlsProgress::Failed(TlsError::Ended)),
            Err(error) => {
                // The alert for the peer is queued. The library returns it first, before it looks at the bytes again.
                if let Ok(ConnectionState::EncodeTlsData(data)) = connection.step(received).state {
                    let _has_room = encode(data, send);
                }
                return TlsProgress::Failed(error.into());
            }
        };
        received.drain(..discard);
        if let Some(progress) = progress {
            return progress;
        }
    }
}

/// Appends a message of the handshake to `send`.
fn encode<Data>(mut data: EncodeTlsData<'_, Data>, send: &mut Vec<u8>) -> Option<TlsProgress> {
    // The first call only returns the length.
    let Err(EncodeError::InsufficientSize(InsufficientSizeError { required_size, .. })) =
        data.encode(&mut [])
    else {
        return None;
    };
    let start = send.len();
    send.resize(start + required_size, 0);
    let written = data.encode(&mut send[start..]);
    written.err().map(|error| TlsProgress::Failed(Error::General(error.to_string()).into()))
}
