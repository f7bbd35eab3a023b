//! Tests members that move to another address or another root, and members that fail. Every node has to report the
//! change.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use crate::processes::{Place, admin, edit_config, is_ready, node_command, setting, start, status_of, up};
use support::binary::{Running, copy_tree, errors, exited, json, refused, ringway, run, succeeded};
use support::ports;
use support::wait::until;

/// Returns the address of node 3 that a node reports, if it answers.
fn third_address(root: &Path, asked: u64) -> Option<String> {
    let answer = crate::processes::run_at(root, asked, &["members", "-o", "json"]);
    let members = answer.status.success().then(|| json(&answer))?;
    Some(members["members"][2]["address"].as_str()?.to_owned())
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_member_with_another_address_is_found_and_a_lost_one_is_named() {
    let Place { root, .. } = &Place::new();
    assert!(up(root, &[]).status.success());
    let mut nodes = [start(root, 1), start(root, 2)];
    // Only node 3 knows its new address.
    let before = setting(root, 3, "listen");
    let now = ports::address().to_string();
    edit_config(root, 3, &before, &now);
    let mut third = start(root, 3);
    until("every node knows the new address", || {
        (1..=3).all(|node| third_address(root, node).as_ref() == Some(&now))
    });
    until("every node is ready", || (1..=3).all(|node| is_ready(root, node)));

    third.kill();
    until("node 1 names the lost member", || {
        let status = status_of(root, 1);
        let lost = status["heard"].as_array().expect("a list").iter().find(|heard| heard["heard"] == false);
        lost.is_some_and(|lost| lost["node"] == 3)
    });
    until("two of three are enough", || is_ready(root, 1));
    nodes[1].kill();
    until("a node alone is not ready", || !is_ready(root, 1));
    exited(&run(&["status", "--check", "--endpoint", &admin(root, 1)]), 8);
    succeeded(&crate::processes::run_at(root, 1, &["status"]));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_sealed_root_is_moved_and_its_node_keeps_its_votes_and_its_segments() {
    let Place { root, .. } = &Place::new();
    assert!(up(root, &[]).status.success());
    let config = |dir: &str| root.join(dir).join("node.toml").to_str().expect("utf-8").to_owned();
    let before = config("node-3");
    let early = run(&["take", "--config", &before]);
    assert_eq!(early.status.code(), Some(3), "there is no seal: {}", errors(&early));
    let sealed = run(&["seal", "--config", &before, "-o", "json"]);
    succeeded(&sealed);
    copy_tree(&root.join("node-3"), &root.join("moved"));
    refused(&run(&["node", "--config", &before]), 3, "sealed");
    let again = run(&["take", "--config", &before]);
    assert!(errors(&again).contains("not its copy"), "{}", errors(&again));
    let taken = run(&["take", "--config", &config("moved"), "-o", "json"]);
    succeeded(&taken);
    assert_eq!(json(&taken)["incarnation"], json(&sealed)["incarnation"]);

    let _two = [start(root, 1), start(root, 2)];
    let _third = Running::spawn(node_command(config("moved").as_ref()).arg("-q").stdout(Stdio::null()));
    until("every node is ready", || (1..=3).all(|node| is_ready(root, node)));
    let status = status_of(root, 3);
    assert_eq!(status["incarnation"], json(&sealed)["incarnation"]);
    assert_eq!(status["members"][2]["voter"], true);
    let fetched = |shard: &serde_json::Value| shard["bytes_fetched"].as_u64();
    let fetched: Option<u64> = status["shards"].as_array().expect("a list").iter().map(fetched).sum();
    assert_eq!(fetched, Some(0));
}

/// Starts a node that sees the file `hosts` as /etc/hosts.
fn start_with_hosts(root: &Path, node: u64, hosts: &Path) -> Running {
    let script = "mount --bind \"$1\" /etc/hosts && shift && exec \"$@\"";
    let mut command = std::process::Command::new("unshare");
    command.args(["--mount", "sh", "-c", script, "sh"]).arg(hosts).arg(ringway().get_program());
    command.arg("node").arg("-q").arg("--config").arg(root.join(format!("node-{node}/node.toml")));
    Running::start(command)
}

/// The member's own configuration lists its former address, so the member does not tell its peers the new one.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_name_of_a_member_that_does_not_answer_is_looked_up_again() {
    let Place { root, dir, .. } = &Place::new();
    let hosts = dir.path().join("hosts");
    let name_is = |address: &str| fs::write(&hosts, format!("{address} third.test\n")).expect("written");
    name_is("127.0.0.1");
    let probe = std::process::Command::new("unshare").args(["--mount", "true"]).status();
    if !probe.is_ok_and(|status| status.success()) {
        support::skip("`unshare --mount` is not permitted here");
        return;
    }
    assert!(up(root, &[]).status.success());
    let listen = setting(root, 3, "listen");
    let port = listen.rsplit_once(':').expect("a port").1.to_owned();
    for node in [1, 2] {
        edit_config(root, node, &format!("3 = \"{listen}\""), &format!("3 = \"third.test:{port}\""));
    }
    let now = format!("127.0.0.2:{port}");
    edit_config(root, 3, &format!("listen = \"{listen}\""), &format!("listen = \"{now}\""));
    let _two = [start_with_hosts(root, 1, &hosts), start_with_hosts(root, 2, &hosts)];
    until("two are ready", || is_ready(root, 1) && is_ready(root, 2));
    let _third = start(root, 3);
    std::thread::sleep(std::time::Duration::from_secs(8));
    assert_eq!(third_address(root, 1), Some(listen), "nobody knows the new address yet");
    name_is("127.0.0.2");
    until("the members find it by its name", || third_address(root, 1).as_ref() == Some(&now));
    until("every node is ready", || (1..=3).all(|node| is_ready(root, node)));
}
