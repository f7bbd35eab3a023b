//! The steps of "Every node is lost" in docs/when-it-breaks.md, for a cluster that grew by `ringway join`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::SystemTime;

use support::binary::{Running, content, json, printed, ringway, succeeded, write_private};
use support::http::Reply;
use support::ports;
use support::s3::Request;
use support::wait::until;

const NODES: u16 = 4;
const KEY: (&str, &str) = ("first", "secret of the first key");
const BUCKETS: [&str; 6] = ["metrics", "logs", "backups", "experiments", "images", "tables"];

/// Hosts of a cluster. Each node has three ports: for its peers, for commands and for S3.
struct Site {
    dir: PathBuf,
    first_port: u16,
}

impl Site {
    fn new(dir: PathBuf, first_port: u16) -> Self {
        fs::create_dir(&dir).expect("made");
        Self { dir, first_port }
    }

    fn address(&self, node: u16, service: u16) -> String {
        format!("127.0.0.1:{}", self.first_port + 3 * (node - 1) + service)
    }

    fn command(&self, line: &str) -> Command {
        let mut command = ringway();
        command.args(line.split(' ')).current_dir(&self.dir);
        command.env("RINGWAY_ENDPOINT", self.address(1, 1)).env("RINGWAY_SECRET_FILE", "conf/secret");
        command.env("RINGWAY_S3_ACCESS_KEY", KEY.0).env("RINGWAY_S3_SECRET_KEY", KEY.1);
        command
    }

    fn run(&self, line: &str) -> Output {
        self.command(line).stdin(Stdio::null()).output().expect("done")
    }

    #[track_caller]
    fn done(&self, line: &str) -> String {
        let output = self.run(line);
        succeeded(&output);
        printed(&output)
    }

    /// Starts a node. Its access key comes from its files only.
    fn start(&self, line: &str) -> Running {
        let mut command = ringway();
        command.args(line.split(' ')).arg("-q").current_dir(&self.dir);
        Running::start(command)
    }

    fn wait_until_healthy(&self, nodes: u16) {
        let all_answer = format!(": {nodes} of {nodes} members answer");
        until("the cluster is healthy", || {
            let checked = self.run("cluster --check-at degraded");
            checked.status.success() && printed(&checked).contains(&all_answer)
        });
    }

    fn wait_for_two_copies(&self) {
        until("each shard has two copies", || {
            let report = json(&self.run("cluster shards -o json"));
            report["shards"]
                .as_array()
                .expect("a list")
                .iter()
                .all(|shard| shard["replicas"].as_array().expect("a list").len() == 2)
        });
    }

    /// Repeats a request while shards move, as clients do.
    fn request(&self, node: u16, line: &str, body: &[u8]) -> Reply {
        let address = self.address(node, 2).parse().expect("an address");
        let send =
            || Request { address, line, headers: Vec::new(), key: KEY, time: SystemTime::now() }.send(body);
        support::wait::until_some(line, || Some(send()).filter(|reply| reply.status < 500)).succeeded()
    }
}

fn object(number: usize) -> Vec<u8> {
    content(number as u64, 10 + number * 300_000)
}

/// Grows a cluster from one node, backs it up, and loses all of its files.
fn grow_and_lose(dir: &Path, first_port: u16) {
    let old = Site::new(dir.join("old"), first_port);
    old.done(&format!("config init conf --s3 --shards 4 --root data-1 --member {}", old.address(1, 0)));
    let mut nodes = vec![old.start("node --config conf/node-1.toml --bootstrap")];
    old.wait_until_healthy(1);
    write_private(&old.dir, "token", old.done("cluster token").as_bytes());
    for node in 2..=NODES {
        let seed = old.address(1, 1);
        let ports = format!("--listen {} --admin {}", old.address(node, 0), old.address(node, 1));
        nodes.push(old.start(&format!("join --seed {seed} --token-file token --root data-{node} {ports}")));
        old.wait_until_healthy(node);
    }
    old.done("cluster plan --node 3 --zone attic");
    old.done("cluster replicas 2 --yes");
    old.wait_for_two_copies();
    for (number, bucket) in BUCKETS.iter().enumerate() {
        old.done(&format!("bucket create {bucket}"));
        old.request(NODES, &format!("PUT /{bucket}/a"), &object(number));
    }
    old.done("backup create ../backup");
    drop(nodes);
    fs::remove_dir_all(&old.dir).expect("removed");
}

/// The guide asked for the old configurations, which `join` had written onto the lost disks.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_cluster_that_grew_by_joins_returns_from_its_backup_alone() {
    let dir = tempfile::tempdir().unwrap();
    let first_port = ports::consecutive(3 * NODES);
    grow_and_lose(dir.path(), first_port);
    let new = Site::new(dir.path().join("new"), first_port);
    (first_port..first_port + 3 * NODES).for_each(|port| ports::until_free(([127, 0, 0, 1], port).into()));

    let listing = new.done("backup list ../backup");
    let init = listing.lines().find_map(|line| line.trim().strip_prefix("ringway ")).expect(&listing);
    assert!(init.starts_with("config init DIR --s3 --shards 4 --copies 2 --member"), "{init}");
    new.done(&format!("{} --root data", init.replace("DIR", "conf")));
    let start = |node| new.start(&format!("node --config conf/node-{node}.toml --bootstrap-node 1"));
    let _nodes = Vec::from_iter((1..=NODES).map(start));
    new.wait_until_healthy(NODES);

    let restored = new.done("backup restore ../backup --config conf/node-2.toml");
    let commands = Vec::from_iter(restored.split('`').filter_map(|part| part.strip_prefix("ringway ")));
    assert_eq!(commands, ["cluster plan --node 3 --zone attic"], "{restored}");
    new.done(commands[0]);

    new.wait_for_two_copies();
    for (number, bucket) in BUCKETS.iter().enumerate() {
        for node in 1..=NODES {
            let read = new.request(node, &format!("GET /{bucket}/a"), b"");
            assert!(read.body == object(number), "{bucket} at node {node}");
        }
    }
    let again = json(&new.run("backup restore ../backup --config conf/node-1.toml -o json"));
    assert_eq!((&again["differences"], &again["files_present"]), (&serde_json::json!([]), &again["files"]));
}
