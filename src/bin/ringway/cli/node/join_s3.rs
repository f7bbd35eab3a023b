//! Endpoint for S3 of a node that joins. It is like the seed's, and never more open.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;

use crate::cli::access::s3_keys::KEYS_FILE;
use crate::cli::access::secret::write_private;
use crate::cli::process::exit::{Exit, Failure};
use crate::daemon::S3Part;
use crate::s3::{Key, Keys, Offer};

/// Most ports that are tried.
const PORTS_MAX: u16 = 100;

/// Node that joins, as its flags describe it.
pub(super) struct Newcomer<'a> {
    pub(super) root: &'a Path,
    pub(super) listen: SocketAddr,
    pub(super) admin: Option<SocketAddr>,
    pub(super) has_tls: bool,
}

impl Newcomer<'_> {
    /// Writes the access keys of a seed's offer, and returns the section `[s3]`.
    pub(super) fn take(&self, offer: &str) -> Result<String, Failure> {
        let Ok(offer) = serde_json::from_str::<Offer>(offer) else {
            return Ok(without("this version does not understand its settings"));
        };
        let Some(keys) = offer.keys else {
            return Ok(without("a token of the previous secret yields no access keys"));
        };
        self.write_keys(keys)?;
        let has_tls = offer.has_tls && self.has_tls;
        let mut listen = self.listen;
        let is_local = |address: SocketAddr| address.ip().to_canonical().is_loopback();
        if offer.has_tls && !has_tls {
            tracing::warn!(
                "the seed serves S3 with TLS; without --certs, this node serves it on loopback only"
            );
        } else if offer.is_on_loopback && !is_local(listen) {
            tracing::warn!("S3 listens on loopback, as on the seed; set `s3.url` to the proxy of this host");
        }
        if offer.has_certificate {
            tracing::warn!(
                "the seed's `s3.certificate_file` is not copied; give this node one for its clients"
            );
        }
        if !is_local(listen) && (offer.is_on_loopback || offer.has_tls != has_tls) {
            listen.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        let section = S3Part {
            listen: self.free_address(listen)?.to_string(),
            keys_file: Some(KEYS_FILE.into()),
            tls: has_tls.then_some(true),
            plain_beyond_loopback: (!has_tls && !is_local(listen)).then_some(true),
            domain: offer.domain,
            shards: offer.shards,
            md5: (!offer.computes_md5).then_some(false),
            adopt_folders: offer.adopts_folders.then_some(true),
            log_requests: offer.logs_requests.then_some(true),
            ..S3Part::default()
        };
        Ok(format!("\n[s3]\n{}", toml::to_string(&section).map_err(Failure::failed)?))
    }

    fn write_keys(&self, mut keys: Keys) -> Result<(), Failure> {
        // In the file, the key of the environment would stay valid after it is replaced there.
        let own = Key::of_environment().map_err(|why| Failure::new(Exit::Config, why))?;
        let mut known = std::collections::BTreeSet::from_iter(own.map(|key| key.id));
        keys.key.retain(|key| known.insert(key.id.clone()));
        let text = if keys.key.is_empty() { Ok(String::new()) } else { toml::to_string(&keys) };
        write_private(&self.root.join(KEYS_FILE), &text.map_err(Failure::failed)?)
    }

    /// Returns the address with the node's port plus two, or with the next free port.
    fn free_address(&self, mut address: SocketAddr) -> Result<SocketAddr, Failure> {
        for port in (2..PORTS_MAX).filter_map(|more| self.listen.port().checked_add(more)) {
            address.set_port(port);
            let is_taken =
                TcpListener::bind(address).is_err_and(|error| error.kind() == ErrorKind::AddrInUse);
            if !is_taken && self.admin.is_none_or(|admin| admin.port() != port) {
                return Ok(address);
            }
            tracing::warn!("the port {port} is taken, so S3 gets a later one");
        }
        Err(Failure::new(Exit::Usage, "no port for S3 is free after that of --listen; choose another one"))
    }
}

/// Warns that the node gets no endpoint although its seed has one. Returns the empty section.
pub(super) fn without(why: &str) -> String {
    tracing::warn!(
        "the seed serves S3, but {why}; give this node a section `[s3]` and the keys, and restart it"
    );
    String::new()
}
