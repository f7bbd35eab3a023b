//! Tests that nodes reach each other's endpoints, or that the verdict says why not.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::{fs, thread};

use rustls::sign::SingleCertAndKey;
use rustls::{ServerConfig, ServerConnection, StreamOwned};

use super::certificates::provider;
use super::store::Store;
use crate::access::fleet::make_token;
use crate::access::issued::Issued;
use crate::cluster::fleet::Fleet;
use crate::processes::{add_config, edit_config, reconfigure};
use support::binary::{Running, printed, ringway, secret, succeeded};
use support::ports;

/// Starts a proxy that ends TLS with `proxy.crt`, for requests without a body whose answers close the connection.
fn proxy(issued: &Issued, to: SocketAddr) -> SocketAddr {
    let signer =
        ringway::internal::signer(issued.text("proxy.crt").as_bytes(), issued.text("proxy.key").as_bytes());
    let resolver = Arc::new(SingleCertAndKey::from(signer.expect("a key")));
    let config = ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
    let config = Arc::new(config.expect("versions").with_no_client_auth().with_cert_resolver(resolver));
    let pass = move |socket: TcpStream| -> io::Result<u64> {
        let server = ServerConnection::new(Arc::clone(&config)).expect("made");
        let mut front = BufReader::new(StreamOwned::new(server, socket));
        let mut head = String::new();
        while front.read_line(&mut head)? > 2 {}
        let mut back = TcpStream::connect(to)?;
        back.write_all(head.as_bytes())?;
        io::copy(&mut back, front.get_mut())
    };
    let address = ports::address();
    let listener = TcpListener::bind(address).expect("free");
    thread::spawn(move || listener.incoming().flatten().for_each(|socket| drop(pass(socket))));
    address
}

/// Gives each node a certificate with its own name.
fn require_tls(store: &Store, issued: &Issued) {
    let dir = issued.dir.path().display();
    for node in store.fleet.numbers() {
        issued.shell(&format!("sign n{node} ca $(echo $NAMES | tr 1 {node}); cat n{node}.key >>n{node}.crt"));
        let tls = format!(
            "tls = 'require'\nauthority_file = '{dir}/ca.crt'\ncertificate_file = '{dir}/n{node}.crt'\n"
        );
        reconfigure(&store.fleet.root, node, |text| tls + &text);
    }
}

fn wait_for_verdict(store: &Store, words: &[&str]) {
    let verdict = || printed(&store.fleet.run(1, &["cluster"]));
    let has_words = || {
        thread::sleep(std::time::Duration::from_millis(500));
        let verdict = verdict();
        words.iter().all(|word| verdict.contains(word))
    };
    support::wait::until_or_tell(&words.join(", "), has_words, verdict);
}

/// Parts got 503 unless the certificate had the member's address. A node whose URL led another one to itself lost its
/// parts with 404. The verdict was `healthy` in both cases.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_nodes_are_reached_by_their_names_or_their_proxies_and_a_wrong_url_is_told() {
    let Some(issued) = Issued::new() else { return };
    let mut store = Store::prepare(Fleet::temporary(3), "1");
    issued.shell("sign proxy ca subjectAltName=IP:127.0.0.1");
    require_tls(&store, &issued);
    let by_proxy = format!("https://{}", proxy(&issued, store.addresses[2]));
    add_config(&store.fleet.root, 3, &format!("url = '{by_proxy}'\n"));
    store.fleet.found();
    store.done(1, "PUT /data", b"");
    let change = |node, from: &str, to: &str| {
        edit_config(&store.fleet.root, node, from, to);
        succeeded(&store.fleet.run(node, &["reload"]));
    };
    change(2, "[s3]", "[s3]\ntls = true");
    for writer in [3, 2] {
        store.set_writer(writer);
        store.done(1, "PUT /data/a", b"");
    }
    let [to_first, to_third] = [0, 2].map(|index| store.addresses[index]);
    change(2, "tls = true", &format!("url = 'http://{to_first}'"));
    change(1, "[s3]", &format!("[s3]\nurl = 'https://{to_third}'"));
    // On a busy machine, the last attempt may fail earlier, at the question for the URL.
    store.fleet.wait("the client gets the reason", |_| {
        let misled = store.request(1, "PUT /data/a").send(b"");
        assert!(misled.status >= 500, "{}", misled.text());
        misled.status == 503 && misled.text().contains("to itself")
    });
    store.fleet.retry_line(1, "cluster lease writer --mode off");
    wait_for_verdict(&store, &["degraded: ", "to itself", "node 1 answers there", "TLS fails"]);
    (1..=2).for_each(|node| change(node, "url =", "#"));
    wait_for_verdict(&store, &["healthy: "]);
    assert!(!store.fleet.log(1).contains(&by_proxy), "{}", store.fleet.log(1));
}

/// Buckets failed on nodes without an endpoint, and the verdict was `healthy`.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_shard_of_buckets_without_an_endpoint_is_critical() {
    let mut store = Store::prepare(Fleet::temporary(2), "2\ncopies = 1");
    let whole = fs::read_to_string(store.fleet.config(2)).unwrap();
    reconfigure(&store.fleet.root, 2, |text| text.split_once("[s3]").unwrap().0.to_owned());
    store.fleet.found();
    // The request fixes the shards for buckets, even if it fails.
    store.request(1, "PUT /data").send(b"");
    wait_for_verdict(&store, &["critical: ", "its buckets fail", "node 2: the node has no section"]);
    store.fleet.stop(2);
    reconfigure(&store.fleet.root, 2, |_| whole);
    store.fleet.start(2);
    wait_for_verdict(&store, &["healthy: "]);
    store.done(1, "GET /", b"");
}

/// `join` wrote no section `[s3]`.
#[test]
fn a_node_that_joins_serves_s3_unless_its_token_is_of_the_previous_secret() {
    let mut store = Store::prepare(Fleet::temporary(1), "1");
    let previous = secret(&store.fleet.root, "previous");
    let first = "previous_secret_file = '../previous'";
    reconfigure(&store.fleet.root, 1, |text| format!("{first}\n{text}domain = 's3.test'\n"));
    store.fleet.found();
    store.done(1, "PUT /data", b"");
    let port = ports::consecutive(6);
    store.addresses.push(([127, 0, 0, 1], port + 2).into());
    let join = |name, port: u16, secret| {
        let root = store.fleet.root.join(name);
        let mut command = ringway();
        command.args(["join", "--seed", &store.fleet.admin[0].to_string(), "--root"]).arg(&root);
        command
            .args(["--listen", &format!("127.0.0.1:{port}"), "--token-file"])
            .arg(make_token(&store.fleet, secret));
        let mut running = Running::start(command);
        running.first_line();
        (running, fs::read_to_string(root.join("node.toml")).unwrap())
    };
    let (_second, config) = join("second", port, &store.fleet.secret);
    assert!(config.contains("domain = \"s3.test\""), "{config}");
    store.fleet.wait("it has the bucket", |_| store.request(2, "GET /data").send(b"").status == 200);
    store.done(2, "PUT /data/a", b"");
    store.done(1, "GET /data/a", b"");
    let (_third, config) = join("third", port + 3, &previous);
    assert!(!config.contains("[s3]") && !store.fleet.root.join("third/s3-keys.toml").exists());
}
