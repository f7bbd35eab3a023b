//! The common error: a kind that a program acts on, and a message that people read.

use std::{fmt, io};

/// Kind of an [`Error`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum ErrorKind {
    /// An argument or a request is wrong.
    InvalidInput,
    /// The configuration, a secret or a data root cannot be used.
    Config,
    /// A secret, a token or a certificate was refused.
    Unauthorized,
    /// The file, shard or node does not exist.
    NotFound,
    /// The present state forbids the change.
    Conflict,
    /// No node or no leader has answered in time. A retry may succeed.
    Unavailable,
    /// A disk or its quota is full.
    DiskFull,
    /// Stored data does not match its checksum.
    Damaged,
    /// Any other failure.
    Other,
}

/// Error of any call. Each error of the library converts to it, and it converts to [`io::Error`].
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    kind: ErrorKind,
    errno: Option<i32>,
    message: String,
}

impl Error {
    /// Returns an error of this kind.
    pub fn new(kind: ErrorKind, message: impl fmt::Display) -> Self {
        Self { kind, errno: None, message: message.to_string() }
    }

    /// Puts the thing that was worked on before the message.
    #[must_use]
    pub fn context(self, what: impl fmt::Display) -> Self {
        Self { message: format!("{what}: {}", self.message), ..self }
    }

    /// Returns the kind.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Returns the kernel's error number, if a system call has failed.
    #[must_use]
    pub fn errno(&self) -> Option<i32> {
        self.errno
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        if let Some(own) = error.get_ref().and_then(|inner| inner.downcast_ref::<Self>()) {
            return own.clone();
        }
        let is_full = matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
        let kind = if is_full { ErrorKind::DiskFull } else { ErrorKind::Other };
        Self { errno: error.raw_os_error(), ..Self::new(kind, error) }
    }
}

impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        let kind = match error.kind {
            ErrorKind::InvalidInput | ErrorKind::Config => io::ErrorKind::InvalidInput,
            ErrorKind::Unauthorized => io::ErrorKind::PermissionDenied,
            ErrorKind::NotFound => io::ErrorKind::NotFound,
            ErrorKind::Unavailable => io::ErrorKind::TimedOut,
            ErrorKind::DiskFull => io::ErrorKind::StorageFull,
            ErrorKind::Damaged => io::ErrorKind::InvalidData,
            ErrorKind::Conflict | ErrorKind::Other => io::ErrorKind::Other,
        };
        Self::new(kind, error)
    }
}
