//! Helpers of the tests of bad input: processes whose standard error goes to a file, and checks that these tests share.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::AtomicBool;
use std::time::Instant;

use ringway::admin::access::Access;
use ringway::admin::copy::{PullError, PullOptions, PullReport, PullRequest, pull_secured};

use crate::processes::up_command;
use support::binary::{Running, send_signal};
use support::wait::until_or_tell;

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
        assert_eq!(self.running.end(libc::SIGINT).code(), Some(0), "{}", self.log());
    }

    /// Waits until the log has these words.
    #[track_caller]
    pub fn says(&self, words: &str) {
        until_or_tell(words, || self.log().contains(words), || self.log());
    }
}

/// Sends SIGTERM and waits until the process has ended. Its parent may not have reaped it yet.
#[track_caller]
pub fn terminated(pid: u32) {
    let state = || fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    let began = Instant::now();
    send_signal(pid, libc::SIGTERM);
    let is_gone = || state().rsplit_once(')').is_none_or(|(_, rest)| rest.trim_start().starts_with('Z'));
    until_or_tell("SIGTERM ends it", is_gone, state);
    println!("ended {:?} after SIGTERM", began.elapsed());
}

/// Starts a cluster with one shard that imports the source's files and keeps running. Its log is beside its root.
pub fn cluster(root: &Path, source: &Path, more: &[&str]) -> Logged {
    let mut command = up_command(root, &["--shards", "1", "--import"]);
    command.arg(source).args(more);
    Logged::start(command, &root.with_extension("log"))
}

/// Pulls in this process, as an embedder does.
pub fn pulled(address: SocketAddr, dest: &Path, secret: &Path) -> Result<PullReport, PullError> {
    let text = fs::read_to_string(secret).expect("ours");
    let options =
        PullOptions { address, dest: dest.to_owned(), delete: false, wait_for_space: false, cores: None };
    pull_secured(
        PullRequest::new(options),
        Access::new(&text, None).expect("a valid secret"),
        &AtomicBool::new(false),
        |_| {},
    )
    .map(|outcome| outcome.report)
}
