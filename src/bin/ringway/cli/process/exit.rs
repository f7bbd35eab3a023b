//! Result of a failed command: its exit code and its line on standard error.

use std::path::Path;
use std::process::ExitCode;
use std::{fmt, io};

use ringway::{Error, ErrorKind};
use serde::Serialize;

use super::output::Output;
use crate::daemon::Document;

/// Kinds that have an exit code of their own.
const CODES: [(ErrorKind, Exit); 10] = [
    (ErrorKind::InvalidInput, Exit::Usage),
    (ErrorKind::Config, Exit::Config),
    (ErrorKind::Unauthorized, Exit::Auth),
    (ErrorKind::DiskFull, Exit::DiskFull),
    (ErrorKind::Unavailable, Exit::Unreachable),
    (ErrorKind::OutcomeUnknown, Exit::Unreachable),
    (ErrorKind::Damaged, Exit::Damaged),
    (ErrorKind::NotReady, Exit::NotReady),
    (ErrorKind::Incomplete, Exit::Incomplete),
    (ErrorKind::Interrupted, Exit::Interrupted),
];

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

    /// Returns the code of an error of this kind.
    fn of(kind: ErrorKind) -> Self {
        CODES.iter().find(|code| code.0 == kind).map_or(Self::Failed, |code| code.1)
    }

    /// Returns the kind of a failure that has only this code.
    fn kind(self) -> ErrorKind {
        CODES.iter().find(|code| code.1 == self).map_or(ErrorKind::Other, |code| code.0)
    }
}

/// Failure of a command. Every error of the library converts to it, with the exit code of its kind.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    pub(crate) exit: Exit,
    pub(crate) kind: ErrorKind,
    pub(crate) errno: Option<i32>,
    pub(crate) message: String,
}

/// Document of a failed command.
#[derive(Serialize)]
struct FailureReport<'a> {
    error: &'a str,
    kind: ErrorKind,
    #[serde(skip_serializing_if = "Option::is_none")]
    errno: Option<i32>,
}

impl Failure {
    /// Returns a failure that no error has caused.
    pub(crate) fn new(exit: Exit, message: impl fmt::Display) -> Self {
        Self { exit, kind: exit.kind(), errno: None, message: message.to_string() }
    }

    /// Returns a failure without a kind. An error would lose its own here, so convert that with `from`.
    pub(crate) fn failed(message: impl fmt::Display) -> Self {
        Self::new(Exit::Failed, message)
    }

    /// Adds to the message what the command was working on, before the reason.
    pub(crate) fn at(self, what: impl fmt::Display) -> Self {
        Self { message: format!("{what}: {}", self.message), ..self }
    }

    /// Replaces the message, and keeps the rest.
    pub(crate) fn with_message(self, message: impl fmt::Display) -> Self {
        Self { message: message.to_string(), ..self }
    }

    /// Sets the code that the step has for all kinds. A full disk keeps its own, whichever step has met it.
    pub(crate) fn with_exit(self, exit: Exit) -> Self {
        if self.kind == ErrorKind::DiskFull { self } else { Self { exit, ..self } }
    }

    /// Returns the text for standard error. With JSON, a last line has the failure as a document.
    pub(crate) fn last_lines(&self, output: Output) -> String {
        let text = format!("ringway: {}", self.message);
        let report = FailureReport { error: &self.message, kind: self.kind, errno: self.errno };
        match output {
            Output::Text => text,
            Output::Json => {
                let document = serde_json::to_string(&Document::of(&report)).expect("plain values serialise");
                // A terminal gets these characters escaped in a way that JSON does not have.
                let escape = |one: char| match one.is_ascii() {
                    true => one.to_string(),
                    false => {
                        one.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")).collect()
                    }
                };
                format!("{text}\n{}", String::from_iter(document.chars().map(escape)))
            }
        }
    }
}

/// Returns a function that turns an error of the system into a failure that names the path.
pub(crate) fn at(path: &Path) -> impl Fn(io::Error) -> Failure + Copy {
    move |error| Failure::from(error).at(path.display())
}

impl<E: Into<Error>> From<E> for Failure {
    fn from(error: E) -> Self {
        let error: Error = error.into();
        Self {
            exit: Exit::of(error.kind()),
            kind: error.kind(),
            errno: error.errno(),
            message: error.to_string(),
        }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit.code())
    }
}

#[cfg(test)]
mod tests {
    use ringway::ChangeError;

    use super::*;

    #[test]
    fn the_kind_gives_the_code_and_no_text_does() {
        let full = || ChangeError::DiskFull { why: "node 1 has no room".to_owned() };
        assert_eq!(Failure::from(full()).with_exit(Exit::Unreachable).exit, Exit::DiskFull);
        assert_eq!(Failure::failed(full()).exit, Exit::Failed);
        let of = |code| Failure::from(io::Error::from_raw_os_error(code)).at(full()).exit;
        assert_eq!(
            [libc::EDQUOT, libc::EIO, libc::EINVAL].map(of),
            [Exit::DiskFull, Exit::Failed, Exit::Failed]
        );
    }

    #[test]
    fn the_last_line_is_a_document_in_ascii() {
        let failure =
            Failure::from(io::Error::from_raw_os_error(libc::ENOSPC)).with_message("a\u{202e}\n\u{1f4be}");
        let document = r#"{"version":1,"error":"a\u202e\n\ud83d\udcbe","kind":"disk_full","errno":28}"#;
        assert_eq!(failure.last_lines(Output::Json).lines().last(), Some(document));
        assert_eq!(failure.last_lines(Output::Text), format!("ringway: {}", failure.message));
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
