//! Nodes that a test starts and stops one by one. Each is a process at an address that the test has chosen.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Deref;
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::Arc;

use ringway::{Builder, Engine, NodeId};
use serde_json::Value;

use crate::cluster::asked::{Asked, index};
use crate::cluster::space::Space;
use crate::processes::{Place, ROOMY_TRASH, add_config, edit_config};
use support::binary::{Running, appending, secret, write};
use support::ports;

const CLUSTER: &str = "000000000000000000000000000000a5";

/// Nodes of a cluster with one shard, numbered from 1. Their roots have the same names as those that `ringway up`
/// creates.
pub struct Fleet {
    asked: Arc<Asked>,
    pub listen: Vec<SocketAddr>,
    processes: Vec<Option<Running>>,
    /// Directory around the root, if it goes with the fleet.
    place: Option<Place>,
    /// Highest level of the nodes that start from now on, instead of that of the build.
    pub level: Option<u32>,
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
    /// Prepares nodes on loopback, with a temporary root.
    pub fn temporary(count: u8) -> Self {
        let listen = loopback(count);
        Self::known_as(&listen, &listen, Vec::new())
    }

    /// Founds a cluster on loopback, with a temporary root.
    #[track_caller]
    pub fn founded(count: u8) -> Self {
        let mut fleet = Self::temporary(count);
        fleet.found();
        fleet
    }

    /// Prepares nodes with a temporary root that listen at one set of addresses and know each other under another set.
    /// If there are network namespaces, each node runs in one of them, with the permission for plain links.
    pub fn known_as(listen: &[SocketAddr], known: &[SocketAddr], spaces: Vec<Space>) -> Self {
        let place = Place::new();
        let mut fleet = Self::prepare(&place.root, listen, known, spaces);
        fleet.place = Some(place);
        fleet
    }

    /// Prepares nodes that listen at these addresses.
    pub fn new(root: &Path, listen: &[SocketAddr]) -> Self {
        Self::prepare(root, listen, listen, Vec::new())
    }

    fn prepare(root: &Path, listen: &[SocketAddr], known: &[SocketAddr], spaces: Vec<Space>) -> Self {
        fs::create_dir_all(root).expect("made");
        let secret_file = secret(root, "secret");
        let members: String =
            (1..).zip(known).map(|(node, at): (u64, _)| format!("{node} = \"{at}\"\n")).collect();
        let plain = if spaces.is_empty() { "" } else { "plain_beyond_loopback = true\n" };
        let mut admin = Vec::new();
        for (number, listen) in (1..).zip(listen) {
            let at = SocketAddr::from((Ipv4Addr::LOCALHOST, listen.port() + 1));
            let text = format!(
                "{plain}cluster = \"{CLUSTER}\"\nnode = {number}\nroot = \".\"\nlisten = \"{listen}\"\n\
                 admin = \"{at}\"\nsecret_file = \"../secret\"\n{ROOMY_TRASH}shards = 1\n[members]\n{members}\
                 [cores]\nslab_buffers = 16\n"
            );
            write(root, &format!("node-{number}/node.toml"), text.as_bytes());
            admin.push(at);
        }
        if known.len() == 1 {
            write(root, "node-1/node.toml.permit", b"permit");
        }
        let asked = Arc::new(Asked::new(root, secret_file, admin, spaces));
        Self {
            asked,
            listen: listen.to_vec(),
            processes: listen.iter().map(|_| None).collect(),
            place: None,
            level: None,
        }
    }

    /// Lets the nodes act as builds of a level.
    pub fn at_level(mut self, level: u32) -> Self {
        self.level = Some(level);
        self
    }

    /// Sends all later requests to the address that `front` returns for each admin endpoint.
    pub fn ask_through(&mut self, front: impl Fn(SocketAddr) -> SocketAddr) {
        let asked = Arc::get_mut(&mut self.asked).expect("no other thread has a handle yet");
        asked.admin.iter_mut().for_each(|at| *at = front(*at));
    }

    /// Sets the number of shards in each configuration. Further keys may follow the number, each on its own line.
    pub fn set_shards(&self, value: &str) {
        let line = format!("shards = {value}\n");
        self.numbers().for_each(|number| edit_config(&self.root, number, "shards = 1\n", &line));
    }

    /// Gives a node the default trash, for a disk of its own or for a section `[trash]`.
    pub fn use_default_trash(&self, number: u64) {
        edit_config(&self.root, number, ROOMY_TRASH, "");
    }

    /// Adds lines to the end of each configuration.
    pub fn add_to_all(&self, lines: &str) {
        self.numbers().for_each(|number| add_config(&self.root, number, lines));
    }

    /// Starts the first three nodes as a cluster that knows nothing of the others, and waits until they are ready.
    #[track_caller]
    pub fn found_three(&mut self) {
        for number in 1..=3 {
            for (later, at) in (1..).zip(&self.listen).skip(3) {
                edit_config(&self.root, number, &format!("{later} = \"{at}\"\n"), "");
            }
            self.launch_first(number, number == 1);
        }
        self.wait("three are ready", |fleet| (1..=3).all(|number| fleet.is_ready(number)));
    }

    /// Returns the settings with which a node runs in this process instead.
    pub fn embedded(&self, number: u64) -> Builder {
        let secret = fs::read_to_string(&self.secret).expect("made");
        let builder = Engine::builder().cluster(CLUSTER.parse().expect("an id")).secret(secret.trim());
        let builder =
            builder.root(self.root.join("embedded")).node(NodeId(number), self.listen[index(number)]);
        self.others(number).fold(builder, |all, other| all.member(NodeId(other), self.listen[index(other)]))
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
        let mut command = self.command(number);
        command.args(["node", "-v", "--config"]).arg(self.config(number));
        change(command.stdout(Stdio::piped()).stderr(self.log_file(number)));
        self.spawn(number, &mut command);
    }

    /// Starts a node with the outputs that `command` has. That is the program, or a launcher with the program as its
    /// last argument. Node 1 bootstraps the cluster unless it exists.
    pub fn start_by(&mut self, number: u64, command: &mut Command) -> &mut Running {
        self.spawn(
            number,
            command.args(["node", "--bootstrap-node", "1", "--config"]).arg(self.config(number)),
        )
    }

    fn spawn(&mut self, number: u64, command: &mut Command) -> &mut Running {
        ports::until_free(self.listen[index(number)]);
        command.envs(self.level.map(|level| ("RINGWAY_LEVEL", level.to_string())));
        let process = &mut self.processes[index(number)];
        assert!(process.is_none(), "node {number} runs already");
        process.insert(Running::spawn(command))
    }

    /// Opens the file that `log` reads, for a node's standard error.
    pub fn log_file(&self, number: u64) -> fs::File {
        appending(self.root.join(format!("node-{number}/log")))
    }

    /// Kills a node with SIGKILL.
    pub fn kill(&mut self, number: u64) {
        self.processes[index(number)].take().expect("it runs").kill();
    }

    /// Stops a node with SIGTERM and checks for a clean end.
    #[track_caller]
    pub fn stop(&mut self, number: u64) {
        assert_eq!(self.end(number).code(), Some(0), "{}", self.log(number));
    }

    /// Stops a node with SIGTERM, and returns its status.
    pub fn end(&mut self, number: u64) -> ExitStatus {
        self.processes[index(number)].take().expect("it runs").end(libc::SIGTERM)
    }

    /// Freezes a node while the test does something, so that the node sees all of it at once.
    pub fn while_frozen(&self, number: u64, work: impl FnOnce()) {
        self.signal(number, libc::SIGSTOP);
        // The threads stop one after the other.
        std::thread::sleep(std::time::Duration::from_millis(100));
        work();
        self.signal(number, libc::SIGCONT);
    }

    /// Returns the resident memory of a node in MiB.
    #[cfg(feature = "all-tests")]
    pub fn resident_mib(&self, number: u64) -> u64 {
        let id = self.processes[index(number)].as_ref().expect("it runs").id();
        let status = fs::read_to_string(format!("/proc/{id}/status")).expect("it runs");
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).expect("Linux tells it");
        line.trim_end_matches("kB").trim().parse::<u64>().expect("a number") >> 10
    }

    /// Sends a signal to a node.
    pub fn signal(&self, number: u64, signal: i32) {
        self.processes[index(number)].as_ref().expect("it runs").signal(signal);
    }
}
