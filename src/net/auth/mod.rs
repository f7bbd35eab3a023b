//! Authentication of peers: the cluster's secrets, the handshake that proves them, and the tags of a session's frames.
//!
//! `secret` holds the secrets of a node. `handshake` runs both sides of the handshake, and `transcript` derives the
//! proofs and keys from its messages. `session` tags and checks the frames after it. `refusal` lists the reasons why a
//! handshake fails.
//!
//! ```text
//! initiator                                   responder
//!   Hello   claims, offers, nonce      ---->
//!                                      <----  Welcome  claims, choice, nonce, proof
//!   Proof                              ---->
//!   frames tagged by one key           <--->  frames tagged by another
//! ```
//!
//! The responder proves first, so that a stranger that is dialled gets no proof from this node. A stranger that dials
//! learns nothing from the responder's proof. Both proofs and both frame keys are derived from one secret and all
//! messages of the handshake. So a message proves nothing if it was changed, replayed or reflected. The same is true if
//! the message was carried to another cluster, node or incarnation.
//!
//! A session shows who sent a frame, and that no earlier frame is missing. A session neither encrypts anything nor
//! covers payloads. The receiver checks payload bytes against the digest that the manifest has committed.
//!
//! The module is pure. Secret bytes, nonces and messages come in as arguments, and the messages to send are returned.
//! The module reads no file, clock or socket. The module also decides no policy: the caller gets [`Session::peer`] and
//! decides whether the peer is a member, and what the peer may do.
//!
//! With certificates, TLS 1.3 runs below this handshake and encrypts everything. `certificates` reads them with `pem`,
//! and verifies them with `chain`. `tls_handshake` runs both sides of the TLS handshake. `record` protects the bytes
//! after it, and `late_messages` reads the handshake messages among them. The secret is still proven. The configuration
//! chooses TLS (`tls`), and nothing is negotiated down. `plain` says where a link may be without it.

mod certificates;
mod chain;
mod handshake;
mod late_messages;
mod pem;
mod plain;
mod record;
mod refusal;
mod secret;
mod session;
mod tls;
mod tls_handshake;
mod transcript;

pub use certificates::{
    CertificateFacts, CertificateRole, Certificates, CertificatesError, signer, signer_of,
};
pub use handshake::{Expected, Hello, Initiator, Responder, Session, Welcome};
pub(crate) use plain::is_remote;
pub use plain::{PlainRule, UnstatedLinks};
pub use record::{RECORD_AROUND_BYTES, RECORD_BYTES_MAX, RECORD_TEXT_BYTES_MAX, RecordOpener, RecordSealer};
pub use refusal::{HandshakeError, Role};
pub use secret::{KeyId, KeyIds, Secret, SecretError, SecretSet};
pub use session::{Checker, SessionKeys, TagError, Tagger};
pub use tls::{Tls, TlsError};
pub use tls_handshake::{TlsHandshake, TlsProgress, TlsSession};
pub use transcript::{Nonce, Proof, Purpose, Side, Versions};
