//! Helpers of the tests of bad input: processes whose standard error goes to a file, and checks that these tests share.

use std::fs::{self, File};
use std::io::{Read, Seek};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::atomic::AtomicBool;
use std::thread;
use std::time::{Duration, Instant};

use ringway::engine::{self, PullError, PullOptions, PullReport};

use crate::bench::up_command;
use support::binary::{Running, errors, ringway};

/// Process that writes its log to a file.
pub struct Logged {
    pub running: Running,
    log: PathBuf,
}

impl Logged {
    pub fn start(mut command: Command, log: &Path) -> Self {
        command.stderr(File::create(log).expect("a log"));
        Self { running: Running::start(command), log: log.to_owned() }
    }

    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// Sends Ctrl-C and checks for a clean end.
    #[track_caller]
    pub fn stop(&mut self) {
        self.running.signal(2);
        assert_eq!(self.running.wait().code(), Some(0), "{}", self.log());
    }

    /// Waits until the log has these words.
    #[track_caller]
    pub fn says(&self, words: &str) {
        within(Duration::from_secs(30), words, || self.log().contains(words), || self.log());
    }
}

#[track_caller]
pub fn within(limit: Duration, what: &str, mut done: impl FnMut() -> bool, seen: impl Fn() -> String) {
    let until = Instant::now() + limit;
    while !done() {
        assert!(Instant::now() < until, "not within {limit:?}: {what}; seen: {}", seen());
        thread::sleep(Duration::from_millis(20));
    }
}

/// Sends SIGTERM and waits until the process has ended. Its parent may not have reaped it yet.
#[track_caller]
pub fn terminated(pid: u32, limit: Duration) {
    let state = || fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    let began = Instant::now();
    assert!(Command::new("kill").arg(pid.to_string()).status().expect("kill runs").success());
    let is_gone = || state().rsplit_once(')').is_none_or(|(_, rest)| rest.trim_start().starts_with('Z'));
    within(limit, "SIGTERM ends it", is_gone, state);
    println!("ended {:?} after SIGTERM", began.elapsed());
}

/// Starts a cluster with one shard that imports the source's files and keeps running. Its log is beside its root.
pub fn cluster(root: &Path, source: &Path, more: &[&str]) -> Logged {
    let mut command = up_command(root, &["--shards", "1", "--import"]);
    command.arg(source).args(more);
    Logged::start(command, &root.with_extension("log"))
}

/// Returns a `ringway node` command.
pub fn node(config: &Path) -> Command {
    let mut command = ringway();
    command.arg("node").arg("--config").arg(config);
    command
}

/// Pulls in this process, as an embedder does.
pub fn pulled(address: SocketAddr, dest: &Path, secret: &Path) -> Result<PullReport, PullError> {
    let text = fs::read_to_string(secret).expect("ours");
    let options =
        PullOptions { address, dest: dest.to_owned(), delete: false, wait_for_space: false, cores: None };
    engine::pull(options, &text, &AtomicBool::new(false), |_| {})
}

/// Runs a command until it ends. Fails if it takes longer than `limit`.
#[track_caller]
pub fn finish(command: &mut Command, limit: Duration) -> Output {
    // The output goes to files, because a pipe without a reader would block the command.
    let [stdout, stderr] = [(); 2].map(|()| tempfile::tempfile().expect("a file"));
    let to = |file: &File| file.try_clone().expect("a second handle");
    let mut child = command.stdout(to(&stdout)).stderr(to(&stderr)).spawn().expect("the binary runs");
    let read = |mut file: File| {
        let mut bytes = Vec::new();
        file.rewind().and_then(|()| file.read_to_end(&mut bytes)).expect("what it has printed");
        bytes
    };
    let until = Instant::now() + limit;
    loop {
        if let Some(status) = child.try_wait().expect("a child") {
            return Output { status, stdout: read(stdout), stderr: read(stderr) };
        }
        if Instant::now() >= until {
            let _ended_already = child.kill();
            let status = child.wait().expect("it has ended");
            let output = Output { status, stdout: read(stdout), stderr: read(stderr) };
            panic!("{command:?} did not end within {limit:?}: {}", errors(&output));
        }
        thread::sleep(Duration::from_millis(5));
    }
}

/// Checks that a command failed with this code and these words, and did not panic.
#[track_caller]
pub fn refused(output: &Output, code: i32, words: &str) {
    assert_eq!(output.status.code(), Some(code), "{}", errors(output));
    assert!(errors(output).contains(words), "{words:?} is not in: {}", errors(output));
    assert!(!errors(output).contains("panicked"), "{}", errors(output));
}
