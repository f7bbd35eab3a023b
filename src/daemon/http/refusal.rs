//! Refusal of a request: an HTTP status and an error, and the JSON in which the error reaches a client or a member.

use std::fmt::{self, Display};

use serde::{Deserialize, Serialize};

use crate::base::error::{Error, ErrorKind};
use crate::base::remote_reason::RemoteReason;

/// Refusal of a request.
#[derive(Clone, Debug)]
pub struct Refusal {
    /// HTTP status.
    pub status: u16,
    /// Reason.
    pub error: Error,
}

/// Answer to a failed request.
#[derive(Serialize, Deserialize, Default, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ErrorBody {
    /// Reason, for people.
    pub error: String,
    /// Kind of the error, for programs. A node of 0.1.19 sends none.
    pub kind: Option<ErrorKind>,
    /// Error number of the node's kernel, if a system call has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub errno: Option<i32>,
}

/// Reason of a refusal. An error keeps its kind, and a text gets that of the status.
pub(crate) trait Reason {
    fn into_error(self, kind: ErrorKind) -> Error;
}

impl<E> Reason for E
where
    Error: From<E>,
{
    fn into_error(self, _: ErrorKind) -> Error {
        self.into()
    }
}

impl Reason for String {
    fn into_error(self, kind: ErrorKind) -> Error {
        Error::new(kind, self)
    }
}

impl Reason for &str {
    fn into_error(self, kind: ErrorKind) -> Error {
        Error::new(kind, self)
    }
}

impl Refusal {
    pub(crate) fn new(status: u16, reason: impl Reason) -> Self {
        Self { status, error: reason.into_error(kind_of(status)) }
    }

    /// Reads the refusal of a node of any version.
    ///
    /// # Errors
    /// The content is no refusal.
    pub fn decode(status: u16, content: &[u8]) -> Result<Self, serde_json::Error> {
        let ErrorBody { error, kind, errno } = serde_json::from_slice(content)?;
        let kind = kind.unwrap_or_else(|| match RemoteReason::decode(&error) == RemoteReason::DiskFull {
            true => ErrorKind::DiskFull,
            false => kind_of(status),
        });
        Ok(Self { status, error: Error::new(kind, error).with_errno(errno) })
    }

    /// Puts the thing that was worked on before the message.
    pub(crate) fn context(self, what: impl Display) -> Self {
        Self { error: self.error.context(what), ..self }
    }

    /// Replaces the message, and keeps the rest.
    pub(crate) fn reworded(self, message: impl Display) -> Self {
        Self { error: self.error.with_message(message), ..self }
    }

    /// Returns the document that a client gets.
    pub(crate) fn body(&self) -> ErrorBody {
        let Self { error, .. } = self;
        ErrorBody { error: error.to_string(), kind: Some(error.kind()), errno: error.errno() }
    }
}

impl Display for Refusal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.error.fmt(formatter)
    }
}

pub(crate) fn invalid(reason: impl Reason) -> Refusal {
    Refusal::new(400, reason)
}

pub(crate) fn not_found(reason: impl Reason) -> Refusal {
    Refusal::new(404, reason)
}

pub(crate) fn conflict(reason: impl Reason) -> Refusal {
    Refusal::new(409, reason)
}

pub(crate) fn unavailable(reason: impl Reason) -> Refusal {
    Refusal::new(503, reason)
}

/// Returns the refusal of a change: 503 if a retry may succeed, and 409 otherwise.
pub(crate) fn declined(is_retryable: bool, reason: impl Reason) -> Refusal {
    if is_retryable { unavailable(reason) } else { conflict(reason) }
}

/// Returns the kind of an error of which only the status is known.
fn kind_of(status: u16) -> ErrorKind {
    match status {
        400 | 405 | 411 | 413 | 431 | 501 => ErrorKind::InvalidInput,
        401 | 403 => ErrorKind::Unauthorized,
        404 => ErrorKind::NotFound,
        409 | 423 | 424 => ErrorKind::Conflict,
        408 | 503 => ErrorKind::Unavailable,
        507 => ErrorKind::DiskFull,
        _ => ErrorKind::Other,
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;
    use crate::daemon::http::Answer;

    #[test]
    fn an_error_reaches_the_client_with_its_kind_and_its_errno() {
        let full =
            unavailable(io::Error::from_raw_os_error(libc::ENOSPC)).reworded("no room").context("shard 3");
        let Answer { code, text, .. } = Answer::refusal(full);
        assert_eq!(text, r#"{"version":1,"error":"shard 3: no room","kind":"disk_full","errno":28}"#);
        let Refusal { status, error } = Refusal::decode(code, text.as_bytes()).expect("a refusal");
        assert_eq!((status, error.kind(), error.errno()), (503, ErrorKind::DiskFull, Some(libc::ENOSPC)));
    }

    #[test]
    fn a_refusal_of_another_version_is_read_without_a_kind_or_with_a_new_one() {
        let read = |text: &str| Refusal::decode(404, text.as_bytes()).expect("a refusal").error;
        assert_eq!(read(r#"{"version":1,"error":"gone"}"#), Error::new(ErrorKind::NotFound, "gone"));
        assert_eq!(
            read(r#"{"error":"gone","kind":"of_a_later_version"}"#),
            Error::new(ErrorKind::Other, "gone")
        );
    }
}
