//! Starts clusters of processes, and sends them requests from outside.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs;
use std::io::{Read, Seek};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Output, Stdio};

use tempfile::TempDir;

use support::binary::{Running, errors, files, json, ringway, run, succeeded, utf8};
use support::ports;
use support::wait::until_or_tell;

/// Line among the first keys of a configuration with which the trash works although the machine's disk is nearly full.
/// The node would otherwise keep no deleted file, and report a notice.
pub const ROOMY_TRASH: &str = "trash.free_percent = 0\n";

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

/// Creates a stopped cluster with one shard, which has the files of `source`.
#[track_caller]
pub fn import_one_shard(root: &Path, source: &Path) {
    succeeded(&up(root, &["--shards", "1", "--import", utf8(source)]));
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
        self.0.end(libc::SIGINT)
    }

    /// Kills `ringway up` with SIGKILL.
    pub fn kill(&mut self) {
        self.0.kill();
    }
}

/// Returns the path of a node's configuration file.
pub fn config(root: &Path, node: u64) -> PathBuf {
    root.join(format!("node-{node}/node.toml"))
}

/// Changes the text of a node's configuration file, in one step.
pub fn reconfigure(root: &Path, node: u64, change: impl FnOnce(String) -> String) {
    let file = config(root, node);
    let (new, text) = (file.with_extension("new"), change(fs::read_to_string(&file).expect("there")));
    fs::write(&new, text).and_then(|()| fs::rename(new, file)).expect("written");
}

/// Adds lines to the end of a node's configuration.
pub fn add_config(root: &Path, node: u64, lines: &str) {
    reconfigure(root, node, |text| text + lines);
}

/// Replaces a text that a node's configuration has.
pub fn edit_config(root: &Path, node: u64, from: &str, to: &str) {
    reconfigure(root, node, |text| {
        assert!(text.contains(from), "{from}: {text}");
        text.replace(from, to)
    });
}

/// Returns a `ringway node` command.
pub fn node_command(config: &Path) -> Command {
    let mut command = ringway();
    command.arg("node").arg("--config").arg(config);
    command
}

/// Starts a node of a root that `up` has created, and waits until it listens.
pub fn start(root: &Path, node: u64) -> Running {
    ports::until_free(setting(root, node, "listen").parse().expect("an address"));
    let mut running = Running::spawn(node_command(&config(root, node)).arg("-q").stdout(Stdio::piped()));
    running.first_line();
    running
}

/// Whether a node answers and is ready.
pub fn is_ready(root: &Path, node: u64) -> bool {
    run(&["status", "--check", "--endpoint", &admin(root, node)]).status.success()
}

/// Returns the status of a node, which has to answer.
#[track_caller]
pub fn status_of(root: &Path, node: u64) -> serde_json::Value {
    ask_at(root, node, &["status"])
}

/// Returns the status of a node, or null if it does not answer.
pub fn status_or_null(root: &Path, node: u64) -> serde_json::Value {
    let output = run_at(root, node, &["status", "-o", "json"]);
    if output.status.success() { json(&output) } else { serde_json::Value::Null }
}

/// Runs a command that asks a node or changes it, with the cluster's secret.
pub fn run_at(root: &Path, node: u64, args: &[&str]) -> Output {
    run(&[args, &["--endpoint", &admin(root, node), "--secret-file", utf8(&root.join("secret"))]].concat())
}

/// Runs a command like `run_at`. It has to succeed, and its JSON output is returned.
#[track_caller]
pub fn ask_at(root: &Path, node: u64, args: &[&str]) -> serde_json::Value {
    support::binary::reported(&run_at(root, node, &[args, &["-o", "json"]].concat()))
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
    finish(node_command(config).stdin(Stdio::null()))
}

/// Runs a command until it ends, and returns both of its outputs.
#[track_caller]
pub fn finish(command: &mut Command) -> Output {
    let stdout = tempfile::tempfile().expect("a file");
    let output = finish_unread(command.stdout(stdout.try_clone().expect("a second handle")));
    Output { stdout: content_of(&stdout), ..output }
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
        String::from_utf8_lossy(&content_of(&stderr)).into_owned()
    });
    let status = child.into_inner().wait().expect("it has ended");
    Output { status, stdout: Vec::new(), stderr: content_of(&stderr) }
}

fn content_of(mut file: &fs::File) -> Vec<u8> {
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

/// Returns the folder of a node's segments in shard 0.
pub fn segments(root: &Path, node: u64) -> PathBuf {
    root.join(format!("node-{node}/shard-0000/segments"))
}

/// Whether a node has a file of shard 0 with this content.
pub fn has_segment(root: &Path, node: u64, path: &str, bytes: &[u8]) -> bool {
    fs::read(segments(root, node).join(path)).is_ok_and(|found| found == bytes)
}

/// Whether the record of the files that a node's watcher has registered in shard 0 contains a text.
pub fn watcher_knows(root: &Path, node: u64, text: &str) -> bool {
    let record = root.join(format!("node-{node}/registered-0000.json"));
    fs::read_to_string(record).is_ok_and(|all| all.contains(text))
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
