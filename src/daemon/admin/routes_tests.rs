//! Tests that go through the table of routes, against an endpoint on loopback.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use serde_json::Value;
use support::http::{Reply, exchange};
use tempfile::TempDir;

use super::access::{AdminAccess, AdminRules};
use super::endpoint::{Admin, Local};
use super::routes::{Method, Right, Route, TABLE, Visitor, each};
use super::views::Views;
use crate::base::ids::{ClusterId, NodeId};
use crate::embed::token::{TokenRight, admin_token, limited_token};
use crate::handles::engine::Engine;

const SECRET: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

/// Routes that need less than the full token, as docs/reference/security.md promises.
const OPEN: [&str; 5] = ["GET /", "GET /livez", "GET /readyz", "GET /-/ready", "POST /v1/invite"];
const FIGURES: [&str; 2] = ["GET /metrics", "GET /v1/verdict"];
const READ: [&str; 10] = [
    "GET /v1/buckets",
    "GET /v1/cluster",
    "GET /v1/keys",
    "GET /v1/log",
    "GET /v1/members",
    "GET /v1/overview",
    "GET /v1/placement",
    "GET /v1/segments",
    "GET /v1/status",
    "POST /v1/trash/list",
];

/// Each route as `METHOD PATH`, with its right.
#[derive(Default)]
struct Rights(Vec<(String, Right)>);

impl Visitor for Rights {
    fn visit<R: Route>(&mut self, doc: &'static str) {
        assert!(doc.ends_with('.'), "{}: {doc}", R::PATH);
        self.0.push((format!("{} {}", R::METHOD.name(), R::PATH), R::RIGHT));
    }
}

/// Cluster of one node, with its endpoint.
struct Node {
    admin: Admin,
    access: Arc<AdminAccess>,
    engine: Engine,
    _root: TempDir,
}

impl Node {
    fn start() -> Self {
        let root = tempfile::tempdir().expect("a directory");
        let loopback = SocketAddr::from(([127, 0, 0, 1], 0));
        let builder = Engine::builder().cluster(ClusterId([7; 16])).secret(SECRET);
        let builder = builder.node(NodeId(1), support::ports::address());
        let engine = builder.root(root.path().join("data")).start().expect("it starts");
        let access = Arc::new(AdminAccess::new(rules(false)));
        let admin =
            Admin::start(loopback, Vec::new(), engine.clone(), Arc::clone(&access)).expect("it listens");
        Self { admin, access, engine, _root: root }
    }

    /// Sends a request with an empty body, which no route takes for a change.
    fn ask(&self, line: &str, token: Option<&str>) -> Reply {
        let header = token.map(|token| format!("Authorization: Bearer {token}\r\n")).unwrap_or_default();
        let request = format!(
            "{line} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{header}Content-Length: 0\r\n\r\n"
        );
        exchange(self.admin.address(), request.as_bytes())
    }
}

fn rules(reads_need_token: bool) -> AdminRules {
    AdminRules {
        tokens: vec![admin_token(SECRET).expect("a secret")],
        reads_need_token,
        ..AdminRules::default()
    }
}

fn rights() -> Vec<(String, Right)> {
    let mut rights = Rights::default();
    each(&mut rights);
    rights.0
}

#[test]
fn only_the_promised_routes_need_less_than_the_full_token() {
    let all = rights();
    let with = |right| BTreeSet::from_iter(all.iter().filter(|one| one.1 == right).map(|one| one.0.as_str()));
    assert_eq!(with(Right::Open), BTreeSet::from(OPEN));
    assert_eq!(with(Right::Figures), BTreeSet::from(FIGURES));
    assert_eq!(with(Right::Read), BTreeSet::from(READ));
    assert_eq!(
        BTreeSet::from_iter(all.iter().map(|one| &one.0)).len(),
        all.len(),
        "a route is declared twice"
    );
}

#[test]
fn every_route_refuses_exactly_the_tokens_that_lack_its_right() {
    let node = Node::start();
    let own = admin_token(SECRET).expect("a secret");
    let foreign = admin_token(&"fedcba9876543210".repeat(4)).expect("a secret");
    let ended = limited_token(&own, TokenRight::Change, Some(1));
    let reader = limited_token(&own, TokenRight::Read, None);
    let full = limited_token(&own, TokenRight::Change, None);
    let tokens = [None, Some(&*foreign), Some(&*ended), Some(&*reader), Some(&*full)];
    for reads_need_token in [false, true] {
        node.access.set(rules(reads_need_token));
        for (line, right) in rights() {
            let expected = match right {
                Right::Full => [Some(401), Some(401), Some(401), Some(403), None],
                Right::Read => [Some(401), Some(401), Some(401), None, None],
                Right::Figures if reads_need_token => [Some(401), Some(401), Some(401), None, None],
                Right::Figures | Right::Open => [None; 5],
            };
            let statuses = tokens.map(|token| node.ask(&line, token).status);
            let refusals = statuses.map(|status| matches!(status, 401 | 403).then_some(status));
            assert_eq!(refusals, expected, "{line}");
            assert!(!matches!(statuses[4], 404 | 405), "{line} is not routed");
        }
    }
}

#[test]
fn a_refusal_has_its_kind_and_another_method_is_told_the_allowed_ones() {
    let node = Node::start();
    for (line, allow) in
        [("POST /livez", "GET, HEAD"), ("GET /v1/change", "POST"), ("PUT /v1/members", "GET, HEAD, POST")]
    {
        let reply = node.ask(line, None);
        assert_eq!((reply.status, reply.header("Allow")), (405, Some(allow)), "{line}");
    }
    let token = admin_token(SECRET).expect("a secret");
    for (line, token, status, kind) in [
        ("GET /v1/absent", None, 404, "not_found"),
        ("GET /v1/status", None, 401, "unauthorized"),
        ("GET /v1/segments?shard=9", Some(&*token), 404, "not_found"),
        ("POST /v1/change", Some(&*token), 400, "invalid_input"),
    ] {
        let reply = node.ask(line, token);
        let document: Value = serde_json::from_slice(&reply.body).expect("a document");
        assert_eq!((reply.status, document["kind"].as_str()), (status, Some(kind)), "{line}");
    }
}

/// A member checks no token, so each further route here would be a change of the protocol between nodes.
#[test]
fn a_member_can_ask_only_for_the_routes_that_the_last_release_passes_on() {
    let node = Node::start();
    let local = Local { engine: &node.engine, views: &Views::default(), is_passed_on: true };
    let passed_on = TABLE.iter().filter(|route| (route.answer_member)(&local, &"".into()).is_some());
    let posts =
        ["/v1/chunks", "/v1/content", "/v1/tail", "/v1/tail-restore", "/v1/trash/restore", "/v1/view"];
    let (of_get, of_post): (Vec<_>, Vec<_>) = passed_on.partition(|route| route.method == Method::Get);
    assert_eq!(Vec::from_iter(of_get.iter().map(|route| route.path)), ["/v1/segments"]);
    assert_eq!(BTreeSet::from_iter(of_post.iter().map(|route| route.path)), BTreeSet::from(posts));
}
