//! Tests that plain traffic beside certificates is a problem.

use std::fs;

use ringway::config::TlsMode;
use ringway::engine::{Access, Certificates, ProblemKind, block_on};
use ringway::testing::TestCluster;
use serde_json::Value;

use crate::access::fleet::{FILES, NODES, certs, replicate, set_head, start, tls};
use crate::nodes::SECRET;
use support::binary::{json, run};
use support::wait::until;

/// Returns the other node of each problem `tls_unused` in a report.
fn unused(report: &Value) -> Vec<Option<u64>> {
    let problems = report["problems"].as_array().expect("a list").iter();
    problems
        .filter(|problem| problem["kind"] == "tls_unused")
        .map(|problem| problem["node"].as_u64())
        .collect()
}

/// Regression test: neither the check nor the node mentioned that the certificates had no effect.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_certificates_without_a_tls_line_are_a_problem_until_all_traffic_is_encrypted() {
    let (fleet, _) = start(FILES);
    replicate(&fleet, "file", b"the nodes still talk", &[]);
    let config = fleet.config(1);
    let check = |output| run(&["config", "check", "-o", output, "--config", config.to_str().expect("utf-8")]);
    assert!(check("text").status.success());
    assert!(String::from_utf8_lossy(&check("text").stdout).contains("problem: traffic is not encrypted"));
    let of = |node| unused(&fleet.told(node, &["status"]));
    assert_eq!((unused(&json(&check("json"))), of(1)), (vec![None], vec![None]));
    until("the log names it", || fleet.log(1).contains("traffic is not encrypted"));
    let reload = |node, head: &str| {
        set_head(&fleet, node, head);
        fleet.told(node, &["reload"]);
    };
    reload(1, "");
    assert_eq!(of(1), []);
    reload(1, FILES);
    assert_eq!(of(1), [None]);
    let accept = tls("accept");
    reload(1, &accept);
    assert_eq!(unused(&json(&check("json"))), []);
    until("node 1 names its plain peers", || of(1) == [Some(2), Some(3)]);
    (2..=NODES).for_each(|node| reload(node, &accept));
    until("no node has the problem", || (1..=NODES).all(|node| of(node).is_empty()));
}

/// An embedder that changes the secret can forget the certificates.
#[test]
fn an_access_that_drops_the_certificates_is_a_problem() {
    let dir = tempfile::tempdir().expect("a directory");
    certs(dir.path(), &["--node", "1", "--node", "2"]);
    let certificates = |node| {
        let read = |name: &str| fs::read(dir.path().join("certs").join(name)).expect("made");
        let own = read(&format!("node-{node}.pem"));
        Certificates::from_pem(&read("authority.pem"), &own, &own).expect("sound")
    };
    let mut nodes = TestCluster::unfounded(2, 1);
    for node in 1..=2 {
        nodes.open_as(node, |builder| builder.tls(TlsMode::Accept, certificates(node)));
    }
    nodes.found();
    until("node 1 has used TLS", || nodes.root(1).join("tls-peers").exists());
    let is_told = || nodes.engine(1).problems().iter().any(|problem| problem.kind == ProblemKind::TlsUnused);
    assert!(!is_told());
    let access = Access::new(SECRET, None).expect("a secret");
    block_on(nodes.engine(1).set_access(access.clone())).expect("it runs");
    until("the problem begins", is_told);
    block_on(nodes.engine(1).set_access(access.with_tls(TlsMode::Accept, certificates(1)))).expect("it runs");
    until("the problem ends", || !is_told());
}
