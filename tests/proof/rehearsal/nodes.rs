//! Processes of the rehearsal's nodes, and the commands that an operator gives them.

use std::fs::{self, File};
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use support::binary::{appending, program, send_signal};
use support::ports;

use super::options::{COPIES, Options};
use crate::balancer::readiness;
use crate::history::Shared;
use crate::host::{run, tool};
use crate::{disk, network};

/// Time after which a wait counts as a hang. A failing call or drain ends earlier, and tells more.
const PATIENCE: Duration = Duration::from_secs(150);
/// Pauses between two looks at a condition, and between two runs of a command.
const LOOK_PAUSE: Duration = Duration::from_millis(20);
const COMMAND_PAUSE: Duration = Duration::from_millis(300);
/// File with the output of the last command.
const OUTPUT: &str = "last-command.log";

/// Result of a step. The error says why the rehearsal ends.
pub type Done<T = ()> = Result<T, String>;

struct Node {
    program: PathBuf,
    /// Addresses for the other nodes, for the operator, and for S3.
    addresses: [SocketAddr; 3],
    process: Option<Child>,
}

/// Nodes on this host's loopback, where `config init` sets up no TLS.
pub struct Nodes<'a> {
    options: &'a Options,
    dir: &'a Path,
    history: &'a Shared,
    all: Vec<Node>,
}

impl<'a> Nodes<'a> {
    /// Lets `config init` write the configurations, and starts the nodes.
    pub fn found(options: &'a Options, dir: &'a Path, history: &'a Shared) -> Self {
        let first = options.older.clone().or(options.binary.clone()).unwrap_or_else(program);
        let node = |_| {
            let port = ports::consecutive(3);
            let addresses = [0, 1, 2].map(|index| SocketAddr::from((Ipv4Addr::LOCALHOST, port + index)));
            Node { program: first.clone(), addresses, process: None }
        };
        let all: Vec<Node> = options.nodes().into_iter().map(node).collect();
        let mut init = Command::new(&first);
        init.args(["config", "init", "--s3", "--root"]).arg(dir.join("root")).arg(dir.join("config"));
        init.args(all.iter().map(|node| format!("--member={}", node.addresses[0])));
        // The guides begin with one core, and give real hosts more. The long form gets its cores with the program.
        if options.seed.is_multiple_of(2) && !options.is_long && options.older.is_none() {
            init.arg("--cores=3");
        }
        if options.is_long {
            init.args(["--shards=16", &format!("--copies={COPIES}")]);
            network::slow_down_loopback(all.iter().map(|node| node.addresses[0].port()));
        }
        run(&mut init);
        let mut nodes = Self { options, dir, history, all };
        for node in options.nodes() {
            if options.older.is_none() {
                nodes.install(node);
            }
            nodes.start(node);
        }
        nodes
    }

    /// Gives a stopped node the program under test, and the cores of the form.
    pub fn install(&mut self, node: usize) {
        self.all[node - 1].program = self.options.binary.clone().unwrap_or_else(program);
        if self.options.is_long {
            appending(self.config(node)).write_all(b"\n[cores]\ncount = 8\n").expect("a configuration");
        }
    }

    /// Starts a node by the command that `config init` prints. The kernel kills the node if the driver ends.
    pub fn start(&mut self, node: usize) {
        self.all[node - 1].addresses.into_iter().for_each(ports::until_free);
        let mut command = tool("setpriv --pdeathsig KILL");
        command.arg(&self.all[node - 1].program).args(["node", "-v", "--bootstrap-node", "1", "--config"]);
        command.arg(self.config(node)).current_dir(self.dir).stdin(Stdio::null());
        command.stdout(appending(self.log(node))).stderr(appending(self.log(node)));
        self.all[node - 1].process = Some(command.spawn().expect("setpriv runs; install util-linux"));
    }

    /// Sends a signal to these nodes at one moment, and waits for their ends. Only SIGKILL excuses a failure.
    pub fn end(&mut self, nodes: &[usize], signal: i32) -> Done {
        self.check()?;
        nodes.iter().for_each(|node| self.signal(*node, signal));
        let processes = Vec::from_iter(nodes.iter().filter_map(|node| self.all[node - 1].process.take()));
        for (node, process) in nodes.iter().zip(processes) {
            let status = self.wait(&format!("node {node} has stopped"), process)?;
            if signal != libc::SIGKILL && !status.success() {
                return Err(format!("node {node} has stopped with {status}"));
            }
        }
        Ok(())
    }

    pub fn signal(&self, node: usize, signal: i32) {
        send_signal(self.all[node - 1].process.as_ref().expect("the node runs").id(), signal);
    }

    /// Gives a node a command that has to succeed.
    pub fn command(&mut self, node: usize, words: &str) -> Done {
        let program = self.all[node - 1].program.clone();
        self.complaint(&program, node, words)?.map_or(Ok(()), Err)
    }

    /// Returns what the last command has printed.
    pub fn last_output(&self) -> String {
        fs::read_to_string(self.dir.join(OUTPUT)).expect("a text")
    }

    /// Waits until every node has caught up, and the verdict is `healthy`.
    pub fn until_healthy(&mut self) -> Done {
        self.options.nodes().into_iter().try_for_each(|node| self.insist(node, "status --check"))?;
        self.insist(1, "cluster --check")
    }

    /// Repeats a command until it succeeds.
    pub fn insist(&mut self, node: usize, words: &str) -> Done {
        let program = self.all[node - 1].program.clone();
        self.insist_with(&program, node, words)
    }

    /// Repeats a command of any program until it succeeds.
    pub fn insist_with(&mut self, program: &Path, node: usize, words: &str) -> Done {
        let began = Instant::now();
        while let Some(complaint) = self.complaint(program, node, words)? {
            if began.elapsed() > PATIENCE {
                return Err(format!("not in time: {complaint}"));
            }
            thread::sleep(COMMAND_PAUSE);
        }
        Ok(())
    }

    /// Waits until a node's `/-/ready` has this status.
    pub fn until_readiness(&mut self, node: usize, status: u16) -> Done {
        let endpoint = self.endpoint(node);
        self.until(&format!("/-/ready of node {node} is {status}"), || readiness(endpoint) == Some(status))
    }

    /// Waits for a condition. No node may end meanwhile, and no client may have a finding.
    pub fn until(&mut self, what: &str, mut is_done: impl FnMut() -> bool) -> Done {
        let began = Instant::now();
        while self.check().map(|()| !is_done())? {
            if began.elapsed() > PATIENCE {
                return Err(format!("not in time: {what}"));
            }
            thread::sleep(LOOK_PAUSE);
        }
        Ok(())
    }

    /// Kills all nodes, which also ends the calls that wait for them.
    pub fn kill_all(&mut self) {
        self.all.iter_mut().filter_map(|node| node.process.take()).for_each(disk::kill);
    }

    pub fn endpoint(&self, node: usize) -> SocketAddr {
        self.all[node - 1].addresses[2]
    }

    pub fn root(&self, node: usize) -> PathBuf {
        self.dir.join(format!("root-{node}"))
    }

    /// Returns the id and the secret of the access key that `config init` has made.
    pub fn access_key(&self) -> [String; 2] {
        let text = fs::read_to_string(self.dir.join("config/s3-keys.toml")).expect("a file of keys");
        let keys: toml::Table = text.parse().expect("TOML");
        ["id", "secret"].map(|name| keys["key"][0][name].as_str().expect("a text").to_owned())
    }

    /// Returns the first panic in a node's log. A node may outlive the panic of a task.
    pub fn panic(&self, node: usize) -> Option<String> {
        let log = self.read_log(node);
        let lines = log.lines().skip_while(|line| !line.contains("panicked"));
        lines.take(2).map(str::to_owned).reduce(|place, message| format!("{place} {message}"))
    }

    /// Runs a command in the directory of the run, and returns its output if it fails.
    fn complaint(&mut self, program: &Path, node: usize, words: &str) -> Done<Option<String>> {
        let output = self.dir.join(OUTPUT);
        File::create(&output).expect("the directory of the run");
        let mut command = Command::new(program);
        command.args(words.split(' ')).current_dir(self.dir).stdin(Stdio::null());
        if !words.contains("--config") {
            command.arg(format!("--endpoint={}", self.all[node - 1].addresses[1]));
            command.arg("--secret-file=config/secret");
        }
        command.stdout(appending(&output)).stderr(appending(&output));
        let what = format!("`ringway {words}` at node {node} has ended");
        let status = self.wait(&what, command.spawn().expect("the program runs"))?;
        let complaint = format!("{what} with {status}:\n{}", self.last_output());
        if complaint.contains("panicked") {
            Err(complaint)
        } else {
            Ok((!status.success()).then_some(complaint))
        }
    }

    fn wait(&mut self, what: &str, mut process: Child) -> Done<ExitStatus> {
        let ended = self.until(what, || process.try_wait().expect("a child").is_some());
        let status = process.kill().and_then(|()| process.wait()).expect("a child");
        ended.map(|()| status)
    }

    fn check(&mut self) -> Done {
        for node in self.options.nodes() {
            let process = self.all[node - 1].process.as_mut();
            if let Some(status) = process.and_then(|process| process.try_wait().expect("a child")) {
                let log = self.read_log(node);
                let last = log.lines().next_back().unwrap_or_default();
                return Err(format!("node {node} has ended by itself, with {status}: {last}"));
            }
        }
        if self.history.lock().findings.is_empty() {
            Ok(())
        } else {
            Err("a client has a finding".to_owned())
        }
    }

    fn config(&self, node: usize) -> PathBuf {
        self.dir.join(format!("config/node-{node}.toml"))
    }

    fn log(&self, node: usize) -> PathBuf {
        self.dir.join(format!("node-{node}.log"))
    }

    fn read_log(&self, node: usize) -> String {
        String::from_utf8_lossy(&fs::read(self.log(node)).expect("a log")).into_owned()
    }
}
