//! Processes of the nodes, each with its disk and its network namespace.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread::JoinHandle;

use support::binary::{program, ringway, secret, send_signal};
use support::wait::until;

use crate::disk::{self, Disk, Format};
use crate::endpoints::{ACCESS_KEY, BUCKET, endpoint};
use crate::history::Shared;
use crate::host::run;
use crate::network::{Network, address};
use crate::notes::{CLUSTER, NODES, Order, SHARDS, SNAPSHOT_ENTRIES, now};
use crate::{Options, Part, copies};

/// Level at which this build acts as the last release, if the run does not have that program.
const OLDER_LEVEL: &str = "19";
/// Admin address of the program `ringway`, in the namespace of its node.
const ADMIN: &str = "127.0.0.1:7401";

/// Machine of one node.
struct Machine {
    disk: Disk,
    process: Option<Child>,
    /// Thread that takes the notes of the process.
    listener: Option<JoinHandle<()>>,
    is_upgraded: bool,
    /// Time of the last power cut.
    cut_at: u64,
}

/// Three nodes, on three kinds of file system.
pub struct Cluster<'a> {
    pub network: Network,
    pub part: Part,
    options: &'a Options,
    dir: &'a Path,
    history: &'a Shared,
    machines: Vec<Machine>,
}

impl<'a> Cluster<'a> {
    /// Founds a cluster of older nodes.
    pub fn found(part: Part, options: &'a Options, dir: &'a Path, history: &'a Shared) -> Self {
        secret(dir, "secret");
        run(ringway().arg("certs").arg(dir.join("certs")).args(NODES.map(|node| format!("--node={node}"))));
        let mut formats = [Format::Ext4, Format::Ext4WithoutJournal, Format::Xfs];
        formats.rotate_left(options.seed as usize % NODES.len());
        println!("the nodes have {formats:?}");
        let machine = |(node, format)| {
            let disk = Disk::new(dir, &format!("node-{node}"), format);
            Machine { disk, process: None, listener: None, is_upgraded: false, cut_at: 0 }
        };
        let machines = NODES.into_iter().zip(formats).map(machine).collect();
        let mut cluster = Self { network: Network::new(dir), part, options, dir, history, machines };
        cluster.heal();
        match cluster.daemon(1) {
            Some(_) => NODES.into_iter().for_each(|node| cluster.wait_for_daemon(node)),
            None => cluster.obey(1, Order::Found),
        }
        cluster
    }

    /// Waits until a node that runs a program `ringway` is ready.
    pub fn wait_for_daemon(&mut self, node: usize) {
        let mut status = self.command(node);
        status.args(self.daemon(node)).args(["status", "--check", "--endpoint", ADMIN]);
        self.until("a node is ready", || status.output().expect("unshare runs").status.success());
    }

    /// Raises the level as an operator does. All nodes must run this build's `ringway`.
    pub fn raise_level(&mut self) {
        let mut raise = self.command(1);
        raise.arg(program()).args(["members", "raise-level", "--endpoint", ADMIN, "--secret-file"]);
        raise.arg(self.dir.join("secret"));
        self.until("the level is raised", || raise.output().expect("unshare runs").status.success());
    }

    /// Ends all faults.
    pub fn heal(&mut self) {
        self.network.heal();
        for node in NODES {
            match &self.machines[node - 1].process {
                Some(process) => send_signal(process.id(), libc::SIGCONT),
                None => self.start(node),
            }
        }
    }

    pub fn pause(&mut self, node: usize) {
        self.assert_alive();
        self.machines[node - 1].process.iter().for_each(|process| disk::freeze(process.id()));
    }

    pub fn kill(&mut self, node: usize) {
        self.assert_alive();
        self.machines[node - 1].end();
    }

    /// Cuts the power of these nodes at one moment, mounts their disks again, and checks these.
    pub fn cut_power(&mut self, nodes: &[usize], commits_journal: bool) {
        let cut_at = now();
        nodes.iter().for_each(|node| self.pause(*node));
        for machine in nodes.iter().map(|node| &self.machines[node - 1]) {
            if commits_journal {
                machine.disk.commit_journal();
            }
            machine.disk.cut_power();
        }
        nodes.iter().for_each(|node| self.machines[node - 1].end());
        nodes.iter().for_each(|node| self.machines[node - 1].disk.reboot());
        let bucket = if self.part == Part::S3 { BUCKET } else { "" };
        for &node in nodes {
            let since = std::mem::replace(&mut self.machines[node - 1].cut_at, cut_at);
            copies::check_cut(&mut self.history.lock(), self.dir, bucket, node, since);
        }
    }

    /// Stops a node as an operator does, and starts it with this build.
    pub fn upgrade(&mut self, node: usize) {
        if self.daemon(node).is_none() {
            self.order(node, Order::ShutDown);
        } else {
            // A process that has just started has no handler yet.
            self.wait_for_daemon(node);
            send_signal(self.process(node).id(), libc::SIGTERM);
        }
        let process = self.process(node);
        until("the node has shut down", || process.try_wait().expect("a child").is_some());
        assert!(process.wait().expect("a child").success(), "node {node} has failed to shut down");
        self.machines[node - 1].end();
        self.machines[node - 1].is_upgraded = true;
        self.start(node);
    }

    /// Sends an order to a node.
    pub fn order(&mut self, node: usize, order: Order) {
        let line = serde_json::to_string(&order).expect("a plain value") + "\n";
        let sent = self.process(node).stdin.as_ref().expect("a pipe").write_all(line.as_bytes());
        assert!(sent.is_ok(), "node {node} has ended: see node-{node}.log");
    }

    /// Sends an order, and waits until the node has carried it out.
    pub fn obey(&mut self, node: usize, order: Order) {
        let history = self.history;
        let done = history.lock().orders_done;
        self.order(node, order);
        self.until(&format!("node {node} has done {order:?}"), || history.lock().orders_done > done);
    }

    /// Waits for a condition. No node may end meanwhile.
    pub fn until(&mut self, what: &str, mut is_done: impl FnMut() -> bool) {
        until(what, || {
            self.assert_alive();
            is_done()
        });
    }

    /// Returns whether a node gets calls. The older program has no clients.
    pub fn has_clients(&self, node: usize) -> bool {
        self.options.older.is_none() || self.machines[node - 1].is_upgraded
    }

    pub fn is_running(&self, node: usize) -> bool {
        self.machines[node - 1].process.is_some()
    }

    pub fn flushes(&self) -> [u64; 3] {
        NODES.map(|node| self.machines[node - 1].disk.flushes())
    }

    fn start(&mut self, node: usize) {
        let (mut command, has_clients) = (self.command(node), self.has_clients(node));
        match self.daemon(node) {
            Some(daemon) => {
                let config = self.dir.join(format!("node-{node}.toml"));
                fs::write(&config, self.config(node)).expect("a configuration");
                command.arg(daemon).args(["node", "-v", "--bootstrap-node", "1", "--config"]).arg(config);
                command.env("RINGWAY_S3_ACCESS_KEY", ACCESS_KEY.0).env("RINGWAY_S3_SECRET_KEY", ACCESS_KEY.1);
                command.stdout(Stdio::null());
            }
            None => {
                command.arg(std::env::current_exe().expect("this program"));
                let has_journal = self.machines[node - 1].disk.format != Format::Ext4WithoutJournal;
                command
                    .args(["node", &node.to_string(), &has_journal.to_string()])
                    .arg(self.dir)
                    .stdout(Stdio::piped());
            }
        }
        let machine = &mut self.machines[node - 1];
        command.envs((!machine.is_upgraded && has_clients).then_some(("RINGWAY_LEVEL", OLDER_LEVEL)));
        command.envs(self.options.broken.iter().map(|broken| ("RINGWAY_BROKEN", broken)));
        let log = File::options().create(true).append(true).open(self.dir.join(format!("node-{node}.log")));
        let process = machine
            .process
            .insert(command.stdin(Stdio::piped()).stderr(log.expect("a log")).spawn().expect("unshare runs"));
        machine.listener = process.stdout.take().map(|notes| self.history.listen(node, notes));
    }

    /// Returns the program `ringway` that a node runs, or `None` if the node embeds the library.
    fn daemon(&self, node: usize) -> Option<PathBuf> {
        let older = self.options.older.clone().filter(|_| !self.machines[node - 1].is_upgraded);
        older.or_else(|| (self.part == Part::S3).then(program))
    }

    fn config(&self, node: usize) -> String {
        let s3 = match self.machines[node - 1].is_upgraded {
            true => format!("[s3]\nlisten = '{}'\nplain_beyond_loopback = true\n", endpoint(node)),
            false => String::new(),
        };
        let shards = if self.part == Part::S3 { 1 } else { SHARDS };
        let members = NODES.map(|node| format!("{node} = '{}'\n", address(node))).concat();
        format!(
            "cluster = '{CLUSTER}'\nnode = {node}\nroot = 'live/node-{node}/root'\nlisten = '{}'\nadmin = '{ADMIN}'\n\
             shards = {shards}\nsecret_file = 'secret'\ntls = 'require'\n\
             authority_file = 'certs/authority.pem'\n\
             certificate_file = 'certs/node-{node}.pem'\n[raft]\nsnapshot_entries = {SNAPSHOT_ENTRIES}\n\
             [members]\n{members}{s3}",
            address(node)
        )
    }

    /// Returns a command whose arguments run on the machine of a node.
    fn command(&self, node: usize) -> Command {
        let mut command = self.machines[node - 1].disk.command();
        command.args(self.network.enter(node));
        command
    }

    fn process(&mut self, node: usize) -> &mut Child {
        self.machines[node - 1].process.as_mut().expect("the node runs")
    }

    fn assert_alive(&mut self) {
        for (node, machine) in NODES.iter().zip(&mut self.machines) {
            if let Some(status) =
                machine.process.as_mut().and_then(|process| process.try_wait().expect("a child"))
            {
                panic!("node {node} has ended by itself, with {status}: see node-{node}.log");
            }
        }
    }
}

impl Machine {
    /// Kills the process, and waits for its last notes.
    fn end(&mut self) {
        self.process.take().into_iter().for_each(disk::kill);
        self.listener.take().into_iter().for_each(|listener| listener.join().expect("the notes are valid"));
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.end();
    }
}
