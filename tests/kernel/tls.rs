//! Tests TLS between nodes over loopback: encrypted streams, and every reason to refuse a connection.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use ringway::admin::config::TlsMode;
use ringway::auth::{Certificates, Tls};
use ringway::transport::{Peer, SendPath, TransportOptions, WhyCopy};
use ringway::uring::Priority;
use rustls::crypto::ring;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::version::TLS13;
use rustls::{ClientConfig, ClientConnection, RootCertStore};

use super::certificates::{Authority, ENDED, VALID};
use super::scenes::{self, GROUP, call, fetch};
use super::transport::{patient, server, with_user};

/// Returns the options of a node with certificates, or without.
fn options(node: u64, tls: Option<Tls>) -> TransportOptions {
    TransportOptions { secrets: scenes::secrets(1).with_tls(tls), ..patient(node) }
}

/// Lets node 2 call node 1, and returns the error.
fn refusal(server_tls: Option<Tls>, user_tls: Option<Tls>) -> String {
    let (server, address) = server(move || options(1, server_tls));
    let done = with_user(options(2, user_tls), |_, user| async move {
        call(&user, scenes::peer(1, address), GROUP, 3).await
    });
    server.stop();
    done.expect_err("refused")
}

/// Recorded bytes of a connection, by direction: from the dialling side, and to it.
type Recording = Arc<Mutex<[Vec<u8>; 2]>>;

/// Relays connections to `to`, and records their bytes.
fn recorder(to: SocketAddr) -> (SocketAddr, Recording) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("loopback");
    let address = listener.local_addr().expect("bound");
    let recording = Recording::default();
    let kept = Arc::clone(&recording);
    let copy = |mut from: TcpStream, mut to: TcpStream, kept: Recording, direction: usize| {
        let mut buffer = vec![0; 64 << 10];
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            kept.lock().expect("whole")[direction].extend_from_slice(&buffer[..count]);
            if to.write_all(&buffer[..count]).is_err() {
                break;
            }
        }
        let _gone = to.shutdown(std::net::Shutdown::Write);
    };
    thread::spawn(move || {
        for near in listener.incoming().map_while(Result::ok) {
            let far = TcpStream::connect(to).expect("the server listens");
            let (near_too, far_too) =
                (near.try_clone().expect("a handle"), far.try_clone().expect("a handle"));
            let (one, other) = (Arc::clone(&kept), Arc::clone(&kept));
            thread::spawn(move || copy(near, far, one, 0));
            thread::spawn(move || copy(far_too, near_too, other, 1));
        }
    });
    (address, recording)
}

#[test]
fn streams_over_tls_carry_every_byte_and_a_listener_on_the_way_reads_none() {
    let authority = Authority::new();
    for (mode, is_secret) in [(Some(TlsMode::Require), true), (None, false)] {
        let tls = |node| mode.map(|mode| authority.tls(mode, node));
        let (server_tls, user_tls) = (tls(1), tls(2));
        let (server, address) = server(move || options(1, server_tls));
        let (relay, recording) = recorder(address);
        with_user(options(2, user_tls), |core, user| async move {
            let peer = scenes::peer(1, relay);
            let tasks: Vec<_> = (0..6)
                .map(|index| {
                    let user = user.clone();
                    core.spawn(Priority::Bulk, async move {
                        match index % 2 {
                            0 => assert_eq!(fetch(&user, peer, 21).await, Ok(0)),
                            _ => call(&user, peer, GROUP, 60).await.expect("loopback"),
                        }
                    })
                })
                .collect();
            for task in tasks {
                task.await.expect("not aborted");
            }
            let connections = user.connections();
            assert!(connections.iter().all(|connection| connection.is_encrypted == is_secret));
            let copies = SendPath::Copy(WhyCopy::Encrypted);
            assert!(connections.iter().all(|connection| (connection.send_path == copies) == is_secret));
        });
        server.stop();
        let marker = &scenes::chunk_bytes(0)[..32];
        let recorded = recording.lock().expect("whole");
        assert!(recorded[1].len() > 3 << 20, "{} bytes", recorded[1].len());
        let is_read = recorded[1].windows(32).any(|window| window == marker);
        assert_ne!(is_read, is_secret);
    }
}

#[test]
fn each_refused_certificate_is_named_with_its_fault_on_both_sides() {
    let (ours, other) = (Authority::new(), Authority::new());
    let require = |certificates| Some(Tls::new(TlsMode::Require, certificates));
    let good = |node| require(ours.node(node, VALID));
    // The side that finds the fault names it, and the other side learns it from an alert or a refusal.
    for (server, user, expected) in [
        (require(other.node(1, VALID)), good(2), "comes from another authority"),
        (good(1), require(ours.node_signed_by(&other, 2, VALID)), "does not know the authority"),
        (require(ours.node(1, ENDED)), good(2), "certificate has ended"),
        (good(1), require(ours.node(2, ENDED)), "certificate, which has ended"),
        (require(ours.node(3, VALID)), good(2), "claims to be node 1, but has the certificate of node 3"),
        (good(1), require(ours.node(3, VALID)), "the certificate belongs to another node"),
        (good(1), None, "TLS is required here"),
        (None, good(2), "does not answer with TLS"),
    ] {
        let refused = refusal(server, user);
        assert!(refused.contains(expected), "{expected:?} in {refused:?}");
    }
}

/// Sends bytes to a server, and returns what it answers until it closes the connection.
///
/// The server may close it before it has read all of them.
fn say(address: SocketAddr, bytes: &[u8]) -> Vec<u8> {
    let mut stream = TcpStream::connect(address).expect("it listens");
    let _closed = stream.write_all(bytes).and_then(|()| stream.shutdown(std::net::Shutdown::Write));
    let mut answer = Vec::new();
    let _reset = stream.read_to_end(&mut answer);
    answer
}

#[test]
fn a_recorded_connection_that_is_played_again_gets_no_further_than_the_handshake() {
    let authority = Authority::new();
    let (server_tls, user_tls) = (authority.tls(TlsMode::Require, 1), authority.tls(TlsMode::Require, 2));
    let (server, address) = server(move || options(1, Some(server_tls)));
    let (relay, recording) = recorder(address);
    with_user(options(2, Some(user_tls)), |_, user| async move {
        call(&user, scenes::peer(1, relay), GROUP, 20).await.expect("loopback");
    });
    let [said, heard] = recording.lock().expect("whole").clone();
    assert!(heard.len() > 100_000, "the answers were recorded");
    let answer = say(address, &said);
    assert!(answer.len() < 4096, "{} bytes of the server's handshake and its alert", answer.len());
    // The last record is the encrypted alert.
    assert!(answer.ends_with_alert(), "{answer:?}");
    server.stop();
}

trait EndsWithAlert {
    fn ends_with_alert(&self) -> bool;
}

impl EndsWithAlert for Vec<u8> {
    /// Whether the last record is as long as an encrypted alert: two bytes, the type and the tag.
    fn ends_with_alert(&self) -> bool {
        self.len() > 24 && self[self.len() - 24..][..5] == [23, 3, 3, 0, 19]
    }
}

/// First message of a client that speaks TLS 1.2 at most.
fn old_hello() -> Vec<u8> {
    let mut body = vec![3, 3];
    body.extend([7; 32]);
    body.push(0);
    // One cipher suite of TLS 1.2, and no compression.
    body.extend([0, 2, 0xc0, 0x2b, 1, 0]);
    // Extensions: the groups, the point formats and the signatures.
    let extensions = [0, 10, 0, 4, 0, 2, 0, 23, 0, 11, 0, 2, 1, 0, 0, 13, 0, 4, 0, 2, 4, 3];
    body.extend([0, u8::try_from(extensions.len()).expect("short")]);
    body.extend(extensions);
    let length = u8::try_from(body.len()).expect("short");
    let mut hello = vec![22, 3, 1, 0, length + 4, 1, 0, 0, length];
    hello.extend(body);
    hello
}

#[test]
fn an_older_protocol_is_refused_with_the_alert_for_it() {
    let authority = Authority::new();
    let tls = authority.tls(TlsMode::Accept, 1);
    let (server, address) = server(move || options(1, Some(tls)));
    // An alert in clear: fatal, protocol_version.
    assert_eq!(say(address, &old_hello()), [21, 3, 3, 0, 2, 2, 70]);
    server.stop();
}

#[test]
fn a_peer_without_a_certificate_is_refused_with_the_alert_for_it() {
    let authority = Authority::new();
    let tls = authority.tls(TlsMode::Require, 1);
    let (server, address) = server(move || options(1, Some(tls)));
    let mut roots = RootCertStore::empty();
    for root in CertificateDer::pem_slice_iter(authority.pem.as_bytes()) {
        roots.add(root.expect("a certificate")).expect("an authority");
    }
    #[expect(deprecated, reason = "the product uses this provider too")]
    let provider = Arc::new(ring::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])
        .expect("the provider has it")
        .with_root_certificates(roots)
        .with_no_client_auth();
    let name = Certificates::names(None).remove(0).try_into().expect("a name");
    let mut client = ClientConnection::new(Arc::new(config), name).expect("usable");
    let mut socket = TcpStream::connect(address).expect("it listens");
    let mut stream = rustls::Stream::new(&mut client, &mut socket);
    let done = stream.write_all(b"frames").and_then(|()| stream.read(&mut [0]));
    let refused = done.expect_err("refused").to_string();
    assert!(refused.contains("CertificateRequired"), "{refused}");
    server.stop();
}

#[test]
fn a_node_that_accepts_both_never_goes_back_to_plain_with_a_peer_that_has_used_tls() {
    let authority = Authority::new();
    let accept = |node| authority.tls(TlsMode::Accept, node);
    let (plain, plain_address) = server(|| options(1, None));
    let (tls, tls_address) = server({
        let tls = accept(3);
        move || options(3, Some(tls))
    });
    with_user(options(2, Some(accept(2))), |_, user| async move {
        let is_encrypted = |address| {
            let all = user.connections();
            let found = all.iter().find(|connection| connection.address == address);
            found.expect("a connection").is_encrypted
        };
        call(&user, scenes::peer(1, plain_address), GROUP, 3).await.expect("plain");
        assert!(!is_encrypted(plain_address));
        call(&user, scenes::peer(3, tls_address), GROUP, 3).await.expect("TLS");
        assert!(is_encrypted(tls_address));
        // Node 3 is said to be at the address of a node without TLS.
        let moved = Peer { address: plain_address, ..scenes::peer(3, tls_address) };
        let refused = call(&user, moved, GROUP, 3).await.expect_err("no plain connection");
        assert!(refused.contains("does not answer with TLS"), "{refused}");
        // From now on, no connection may be plain.
        let mut tls = user.tls().expect("set");
        tls.mode = TlsMode::Require;
        user.set_secrets(scenes::secrets(1).with_tls(Some(tls)));
        assert!(user.connections().iter().all(|connection| connection.is_encrypted));
        let refused = call(&user, scenes::peer(1, plain_address), GROUP, 3).await.expect_err("required");
        assert!(refused.contains("does not answer with TLS"), "{refused}");
    });
    plain.stop();
    tls.stop();
}
