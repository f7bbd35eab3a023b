//! Result of a failed command: its exit code and its line on standard error.

use std::path::Path;
use std::process::ExitCode;
use std::{fmt, io};

use ringway::ChangeError;
use ringway::admin::offline::RootError;

use crate::daemon::FileError;

/// Exit codes, which are stable under semantic versioning. clap also ends with 2 for wrong usage.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub(crate) enum Exit {
    /// Failure without a code of its own.
    Failed = 1,
    /// The arguments contradict each other.
    Usage = 2,
    /// The configuration, the secret or a root cannot be used.
    Config = 3,
    /// One of the two peers refused the other.
    Auth = 4,
    /// The disk is full.
    DiskFull = 5,
    /// No node answered in time, or no leader was reached.
    Unreachable = 6,
    /// A log or a snapshot on disk does not match its checksum.
    Damaged = 7,
    /// `status --check`: the node is not ready. `cluster --check`: the cluster is not healthy.
    NotReady = 8,
    /// A backup, a restore or a list lacks shards or files, which the command names.
    Incomplete = 9,
    /// Ctrl-C or SIGTERM stopped the command before its work was done.
    Interrupted = 130,
}

impl Exit {
    /// Returns the number of the code.
    #[expect(clippy::as_conversions, reason = "the enum is its own number")]
    pub(crate) fn code(self) -> u8 {
        self as u8
    }

    /// Returns the code for a stopped node's root that a command cannot work on.
    pub(crate) fn of_root(error: &RootError) -> Self {
        match error {
            error if error.is_disk_full() => Self::DiskFull,
            RootError::Identity(_) | RootError::NoNode { .. } => Self::Config,
            RootError::InUse { .. }
            | RootError::Ring { .. }
            | RootError::Disk { .. }
            | RootError::Group { .. } => Self::Failed,
        }
    }
}

/// Failure of a command.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) exit: Exit,
    pub(crate) message: String,
}

impl Failure {
    pub(crate) fn new(exit: Exit, message: impl fmt::Display) -> Self {
        Self { exit, message: message.to_string() }
    }

    pub(crate) fn failed(message: impl fmt::Display) -> Self {
        Self::new(Exit::Failed, message)
    }

    /// Adds to the message what the command was working on, before the reason.
    pub(crate) fn at(self, what: impl fmt::Display) -> Self {
        Self { exit: self.exit, message: format!("{what}: {}", self.message) }
    }

    /// Returns the code with which the process ends. A full disk has its own, whichever step has met it.
    pub(crate) fn final_exit(&self) -> Exit {
        let is_general = matches!(self.exit, Exit::Failed | Exit::Unreachable);
        if is_general && tells_of_full_disk(&self.message) { Exit::DiskFull } else { self.exit }
    }
}

/// Whether a reason is a full disk. The answers of nodes and many errors of the library have it as a text only.
pub(crate) fn tells_of_full_disk(why: &str) -> bool {
    let kernel = [libc::ENOSPC, libc::EDQUOT].map(|code| io::Error::from_raw_os_error(code).to_string());
    let reserve = ChangeError::DiskFull { why: String::new() }.to_string();
    kernel.iter().chain([&reserve]).any(|words| why.contains(words))
}

/// Returns a function that turns an error of the system into a failure that names the path.
pub(crate) fn at(path: &Path) -> impl Fn(io::Error) -> Failure + Copy {
    move |error| Failure::from(error).at(path.display())
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        let full = matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
        Self::new(if full { Exit::DiskFull } else { Exit::Failed }, error)
    }
}

impl From<FileError> for Failure {
    fn from(error: FileError) -> Self {
        Self::new(Exit::Config, error)
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit.code())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_has_its_code_also_as_the_text_of_a_node() {
        let reserve = ChangeError::DiskFull { why: "node 1 has no room".to_owned() };
        assert_eq!(Failure::new(Exit::Unreachable, reserve).final_exit(), Exit::DiskFull);
        let of = |code| Failure::failed(io::Error::from_raw_os_error(code)).at("file").final_exit();
        assert_eq!([libc::EDQUOT, libc::EIO].map(of), [Exit::DiskFull, Exit::Failed]);
    }

    #[test]
    fn every_code_keeps_its_meaning() {
        let codes = [
            (Exit::Failed, 1),
            (Exit::Usage, 2),
            (Exit::Config, 3),
            (Exit::Auth, 4),
            (Exit::DiskFull, 5),
            (Exit::Unreachable, 6),
            (Exit::Damaged, 7),
            (Exit::Incomplete, 9),
            (Exit::Interrupted, 130),
        ];
        for (exit, code) in codes {
            assert_eq!(ExitCode::from(exit), ExitCode::from(code), "{exit:?}");
        }
    }
}
