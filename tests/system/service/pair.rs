//! Helpers for the two nodes of these tests.

use std::process::{Command, Stdio};

use crate::cluster::fleet::Fleet;
use crate::processes::has_segment;
use support::binary::ringway;
use support::wait::until;

/// Returns the program without its output.
pub fn silent() -> Command {
    let mut command = ringway();
    command.stdout(Stdio::null()).stderr(Stdio::null());
    command
}

/// Registers a file of node 1, and waits until node 2 has this content.
#[track_caller]
pub fn replicate(pair: &Fleet, path: &str, bytes: &[u8]) {
    pair.told(1, &["register", "--timeout", "120", path]);
    until(path, || has_segment(&pair.root, 2, path, bytes));
}
