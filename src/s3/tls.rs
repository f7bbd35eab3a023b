//! TLS of the port: the certificate that each client gets, and the log of failed handshakes.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustls::client::verify_server_name;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::ServerName;
use rustls::server::{ClientHello, ParsedCertificate, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::version::{TLS12, TLS13};
use rustls::{InvalidMessage, ServerConfig};
use tokio_rustls::TlsAcceptor;

use super::rules::Rules;
use crate::s3::LOG_TARGET;

/// Most failed handshakes that the log names in a period. A handshake needs no key.
const LINES_MAX: u64 = 10;
const PERIOD: Duration = Duration::from_secs(60);

/// Beginning of the present period, and the number of its failed handshakes.
#[derive(Default)]
pub(super) struct Failures(Mutex<Option<(Instant, u64)>>);

/// Certificates of the port. A client gets the first one that has the name that it asks for, or else the first one.
#[derive(Debug)]
struct Choice {
    /// The public one, and then the node's.
    certificates: Vec<Arc<CertifiedKey>>,
    /// Host of the endpoint's URL, if that is an address. Clients that dial an address ask for no name.
    address: Option<ServerName<'static>>,
}

impl ResolvesServerCert for Choice {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let asked = hello.server_name().map_or(self.address.clone(), |name| name.try_into().ok());
        let fits = |one: &&Arc<CertifiedKey>| asked.as_ref().is_some_and(|name| has_name(one, name));
        self.certificates.iter().find(fits).or(self.certificates.first()).cloned()
    }
}

/// Returns the port's side of TLS, or `None` for a plain port.
pub(super) fn acceptor(rules: &Rules) -> Option<TlsAcceptor> {
    if !rules.settings.has_tls {
        return None;
    }
    let of_node = rules.tls.iter().map(|tls| &tls.own);
    let choice = Choice {
        certificates: rules.certificate.iter().chain(of_node).cloned().collect(),
        address: rules.settings.url_address().map(|address| address.ip().into()),
    };
    let config = ServerConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13, &TLS12]);
    let config = config.expect("the provider has both versions").with_no_client_auth();
    Some(Arc::new(config.with_cert_resolver(Arc::new(choice))).into())
}

#[expect(deprecated, reason = "`ring` lacks post-quantum algorithms, and is the provider that we build with")]
pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Logs a failed handshake. A connection that just ends is none, because load balancers check a port in that way.
pub(super) fn log_failure(failures: &Failures, peer: SocketAddr, error: &io::Error) {
    let Some(error) = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) else { return };
    let mut failures = failures.0.lock();
    let before = failures.take_if(|(began, _)| began.elapsed() >= PERIOD);
    let unlogged = before.and_then(|(_, count)| count.checked_sub(LINES_MAX));
    let (_, count) = failures.get_or_insert_with(|| (Instant::now(), 0));
    *count += 1;
    if *count <= LINES_MAX {
        tracing::warn!(
            target: LOG_TARGET,
            %peer,
            %error,
            unlogged,
            "a TLS handshake at the S3 port has failed: {}",
            cause(error)
        );
    }
}

fn cause(error: &rustls::Error) -> &'static str {
    if matches!(error, rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType)) {
        "the client speaks no TLS; give it a URL with https"
    } else if matches!(error, rustls::Error::PeerIncompatible(_)) {
        "the client needs TLS 1.3, or TLS 1.2 with ECDHE and AES-GCM or ChaCha20"
    } else {
        "check that the client trusts the certificate's authority, and uses one of its names"
    }
}

fn has_name(certificate: &CertifiedKey, name: &ServerName<'_>) -> bool {
    let parsed = certificate.end_entity_cert().and_then(ParsedCertificate::try_from);
    parsed.is_ok_and(|parsed| verify_server_name(&parsed, name).is_ok())
}
