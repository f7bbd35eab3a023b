//! Certificates of a node: its own with the private key, and the authorities that sign those of its peers.
//!
//! Every certificate has the name `ringway.internal`, so that a certificate that the same authority made for another
//! program is refused. The certificate of a node also has the name `node-N.ringway.internal` with the node's number.

use std::fmt;
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::crypto::ring::cipher_suite::{
    TLS13_AES_128_GCM_SHA256, TLS13_AES_256_GCM_SHA384, TLS13_CHACHA20_POLY1305_SHA256,
};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::CertificateDer;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;

use crate::base::error::convertible;
use crate::base::ids::{Nanos, NodeId};
use crate::base::limits::CERTIFICATE_WARNING;
use crate::base::problems::{Problem, ProblemKind, Severity};

use super::chain::{Chain, Link, Path};
use super::pem;

/// Name in every certificate.
pub const NETWORK_NAME: &str = "ringway.internal";
const DAMAGED: &str = "a certificate is damaged; copy it again";

/// Certificates with which a node proves itself, and by which it checks its peers.
#[derive(Clone)]
pub struct Certificates(Arc<Parts>);

struct Parts {
    authorities: Vec<CertificateDer<'static>>,
    own: CertificateFacts,
    signer: Arc<CertifiedKey>,
    /// Verdict of a peer that dials this side.
    as_server: Result<Path, String>,
    /// Verdict of a peer that this side dials.
    as_client: Result<Path, String>,
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
}

/// Holder of a certificate. The role decides which names and usages the certificate needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum CertificateRole {
    /// Node of a cluster, which dials and is dialled.
    Node(NodeId),
    /// `serve`, which is only dialled.
    Serve,
    /// `pull`, which only dials.
    Pull,
}

/// Facts of a certificate that Ringway uses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CertificateFacts {
    /// Node that the certificate belongs to. `None` for the ends of `serve` and `pull`.
    pub node: Option<NodeId>,
    /// Time in seconds since 1970 from which the certificate is refused.
    pub ends_at: u64,
}

/// Reason why certificates cannot be used.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{part}: {why}")]
pub struct CertificatesError {
    /// Which of the texts it is: `authority`, `certificate` or `key`.
    pub part: &'static str,
    /// Explanation. It never contains the key.
    pub why: String,
}

convertible!(CertificatesError, Config);

impl Certificates {
    /// Reads certificates from PEM texts. `authority` may contain several authorities, so that one can replace another.
    /// `certificate` may contain intermediate certificates, in any order. [`Self::check`] tells what peers will say.
    ///
    /// # Errors
    /// A text is not PEM, or the key does not belong to the certificate.
    pub fn from_pem(authority: &[u8], certificate: &[u8], key: &[u8]) -> Result<Self, CertificatesError> {
        let authorities = pem::certificates(authority).map_err(|why| refused("authority", why))?;
        let signer = Arc::new(signer(certificate, key)?);
        let own = CertificateFacts::read(&signer.cert[0]).map_err(|why| refused("certificate", why))?;
        let mut roots = RootCertStore::empty();
        for authority in &authorities {
            roots.add(authority.clone()).map_err(|_| refused("authority", DAMAGED))?;
        }
        let chain = Chain { own: &signer.cert, authorities: &authorities, anchors: &roots.roots };
        chain.leaf().map_err(|why| refused("certificate", why))?;
        let as_server = chain.as_server();
        let as_client = chain.as_client();
        let resolver = || Arc::new(SingleCertAndKey::from(Arc::clone(&signer)));
        let roots = Arc::new(roots);
        let provider = Arc::new(provider());
        let unusable = |error: rustls::Error| refused("certificate", error);
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider));
        // A peer has only one certificate to offer, and the names of a large bundle would not fit into a handshake.
        let verifier =
            verifier.clear_root_hint_subjects().build().map_err(|error| refused("authority", error))?;
        let server = ServerConfig::builder_with_provider(Arc::clone(&provider));
        let server = server.with_protocol_versions(&[&TLS13]).map_err(unusable)?;
        let server = server.with_client_cert_verifier(verifier);
        let mut server = server.with_cert_resolver(resolver());
        let client = ClientConfig::builder_with_provider(provider);
        let client = client.with_protocol_versions(&[&TLS13]).map_err(unusable)?;
        let client = client.with_root_certificates(roots);
        let mut client = client.with_client_cert_resolver(resolver());
        // Each connection checks the certificates anew, so no session is resumed.
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        client.resumption = Resumption::disabled();
        client.enable_sni = false;
        // The records are protected in place by `record.rs`.
        server.enable_secret_extraction = true;
        client.enable_secret_extraction = true;
        let client = Arc::new(client);
        let server = Arc::new(server);
        Ok(Self(Arc::new(Parts { authorities, own, signer, as_server, as_client, client, server })))
    }

    /// Checks the own certificate as a peer with the same authorities would at the time `now`, in seconds since 1970.
    ///
    /// # Errors
    /// Reason why the peer would refuse the certificate.
    pub fn check(&self, role: CertificateRole, now: u64) -> Result<(), CertificatesError> {
        let Parts { own, as_server, as_client, .. } = &*self.0;
        let verdicts: &[_] = match role {
            CertificateRole::Node(node) if own.node != Some(node) => {
                let found =
                    own.node.map_or("names no node".to_owned(), |found| format!("belongs to node {found}"));
                let names = Self::names(Some(node)).join(",DNS:");
                let why =
                    format!("the certificate {found}; node {node} needs the subjectAltName DNS:{names}");
                return Err(refused("certificate", why));
            }
            CertificateRole::Node(_) => &[as_server, as_client],
            CertificateRole::Serve => &[as_server],
            CertificateRole::Pull => &[as_client],
        };
        for verdict in verdicts {
            let path = verdict.as_ref().map_err(|why| refused("certificate", why))?;
            path.links
                .iter()
                .try_for_each(|link| link.check(now))
                .map_err(|why| refused("certificate", why))?;
        }
        Ok(())
    }

    /// Returns a problem if peers would refuse the certificate at the time `now`, in seconds since 1970. The end of
    /// the certificate or of one of its issuers within 30 days is a problem too.
    #[must_use]
    pub fn problem(&self, role: CertificateRole, now: u64) -> Option<Problem> {
        let first = self.first_to_end();
        let renew = "renew it with `ringway certs DIR`, or with the tool that made it";
        if let Err(error) = self.check(role, now) {
            let what = format!("peers refuse new connections: {}", error.why);
            return Some(match first.is_some_and(|first| first.ends_at < now) {
                true => Problem::new(ProblemKind::CertificateEnds, what, renew),
                false => Problem::new(ProblemKind::CertificateRefused, what, "replace the certificate"),
            });
        }
        let first = first?;
        let what = match first.ends_at.checked_sub(now) {
            None => format!("{} has ended", first.title),
            Some(left) if left < CERTIFICATE_WARNING.0 / Nanos::SECOND.0 => {
                format!("{} ends in {} days", first.title, left / (24 * 3600))
            }
            Some(_) => return None,
        };
        let is_own = first.ends_at == self.own().ends_at;
        let remedy = if is_own { renew } else { "replace it, and the certificates that it has signed" };
        // Peers accept the certificate still. They ignore the end of an authority.
        Some(Problem::new(ProblemKind::CertificateEnds, what, remedy).with_severity(Severity::Notice))
    }

    /// Returns the certificates of a PEM text in DER. The program reads all its files as `from_pem` does.
    #[doc(hidden)]
    pub fn decode(text: &[u8]) -> Result<Vec<CertificateDer<'static>>, &'static str> {
        pem::certificates(text)
    }

    /// Returns the TLS settings of the program's admin endpoint. Clients need no certificate, because they have tokens.
    #[doc(hidden)]
    #[must_use]
    pub fn https(&self) -> Arc<ServerConfig> {
        let config =
            ServerConfig::builder_with_provider(Arc::new(provider())).with_protocol_versions(&[&TLS13]);
        let config = config.expect("the provider has TLS 1.3").with_no_client_auth();
        Arc::new(config.with_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(&self.0.signer)))))
    }

    /// Returns the certificate that ends first, of the own one, the intermediate ones and their authority. Returns
    /// `None` if no path leads to an authority.
    pub(crate) fn first_to_end(&self) -> Option<&Link> {
        let path = self.0.as_server.as_ref().or(self.0.as_client.as_ref()).ok()?;
        path.links.iter().chain(&path.authority).min_by_key(|link| link.ends_at)
    }

    /// Returns the facts of the node's own certificate.
    #[must_use]
    pub fn own(&self) -> CertificateFacts {
        self.0.own
    }

    /// Returns the names that the certificate of a node must have, or of an end of `serve` and `pull`.
    #[must_use]
    pub fn names(node: Option<NodeId>) -> Vec<String> {
        let numbered = node.map(|node| format!("node-{}.{NETWORK_NAME}", node.0));
        std::iter::once(NETWORK_NAME.to_owned()).chain(numbered).collect()
    }

    /// Returns whether these certificates lack an authority that the earlier ones had.
    #[must_use]
    pub fn distrusts_any_of(&self, earlier: &Self) -> bool {
        earlier.0.authorities.iter().any(|authority| !self.0.authorities.contains(authority))
    }

    /// Returns whether both show the same certificates to their peers, whatever authorities they trust.
    #[doc(hidden)]
    #[must_use]
    pub fn has_chain_of(&self, other: &Self) -> bool {
        self.0.signer.cert == other.0.signer.cert
    }

    pub(super) fn client(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.0.client)
    }

    pub(super) fn server(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.0.server)
    }
}

impl PartialEq for Certificates {
    fn eq(&self, other: &Self) -> bool {
        self.has_chain_of(other) && self.0.authorities == other.0.authorities
    }
}

impl Eq for Certificates {}

impl fmt::Debug for Certificates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Certificates({:?})", self.0.own)
    }
}

impl CertificateFacts {
    /// Reads a certificate in DER.
    pub(super) fn read(der: &[u8]) -> Result<Self, String> {
        let (_, certificate) = parse_x509_certificate(der).map_err(|error| error.to_string())?;
        let names = certificate.subject_alternative_name().map_err(|error| error.to_string())?;
        let names = names.map(|names| names.value.general_names.as_slice()).unwrap_or_default();
        let node = names.iter().find_map(|name| {
            let GeneralName::DNSName(name) = name else { return None };
            let number = name.strip_prefix("node-")?.strip_suffix(NETWORK_NAME)?.strip_suffix('.')?;
            number.parse().ok().map(NodeId)
        });
        let ends_at = u64::try_from(certificate.validity().not_after.timestamp()).unwrap_or_default();
        Ok(Self { node, ends_at })
    }
}

/// Returns the algorithms. AES with 128 bits comes first, because it is the fastest one on servers.
#[expect(deprecated, reason = "`ring` lacks post-quantum algorithms, and is the provider that we build with")]
fn provider() -> CryptoProvider {
    let cipher_suites =
        vec![TLS13_AES_128_GCM_SHA256, TLS13_AES_256_GCM_SHA384, TLS13_CHACHA20_POLY1305_SHA256];
    CryptoProvider { cipher_suites, ..ring::default_provider() }
}

fn refused(part: &'static str, why: impl fmt::Display) -> CertificatesError {
    CertificatesError { part, why: why.to_string() }
}

/// Returns the own key with its chain.
#[must_use]
pub fn signer_of(certificates: &Certificates) -> Arc<CertifiedKey> {
    Arc::clone(&certificates.0.signer)
}

/// Returns the key with its chain, which begins with the key's own certificate.
///
/// # Errors
/// A text is not PEM, or the key belongs to no certificate.
pub fn signer(certificate: &[u8], key: &[u8]) -> Result<CertifiedKey, CertificatesError> {
    let mut chain = pem::certificates(certificate).map_err(|why| refused("certificate", why))?;
    let key = pem::key(key).map_err(|why| refused("key", why))?;
    let kinds = "the key is damaged or of another kind than RSA of 2048 to 4096 bits, Ed25519, or the named curves \
                 P-256 and P-384";
    let key = provider().key_provider.load_private_key(key).map_err(|_| refused("key", kinds))?;
    for index in 0..chain.len() {
        let (_, parsed) =
            parse_x509_certificate(&chain[index]).map_err(|_| refused("certificate", DAMAGED))?;
        if key.public_key().is_some_and(|public| public.as_ref() == parsed.public_key().raw) {
            chain[..=index].rotate_right(1);
            return Ok(CertifiedKey::new(chain, key));
        }
    }
    Err(refused("key", "the key does not belong to the certificate; replace both together"))
}
