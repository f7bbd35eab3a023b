//! Tests a node whose log or snapshot is damaged. It refuses to start and names the command that helps. The command
//! sets the group aside. Then the node keeps its incarnation, gets the group from its peers, votes again, and fetches
//! no segment.

use std::fs;
use std::path::{Path, PathBuf};

use crate::bad_input::damage::stopped;
use crate::bad_input::tools::Logged;
use crate::processes::{
    Place, ask_at, config, finish, node_command, run_at, same_on_every_node, status_of, status_or_null, up,
};
use support::binary::{files, refused, reported, ringway, run, succeeded};
use support::wait::until_or_tell;

fn start(root: &Path, number: u64) -> Logged {
    let mut command = node_command(&config(root, number));
    if number == 1 {
        command.arg("--bootstrap");
    }
    Logged::start(command, &root.join(format!("log-{number}")))
}

fn rejoin(root: &Path, number: u64, more: &[&str]) -> std::process::Output {
    let mut command = ringway();
    command.args(["rejoin", "-o", "json", "--config"]).arg(config(root, number)).args(more);
    finish(&mut command)
}

/// Flips a bit in the middle of the newest file of a kind. Returns the file's folder.
fn damage(root: &Path, number: u64, kind: &str) -> PathBuf {
    let raft = root.join(format!("node-{number}/shard-0000/raft"));
    let newest = files(&raft).into_keys().filter(|name| name.starts_with(kind)).max().expect("there is one");
    let path = raft.join(newest);
    let mut bytes = fs::read(&path).expect("there");
    let used = bytes.iter().rposition(|byte| *byte != 0).expect("it is used");
    // In a log, this is the first record of a batch in the middle.
    let at = if kind == "log-" { used / 2 / 4096 * 4096 + 34 } else { used / 2 };
    bytes[at] ^= 1;
    fs::write(&path, bytes).expect("written");
    raft
}

/// Returns the status of each node and the last lines of its log.
fn told(root: &Path) -> String {
    let of = |number| {
        let status = run_at(root, number, &["status", "-o", "json"]);
        let log = fs::read_to_string(root.join(format!("log-{number}"))).unwrap_or_default();
        let last = log.lines().rev().take(30).collect::<Vec<_>>();
        let lines: Vec<_> = last.into_iter().rev().collect();
        format!("node {number}: {}\n{}", String::from_utf8_lossy(&status.stdout), lines.join("\n"))
    };
    (1..=3).map(of).collect::<Vec<_>>().join("\n")
}

/// Whether a node is ready and votes in both groups, and its peers know this incarnation.
fn is_back(root: &Path, number: u64, incarnation: &str) -> bool {
    let status = status_or_null(root, number);
    if status.is_null() {
        return false;
    }
    let votes = |group: &serde_json::Value| {
        group["voters"].as_array().is_some_and(|voters| voters.len() == 3 && voters.contains(&number.into()))
    };
    let groups = status["groups"].as_array().cloned().unwrap_or_default();
    let other = ask_at(root, number % 3 + 1, &["members"]);
    status["ready"] == true
        && status["incarnation"] == incarnation
        && groups.len() == 2
        && groups.iter().all(|group| votes(group) && group["role"] != "learner")
        && other.to_string().contains(incarnation)
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_damaged_group_is_set_aside_and_the_node_comes_back_and_fetches_nothing() {
    let Place { source, root, .. } = &stopped();
    // Node 1 has bootstrapped the cluster. It must not bootstrap another one.
    for (number, kind) in [(3, "log-"), (3, "snapshot-"), (1, "log-")] {
        let raft = damage(root, number, kind);
        let others: Vec<Logged> = (1..=3).filter(|one| *one != number).map(|one| start(root, one)).collect();
        refused(&finish(&mut node_command(&config(root, number))), 7, "ringway rejoin");
        let before = files(&raft);
        let report = reported(&rejoin(root, number, &[]));
        let aside = report["aside"][0]["path"].as_str().expect("one is set aside");
        assert_eq!(report["aside"].as_array().map(Vec::len), Some(1), "{report}");
        assert!(files(Path::new(aside)) == before, "it is kept as it was");
        assert_eq!(report["before"], report["incarnation"], "only the logs begin anew");
        let incarnation = report["incarnation"].as_str().expect("it has one").to_owned();
        refused(&rejoin(root, number, &[]), 1, "read as they should");

        let back = start(root, number);
        let what = format!("node {number} is back after {kind}");
        until_or_tell(&what, || is_back(root, number, &incarnation), || told(root));
        let status = status_of(root, number);
        assert_eq!(status["shards"][0]["bytes_fetched"], 0, "{status}");
        refused(&rejoin(root, number, &["--shard", "0"]), 1, "a node runs on it");
        for mut one in others.into_iter().chain([back]) {
            one.stop();
        }
        succeeded(&run(&["verify", "--root", root.join(format!("node-{number}")).to_str().expect("utf-8")]));
    }
    support::binary::write(source, "after all of it", b"and the cluster goes on");
    succeeded(&up(root, &["--shards", "1", "--import", source.to_str().expect("utf-8")]));
    same_on_every_node(root, 3, 1, source);
}
