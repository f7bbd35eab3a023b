//! Three nodes whose connections and admin addresses lead through recording relays.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use crate::access::relay::{Recording, relay};
use crate::cluster::fleet::{Fleet, loopback};
use crate::processes::{has_segment, reconfigure};
use support::binary::{json, reported, ringway, run, utf8, write, write_private};

pub const NODES: u64 = 3;
/// Keys that name the certificates of a node, as a head for `start`.
pub const FILES: &str =
    "authority_file = \"../certs/authority.pem\"\ncertificate_file = \"../certs/node-NODE.pem\"";

/// Returns a head with the certificates, and with this mode of TLS.
pub fn tls(mode: &str) -> String {
    format!("tls = \"{mode}\"\n{FILES}")
}

/// Makes certificates for all nodes and for the ends of `serve` and `pull`.
pub fn certs(dir: &Path, more: &[&str]) -> serde_json::Value {
    reported(&run(&[&["certs", utf8(&dir.join("certs")), "-o", "json"], more].concat()))
}

/// Starts the nodes. The configuration of each begins with `head`, where `NODE` stands for its number.
pub fn start(head: &str) -> (Fleet, Recording) {
    let (listen, recording) = (loopback(3), Recording::default());
    let relays: Vec<_> = listen.iter().map(|at| relay(*at, &recording)).collect();
    let mut fleet = Fleet::known_as(&listen, &relays, Vec::new());
    fleet.ask_through(|at| relay(at, &recording));
    certs(&fleet.root, &["--node", "1", "--node", "2", "--node", "3", "--peer", "puller"]);
    for node in (1..=NODES).rev() {
        set_head(&fleet, node, head);
        start_node(&mut fleet, node);
    }
    (fleet, recording)
}

fn start_node(fleet: &mut Fleet, node: u64) {
    let mut command = ringway();
    command.args(["-o", "json"]).stdout(Stdio::piped()).stderr(fleet.log_file(node));
    let line = fleet.start_by(node, &mut command).first_line();
    assert!(line.contains("listening"), "node {node}: {line:?}, {}", fleet.log(node));
}

/// Kills a node and starts it again.
pub fn restart(fleet: &mut Fleet, node: u64) {
    fleet.kill(node);
    start_node(fleet, node);
}

/// Replaces the keys before `cluster` in the configuration of a node.
pub fn set_head(fleet: &Fleet, node: u64, head: &str) {
    let head = head.replace("NODE", &node.to_string());
    reconfigure(&fleet.root, node, |text| {
        format!("{head}\n{}", &text[text.find("cluster =").expect("set")..])
    });
}

/// Writes a file on node 1, and registers it on all nodes.
#[track_caller]
pub fn replicate(fleet: &Fleet, path: &str, bytes: &[u8], more: &[&str]) {
    write(&fleet.segments(1), path, bytes);
    let report =
        fleet.told(1, &[&["register", "--durability", "all", "--timeout", "120", path], more].concat());
    assert_eq!(report["reached"], true, "{report}");
    for node in 2..=NODES {
        assert!(has_segment(&fleet.root, node, path, bytes), "{path} on node {node}");
    }
}

/// Writes a token for joins that is made from a secret, and returns its path.
pub fn make_token(fleet: &Fleet, secret: &Path) -> PathBuf {
    let made = json(&run(&["cluster", "token", "-o", "json", "--secret-file", utf8(secret)]));
    write_private(&fleet.root, "token", made["token"].as_str().expect("a text").as_bytes())
}
