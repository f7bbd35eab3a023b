//! Mistakes of the first minutes: each message names the cause and the remedy.

use std::fs;
use std::net::TcpListener;

use crate::processes::{Place, admin, ask, start, up};
use support::binary::{errors, json, pull, ringway, secret};
use support::ports;
use support::wait::until;

#[test]
#[ignore = "CI tier"]
fn slow_a_port_in_use_leaves_nothing_behind_that_the_next_start_would_take_for_a_cluster() {
    let Place { root, .. } = &Place::new();
    let taken = TcpListener::bind(("127.0.0.1", ports::consecutive(6))).expect("loopback");
    let port = taken.local_addr().expect("bound").port().to_string();
    let refused = up(root, &["--port", &port]);
    assert!(errors(&refused).contains("choose another --port"), "{}", errors(&refused));
    let second = up(root, &[]);
    assert!(second.status.success(), "{}", errors(&second));
    assert_ne!(json(&second)["segments"], 0, "the start was the first one");
    let other = up(root, &["--port", &port]);
    assert!(other.status.success(), "as in the first release: {}", errors(&other));
    assert!(errors(&other).contains("--port is not used"), "{}", errors(&other));
}

/// The node once advised to recover the cluster, although a majority was running.
#[test]
#[ignore = "CI tier"]
fn slow_a_node_with_another_secret_says_so_and_does_not_ask_for_a_recovery() {
    let Place { dir, root, .. } = &Place::new();
    assert!(up(root, &[]).status.success());
    let other = secret(dir.path(), "other");
    let config = |node: u64| root.join(format!("node-{node}/node.toml"));
    let text = fs::read_to_string(config(3)).expect("there");
    fs::write(config(3), text.replace("../secret", other.to_str().expect("utf-8"))).expect("written");
    let mut nodes = [1, 2, 3].map(|node| start(root, node));
    let mut warnings = String::new();
    until("it names the cause", || {
        let status = ringway().args(["status", "-o", "json", "--endpoint", &admin(root, 3)]).output();
        let status = status.expect("the binary runs");
        warnings =
            if status.status.success() { json(&status)["warnings"].to_string() } else { String::new() };
        warnings.contains("Their secrets differ")
    });
    assert!(!warnings.contains("ringway recover"), "{warnings}");
    until("a node with the right secret says so too", || {
        let warnings = ask(&["status", "--endpoint", &admin(root, 1)])["warnings"].to_string();
        warnings.contains("or they reject it: 3.")
    });
    let ready = ask(&["status", "--endpoint", &admin(root, 1)]);
    let listens = ready["address"].as_str().expect("text").parse().expect("an address");
    let mistaken =
        pull(listens, &dir.path().join("copy"), &root.join("secret"), &[]).output().expect("it runs");
    assert!(errors(&mistaken).contains("this is a node of a cluster"), "{}", errors(&mistaken));
    nodes[2].kill();
    fs::write(config(3), text).expect("written");
    nodes[2] = start(root, 3);
    until("nothing is left of it with the right secret", || {
        let status = ask(&["status", "--endpoint", &admin(root, 1)]);
        status["warnings"] == serde_json::json!([]) && status["heard"][1]["heard"] == true
    });
}
