//! Tests `ringway cluster --check`, and other commands that once said that all is well.

use std::process::Output;
use std::{fs, thread};

use serde_json::{Value, json};

use crate::cluster::asked::Asked;
use crate::cluster::fleet::Fleet;
use crate::cluster::placed::{holders, placement};
use ringway::Engine;
use ringway::testing::TestCluster;

use crate::nodes::{CLUSTER, SECRET};
use crate::processes::ROOMY_TRASH;
use support::binary::{Running, content, errors, json, refused, ringway, run, secret, succeeded, write};
use support::ports;
use support::wait::{PATIENCE, until_or_tell};

/// Founds a cluster with placement, and waits until it is healthy and no shard moves.
pub fn placed(nodes: u8, shards: u32, copies: usize) -> Fleet {
    let mut fleet = Fleet::temporary(nodes);
    fleet.set_shards(&format!("{shards}\ncopies = {copies}"));
    fleet.found();
    let is_placed = |shard: &Value| shard["copies"].as_array().map(Vec::len) == Some(copies);
    fleet.wait("the shards are placed", |fleet| {
        let seen = overview(fleet, 1);
        (seen["verdict"]["state"] == "healthy" && seen["verdict"]["notes"] == json!([]))
            && seen["shards"].as_array().expect("a list").iter().all(is_placed)
    });
    fleet
}

/// Cluster of a process, which is node 1, and an embedded node 2.
pub struct Mixed {
    pub admin: String,
    pub embedded: Engine,
    _rest: (Running, TestCluster),
    dir: tempfile::TempDir,
}

impl Mixed {
    pub fn start() -> Self {
        let (mut nodes, admin) = (TestCluster::unfounded(2, 1), ports::address());
        let (dir, one, two) = (tempfile::tempdir().expect("a directory"), nodes.address(1), nodes.address(2));
        fs::write(secret(dir.path(), "secret"), SECRET).expect("written");
        let text = format!(
            "cluster = '{CLUSTER}'\nnode = 1\nroot = 'root'\nlisten = '{one}'\nadmin = '{admin}'\n\
         secret_file = 'secret'\nshards = 1\n{ROOMY_TRASH}[members]\n1 = '{one}'\n2 = '{two}'\n"
        );
        write(dir.path(), "node.toml", text.as_bytes());
        let (embedded, mut command) = (nodes.open(2).clone(), ringway());
        command.args(["node", "-q", "--bootstrap", "--config", "node.toml"]).current_dir(&dir);
        let node = Running::start(command);
        Self { admin: admin.to_string(), embedded, _rest: (node, nodes), dir }
    }

    /// Runs a command against the program's node, with the secret.
    pub fn run(&self, args: &[&str]) -> Output {
        let mut command = ringway();
        command.args(args).args(["--endpoint", &self.admin, "--secret-file"]);
        command.arg(self.dir.path().join("secret")).output().expect("it runs")
    }

    /// Lets node 2 tell the figures of a ready node, and these further fields.
    pub fn answer_figures(&self, more: impl Fn() -> Value + Send + 'static) {
        let embedded = self.embedded.clone();
        thread::spawn(move || {
            while let Ok(request) = embedded.admin().next_read().wait() {
                let Ok(status) = embedded.status().wait() else { return };
                let mut figures = more();
                let groups = status
                    .groups
                    .iter()
                    .map(|one| json!({"group": one.group, "leader": one.leader, "is_deserted": false}));
                (figures["shards"], figures["groups"]) = (json!(status.shards), groups.collect());
                for list in ["not_ready", "warnings", "problems", "awaited_votes", "engines"] {
                    figures[list] = json!([]);
                }
                request.answer([&200_u16.to_be_bytes()[..], figures.to_string().as_bytes()].concat());
            }
        });
    }
}

/// Returns the nodes that hold shard 0, and one that does not.
pub fn holders_and_other(fleet: &Asked) -> (Vec<u64>, u64) {
    let nodes = holders(&placement(fleet, 1).expect("it answers")).remove(&0).expect("a shard");
    let other = fleet.numbers().find(|node| !nodes.contains(node)).expect("more nodes than copies");
    (Vec::from_iter(nodes), other)
}

pub fn overview(fleet: &Asked, node: u64) -> Value {
    json(&fleet.run(node, &["cluster", "--check", "-o", "json"]))
}

fn said(output: Output) -> (Option<i32>, String) {
    (output.status.code(), String::from_utf8(output.stdout).expect("text"))
}

/// The table once called a drained node `leaving`, and had no warning while a shard had no leader.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_any_node_judges_shards_that_it_does_not_hold() {
    let mut fleet = placed(3, 1, 2);
    let (nodes, other) = holders_and_other(&fleet);
    write(&fleet.segments(nodes[0]), "file", &content(1, 300_000));
    fleet.register_to(nodes[0], "file", "all", PATIENCE).expect("copied");
    let lag = json!({"entries": 0, "files": 0, "bytes": 0, "seconds": 0});
    let copies: Value = nodes
        .iter()
        .map(|node| json!({"node": node, "state": "complete", "is_full": false, "lag": lag}))
        .collect();
    fleet.wait("both copies are complete", |fleet| {
        let shard = &overview(fleet, other)["shards"][0];
        shard["copies"] == copies && shard["bytes"] == 300_000
    });

    fleet.retry("the node is drained", other, &["drain"]);
    fleet.wait("a drained node is named, and is no problem", |fleet| {
        let (code, text) = said(fleet.run(nodes[0], &["cluster", "--check"]));
        let table = said(fleet.run(nodes[0], &["cluster"])).1;
        (code == Some(0) && text.contains(&format!("\nnote on node {other}: drained")))
            && table.lines().any(|row| row.starts_with(&format!("{other} ")) && row.contains(" drained "))
    });

    fleet.kill(nodes[1]);
    let (code, text) = said(fleet.run(other, &["cluster", "--check"]));
    assert_eq!(code, Some(8), "a silent member counts at once: {text}");
    assert!(text.contains(&format!("node {} does not answer", nodes[1])), "{text}");
    fleet.wait("the shard has no leader, and the loss is an event", |fleet| {
        let seen = overview(fleet, other);
        (seen["verdict"]["state"] == "critical" && seen["shards"][0]["leader"].is_null())
            && seen["shards"][0]["copies"][1]["state"] == "down"
            && seen["events"].to_string().contains(&format!("node {} has stopped answering", nodes[1]))
    });
    assert_eq!(fleet.run(nodes[1], &["cluster", "--check"]).status.code(), Some(6));
}

/// Regression test: a member that was too busy to tell its figures passed for an embedded one, whose copies count.
#[test]
fn only_embedded_members_need_not_report_their_readiness() {
    let mixed = Mixed::start();
    let embedded = &mixed.embedded;
    let check = || said(mixed.run(&["cluster", "--check"])).1;
    let (excused, failed) = (["is embedded", "1 of 1 have all"], ["is unknown: busy", "0 of 1 have all"]);
    for (code, words) in [(None, excused), (Some(503_u16), failed)] {
        let is_told = || {
            if let Some(code) = code {
                let (next, answer) = (
                    embedded.admin().next_read(),
                    [&code.to_be_bytes()[..], br#"{"error":"busy"}"#].concat(),
                );
                thread::spawn(move || next.wait().map(|request| request.answer(answer)));
            }
            let text = check();
            words.iter().all(|words| text.contains(words))
        };
        until_or_tell(words[0], is_told, check);
    }
}

/// Regression test: the check passed before the node had its votes, and the stop of another one ended the majority.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_check_passes_after_a_wipe_only_when_the_node_votes_again() {
    let mut fleet = Fleet::temporary(3);
    fleet.set_shards("8");
    fleet.found();
    for wiped in [2, 3, 1] {
        let config = fs::read(fleet.config(wiped)).expect("read");
        fleet.kill(wiped);
        fs::remove_dir_all(fleet.config(wiped).parent().expect("the root")).expect("removed");
        write(fleet.config(wiped).parent().expect("the root"), "node.toml", &config);
        fleet.start(wiped);
        let other = wiped % 3 + 1;
        fleet.wait("the check passes", |fleet| fleet.run(other, &["cluster", "--check"]).status.success());
        let status = fleet.status(wiped).expect("it answers");
        for group in status["groups"].as_array().expect("a list") {
            assert_eq!(group["voters"], json!([1, 2, 3]), "{group}");
        }
    }
}

#[test]
fn more_copies_than_nodes_fail_the_check() {
    let fleet = placed(1, 1, 1);
    succeeded(&fleet.run(1, &["cluster", "replicas", "7", "--yes"]));
    fleet.wait("the check fails", |fleet| {
        let (code, text) = said(fleet.run(1, &["cluster", "--check"]));
        code == Some(8) && text.contains("shard 0: 1 of 7 copies are ready; there are fewer nodes")
    });
}

/// `config check` said OK where `node` then refused the root.
#[test]
fn a_configuration_that_does_not_fit_its_root_fails_its_check() {
    let fleet = placed(1, 1, 1);
    let file = fleet.config(1);
    let sound = fs::read_to_string(&file).expect("there");
    write(&fleet.root, "copy/identity", &fs::read(fleet.root.join("node-1/identity")).expect("there"));
    let cases = [
        ("", "", 0, ""),
        ("shards = 1", "shards = 4", 3, "made for 1 shards"),
        ("a5\"", "a6\"", 3, "belongs to cluster"),
        ("root = \".\"", "root = \"../copy\"", 3, "is a copy"),
        ("root = \".\"", "root = \"../new\"", 0, ""),
    ];
    for (from, to, code, why) in cases {
        fs::write(&file, sound.replace(from, to)).expect("written");
        let checked = run(&["config", "check", "--config", file.to_str().expect("utf-8")]);
        assert!(checked.status.code() == Some(code) && errors(&checked).contains(why), "{to}: {checked:?}");
    }
    // A restored root may get the same inode numbers. Only file systems with times of creation have `birth`.
    let (birth, restored) = (fleet.root.join("node-1/birth"), fleet.root.join("restored"));
    if birth.exists() {
        fs::copy(&birth, &restored).and_then(|_| fs::rename(&restored, &birth)).expect("replaced");
        fs::write(&file, sound).expect("written");
        refused(&run(&["config", "check", "--config", file.to_str().expect("utf-8")]), 3, "is a copy");
    }
}
