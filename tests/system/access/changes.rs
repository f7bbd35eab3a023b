//! Access that changes while a cluster runs: from plain connections to TLS, to other certificates, secrets and tokens.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use crate::access::fleet::{Fleet, NODES, certs};
use support::binary::{Running, errors, ringway, secret};
use support::ports;
use support::wait::{SetOnDrop, until};

const FILES: &str =
    "authority_file = \"certs/authority.pem\"\ncertificate_file = \"certs/node-NODE.pem\"\nlog = \"info\"";

fn head(mode: &str) -> String {
    format!("tls = \"{mode}\"\n{FILES}")
}

/// Returns the plain connections that a node reports.
fn plain(fleet: &Fleet, node: u64) -> usize {
    fleet.told(node, &["status"])["access"]["plain"].as_array().expect("a list").len()
}

#[test]
#[ignore = "CI tier"]
fn slow_a_running_cluster_goes_from_plain_connections_to_tls_without_a_stop() {
    let mut fleet = Fleet::start("");
    fleet.register("before", b"plain", &[]);
    for (node, file) in (1..=NODES).zip(["first", "second", "third"]) {
        fleet.set_head(node, &head("accept"));
        let report = fleet.told(node, &["reload"]);
        let taken = json!(["authority_file", "certificate_file", "log", "tls"]);
        assert_eq!((&report["changed"], &report["needs_restart"]), (&taken, &json!([])));
        // The cluster has nodes with TLS and without it.
        fleet.register(file, file.as_bytes(), &[]);
        if node == 1 {
            assert!(plain(&fleet, 1) > 0, "its peers do not speak TLS yet");
        }
    }
    until("all connections use TLS", || (1..=NODES).all(|node| plain(&fleet, node) == 0));
    for (node, file) in (1..=NODES).zip(["fourth", "fifth", "sixth"]) {
        fleet.set_head(node, &head("require"));
        fleet.nodes[usize::try_from(node).expect("few") - 1].signal(1);
        until("SIGHUP is obeyed", || fleet.told(node, &["status"])["access"]["tls"] == "require");
        fleet.register(file, file.as_bytes(), &[]);
    }
    // A node that returns without its certificate is refused from now on, and the log says why.
    fleet.set_head(3, "");
    fleet.restart(3);
    fs::write(fleet.segment(1, "without"), "node 3").expect("written");
    fleet.told(1, &["register", "--durability", "quorum", "without"]);
    until("node 1 names the cause", || fleet.log(1).contains("TLS is required here"));
    fleet.set_head(3, &head("require"));
    fleet.told(3, &["reload"]);
    until("node 3 has returned", || fleet.segment(3, "without").exists());
}

#[test]
#[ignore = "CI tier"]
fn slow_a_renewed_certificate_and_another_secret_are_taken_up_while_the_nodes_run() {
    let fleet = Fleet::start(&head("require"));
    let warnings = |node| fleet.told(node, &["status"])["warnings"].to_string();
    assert!(!warnings(1).contains("certificate"), "{}", warnings(1));
    let ends =
        |node| fleet.told(node, &["status"])["access"]["certificate_ends"].as_u64().expect("it has one");
    let first = ends(1);
    certs(fleet.dir.path(), &["--renew-within", "400", "--days", "20"]);
    until("the new certificates are in use", || (1..=NODES).all(|node| ends(node) < first));
    assert!(
        warnings(1).contains("ends in 19 days") || warnings(1).contains("ends in 20 days"),
        "{}",
        warnings(1)
    );
    fleet.register("after", b"renewed", &[]);
    certs(fleet.dir.path(), &[]);
    until("the warning is over", || !warnings(1).contains("certificate"));
    // Another secret, in two steps as the manual has it.
    let other = secret(fleet.dir.path(), "other");
    let step = |keys: &str| {
        for node in 1..=NODES {
            let text = fs::read_to_string(fleet.config(node)).expect("there");
            let lines = text.lines().filter(|line| !line.contains("secret_file"));
            let text: Vec<_> = std::iter::once(keys).chain(lines).collect();
            fs::write(fleet.config(node), text.join("\n")).expect("written");
            fleet.nodes[usize::try_from(node).expect("few") - 1].signal(1);
        }
    };
    step("secret_file = \"other\"\nprevious_secret_file = \"secret\"");
    until("all have taken it up", || {
        (1..=NODES).all(|node| fleet.log(node).contains("previous_secret_file"))
    });
    fleet.register("both", b"secrets", &[]);
    step("secret_file = \"other\"");
    let admin = fleet.admins[0].to_string();
    let ask = |file: &Path| {
        let mut command = ringway();
        command.args(["sync", "--endpoint", &admin, "--secret-file"]).arg(file);
        command.output().expect("the binary runs")
    };
    until("the old secret is refused", || ask(&fleet.secret).status.code() == Some(4));
    let done = ask(&other);
    assert!(done.status.success(), "{}", errors(&done));
}

#[test]
fn a_node_joins_a_cluster_that_requires_tls() {
    let fleet = Fleet::start(&head("require"));
    let dir = fleet.dir.path();
    let token = fleet.dir.path().join("token");
    let mut made = ringway();
    made.args(["cluster", "token", "-o", "json", "--secret-file"]).arg(&fleet.secret);
    let made = support::binary::json(&made.output().expect("the binary runs"));
    fs::write(&token, made["token"].as_str().expect("a text")).expect("written");
    let listen = ports::address();
    let join = |node: &str| {
        let mut command = ringway();
        command.args(["join", "--seed", &fleet.admins[0].to_string(), "--node", node]);
        command.args(["--listen", &listen.to_string()]);
        command.arg("--token-file").arg(&token).arg("--certs").arg(dir.join("certs"));
        command.arg("--root").arg(dir.join(format!("root-{node}")));
        command
    };
    let without = join("9").output().expect("the binary runs");
    assert!(errors(&without).contains("--node 9"), "{}", errors(&without));
    certs(dir, &["--node", "4"]);
    let _running = Running::start(join("4"));
    until("the new node is a member", || {
        let members = fleet.told(1, &["members"]);
        members["members"].as_array().is_some_and(|members| members.len() == 4)
    });
}

/// Registers files without a pause while `work` runs, and four more. Returns their number. All have to be accepted.
fn under_load(fleet: &Fleet, name: &str, work: impl FnOnce()) -> u64 {
    let (is_over, count) = (AtomicBool::new(false), AtomicU64::new(0));
    thread::scope(|scope| {
        let _ends = SetOnDrop(&is_over);
        let load = scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                let path = format!("{name}-{}", count.load(Ordering::Relaxed));
                fs::write(fleet.segment(1, &path), &path).expect("written");
                fleet.told(1, &["register", "--durability", "quorum", &path]);
                count.fetch_add(1, Ordering::Relaxed);
            }
        });
        work();
        let goal = count.load(Ordering::Relaxed) + 4;
        until("the load goes on", || count.load(Ordering::Relaxed) >= goal || load.is_finished());
    });
    count.into_inner()
}

/// First the nodes trust both authorities, then they get other certificates, and then they forget the old authority.
/// After each step a node connects anew to all others.
#[test]
#[ignore = "CI tier"]
fn slow_a_change_of_the_authority_under_load_refuses_nothing() {
    let mut fleet = Fleet::start(&head("require"));
    let folder = fleet.dir.path().join("certs");
    let read = |path: &Path| fs::read_to_string(path).expect("readable");
    let old = fleet.dir.path().join("old-node-3.pem");
    fs::copy(folder.join("node-3.pem"), &old).expect("copied");
    let next = tempfile::tempdir().expect("a directory");
    certs(next.path(), &["--node", "1", "--node", "2", "--node", "3"]);
    let next = next.path().join("certs");
    let mut accepted = 0;
    for step in ["both", "certificates", "next"] {
        accepted += under_load(&fleet, step, || {
            match step {
                "both" => {
                    let both = read(&folder.join("authority.pem")) + &read(&next.join("authority.pem"));
                    fs::write(folder.join("authority.pem"), both).expect("written");
                }
                "certificates" => (1..=NODES).for_each(|node| {
                    let name = format!("node-{node}.pem");
                    fs::copy(next.join(&name), folder.join(&name)).expect("copied");
                }),
                _ => {
                    fs::copy(next.join("authority.pem"), folder.join("authority.pem")).expect("copied");
                }
            }
            // The nodes look at their files every few seconds.
            (1..=NODES).for_each(|node| drop(fleet.told(node, &["reload"])));
            thread::sleep(Duration::from_secs(1));
        });
        fleet.restart(3);
        let path = format!("after-{step}");
        fleet.register(&path, b"on all nodes", &[]);
    }
    println!("{accepted} files were registered meanwhile");

    // The old authority counts for nothing now.
    fs::copy(&old, folder.join("node-3.pem")).expect("copied");
    fleet.restart(3);
    until("node 1 names the cause", || fleet.log(1).contains("comes from another authority"));
}

/// Sends a request as it is, and returns the answer.
fn request(address: SocketAddr, text: &str) -> String {
    let mut stream = TcpStream::connect(address).expect("it listens");
    stream.write_all(text.as_bytes()).expect("sent");
    let mut answer = String::new();
    let _reset = stream.read_to_string(&mut answer);
    answer
}

#[test]
#[ignore = "CI tier"]
fn slow_the_admin_address_speaks_tls_and_a_token_permits_what_it_says_until_it_ends() {
    let fleet = Fleet::start(&format!("admin_tls = true\nadmin_read_token = true\n{}", head("require")));
    let authority = fleet.dir.path().join("certs/authority.pem");
    let admin = fleet.admins[0];
    let answer = request(admin, "GET /v1/status HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n");
    assert!(answer.starts_with("HTTP/1.1 400") && answer.contains("use https"), "{answer}");
    let token = |name: &str, more: &[&str]| {
        let mut command = ringway();
        command.args(["token", "--secret-file"]).arg(&fleet.secret).args(more);
        let made = command.output().expect("the binary runs");
        assert!(made.status.success(), "{}", errors(&made));
        let path = secret(fleet.dir.path(), name);
        fs::write(&path, made.stdout).expect("written");
        path
    };
    let ask = |command: &str, file: Option<&Path>, more: &[&str]| {
        let mut asked = ringway();
        asked.args([command, "--endpoint", &format!("https://{admin}"), "-o", "json", "--authority-file"]);
        asked.arg(&authority).args(file.iter().flat_map(|file| ["--secret-file".as_ref(), file.as_os_str()]));
        asked.args(more).output().expect("the binary runs")
    };
    let unnamed = ask("status", None, &[]);
    assert_eq!(unnamed.status.code(), Some(4), "{}", errors(&unnamed));
    let reader = token("reader", &["--read-only", "--days", "1"]);
    let status = ask("status", Some(&reader), &[]);
    assert!(status.status.success(), "{}", errors(&status));
    let status: Value = serde_json::from_slice(&status.stdout).expect("JSON");
    assert_eq!(status["access"]["tls"], "require");
    let refused = ask("reload", Some(&reader), &[]);
    assert!(errors(&refused).contains("permits only to read"), "{}", errors(&refused));
    let ended = ask("status", Some(&token("ended", &["--days", "0"])), &[]);
    assert!(errors(&ended).contains("the token has ended"), "{}", errors(&ended));
    let changer = ask("reload", Some(&token("changer", &["--days", "1"])), &[]);
    assert!(changer.status.success(), "{}", errors(&changer));
}

#[test]
#[ignore = "CI tier"]
fn slow_a_reload_names_what_needs_a_restart_and_changes_nothing_if_a_file_is_wrong() {
    let fleet = Fleet::start(&head("accept"));
    let text = fs::read_to_string(fleet.config(1)).expect("there");
    let more = "\n[connections]\nidle_millis = 9000\n[raft]\nsnapshot_entries = 40000\n[transfer]\nlive_share = 60\n";
    fs::write(fleet.config(1), format!("{text}{more}")).expect("written");
    let report = fleet.told(1, &["reload"]);
    assert_eq!(report["changed"], json!(["connections.idle_millis", "transfer.live_share"]));
    assert_eq!(report["needs_restart"], json!(["raft.snapshot_entries"]));
    fs::write(fleet.config(1), text.replace("node-1.pem", "node-2.pem")).expect("written");
    let refused = fleet.ask(1, &["reload"]);
    assert!(errors(&refused).contains("the certificate belongs to node 2"), "{}", errors(&refused));
    fleet.register("still", b"works", &[]);
}
