//! TLS settings of a node, and the reasons why TLS fails. TLS runs below the handshake of the cluster's secret, and
//! does not replace it.

use std::collections::BTreeSet;
use std::fmt;
use std::net::SocketAddr;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

use parking_lot::Mutex;
use rustls::{AlertDescription, CertificateError, Error, PeerIncompatible};

use super::certificates::Certificates;
use crate::base::config::TlsMode;
use crate::base::ids::NodeId;

/// Certificates of a node, and its rule for plain connections. All clones remember the same peers.
#[derive(Clone, Debug)]
pub struct Tls {
    /// Rule for plain connections.
    pub mode: TlsMode,
    /// The node's own certificate, and the authorities of its peers.
    pub certificates: Certificates,
    /// Whether a node must have a certificate with its own number. The ends of `serve` and `pull` have no numbers.
    pub binds_nodes: bool,
    seen: Arc<Mutex<Seen>>,
}

// Public handles are unwind safe, and parking_lot's locks are not by themselves.
impl UnwindSafe for Tls {}
impl RefUnwindSafe for Tls {}

/// Peers that have used TLS.
#[derive(Debug, Default)]
struct Seen {
    nodes: BTreeSet<NodeId>,
    addresses: BTreeSet<SocketAddr>,
}

impl Tls {
    /// Returns the settings of a node of a cluster.
    #[must_use]
    pub fn new(mode: TlsMode, certificates: Certificates) -> Self {
        Self { mode, certificates, binds_nodes: true, seen: Arc::default() }
    }

    /// Returns settings for peers that have no node numbers of their own.
    #[must_use]
    pub fn without_numbers(self) -> Self {
        Self { binds_nodes: false, ..self }
    }

    /// Continues with the memory of earlier settings.
    pub fn remember(&mut self, earlier: &Self) {
        self.seen = Arc::clone(&earlier.seen);
    }

    /// Notes that a peer has used TLS. From then on, this node dials it with TLS only. `address` is given if this node
    /// dialled.
    pub fn saw(&self, node: Option<NodeId>, address: Option<SocketAddr>) {
        let mut seen = self.seen.lock();
        seen.nodes.extend(node);
        seen.addresses.extend(address);
    }

    /// Forgets that a peer has used TLS.
    pub(crate) fn forget(&self, node: Option<NodeId>, address: &SocketAddr) {
        let mut seen = self.seen.lock();
        seen.nodes.retain(|known| Some(*known) != node);
        seen.addresses.remove(address);
    }

    /// Returns the nodes that have used TLS.
    #[must_use]
    pub fn seen_nodes(&self) -> BTreeSet<NodeId> {
        self.seen.lock().nodes.clone()
    }

    /// Returns whether a peer has ever used TLS, by its number or its address.
    #[must_use]
    pub fn has_seen(&self, node: Option<NodeId>, address: &SocketAddr) -> bool {
        let seen = self.seen.lock();
        node.is_some_and(|node| seen.nodes.contains(&node)) || seen.addresses.contains(address)
    }
}

/// Reason why a connection has no TLS session.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TlsError {
    /// The peer hung up at the first message of TLS, or answered with something else.
    NotSpoken,
    /// The peer's certificate comes from another authority.
    OtherAuthority,
    /// The peer's certificate has ended.
    Expired,
    /// The peer's certificate is not valid yet.
    NotYetValid,
    /// The peer has no certificate.
    NoCertificate,
    /// The peer's certificate was made for another purpose.
    OtherPurpose,
    /// The peer's certificate belongs to another node.
    OtherNode {
        /// Node that the peer claims to be.
        claimed: NodeId,
        /// Node in the certificate.
        certified: Option<NodeId>,
    },
    /// The peer speaks only older versions than TLS 1.3.
    OldVersion,
    /// A record cannot be decrypted.
    Unreadable,
    /// The peer refused this node.
    Refused {
        /// Code of the peer's alert.
        alert: u8,
    },
    /// The peer ended the session.
    Ended,
    /// Another reason, in the words of the TLS library.
    Other {
        /// Explanation.
        why: String,
    },
}

impl TlsError {
    /// Returns the reason for an alert of the peer.
    #[must_use]
    pub fn alert(code: u8) -> Self {
        if code == u8::from(AlertDescription::CloseNotify) {
            Self::Ended
        } else {
            Self::Refused { alert: code }
        }
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "the library's errors are many, and may grow")]
impl From<Error> for TlsError {
    fn from(error: Error) -> Self {
        match error {
            Error::InvalidCertificate(error) => match error {
                CertificateError::UnknownIssuer | CertificateError::BadSignature => Self::OtherAuthority,
                CertificateError::Expired | CertificateError::ExpiredContext { .. } => Self::Expired,
                CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
                    Self::NotYetValid
                }
                CertificateError::NotValidForName
                | CertificateError::NotValidForNameContext { .. }
                | CertificateError::InvalidPurpose
                | CertificateError::InvalidPurposeContext { .. } => Self::OtherPurpose,
                other => Self::Other { why: other.to_string() },
            },
            Error::NoCertificatesPresented => Self::NoCertificate,
            Error::PeerIncompatible(
                PeerIncompatible::SupportedVersionsExtensionRequired
                | PeerIncompatible::Tls12NotOffered
                | PeerIncompatible::Tls12NotOfferedOrEnabled
                | PeerIncompatible::Tls13RequiredForQuic
                | PeerIncompatible::ServerDoesNotSupportTls12Or13
                | PeerIncompatible::ServerTlsVersionIsDisabledByOurConfig,
            ) => Self::OldVersion,
            Error::DecryptError => Self::Unreadable,
            Error::AlertReceived(alert) => Self::alert(alert.into()),
            other => Self::Other { why: other.to_string() },
        }
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "most alerts have no words of their own")]
impl fmt::Display for TlsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotSpoken => f.write_str(
                "the peer does not answer with TLS: give it certificates, and set `tls` in its configuration",
            ),
            Self::OtherAuthority => f.write_str(
                "the peer's certificate comes from another authority: make the certificates of both sides with one",
            ),
            Self::Expired => f.write_str("the peer's certificate has ended: renew it with `ringway certs`"),
            Self::NotYetValid => {
                f.write_str("the peer's certificate is not valid yet: compare the clocks of both sides")
            }
            Self::NoCertificate => {
                f.write_str("the peer has no certificate: make one with `ringway certs`, and configure it")
            }
            Self::OtherPurpose => f.write_str(
                "the peer's certificate is not one for Ringway: it needs the name ringway.internal, and the usages \
                 serverAuth and clientAuth",
            ),
            Self::OtherNode { claimed, certified: Some(certified) } => write!(
                f,
                "the peer claims to be node {claimed}, but has the certificate of node {certified}: give each node \
                 its own"
            ),
            Self::OtherNode { claimed, certified: None } => {
                write!(f, "the peer claims to be node {claimed}, but its certificate names no node: give it its own")
            }
            Self::OldVersion => f.write_str("the peer speaks only versions before TLS 1.3, which are refused"),
            Self::Unreadable => f.write_str(
                "a record cannot be decrypted: it was changed, or a recorded connection is played again",
            ),
            Self::Refused { alert } => match AlertDescription::from(*alert) {
                AlertDescription::UnknownCA | AlertDescription::DecryptError => f.write_str(
                    "the peer does not know the authority of this side's certificate: make both with one",
                ),
                AlertDescription::CertificateExpired => f.write_str(
                    "the peer refused this side's certificate, which has ended: renew it with `ringway certs`",
                ),
                AlertDescription::CertificateRequired => {
                    f.write_str("the peer requires a certificate, and this side has none")
                }
                AlertDescription::ProtocolVersion => f.write_str("the peer does not speak TLS 1.3"),
                other => write!(f, "the peer refused this side with the TLS alert {other:?}"),
            },
            Self::Ended => f.write_str("the peer ended the TLS session"),
            Self::Other { why } => write!(f, "TLS failed: {why}"),
        }
    }
}
