//! Keeps the run apart from its machine, and runs the machine's tools.
//!
//! The driver is the first process of its own namespaces for processes, mounts and the network. When it ends for any
//! reason, the kernel kills the other processes, and releases the mounts, loop devices and network devices.

use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{self, Command};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::{env, fs};

use support::binary::errors;

/// Tools of the proof, with their Debian packages.
pub const TOOLS: [(&str, &str); 8] = [
    ("mkfs.ext4", "e2fsprogs"),
    ("e2fsck", "e2fsprogs"),
    ("mkfs.xfs", "xfsprogs"),
    ("ip", "iproute2"),
    ("mount", "mount"),
    ("nsenter", "util-linux"),
    ("setpriv", "util-linux"),
    ("unshare", "util-linux"),
];
/// Variable that tells the program that it runs in its namespaces.
const INSIDE: &str = "RINGWAY_PROOF_INSIDE";

/// Executes this program again in new namespaces, and returns there.
pub fn isolate(args: &[String], tools: &[(&str, &str)]) -> Result<(), String> {
    if env::var_os(INSIDE).is_some() && process::id() == 1 {
        // The first process of a namespace gets only the signals that it handles.
        for signal in [libc::SIGINT, libc::SIGTERM, libc::SIGHUP] {
            let always = Arc::new(AtomicBool::new(true));
            signal_hook::flag::register_conditional_shutdown(signal, 128 + signal, always)
                .expect("a handler");
        }
        return Ok(());
    }
    if !fs::metadata("/proc/self").is_ok_and(|own| own.uid() == 0) {
        return Err("the run mounts file systems and creates namespaces; run it as root".to_owned());
    }
    let path = env::var_os("PATH").unwrap_or_default();
    for (tool, package) in tools {
        if !env::split_paths(&path).any(|folder| folder.join(tool).exists()) {
            return Err(format!("{tool} is missing; install {package}"));
        }
    }
    let mut command = Command::new("setpriv");
    command.args("--pdeathsig KILL unshare --net --pid --mount-proc --kill-child".split(' '));
    command.arg(env::current_exe().expect("this program")).args(args).env(INSIDE, "1");
    Err(format!("cannot run setpriv: {}", command.exec()))
}

/// Returns the folder for mount points, namespaces and other files that end with the run.
pub fn live(dir: &Path) -> PathBuf {
    dir.join("live")
}

/// Creates that folder. A file system that is unmounted there is also unmounted in the namespaces of the nodes.
pub fn mount_live(dir: &Path) {
    fs::create_dir(live(dir)).expect("a new folder");
    run(tool("mount -t tmpfs --make-shared tmpfs").arg(live(dir)));
}

/// Unmounts that folder, with all disks in it.
pub fn unmount_live(dir: &Path) {
    run(tool("umount --lazy").arg(live(dir)));
}

/// Returns the command with these words.
pub fn tool(words: &str) -> Command {
    let mut words = words.split(' ');
    let mut command = Command::new(words.next().expect("a program"));
    command.args(words);
    command
}

/// Runs a command that has to succeed.
#[track_caller]
pub fn run(command: &mut Command) {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    assert!(output.status.success(), "{command:?}: {}", errors(&output));
}
