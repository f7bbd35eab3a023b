//! Three nodes whose connections and admin addresses lead through recording relays.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Output;

use tempfile::TempDir;

use crate::access::relay::{Recording, relay};
use support::binary::{Running, errors, json, ringway, run, secret};
use support::ports;

pub const NODES: u64 = 3;

/// Cluster of three processes.
pub struct Fleet {
    pub dir: TempDir,
    pub secret: PathBuf,
    pub nodes: Vec<Running>,
    /// Addresses of the relays in front of the admin endpoints.
    pub admins: Vec<SocketAddr>,
    pub recording: Recording,
    /// Addresses of the nodes behind their relays.
    pub listens: Vec<SocketAddr>,
}

/// Makes certificates for all nodes and for the ends of `serve` and `pull`.
pub fn certs(dir: &Path, more: &[&str]) -> serde_json::Value {
    let folder = dir.join("certs");
    let mut args = vec!["certs", folder.to_str().expect("utf-8"), "-o", "json"];
    args.extend(more);
    let made = run(&args);
    assert!(made.status.success(), "{}", errors(&made));
    json(&made)
}

impl Fleet {
    /// Starts the nodes. The configuration of each begins with `head`, where `NODE` stands for its number.
    pub fn start(head: &str) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let secret = secret(dir.path(), "secret");
        certs(dir.path(), &["--node", "1", "--node", "2", "--node", "3", "--peer", "puller"]);
        let recording = Recording::default();
        let places: Vec<_> = (1..=NODES).map(|_| (ports::address(), ports::address())).collect();
        let relays: Vec<_> = places.iter().map(|(listen, _)| relay(*listen, &recording)).collect();
        let admins = places.iter().map(|(_, admin)| relay(*admin, &recording)).collect();
        let members: Vec<_> =
            (1..).zip(&relays).map(|(node, relay): (u64, _)| format!("{node} = \"{relay}\"\n")).collect();
        let listens = places.iter().map(|(listen, _)| *listen).collect();
        let mut fleet = Self { dir, secret, nodes: Vec::new(), admins, recording, listens };
        for (node, (listen, admin)) in (1..).zip(places) {
            let text = format!(
                "cluster = \"{}\"\nnode = {node}\nroot = \"root-{node}\"\nlisten = \"{listen}\"\n\
                 admin = \"{admin}\"\nsecret_file = \"secret\"\nshards = 1\n[members]\n{}",
                "5d2fc2f1b0e44a3c9a5e6b7081c2d3e4",
                members.concat()
            );
            fs::write(fleet.config(node), text).expect("written");
            fleet.set_head(node, head);
        }
        for node in (1..=NODES).rev() {
            let running = fleet.run_node(node);
            fleet.nodes.insert(0, running);
        }
        fleet
    }

    fn run_node(&self, node: u64) -> Running {
        let mut command = ringway();
        command.args(["node", "-o", "json", "--config"]).arg(self.config(node));
        if node == 1 {
            command.arg("--bootstrap");
        }
        let log = fs::File::create(self.dir.path().join(format!("log-{node}"))).expect("made");
        command.stderr(log);
        let mut running = Running::start(command);
        let line = running.first_line();
        assert!(line.contains("listening"), "node {node}: {line:?}, {}", self.log(node));
        running
    }

    /// Kills a node and starts it again.
    pub fn restart(&mut self, node: u64) {
        let place = usize::try_from(node).expect("few") - 1;
        self.nodes[place].kill();
        ports::until_free(self.listens[place]);
        self.nodes[place] = self.run_node(node);
    }

    pub fn config(&self, node: u64) -> PathBuf {
        self.dir.path().join(format!("node-{node}.toml"))
    }

    /// Returns what a node has logged.
    pub fn log(&self, node: u64) -> String {
        fs::read_to_string(self.dir.path().join(format!("log-{node}"))).expect("there")
    }

    /// Replaces the keys before `cluster` in the configuration of a node.
    pub fn set_head(&self, node: u64, head: &str) {
        let text = fs::read_to_string(self.config(node)).expect("there");
        let rest = &text[text.find("cluster =").expect("it is there")..];
        let head = head.replace("NODE", &node.to_string());
        fs::write(self.config(node), format!("{head}\n{rest}")).expect("written");
    }

    /// Asks a node. `args` begin with the command.
    pub fn ask(&self, node: u64, args: &[&str]) -> Output {
        let mut command = ringway();
        command
            .arg(args[0])
            .arg("--endpoint")
            .arg(self.admins[usize::try_from(node).expect("few") - 1].to_string());
        command.arg("--secret-file").arg(&self.secret).args(["-o", "json"]).args(&args[1..]);
        command.output().expect("the binary runs")
    }

    /// Asks a node, which has to answer.
    #[track_caller]
    pub fn told(&self, node: u64, args: &[&str]) -> serde_json::Value {
        let output = self.ask(node, args);
        assert!(output.status.success(), "{args:?}: {}{}", errors(&output), self.log(node));
        json(&output)
    }

    /// Path of a file in the shard's directory of a node.
    pub fn segment(&self, node: u64, path: &str) -> PathBuf {
        self.dir.path().join(format!("root-{node}/shard-0000/segments")).join(path)
    }

    /// Writes a file on node 1, and registers it on all nodes.
    #[track_caller]
    pub fn register(&self, path: &str, bytes: &[u8], more: &[&str]) {
        let file = self.segment(1, path);
        fs::create_dir_all(file.parent().expect("a folder")).expect("made");
        fs::write(&file, bytes).expect("written");
        let args = [&["register", "--durability", "all", "--timeout", "120"], more, &[path]].concat();
        let report = self.told(1, &args);
        assert_eq!(report["reached"], true, "{report}");
        for node in 2..=NODES {
            assert!(
                fs::read(self.segment(node, path)).expect("replicated") == bytes,
                "{path} on node {node}"
            );
        }
    }
}
