//! Tests TLS at the port, and the certificate for its clients.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

use ringway::admin::access::Certificates;
use rustls::crypto::CryptoProvider;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned, SupportedProtocolVersion};

use crate::access::issued::Issued;
use support::binary::refused;
use support::http::try_exchange;
use support::ports;
use support::wait::{PATIENCE, until};

#[expect(deprecated, reason = "`ring` is the provider that we build with")]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Asks for `/-/ready` as a client with one authority and one version.
fn ask(
    at: SocketAddr,
    authority: &str,
    name: &'static str,
    version: &'static SupportedProtocolVersion,
) -> io::Result<()> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(Certificates::decode(authority.as_bytes()).expect("PEM"));
    let config = ClientConfig::builder_with_provider(provider()).with_protocol_versions(&[version]);
    let config = config.expect("a version").with_root_certificates(roots).with_no_client_auth();
    let client = ClientConnection::new(config.into(), name.try_into().expect("a name")).expect("made");
    let mut stream = StreamOwned::new(client, TcpStream::connect(at)?);
    stream.sock.set_read_timeout(Some(PATIENCE))?;
    stream.write_all(b"GET /-/ready HTTP/1.1\r\n\r\n")?;
    stream.read_exact(&mut [0; 12])
}

/// Adds a section `[s3]` with the files that certbot links to, and returns its address.
fn add_section(issued: &Issued) -> SocketAddr {
    let address = ports::address();
    issued.shell(&format!(
        r#"root public; sign middle public $CA; sign first middle subjectAltName=DNS:s3.test
        cat middle.crt >>first.crt; chmod 644 first.crt; ln -s first.crt fullchain; ln -s first.key privkey
        printf '[[key]]\nid = "a"\nsecret = "12345678"' >keys
        printf '%s\n' '[s3]' 'listen = "{address}"' 'keys_file = "keys"' \
            'certificate_file = "fullchain"' 'certificate_key_file = "privkey"' >>node.toml"#
    ));
    address
}

/// The port refused TLS 1.2 without a line in the log, and could show only the node's certificate.
#[test]
fn each_client_gets_the_certificate_for_its_name_by_both_versions_and_failures_are_logged() {
    let Some(issued) = Issued::new() else { return };
    let at = add_section(&issued);
    issued.shell("sign own ca $NAMES,IP:127.0.0.1; sed -i '1i admin_tls = true' node.toml");
    let mut node = issued.start("node --config node.toml --bootstrap");
    let [public, own] = ["public.crt", "ca.crt"].map(|file| issued.text(file));
    for version in [&TLS12, &TLS13] {
        for (authority, name) in
            [(&public, "s3.test"), (&own, "node-1.ringway.internal"), (&own, "127.0.0.1")]
        {
            ask(at, authority, name, version).expect(name);
        }
        assert_eq!(ask(issued.admin, &own, "127.0.0.1", version).is_ok(), version == &TLS13);
    }
    (0..20).for_each(|_| drop(TcpStream::connect(at)));
    (0..30).for_each(|_| drop(try_exchange(at, b"GET / HTTP/1.1\r\n\r\n", PATIENCE)));
    assert!(node.end(libc::SIGTERM).success());
    let log = issued.text("log");
    assert!((10..=20).contains(&log.matches("the client speaks no TLS").count()), "{log}");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_renewal_needs_no_restart_and_a_broken_one_keeps_the_old_certificate() {
    let Some(issued) = Issued::new() else { return };
    let at = add_section(&issued);
    // A single node needs no authority of its own.
    issued.shell("sed -i 1,4d node.toml; openssl genrsa -out second.key 2048; cp second.key ended.key");
    issued.shell("sign second middle subjectAltName=DNS:new.test; sign ended middle $NAMES '-days 0'");
    let _node = issued.start("node --config node.toml --bootstrap");
    let status = || issued.told(&format!("status --endpoint {}", issued.admin));
    let is_served = |name| ask(at, &issued.text("public.crt"), name, &TLS12).is_ok();
    for (step, flaw) in [
        ("cat middle.crt second.crt >whole; head -c -99 whole >half; ln -sf half fullchain", "cut short"),
        ("ln -sf ended.crt fullchain", "does not belong"),
        ("chmod 644 second.key; ln -sf second.key privkey", "chmod 600"),
        ("chmod 600 second.key", "has ended"),
    ] {
        issued.shell(step);
        until(flaw, || status().contains(flaw));
        refused(&issued.run("config check --config node.toml"), 3, flaw);
        assert!(is_served("s3.test"));
    }
    issued.shell(r"sed 's/$/\r/' whole >saved; ln -sf saved fullchain");
    until("it is renewed", || is_served("new.test") && !status().contains("old one stays"));
    issued.shell("cat first.key first.crt >both; sed -i '/privkey/d; s/fullchain/both/' node.toml");
    assert!(issued.told("reload --config node.toml").contains("taken up: s3.certificate_file"));
    assert!(is_served("s3.test"));
}
