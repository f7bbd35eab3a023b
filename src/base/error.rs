//! The common error: a kind that a program acts on, and a message that people read.
//!
//! Each public error of the library implements [`Classified`] beside its definition, and gets its conversions from
//! `convertible!`.

use std::sync::Arc;
use std::{fmt, io};

/// Kind of an [`Error`]. Its word in JSON is its name in snake case.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(rename_all = "snake_case"))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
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
    /// The present state forbids the request.
    Conflict,
    /// The cluster's level, or the program of another node, lacks the feature.
    Unsupported,
    /// A node or a leader is busy, has stopped, or has not answered in time. A retry may succeed.
    Unavailable,
    /// The change was sent, and may have happened or not.
    OutcomeUnknown,
    /// A disk or its quota is full.
    DiskFull,
    /// The process has reached its limit of open files.
    TooManyOpenFiles,
    /// Stored data does not match its checksum, or is lost.
    Damaged,
    /// A check has found that the node or the cluster is not ready.
    NotReady,
    /// A part of the work is done, and the rest cannot be.
    Incomplete,
    /// The caller has stopped the work.
    Interrupted,
    /// Any other failure, or a kind of a later version.
    #[default]
    #[cfg_attr(feature = "serde", serde(other))]
    Other,
}

impl ErrorKind {
    /// Returns the kind of a kernel's error that means the same for every operation.
    pub(crate) fn of_errno(errno: i32) -> Option<Self> {
        match errno {
            libc::ENOSPC | libc::EDQUOT => Some(Self::DiskFull),
            libc::EMFILE => Some(Self::TooManyOpenFiles),
            _ => None,
        }
    }

    /// Returns the kind of an error of the standard library.
    pub(crate) fn of_io(error: &io::Error) -> Self {
        let kinds = [
            (io::ErrorKind::StorageFull, Self::DiskFull),
            (io::ErrorKind::QuotaExceeded, Self::DiskFull),
            (io::ErrorKind::NotFound, Self::NotFound),
            (io::ErrorKind::AlreadyExists, Self::Conflict),
        ];
        let similar = kinds.into_iter().find_map(|(io, kind)| (io == error.kind()).then_some(kind));
        let own = Error::inside(error).map(Error::kind);
        own.or(error.raw_os_error().and_then(Self::of_errno)).or(similar).unwrap_or_default()
    }
}

/// Error of any call. Each error of the library converts to it, and to [`io::Error`].
///
/// ```no_run
/// use ringway::{ChangeError, Error, ErrorKind, Shard};
///
/// fn copy(shard: &Shard) -> Result<(), Error> {
///     let bytes = shard.get("head").wait()?.read(..).wait()?;
///     shard.put("head.old", bytes).wait()?;
///     Ok(())
/// }
/// # fn call(shard: &Shard) {
/// match copy(shard) {
///     Err(error) if error.kind() == ErrorKind::DiskFull => println!("no room: {error}"),
///     Err(error) => println!("{:?}", error.downcast_ref::<ChangeError>()),
///     Ok(()) => {}
/// }
/// # }
/// ```
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    kind: ErrorKind,
    errno: Option<i32>,
    message: String,
    /// Error that was converted. It is not the source, because the message has its text already.
    original: Option<Arc<dyn std::error::Error + Send + Sync>>,
}

impl Error {
    /// Returns an error of this kind.
    pub fn new(kind: ErrorKind, message: impl fmt::Display) -> Self {
        Self { kind, errno: None, message: message.to_string(), original: None }
    }

    /// Converts an error of the library.
    pub(crate) fn of(error: impl Classified) -> Self {
        let errno = error.errno();
        let kind = errno.and_then(ErrorKind::of_errno).unwrap_or_else(|| error.kind());
        Self { kind, errno, message: error.to_string(), original: Some(Arc::new(error)) }
    }

    /// Puts the thing that was worked on before the message.
    #[must_use]
    pub fn context(self, what: impl fmt::Display) -> Self {
        Self { message: format!("{what}: {}", self.message), ..self }
    }

    /// Replaces the message, and keeps the rest.
    #[must_use]
    pub fn with_message(self, message: impl fmt::Display) -> Self {
        Self { message: message.to_string(), ..self }
    }

    /// Sets the kernel's error number, such as that in the answer of a node.
    #[must_use]
    pub fn with_errno(self, errno: Option<i32>) -> Self {
        Self { errno, ..self }
    }

    /// Returns the kind.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Returns the kernel's error number, if a system call has failed and the original error has that number.
    #[must_use]
    pub fn errno(&self) -> Option<i32> {
        self.errno
    }

    /// Returns the error that was converted to this one, if it has the type `E`.
    #[must_use]
    pub fn downcast_ref<E: std::error::Error + 'static>(&self) -> Option<&E> {
        self.original.as_deref()?.downcast_ref()
    }

    fn inside(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }
}

/// Compares the kind, the error number and the message.
impl PartialEq for Error {
    fn eq(&self, other: &Self) -> bool {
        (self.kind, self.errno, &self.message) == (other.kind, other.errno, &other.message)
    }
}

impl Eq for Error {}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        Self::inside(&error).cloned().unwrap_or_else(|| Self::of(error))
    }
}

/// Wraps the error, so that the conversion back loses nothing.
impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        let similar = match error.kind {
            ErrorKind::InvalidInput | ErrorKind::Config => io::ErrorKind::InvalidInput,
            ErrorKind::Unauthorized => io::ErrorKind::PermissionDenied,
            ErrorKind::NotFound => io::ErrorKind::NotFound,
            ErrorKind::Unsupported => io::ErrorKind::Unsupported,
            ErrorKind::Unavailable | ErrorKind::OutcomeUnknown => io::ErrorKind::TimedOut,
            ErrorKind::DiskFull => io::ErrorKind::StorageFull,
            ErrorKind::Damaged => io::ErrorKind::InvalidData,
            // The standard library retries its kind `Interrupted` without end.
            ErrorKind::Interrupted
            | ErrorKind::Conflict
            | ErrorKind::TooManyOpenFiles
            | ErrorKind::NotReady
            | ErrorKind::Incomplete
            | ErrorKind::Other => io::ErrorKind::Other,
        };
        Self::new(error.errno.map_or(similar, |errno| Self::from_raw_os_error(errno).kind()), error)
    }
}

/// Error whose variants each have a kind.
pub(crate) trait Classified: std::error::Error + Send + Sync + 'static {
    /// Returns the kind of the variant. An error number with a kind of its own overrules it.
    fn kind(&self) -> ErrorKind;

    /// Returns the kernel's error number, if the variant has one. By default, that is the number of its source.
    fn errno(&self) -> Option<i32> {
        self.source()?.downcast_ref::<io::Error>().and_then(Classified::errno)
    }
}

impl Classified for io::Error {
    fn kind(&self) -> ErrorKind {
        ErrorKind::of_io(self)
    }

    fn errno(&self) -> Option<i32> {
        self.raw_os_error().or_else(|| Error::inside(self)?.errno)
    }
}

/// Lets a [`Classified`] error convert to [`Error`] and to [`io::Error`]. With a second argument, it also gives all
/// values of the type that kind.
macro_rules! convertible {
    ($error:ty) => {
        impl From<$error> for $crate::base::error::Error {
            fn from(error: $error) -> Self {
                Self::of(error)
            }
        }

        impl From<$error> for std::io::Error {
            fn from(error: $error) -> Self {
                $crate::base::error::Error::of(error).into()
            }
        }
    };
    ($error:ty, $kind:ident) => {
        impl $crate::base::error::Classified for $error {
            fn kind(&self) -> $crate::base::error::ErrorKind {
                $crate::base::error::ErrorKind::$kind
            }
        }

        $crate::base::error::convertible!($error);
    };
}
pub(crate) use convertible;
