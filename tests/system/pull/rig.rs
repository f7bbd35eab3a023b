//! Source, destination and secret for a test of `serve` and `pull`.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;

use support::binary::{Running, secret, serve};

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
}
