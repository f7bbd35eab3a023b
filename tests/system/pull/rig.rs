//! Source, destination and secret for a test of `serve` and `pull`.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use support::binary::{Running, errors, pull, secret, serve};

/// Paths in one temporary directory. The source is empty, and the destination does not exist yet.
pub struct Rig {
    pub dir: tempfile::TempDir,
    pub source: PathBuf,
    pub dest: PathBuf,
    pub secret: PathBuf,
}

impl Rig {
    pub fn new() -> Self {
        Self::within(tempfile::tempdir().expect("a directory"))
    }

    pub fn within(dir: tempfile::TempDir) -> Self {
        let (source, dest) = (dir.path().join("source"), dir.path().join("dest"));
        fs::create_dir(&source).expect("made");
        let secret = secret(dir.path(), "secret");
        Self { dir, source, dest, secret }
    }

    /// Starts `ringway serve` on the source.
    pub fn serve(&self) -> (Running, SocketAddr) {
        serve(&self.source, &self.secret, &self.dir.path().join("cache"))
    }

    /// Runs a quiet pull into the destination until it ends.
    pub fn pull(&self, address: SocketAddr, more: &[&str]) -> Output {
        super::pulled(address, &self.dest, &self.secret, more)
    }

    /// Returns the command of a pull into the destination.
    pub fn command(&self, address: SocketAddr, more: &[&str]) -> Command {
        pull(address, &self.dest, &self.secret, more)
    }

    /// Runs a pull at the end of a line of the shell, such as `umask 027; exec`.
    pub fn pull_after(&self, line: &str, address: SocketAddr, more: &[&str]) -> Output {
        let plain = pull(address, &self.dest, &self.secret, more);
        let mut command = Command::new("sh");
        command
            .args(["-ec", &format!("{line} \"$0\" \"$@\"")])
            .arg(plain.get_program())
            .args(plain.get_args());
        command.output().expect("a shell")
    }
}

/// Runs a script in a directory, and returns its output.
#[track_caller]
pub fn sh(dir: &Path, script: &str) -> String {
    let done = Command::new("sh").args(["-ec", script]).current_dir(dir).output().expect("a shell");
    assert!(done.status.success(), "{script}: {}", errors(&done));
    String::from_utf8_lossy(&done.stdout).trim().to_owned()
}
