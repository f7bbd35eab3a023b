//! Tests that plain traffic beside certificates is a problem.

use std::fs;

use ringway::admin::access::{Access, Certificates};
use ringway::admin::config::TlsMode;
use ringway::block_on;
use ringway::status::ProblemKind;
use ringway::testing::TestCluster;
use serde_json::Value;

use crate::access::fleet::{FILES, NODES, certs, replicate, set_head, start, tls};
use crate::nodes::SECRET;
use support::binary::{json, run, utf8};
use support::wait::until;

/// Returns the other node of each problem `tls_unused` in a report.
fn unused(report: &Value) -> Vec<Option<u64>> {
    let problems = report["problems"].as_array().expect("a list").iter();
    problems
        .filter(|problem| problem["kind"] == "tls_unused")
        .map(|problem| problem["node"].as_u64())
        .collect()
}

/// Regression test: certificates without a `tls` line had no effect.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_certificates_require_tls_unless_told_otherwise_and_plain_traffic_beside_them_is_a_problem() {
    let (fleet, _) = start("");
    replicate(&fleet, "file", b"the nodes talk", &[]);
    let config = fleet.config(1);
    let check = || unused(&json(&run(&["config", "check", "-o", "json", "--config", utf8(&config)])));
    let of = |node| unused(&fleet.told(node, &["status"]));
    let reload = |node, head: &str| {
        set_head(&fleet, node, head);
        fleet.told(node, &["reload"]);
    };
    reload(1, "authority_file = \"../certs/authority.pem\"");
    assert_eq!((check(), of(1)), (vec![None], vec![None]));
    until("the log names it", || fleet.log(1).contains("traffic is not encrypted"));
    let accept = tls("accept");
    reload(1, &accept);
    assert_eq!(check(), []);
    until("node 1 names its plain peers", || of(1) == [Some(2), Some(3)]);
    (2..=NODES).for_each(|node| reload(node, &accept));
    until("no node has the problem", || (1..=NODES).all(|node| of(node).is_empty()));
    reload(1, FILES);
    assert_eq!(fleet.told(1, &["status"])["access"]["tls"], "require");
    replicate(&fleet, "later", b"the nodes still talk", &[]);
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
    block_on(nodes.engine(1).admin().set_access(access.clone())).expect("it runs");
    until("the problem begins", is_told);
    block_on(nodes.engine(1).admin().set_access(access.with_tls(TlsMode::Accept, certificates(1))))
        .expect("it runs");
    until("the problem ends", || !is_told());
}
