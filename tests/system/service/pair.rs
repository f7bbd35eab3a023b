//! Two nodes as processes, whose commands a test can change.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};

use serde_json::Value;
use tempfile::TempDir;

use crate::nodes::CLUSTER;
use support::binary::{errors, json, ringway, secret, send_signal};
use support::ports;
use support::wait::{until, until_some};

/// Cluster of the nodes 1 and 2, with one shard.
pub struct Pair {
    pub dir: TempDir,
    /// Addresses at which the nodes listen, then their admin addresses.
    addresses: Vec<SocketAddr>,
    children: [Option<Child>; 2],
}

impl Pair {
    /// Writes the configurations, and starts no node.
    pub fn new() -> Self {
        let (dir, addresses) = (tempfile::tempdir().expect("a directory"), ports::addresses(4));
        secret(dir.path(), "secret");
        for node in 1..=2 {
            let (listen, admin, one, two) =
                (addresses[node - 1], addresses[node + 1], addresses[0], addresses[1]);
            let text = format!(
                "cluster = '{CLUSTER}'\nnode = {node}\nroot = 'root-{node}'\nlisten = '{listen}'\nadmin = '{admin}'\n\
                 secret_file = 'secret'\nshards = 1\n[members]\n1 = '{one}'\n2 = '{two}'\n"
            );
            fs::write(dir.path().join(format!("{node}.toml")), text).expect("written");
        }
        Self { dir, addresses, children: [None, None] }
    }

    /// Starts a node. `command` is the program, or a launcher with the program as its last argument.
    pub fn start(&mut self, node: usize, command: &mut Command) {
        ports::until_free(self.addresses[node - 1]);
        command.args(["node", "--bootstrap-node", "1", "--config"]).arg(self.config(node));
        self.children[node - 1] = Some(command.stdin(Stdio::null()).spawn().expect("it starts"));
    }

    /// Stops a node with SIGTERM, which has to succeed.
    pub fn stop(&mut self, node: usize) {
        let child = self.children[node - 1].as_mut().expect("it runs");
        send_signal(child.id(), libc::SIGTERM);
        assert!(until_some("the node stops", || child.try_wait().expect("a child")).success());
    }

    pub fn signal(&self, node: usize, signal: i32) {
        send_signal(self.children[node - 1].as_ref().expect("it runs").id(), signal);
    }

    pub fn config(&self, node: usize) -> PathBuf {
        self.dir.path().join(format!("{node}.toml"))
    }

    /// Replaces a text in a node's configuration, in one step.
    pub fn edit(&self, node: usize, from: &str, to: &str) {
        let (text, new) =
            (fs::read_to_string(self.config(node)).expect("there"), self.dir.path().join("new"));
        assert!(text.contains(from), "{text}");
        fs::write(&new, text.replace(from, to))
            .and_then(|()| fs::rename(&new, self.config(node)))
            .expect("written");
    }

    pub fn until_ready(&self) {
        until("both are ready", || {
            (1..=2).all(|node| self.ask(node, &["status", "--check"]).status.success())
        });
    }

    pub fn ask(&self, node: usize, args: &[&str]) -> Output {
        let mut command = ringway();
        command.args(args).args(["-o", "json", "--endpoint", &self.addresses[node + 1].to_string()]);
        command.env("RINGWAY_SECRET_FILE", self.dir.path().join("secret")).output().expect("it runs")
    }

    /// Asks a node, which has to answer.
    #[track_caller]
    pub fn told(&self, node: usize, args: &[&str]) -> Value {
        let output = self.ask(node, args);
        assert!(output.status.success(), "{args:?}: {}", errors(&output));
        json(&output)
    }

    /// Registers a file of node 1, and waits until node 2 has this content.
    #[track_caller]
    pub fn replicate(&self, path: &str, bytes: &[u8]) {
        self.told(1, &["register", "--timeout", "120", path]);
        self.until_has(2, path, bytes);
    }

    #[track_caller]
    pub fn until_has(&self, node: usize, path: &str, bytes: &[u8]) {
        until(path, || fs::read(self.segment(node, path)).is_ok_and(|found| found == bytes));
    }

    pub fn segment(&self, node: usize, path: &str) -> PathBuf {
        self.dir.path().join(format!("root-{node}/shard-0000/segments/{path}"))
    }
}

impl Drop for Pair {
    fn drop(&mut self) {
        for child in self.children.iter_mut().flatten() {
            let _ended = child.kill();
            let _reaped = child.wait();
        }
    }
}

/// Returns the program without its output.
pub fn silent() -> Command {
    let mut command = ringway();
    command.stdout(Stdio::null()).stderr(Stdio::null());
    command
}
