//! HTTP client for the admin endpoint of a node.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ringway::engine::Certificates;
use rustls::crypto::ring;
use ureq::Agent;
use ureq::tls::{Certificate, RootCerts, TlsConfig, TlsProvider};

use super::access::read_public;
use super::exit::{Exit, Failure};

/// Longest time for a body that keeps moving.
const BODY_TIME: Duration = Duration::from_secs(3600);

/// Returns a client that waits up to `timeout` for each answer to begin, and then for each further part of it. With an
/// authority, it speaks TLS.
pub(super) fn agent(timeout: Duration, authority: Option<&Path>) -> Result<Agent, Failure> {
    // The node itself answers, so no proxy is needed. A proxy from the environment could read the token.
    let config = Agent::config_builder()
        .timeout_resolve(Some(timeout))
        .timeout_connect(Some(timeout))
        .timeout_recv_response(Some(timeout))
        .timeout_per_read(Some(timeout))
        .timeout_per_write(Some(timeout))
        .timeout_send_body(Some(BODY_TIME))
        .timeout_recv_body(Some(BODY_TIME))
        .http_status_as_error(false)
        .proxy(None)
        .https_only(authority.is_some())
        .max_redirects(0);
    let Some(path) = authority else { return Ok(config.build().into()) };
    let found = Certificates::decode(&read_public(path)?);
    let found = found.map_err(|why| Failure::new(Exit::Config, why).at(path.display()))?;
    let roots: Vec<Certificate<'static>> =
        found.iter().map(|der| Certificate::from_der(der).to_owned()).collect();
    #[expect(
        deprecated,
        reason = "`ring` lacks post-quantum algorithms, and is the provider that we build with"
    )]
    let provider = Arc::new(ring::default_provider());
    let tls = TlsConfig::builder()
        .provider(TlsProvider::Rustls)
        .root_certs(RootCerts::new_with_certs(&roots))
        .unversioned_rustls_crypto_provider(provider)
        .build();
    Ok(config.tls_config(tls).build().into())
}
