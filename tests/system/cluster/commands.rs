//! Tests the commands for a running cluster: status, members, segments, register, delete and transfer-leader.

use std::fs;
use std::path::Path;

use crate::processes::{Cluster, Place, admin, ask, ask_at, run_at, status_of};
use support::binary::{content, errors, exited, ringway, run, secret, send_signal, succeeded, write};
use support::http::{Reply, request};
use support::ports;
use support::wait::{until, until_some};

fn paths(segments: &serde_json::Value) -> Vec<String> {
    let all = segments["segments"].as_array().expect("a list");
    all.iter().map(|segment| segment["path"].as_str().expect("a path").to_owned()).collect()
}

/// Admin addresses of the three nodes, and the path of their secret.
struct Endpoints {
    admin: Vec<String>,
    secret: String,
}

impl Endpoints {
    fn of(root: &Path) -> Self {
        let admin = (1..=3).map(|node| admin(root, node)).collect();
        Self { admin, secret: root.join("secret").to_str().expect("utf-8").to_owned() }
    }

    fn segments(&self, node: usize) -> serde_json::Value {
        self.change(&["segments"], node, &["--shard", "0"])
    }

    fn change(&self, kind: &[&str], node: usize, rest: &[&str]) -> serde_json::Value {
        let place = ["--endpoint", &self.admin[node - 1], "--secret-file", &self.secret];
        ask(&[kind, &place, rest].concat())
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_running_cluster_is_asked_and_changed_by_command_line() {
    let Place { dir, root, .. } = &Place::new();
    let mut cluster = Cluster::start(root, &[]);
    assert_eq!(cluster.report()["segments"], 32);
    let nodes = Endpoints::of(root);
    let status = || status_of(root, 2);
    let status = until_some("node 2 is ready", || Some(status()).filter(|status| status["ready"] == true));
    assert_eq!(status["node"], 2);
    assert_eq!(status["groups"].as_array().map(Vec::len), Some(3));
    let members = ask_at(root, 1, &["members"]);
    assert_eq!(members["members"].as_array().map(Vec::len), Some(3));

    // Any node can be the origin.
    let before = paths(&nodes.segments(1)).len();
    write(&root.join("node-2/shard-0000/segments"), "by/hand", &content(5, 3_000_000));
    let done = nodes.change(&["register"], 2, &["--durability", "all", "by/hand"]);
    assert_eq!((&done["landed"], &done["replicas"]), (&3.into(), &3.into()));
    says_what_was_removed(root, &nodes);
    let copy = fs::read(root.join("node-3/shard-0000/segments/by/hand")).expect("it landed");
    assert_eq!(copy, content(5, 3_000_000));
    fetches(root, &nodes, &copy);
    let again = nodes.change(&["register"], 2, &["by/hand"]);
    assert_eq!(again["segments"], done["segments"], "a repeated registration is the one that it repeats");
    assert_eq!(paths(&nodes.segments(3)).len(), before + 1);

    // Single pages give the same result as one request for everything.
    let one = nodes.change(&["segments"], 1, &["--limit", "1"]);
    let first = paths(&one);
    let rest = nodes.change(&["segments"], 1, &["--after", &first[0]]);
    assert_eq!([first, paths(&rest)].concat(), paths(&nodes.segments(1)));

    write(&root.join("node-2/shard-0000/segments"), "new", &content(6, 10));
    fs::rename(root.join("node-2/shard-0000/segments/new"), root.join("node-2/shard-0000/segments/by/hand"))
        .expect("renamed");
    nodes.change(&["register", "--update"], 2, &["--durability", "all", "by/hand"]);
    assert_eq!(fs::read(root.join("node-1/shard-0000/segments/by/hand")).expect("there"), content(6, 10));
    nodes.change(&["delete", "--yes"], 3, &["by/hand"]);
    until("the deleted path is gone everywhere", || {
        (1..=3).all(|node| paths(&nodes.segments(node)).len() == before)
            && !root.join("node-1/shard-0000/segments/by/hand").exists()
    });
    check_refusals(root, &nodes, dir.path());
    assert_eq!(cluster.stop().code(), Some(0));
}

/// Checks that a tool gets a segment from any node, as a whole or from an offset.
fn fetches(root: &Path, nodes: &Endpoints, content: &[u8]) {
    let fetch = |more: &[&str]| {
        let place = ["--endpoint", &nodes.admin[2], "--secret-file", &nodes.secret];
        let mut command = ringway();
        command.arg("fetch").args(place).args(more).output().expect("it runs")
    };
    let whole = fetch(&["by/hand"]);
    assert!(whole.status.success() && whole.stdout == content, "{}", String::from_utf8_lossy(&whole.stderr));
    assert_eq!(fetch(&["by/hand", "--from", "2999990"]).stdout, content[2_999_990..]);
    // The rest of an interrupted fetch is appended.
    let file = root.join("fetched");
    fs::write(&file, &content[..1_500_000]).expect("written");
    let output = file.to_str().expect("utf-8");
    assert!(fetch(&["by/hand", "--from", "1500000", "--to", output]).status.success());
    assert_eq!(fs::read(&file).expect("there"), content);
    let misfit = fetch(&["by/hand", "--from", "2999990", "--to", output]);
    assert!(errors(&misfit).contains("has 3000000 bytes, and not 2999990"), "{}", errors(&misfit));
    for (asked, code) in [(vec!["none"], 1), (vec!["by/hand", "--from", "3000001"], 2)] {
        assert_eq!(fetch(&asked).status.code(), Some(code), "{asked:?}");
    }
}

/// Checks that a command that changed nothing reports it, and fails with `--strict`.
fn says_what_was_removed(root: &Path, nodes: &Endpoints) {
    write(&root.join("node-1/shard-0000/segments"), "short", &content(1, 10));
    let done = nodes.change(&["register"], 1, &["./short"]);
    assert!(done["landed"].as_u64() >= Some(1), "the origin has it: {done}");
    let to = ["--endpoint", &nodes.admin[0], "--secret-file", &nodes.secret];
    for (command, word) in [
        (vec!["delete", "--yes", "./short", "none"], "none"),
        (vec!["members", "remove", "--yes", "--node", "9"], "node 9"),
    ] {
        let strict = run(&[&command[..], &to, &["--strict"]].concat());
        exited(&strict, 1);
        assert!(errors(&strict).contains(word), "{}", errors(&strict));
    }
    assert!(paths(&nodes.segments(1)).contains(&"short".to_owned()), "nothing was deleted");
    assert_eq!(
        nodes.change(&["delete", "--yes"], 1, &["./short", "none"])["absent"],
        serde_json::json!(["none"])
    );
    assert_eq!(nodes.change(&["members", "remove", "--node", "9"], 1, &[])["removed"], false);
}

#[test]
fn a_command_that_waits_ends_at_a_signal_with_one_line() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let at = silent.local_addr().expect("bound").to_string();
    for (signal, args) in
        [(libc::SIGINT, ["status", "--endpoint", &at]), (libc::SIGTERM, ["members", "--endpoint", &at])]
    {
        let mut command = ringway();
        command.args(args).stderr(std::process::Stdio::piped()).stdout(std::process::Stdio::null());
        let child = command.spawn().expect("the binary starts");
        let _asked = silent.accept().expect("it asks");
        send_signal(child.id(), signal);
        let ended = child.wait_with_output().expect("it ends");
        assert_eq!((ended.status.code(), errors(&ended).as_str()), (Some(130), "ringway: interrupted\n"));
    }
}

/// Checks that impossible requests fail with their exit code and a reason.
fn check_refusals(root: &Path, nodes: &Endpoints, dir: &Path) {
    let other = secret(dir, "other");
    let other = other.to_str().expect("utf-8");
    let to = |node: usize| ["--endpoint", nodes.admin[node - 1].as_str()];
    let good = ["--secret-file", nodes.secret.as_str()];
    let nobody = ports::address().to_string();
    let cases: [(Vec<&str>, i32, &str); 6] = [
        ([&["register"][..], &to(1), &["--secret-file", other, "x"]].concat(), 4, "secret"),
        ([&["register"][..], &to(1), &good, &["not-there"]].concat(), 1, "not-there"),
        ([&["register"][..], &to(1), &good, &["../../identity"]].concat(), 1, "identity"),
        ([&["register"][..], &to(1), &good, &["--shard", "9", "x"]].concat(), 1, "no shard 9"),
        (vec!["status", "--endpoint", &nobody], 6, &nobody),
        ([&["transfer-leader"][..], &to(1), &good, &["--group", "1", "--to", "9"]].concat(), 1, ""),
    ];
    for (args, code, word) in cases {
        let output = run(&args);
        assert_eq!(output.status.code(), Some(code), "{args:?}: {}", errors(&output));
        assert!(errors(&output).contains(word), "{args:?}: {}", errors(&output));
        let text = fs::read_to_string(root.join("secret")).expect("ours");
        assert!(!errors(&output).contains(text.trim()), "no secret in any message");
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_status_reports_each_connection_and_the_bytes_sent_on_each_path() {
    let Place { root, .. } = &Place::new();
    let mut cluster = Cluster::start(root, &[]);
    let fetched = cluster.report()["bytes_fetched"].as_u64().expect("a number");
    let all: Vec<_> = (1..=3).map(|node| status_of(root, node)).collect();
    let ways = ["bytes_by_reference", "bytes_zero_copy", "bytes_copied_by_kernel", "bytes_copied"];
    let total = |sent: &serde_json::Value| -> u64 {
        ways.iter().map(|way| sent[way].as_u64().unwrap_or_else(|| panic!("no {way}: {sent}"))).sum()
    };
    let of_cores: u64 = all.iter().map(|status| total(&status["cores"][0]["sent"])).sum();
    assert!(fetched > 0 && of_cores >= fetched, "{of_cores} of {fetched}");
    for status in &all {
        let connections = status["connections"].as_array().expect("a list");
        let nodes: Vec<_> = connections.iter().map(|connection| &connection["node"]).collect();
        assert!((1..=3).all(|node| nodes.contains(&&node.into()) == (status["node"] != node)), "{nodes:?}");
        let sum: u64 = connections.iter().map(|connection| total(&connection["sent"])).sum();
        assert_eq!(sum, total(&status["cores"][0]["sent"]), "no connection has ended: {status}");
        for connection in connections {
            assert_eq!(connection["send_path"], "copy", "{connection}");
            assert!(connection["congestion"].is_string(), "{connection}");
        }
    }
    let text = run_at(root, 1, &["status", "-v"]);
    let text = String::from_utf8(text.stdout).expect("text");
    let reasons = ["the kernel copies on loopback", "zero-copy sends with reports are not to be had"];
    assert!(reasons.iter().any(|why| text.contains(&format!("buffers by copy ({why})"))), "{text}");
    assert!(text.contains(" by reference"), "{text}");
    assert_eq!(cluster.stop().code(), Some(0));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_leadership_goes_to_the_member_that_was_asked_for() {
    let Place { root, .. } = &Place::new();
    let mut cluster = Cluster::start(root, &[]);
    assert_eq!(cluster.report()["synced"], true);
    let nodes = Endpoints::of(root);
    let leader = |node: usize| {
        let status = nodes.change(&["status"], node, &[]);
        let found = status["groups"].as_array().expect("a list").iter().find(|group| group["group"] == 1);
        found.expect("the shard's group")["leader"].as_u64()
    };
    let now = until_some("there is one", || leader(1));
    let next = now % 3 + 1;
    let number = usize::try_from(now).expect("small");
    nodes.change(&["transfer-leader"], number, &["--group", "1", "--to", &next.to_string()]);
    until("all know the new leader", || (1..=3).all(|node| leader(node) == Some(next)));
    assert_eq!(cluster.stop().code(), Some(0));
}

#[test]
fn the_endpoint_is_asked_without_a_proxy_and_answers_as_http_says() {
    let Place { root, .. } = &Place::new();
    let mut cluster = Cluster::start(root, &[]);
    assert_eq!(cluster.report()["synced"], true);
    let at = admin(root, 1);
    // Nothing listens at this address, so a request through the proxy would fail.
    let proxies = ["HTTP_PROXY", "http_proxy", "ALL_PROXY", "HTTPS_PROXY"];
    let proxy = format!("http://{}", ports::address());
    let mut command = ringway();
    command.args(["status", "--endpoint", &at, "--secret-file"]).arg(root.join("secret"));
    command.envs(proxies.map(|name| (name, &proxy)));
    succeeded(&command.output().expect("the binary runs"));

    let Reply { head, body, .. } = request(&at, "HEAD /livez");
    assert!(head.starts_with("HTTP/1.1 200 ") && body.is_empty(), "{head}\n{body:?}");
    let head = request(&at, "PUT /v1/members").head;
    assert!(head.starts_with("HTTP/1.1 405 ") && head.contains("Allow: GET, HEAD, POST\r\n"), "{head}");
    let head = request(&at, "POST /v1/change").head;
    assert!(head.starts_with("HTTP/1.1 401 ") && head.contains("Www-Authenticate: Bearer\r\n"), "{head}");
    let head = request(&at, &format!("GET http://{at}/livez")).head;
    assert!(head.starts_with("HTTP/1.1 200 "), "{head}");
    let head = request(&at, "GET /nothing").head;
    assert!(head.starts_with("HTTP/1.1 404 "), "{head}");
}
