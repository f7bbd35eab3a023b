//! Starts clusters of processes, and sends them requests from outside.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs;
use std::io::{Read, Seek};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Output, Stdio};

use tempfile::TempDir;

use support::binary::{Running, errors, files, json, ringway, run};
use support::ports;
use support::wait::until_or_tell;

/// Paths for a test's cluster. Neither the files to import nor the root exist yet.
pub struct Place {
    pub dir: TempDir,
    pub source: PathBuf,
    pub root: PathBuf,
}

impl Place {
    pub fn new() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let (source, root) = (dir.path().join("source"), dir.path().join("root"));
        Self { dir, source, root }
    }
}

/// Returns a `ringway up` command that reports in JSON.
pub fn up_command(root: &Path, more: &[&str]) -> Command {
    let mut command = ringway();
    command.arg("up").arg("--root").arg(root).args(["-o", "json"]).stdin(Stdio::null());
    // Free ports that `up` has found could go to another test between two starts. Three nodes need six, or nine.
    if !more.contains(&"--port") && !config(root, 1).exists() {
        command.args(["--port", &ports::consecutive(if more.contains(&"--s3") { 9 } else { 6 }).to_string()]);
    }
    command.args(more);
    command
}

/// Runs `ringway up` until all nodes have all segments.
pub fn up(root: &Path, more: &[&str]) -> Output {
    up_command(root, more).args(["--exit-when-synced", "-q"]).output().expect("the binary runs")
}

/// Cluster that keeps running.
pub struct Cluster(Running);

impl Cluster {
    pub fn start(root: &Path, more: &[&str]) -> Self {
        let mut command = up_command(root, more);
        command.arg("-q");
        Self(Running::start(command))
    }

    /// Returns the report that `up` prints when all nodes have all segments.
    pub fn report(&mut self) -> serde_json::Value {
        let line = self.0.first_line();
        serde_json::from_str(&line).unwrap_or_else(|_| panic!("no report: {line:?}"))
    }

    /// Stops the cluster with Ctrl-C.
    pub fn stop(&mut self) -> ExitStatus {
        self.0.signal(2);
        self.0.wait()
    }

    /// Kills `ringway up` with SIGKILL.
    pub fn kill(&mut self) {
        self.0.kill();
    }

    /// Returns the number of payload bytes that a node has received, if it answers.
    pub fn fetched_by(&self, root: &Path, node: u64) -> Option<u64> {
        let output = run(&["status", "--endpoint", &admin(root, node), "-o", "json"]);
        let status = output.status.success().then(|| json(&output))?;
        status["shards"].as_array()?.iter().map(|shard| shard["bytes_fetched"].as_u64()).sum()
    }
}

/// Returns the path of a node's configuration file.
pub fn config(root: &Path, node: u64) -> PathBuf {
    root.join(format!("node-{node}/node.toml"))
}

/// Starts a node of a root that `up` has created, and waits until it listens.
pub fn start(root: &Path, node: u64) -> Running {
    ports::until_free(setting(root, node, "listen").parse().expect("an address"));
    let mut command = ringway();
    command.args(["node", "-q", "--config"]).arg(config(root, node));
    let mut running = Running::start(command);
    running.first_line();
    running
}

/// Whether a node answers and is ready.
pub fn is_ready(root: &Path, node: u64) -> bool {
    run(&["status", "--check", "--endpoint", &admin(root, node)]).status.success()
}

/// Returns a value of a node's configuration file.
pub fn setting(root: &Path, node: u64, key: &str) -> String {
    let text = fs::read_to_string(config(root, node)).expect("there");
    let line = text.lines().find_map(|line| line.strip_prefix(&format!("{key} = "))).expect("it is set");
    line.trim_matches('"').to_owned()
}

/// Returns a node's admin address.
pub fn admin(root: &Path, node: u64) -> String {
    setting(root, node, "admin")
}

/// Runs a command that has to succeed, and returns its JSON output.
#[track_caller]
pub fn ask(args: &[&str]) -> serde_json::Value {
    let output = run(&[args, &["-o", "json"]].concat());
    assert!(output.status.success(), "{args:?}: {}", errors(&output));
    json(&output)
}

/// Runs `ringway node` with a configuration with which it has to end on its own.
#[track_caller]
pub fn node(config: &Path) -> Output {
    finish(ringway().arg("node").arg("--config").arg(config).stdin(Stdio::null()))
}

/// Runs a command until it ends, and returns both of its outputs.
#[track_caller]
pub fn finish(command: &mut Command) -> Output {
    let stdout = tempfile::tempfile().expect("a file");
    let output = finish_unread(command.stdout(stdout.try_clone().expect("a second handle")));
    Output { stdout: printed(&stdout), ..output }
}

/// Runs a command until it ends, and leaves its standard output as it is. Kills a command that hangs.
#[track_caller]
pub fn finish_unread(command: &mut Command) -> Output {
    // The output goes to a file, because a pipe without a reader would block the command.
    let stderr = tempfile::tempfile().expect("a file");
    let child = command.stderr(stderr.try_clone().expect("a second handle")).spawn();
    let child = RefCell::new(child.expect("the binary runs"));
    let has_ended = || child.borrow_mut().try_wait().expect("a child").is_some();
    until_or_tell(&format!("{command:?} ends"), has_ended, || {
        let _ended_meanwhile = child.borrow_mut().kill();
        String::from_utf8_lossy(&printed(&stderr)).into_owned()
    });
    let status = child.into_inner().wait().expect("it has ended");
    Output { status, stdout: Vec::new(), stderr: printed(&stderr) }
}

fn printed(mut file: &fs::File) -> Vec<u8> {
    let mut bytes = Vec::new();
    file.rewind().and_then(|()| file.read_to_end(&mut bytes)).expect("the file is ours");
    bytes
}

/// Returns the processes whose command line contains the path.
pub fn pids_of(path: &Path) -> Vec<u32> {
    let path = path.to_str().expect("utf-8");
    let entries = fs::read_dir("/proc").expect("Linux");
    let pids = entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse::<u32>().ok());
    pids.filter(|pid| {
        let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        String::from_utf8_lossy(&line).contains(path)
    })
    .collect()
}

/// Returns all segments of a node, from all of its shards.
pub fn segments_of(root: &Path, node: u64, shards: u32) -> BTreeMap<String, Vec<u8>> {
    let dir = |shard| root.join(format!("node-{node}/shard-{shard:04}/segments"));
    let mut all = BTreeMap::new();
    for (path, bytes) in (0..shards).flat_map(|shard| files(&dir(shard))) {
        assert!(all.insert(path.clone(), bytes).is_none(), "{path} stands in two shards");
    }
    all
}

/// Asserts that every node has exactly the files of a directory.
#[track_caller]
pub fn same_on_every_node(root: &Path, nodes: u64, shards: u32, source: &Path) {
    let expected = files(source);
    for node in 1..=nodes {
        let found = segments_of(root, node, shards);
        assert!(found.keys().eq(expected.keys()), "node {node}: {:?}", found.keys());
        for (path, bytes) in &expected {
            assert!(found[path] == *bytes, "{path} differs on node {node}");
        }
        let shards_used = (0..shards)
            .filter(|shard| !files(&root.join(format!("node-{node}/shard-{shard:04}/segments"))).is_empty());
        assert!(expected.len() < 10 || shards_used.count() == usize::try_from(shards).expect("few"));
    }
}
