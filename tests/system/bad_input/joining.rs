//! Tests nodes with a wrong identity: another secret, another cluster, or a root that another node uses.

use std::fs;
use std::path::{Path, PathBuf};

use crate::bad_input::tools::{Logged, cluster};
use crate::processes::{
    Place, finish, is_ready, node_command, pids_of, same_on_every_node, setting, status_of, status_or_null,
};
use support::binary::{
    content, copy_tree, errors, json, refused, reported, ringway, run, secret, send_signal, utf8, write,
};
use support::ports;
use support::wait::until;

/// Starts a cluster of three nodes that all have one segment. Returns it with the path and the text of its third node's
/// configuration.
fn of_three(source: &Path, root: &Path) -> (Logged, PathBuf, String) {
    write(source, "segment", &content(1, 100_000));
    let mut cluster = cluster(root, source, &[]);
    cluster.running.first_line();
    let config = root.join("node-3/node.toml");
    let text = fs::read_to_string(&config).expect("there");
    (cluster, config, text)
}

fn kill(config: &Path) {
    let pids = pids_of(config);
    assert_eq!(pids.len(), 1, "one process");
    send_signal(pids[0], libc::SIGKILL);
    until("it is gone", || pids_of(config).is_empty());
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_with_another_secret_or_of_another_cluster_is_told_so_and_stays_outside() {
    let Place { dir, source, root, .. } = &Place::new();
    let (mut cluster, config, text) = of_three(source, root);
    kill(&config);
    let until_free = || ports::until_free(setting(root, 3, "listen").parse().expect("an address"));
    until_free();

    let other = secret(dir.path(), "other");
    let line = text.lines().find(|line| line.starts_with("secret_file")).expect("it is set");
    let bad = root.join("node-3/bad.toml");
    fs::write(&bad, text.replace(line, &format!("secret_file = {other:?}"))).expect("written");
    let stranger = Logged::start(node_command(&bad), &dir.path().join("stranger"));
    stranger.says("authentication failed");
    cluster.says("refused a connection");
    let word = fs::read_to_string(&other).expect("ours");
    assert!(
        !stranger.log().contains(word.trim()) && !cluster.log().contains(word.trim()),
        "no secret in any log"
    );
    let status = reported(&run(&["status", "--config", utf8(&bad), "-o", "json"]));
    assert_eq!(status["ready"], false, "{status}");
    drop(stranger);
    until_free();

    // This node has its own root and belongs to another cluster. Its number, address and secret are those of node 3.
    let foreign = dir.path().join("foreign");
    fs::create_dir_all(&foreign).expect("made");
    let id = text.lines().find_map(|line| line.strip_prefix("cluster = ")).expect("it is set");
    let text = text.replace(id, &format!("{:?}", "ab".repeat(16)));
    let text = text.replace("../secret", root.join("secret").to_str().expect("utf-8"));
    fs::write(foreign.join("node.toml"), text).expect("written");
    let stranger = Logged::start(node_command(&foreign.join("node.toml")), &dir.path().join("stranger-2"));
    stranger.says("cluster");
    until("it is told", || stranger.log().contains("different clusters"));
    drop(stranger);
    until_free();

    let back = Logged::start(node_command(&config), &dir.path().join("back"));
    until("the right one is ready", || status_or_null(root, 3)["ready"] == true);
    drop(back);
    cluster.running.end(libc::SIGINT);
    same_on_every_node(root, 3, 1, source);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_root_in_use_and_a_copy_of_it_are_refused_while_its_node_runs_and_the_node_goes_on() {
    let Place { source, root, .. } = &Place::new();
    let (mut cluster, _, text) = of_three(source, root);
    let free = |text: &str| {
        let keep = |line: &&str| !line.starts_with("listen") && !line.starts_with("admin");
        let lines: Vec<_> = text.lines().filter(keep).collect();
        // The members' table is the last one, so top-level keys go before it.
        format!("listen = \"127.0.0.1:0\"\n{}\n", lines.join("\n"))
    };
    // Another process starts on the same root under another address. The first process keeps the root.
    let second = root.join("node-3/second.toml");
    fs::write(&second, free(&text)).expect("written");
    refused(&finish(&mut node_command(&second)), 1, "another process already uses");
    // The copy has everything that a copy can preserve.
    let copy = root.join("copy");
    copy_tree(&root.join("node-3"), &copy);
    refused(&finish(&mut node_command(&copy.join("second.toml"))), 3, "is a copy of node 3's");
    let adopt = |config: &Path, node| {
        let mut command = ringway();
        finish(command.args(["adopt", "--node", node, "-o", "json", "--config"]).arg(config))
    };
    refused(&adopt(&copy.join("second.toml"), "4"), 3, "of node 3, not of node 4");
    refused(&adopt(&second, "3"), 3, "is node 3's own");
    until("the node is ready", || is_ready(root, 3));
    let status = status_of(root, 3);
    let adopted = json(&adopt(&copy.join("second.toml"), "3"));
    assert_eq!((&adopted["from"], &adopted["node"]), (&3.into(), &3.into()), "{adopted}");
    assert!(adopted["shards"][0]["applied"].as_u64() > Some(0), "{adopted}");
    assert_ne!(adopted["incarnation"], status["incarnation"]);
    cluster.stop();
    same_on_every_node(root, 3, 1, source);
}

#[test]
fn a_port_in_use_is_named_by_serve() {
    let dir = tempfile::tempdir().expect("a directory");
    write(dir.path(), "source/file", b"content");
    let secret = secret(dir.path(), "secret");
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("loopback");
    let address = taken.local_addr().expect("bound").to_string();
    let mut command = ringway();
    command.arg("serve").arg(dir.path().join("source")).args(["--listen", &address, "--secret-file"]);
    command.arg(&secret).arg("--cache").arg(dir.path().join("cache"));
    let output = finish(&mut command);
    refused(&output, 1, &format!("cannot listen on {address}"));
    assert!(errors(&output).contains("ddress"), "{}", errors(&output));
}
