//! Nodes that a test starts and stops one by one. Each is a process at an address that the test has chosen.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Deref;
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::sync::Arc;

use serde_json::Value;

use crate::cluster::asked::Asked;
use crate::cluster::space::Space;
use crate::processes::setting;
use support::binary::{Running, secret, write};
use support::ports;

/// Nodes of a cluster with one shard, numbered from 1. Their roots have the same names as those that `ringway up`
/// creates.
pub struct Fleet {
    asked: Arc<Asked>,
    processes: Vec<Option<Running>>,
}

impl Deref for Fleet {
    type Target = Asked;

    fn deref(&self) -> &Asked {
        &self.asked
    }
}

/// Returns an address of loopback for each node. Its admin endpoint has the next port.
pub fn loopback(count: u8) -> Vec<SocketAddr> {
    (0..count).map(|_| SocketAddr::from((Ipv4Addr::LOCALHOST, ports::consecutive(2)))).collect()
}

impl Fleet {
    /// Prepares nodes that listen at these addresses.
    pub fn new(root: &Path, listen: &[SocketAddr]) -> Self {
        Self::known_as(root, listen, listen, Vec::new())
    }

    /// Prepares nodes that listen at one set of addresses and know each other under another set. If there are network
    /// namespaces, each node runs in one of them.
    pub fn known_as(root: &Path, listen: &[SocketAddr], known: &[SocketAddr], spaces: Vec<Space>) -> Self {
        fs::create_dir_all(root).expect("made");
        let secret_file = secret(root, "secret");
        let members: String =
            (1..).zip(known).map(|(node, at): (u64, _)| format!("{node} = \"{at}\"\n")).collect();
        let mut admin = Vec::new();
        for (number, listen) in (1..).zip(listen) {
            let at = SocketAddr::from((Ipv4Addr::LOCALHOST, listen.port() + 1));
            let text = format!(
                "cluster = \"{:032x}\"\nnode = {number}\nroot = \".\"\nlisten = \"{listen}\"\nadmin = \"{at}\"\n\
                 secret_file = \"../secret\"\nshards = 1\n[members]\n{members}[cores]\nslab_buffers = 16\n",
                0xa5
            );
            write(root, &format!("node-{number}/node.toml"), text.as_bytes());
            admin.push(at);
        }
        let asked = Asked::new(root, secret_file, admin, spaces);
        Self { asked: Arc::new(asked), processes: listen.iter().map(|_| None).collect() }
    }

    /// Returns a handle for requests from other threads.
    pub fn asked(&self) -> Arc<Asked> {
        Arc::clone(&self.asked)
    }

    /// Starts all nodes, bootstraps the cluster, and waits until they are ready and know its final level.
    #[track_caller]
    pub fn found(&mut self) {
        for number in self.numbers() {
            self.launch_first(number, number == 1);
        }
        self.all_ready();
        // The level rises a moment after the bootstrap, and decides whether small files travel in the log.
        let is_raised = |status: Value| status["level"]["level"] == status["level"]["supported"];
        self.wait("all know the level", |fleet| {
            fleet.numbers().all(|number| fleet.status(number).is_some_and(is_raised))
        });
    }

    /// Starts one of the first nodes. `founds` is for the one that bootstraps the cluster.
    pub fn launch_first(&mut self, number: u64, founds: bool) {
        self.start_with(number, |command| _ = command.args(founds.then_some("--bootstrap")));
    }

    /// Starts a node.
    pub fn start(&mut self, number: u64) {
        self.start_with(number, |_| ());
    }

    /// Starts a node with a changed command.
    pub fn start_with(&mut self, number: u64, change: impl FnOnce(&mut Command)) {
        let home = self.root.join(format!("node-{number}"));
        let log = fs::File::options().create(true).append(true).open(home.join("log")).expect("made");
        ports::until_free(setting(&self.root, number, "listen").parse().expect("an address"));
        let mut command = self.command(number);
        command.args(["node", "-v", "--config"]).arg(home.join("node.toml")).stderr(log);
        change(&mut command);
        let before = self.process(number).replace(Running::start(command));
        assert!(before.is_none(), "node {number} runs already");
    }

    fn process(&mut self, number: u64) -> &mut Option<Running> {
        &mut self.processes[usize::try_from(number).expect("few") - 1]
    }

    /// Kills a node with SIGKILL.
    pub fn kill(&mut self, number: u64) {
        self.process(number).take().expect("it runs").kill();
    }

    /// Stops a node with SIGTERM and checks for a clean end.
    #[track_caller]
    pub fn stop(&mut self, number: u64) {
        assert_eq!(self.end(number).code(), Some(0), "{}", self.log(number));
    }

    /// Stops a node with SIGTERM, and returns its status.
    pub fn end(&mut self, number: u64) -> ExitStatus {
        let mut process = self.process(number).take().expect("it runs");
        process.signal(15);
        process.wait()
    }

    /// Freezes a node while the test does something, so that the node sees all of it at once.
    pub fn while_frozen(&self, number: u64, work: impl FnOnce()) {
        let process = self.processes[usize::try_from(number).expect("few") - 1].as_ref().expect("it runs");
        process.signal(19);
        // The threads stop one after the other.
        std::thread::sleep(std::time::Duration::from_millis(100));
        work();
        process.signal(18);
    }

    /// Sends SIGSTOP (19) or SIGCONT (18) to a node.
    pub fn signal(&mut self, number: u64, signal: i32) {
        self.process(number).as_ref().expect("it runs").signal(signal);
    }
}
