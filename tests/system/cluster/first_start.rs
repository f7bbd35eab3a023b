//! Mistakes of the first minutes: each message names the cause and the remedy.

use std::net::TcpListener;

use crate::processes::{Place, config, edit_config, start, status_of, up};
use support::binary::{errors, json, pull, ringway, run, secret, succeeded, utf8};
use support::ports;
use support::wait::until;

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_port_in_use_leaves_nothing_behind_that_the_next_start_would_take_for_a_cluster() {
    let Place { root, .. } = &Place::new();
    let taken = TcpListener::bind(("127.0.0.1", ports::consecutive(6))).expect("loopback");
    let port = taken.local_addr().expect("bound").port().to_string();
    let refused = up(root, &["--port", &port]);
    assert!(errors(&refused).contains("choose another --port"), "{}", errors(&refused));
    let second = up(root, &[]);
    succeeded(&second);
    assert_ne!(json(&second)["segments"], 0, "the start was the first one");
    let other = up(root, &["--port", &port]);
    assert!(other.status.success(), "as in the first release: {}", errors(&other));
    assert!(errors(&other).contains("--port is not used"), "{}", errors(&other));
}

/// The node once advised to recover the cluster, although a majority was running.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_with_another_secret_says_so_and_does_not_ask_for_a_recovery() {
    let Place { dir, root, .. } = &Place::new();
    assert!(up(root, &[]).status.success());
    let other = secret(dir.path(), "other");
    edit_config(root, 3, "../secret", utf8(&other));
    let mut nodes = [1, 2, 3].map(|node| start(root, node));
    let mut warnings = String::new();
    until("it names the cause", || {
        let status = run(&["status", "-o", "json", "--config", utf8(&config(root, 3))]);
        warnings = String::from_utf8_lossy(&status.stdout).into_owned();
        warnings.contains("Their secrets differ")
    });
    assert!(!warnings.contains("ringway recover"), "{warnings}");
    until("a node with the right secret says so too", || {
        let warnings = status_of(root, 1)["warnings"].to_string();
        warnings.contains("or they reject it: 3.")
    });
    let ready = status_of(root, 1);
    let listens = ready["address"].as_str().expect("text").parse().expect("an address");
    let mistaken =
        pull(listens, &dir.path().join("copy"), &root.join("secret"), &[]).output().expect("it runs");
    assert!(errors(&mistaken).contains("this is a node of a cluster"), "{}", errors(&mistaken));
    nodes[2].kill();
    edit_config(root, 3, utf8(&other), "../secret");
    nodes[2] = start(root, 3);
    until("nothing is left of it with the right secret", || {
        let status = status_of(root, 1);
        status["warnings"] == serde_json::json!([]) && status["heard"][1]["heard"] == true
    });
}

/// In Kubernetes all nodes share one configuration, and each one's number comes from its pod.
#[test]
fn the_environment_names_the_node_and_the_endpoint() {
    let place = Place::new();
    let dir = place.root.join("made");
    let dir = dir.to_str().expect("utf-8");
    succeeded(&run(&[
        "config",
        "init",
        dir,
        "--plain",
        "--member",
        "10.0.0.1:7400",
        "--member",
        "10.0.0.2:7400",
    ]));
    let check = |node: &str| {
        let mut command = ringway();
        command.args(["config", "check", "--config", &format!("{dir}/node-1.toml"), "-o", "json"]);
        command.env("RINGWAY_NODE", node).output().expect("it runs")
    };
    assert_eq!(json(&check("2"))["node"], 2);
    assert!(errors(&check("two")).contains("RINGWAY_NODE"), "{}", errors(&check("two")));
    let (mut asked, nobody) = (ringway(), ports::address().to_string());
    let asked = asked.arg("status").env("RINGWAY_ENDPOINT", &nobody).output().expect("it runs");
    assert!(errors(&asked).contains(&nobody), "{}", errors(&asked));
}
