//! Access that changes while a cluster runs: from plain connections to TLS, to other certificates, secrets and tokens.

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use crate::access::fleet::{NODES, certs, make_token, replicate, restart, set_head, start, tls};
use crate::cluster::fleet::Fleet;
use crate::processes::reconfigure;
use support::binary::{Running, errors, exited, ringway, secret, succeeded};
use support::http::try_exchange;
use support::ports;
use support::wait::{PATIENCE, SetOnDrop, until};

fn head(mode: &str) -> String {
    tls(mode) + "\nlog = \"info\""
}

/// Returns the plain connections that a node reports.
fn plain(fleet: &Fleet, node: u64) -> usize {
    fleet.told(node, &["status"])["access"]["plain"].as_array().expect("a list").len()
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_running_cluster_goes_from_plain_connections_to_tls_without_a_stop() {
    let (mut fleet, _) = start("");
    replicate(&fleet, "before", b"plain", &[]);
    for (node, file) in (1..=NODES).zip(["first", "second", "third"]) {
        set_head(&fleet, node, &head("accept"));
        let report = fleet.told(node, &["reload"]);
        let taken = json!(["authority_file", "certificate_file", "log", "tls"]);
        assert_eq!((&report["changed"], &report["needs_restart"]), (&taken, &json!([])));
        // The cluster has nodes with TLS and without it.
        replicate(&fleet, file, file.as_bytes(), &[]);
        if node == 1 {
            assert!(plain(&fleet, 1) > 0, "its peers do not speak TLS yet");
        }
    }
    until("all connections use TLS", || (1..=NODES).all(|node| plain(&fleet, node) == 0));
    for (node, file) in (1..=NODES).zip(["fourth", "fifth", "sixth"]) {
        set_head(&fleet, node, &head("require"));
        fleet.signal(node, libc::SIGHUP);
        until("SIGHUP is obeyed", || fleet.told(node, &["status"])["access"]["tls"] == "require");
        replicate(&fleet, file, file.as_bytes(), &[]);
    }
    // A node that returns without its certificate is refused from now on, and the log says why.
    set_head(&fleet, 3, "");
    restart(&mut fleet, 3);
    fs::write(fleet.segments(1).join("without"), "node 3").expect("written");
    fleet.told(1, &["register", "--durability", "quorum", "without"]);
    until("node 1 names the cause", || fleet.log(1).contains("TLS is required here"));
    set_head(&fleet, 3, &head("require"));
    fleet.told(3, &["reload"]);
    until("node 3 has returned", || fleet.segments(3).join("without").exists());
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_renewed_certificate_and_another_secret_are_taken_up_while_the_nodes_run() {
    let (fleet, _) = start(&head("require"));
    let warnings = |node| fleet.told(node, &["status"])["warnings"].to_string();
    assert!(!warnings(1).contains("certificate"), "{}", warnings(1));
    let ends =
        |node| fleet.told(node, &["status"])["access"]["certificate_ends"].as_u64().expect("it has one");
    let first = ends(1);
    certs(&fleet.root, &["--renew-within", "400", "--days", "20"]);
    until("the new certificates are in use", || (1..=NODES).all(|node| ends(node) < first));
    assert!(
        warnings(1).contains("ends in 19 days") || warnings(1).contains("ends in 20 days"),
        "{}",
        warnings(1)
    );
    replicate(&fleet, "after", b"renewed", &[]);
    certs(&fleet.root, &[]);
    until("the warning is over", || !warnings(1).contains("certificate"));
    // Another secret, in two steps as the manual has it.
    let other = secret(&fleet.root, "other");
    let step = |keys: &str| {
        for node in 1..=NODES {
            reconfigure(&fleet.root, node, |text| {
                let lines = text.lines().filter(|line| !line.contains("secret_file"));
                Vec::from_iter(std::iter::once(keys).chain(lines)).join("\n")
            });
            fleet.signal(node, libc::SIGHUP);
        }
    };
    step("secret_file = \"../other\"\nprevious_secret_file = \"../secret\"");
    until("all have taken it up", || {
        (1..=NODES).all(|node| fleet.log(node).contains("previous_secret_file"))
    });
    replicate(&fleet, "both", b"secrets", &[]);
    step("secret_file = \"../other\"");
    let admin = fleet.admin[0].to_string();
    let ask = |file: &Path| {
        let mut command = ringway();
        command.args(["sync", "--endpoint", &admin, "--secret-file"]).arg(file);
        command.output().expect("the binary runs")
    };
    until("the old secret is refused", || ask(&fleet.secret).status.code() == Some(4));
    succeeded(&ask(&other));
}

#[test]
fn a_node_joins_a_cluster_that_requires_tls() {
    let (fleet, _) = start(&head("require"));
    let dir = &fleet.root;
    let token = make_token(&fleet, &fleet.secret);
    let listen = ports::address();
    let join = |node: &str| {
        let mut command = ringway();
        command.args(["join", "--seed", &fleet.admin[0].to_string(), "--node", node]);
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
                fs::write(fleet.segments(1).join(&path), &path).expect("written");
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
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_change_of_the_authority_under_load_refuses_nothing() {
    let (mut fleet, _) = start(&head("require"));
    let folder = fleet.root.join("certs");
    let read = |path: &Path| fs::read_to_string(path).expect("readable");
    let old = fleet.root.join("old-node-3.pem");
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
        restart(&mut fleet, 3);
        let path = format!("after-{step}");
        replicate(&fleet, &path, b"on all nodes", &[]);
    }
    println!("{accepted} files were registered meanwhile");

    // The old authority counts for nothing now.
    fs::copy(&old, folder.join("node-3.pem")).expect("copied");
    restart(&mut fleet, 3);
    until("node 1 names the cause", || fleet.log(1).contains("comes from another authority"));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_admin_address_speaks_tls_and_a_token_permits_what_it_says_until_it_ends() {
    let (fleet, _) = start(&format!("admin_tls = true\nadmin_read_token = true\n{}", head("require")));
    let authority = fleet.root.join("certs/authority.pem");
    let admin = fleet.admin[0];
    let answer = try_exchange(admin, b"GET /v1/status HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n", PATIENCE)
        .expect("it answers");
    assert!(
        answer.status == 400 && answer.text().contains("use https"),
        "{}\n{}",
        answer.head,
        answer.text()
    );
    let token = |name: &str, more: &[&str]| {
        let mut command = ringway();
        command.args(["token", "--secret-file"]).arg(&fleet.secret).args(more);
        let made = command.output().expect("the binary runs");
        succeeded(&made);
        let path = secret(&fleet.root, name);
        fs::write(&path, made.stdout).expect("written");
        path
    };
    let ask = |command: &str, file: Option<&Path>, more: &[&str]| {
        let mut asked = ringway();
        asked.args([command, "--endpoint", &format!("https://{admin}"), "-o", "json", "--authority-file"]);
        asked.arg(&authority).args(file.iter().flat_map(|file| ["--secret-file".as_ref(), file.as_os_str()]));
        asked.args(more).output().expect("the binary runs")
    };
    exited(&ask("status", None, &[]), 4);
    let reader = token("reader", &["--read-only", "--days", "1"]);
    let status = ask("status", Some(&reader), &[]);
    succeeded(&status);
    let status: Value = serde_json::from_slice(&status.stdout).expect("JSON");
    assert_eq!(status["access"]["tls"], "require");
    let refused = ask("reload", Some(&reader), &[]);
    assert!(errors(&refused).contains("permits only to read"), "{}", errors(&refused));
    let ended = ask("status", Some(&token("ended", &["--days", "0"])), &[]);
    assert!(errors(&ended).contains("the token has ended"), "{}", errors(&ended));
    succeeded(&ask("reload", Some(&token("changer", &["--days", "1"])), &[]));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_reload_names_what_needs_a_restart_and_changes_nothing_if_a_file_is_wrong() {
    let (fleet, _) = start(&head("accept"));
    let text = fs::read_to_string(fleet.config(1)).expect("there");
    let more = "\n[connections]\nidle_millis = 9000\n[raft]\nsnapshot_entries = 40000\n[transfer]\nlive_share = 60\n";
    fs::write(fleet.config(1), format!("{text}{more}")).expect("written");
    let report = fleet.told(1, &["reload"]);
    assert_eq!(report["changed"], json!(["connections.idle_millis", "transfer.live_share"]));
    assert_eq!(report["needs_restart"], json!(["raft.snapshot_entries"]));
    fs::write(fleet.config(1), text.replace("node-1.pem", "node-2.pem")).expect("written");
    let refused = fleet.run_json(1, &["reload"]);
    assert!(errors(&refused).contains("the certificate belongs to node 2"), "{}", errors(&refused));
    replicate(&fleet, "still", b"works", &[]);
}
