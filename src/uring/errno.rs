//! The kernel's error numbers as one type with named constants, so that callers never parse an error text.

use std::fmt;

use crate::base::error::{Classified, Error, ErrorKind};

/// Addition to the text of `EMFILE`. Any operation may fail that way, and the remedy of its problem mostly blames the
/// disk.
const LIMIT: &str = ", which comes from the limit of open files (`ulimit -n`, systemd LimitNOFILE=)";

/// An error number of Linux (errno(3)).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, thiserror::Error)]
#[error("{}{}", std::io::Error::from_raw_os_error(self.0), if self.0 == libc::EMFILE { LIMIT } else { "" })]
pub struct Errno(pub i32);

impl Errno {
    /// No such file or directory.
    pub const NOT_FOUND: Self = Self(libc::ENOENT);
    /// The name exists already.
    pub const EXISTS: Self = Self(libc::EEXIST);
    /// Input or output error of the device.
    pub const IO: Self = Self(libc::EIO);
    /// No space left on the device.
    pub const NO_SPACE: Self = Self(libc::ENOSPC);
    /// The operation was cancelled.
    pub const CANCELED: Self = Self(libc::ECANCELED);
    /// The argument is not valid, or the file system does not know the option.
    pub const INVALID: Self = Self(libc::EINVAL);
    /// The descriptor is not open.
    pub const BAD_DESCRIPTOR: Self = Self(libc::EBADF);
    /// Not supported here.
    pub const NOT_SUPPORTED: Self = Self(libc::EOPNOTSUPP);
    /// The peer reset the connection.
    pub const RESET: Self = Self(libc::ECONNRESET);
    /// No socket listens at the address.
    pub const REFUSED: Self = Self(libc::ECONNREFUSED);
    /// The connection is closed for sending.
    pub const BROKEN_PIPE: Self = Self(libc::EPIPE);
    /// The address is in use.
    pub const ADDRESS_IN_USE: Self = Self(libc::EADDRINUSE);
    /// The time ran out.
    pub const TIMED_OUT: Self = Self(libc::ETIMEDOUT);
    /// Try again later: a lock is held, or a resource is short for now.
    pub const AGAIN: Self = Self(libc::EAGAIN);
    /// Not enough memory, or RLIMIT_MEMLOCK is reached.
    pub const NO_MEMORY: Self = Self(libc::ENOMEM);
    /// The socket, or the system, has no more memory for bytes to send.
    pub const NO_BUFFERS: Self = Self(libc::ENOBUFS);
    /// The path leaves its directory (openat2's RESOLVE_BENEATH), or the link crosses file systems.
    pub const CROSSES: Self = Self(libc::EXDEV);
    /// The path contains a symbolic link where none is allowed (openat2's RESOLVE_NO_SYMLINKS).
    pub const LOOP: Self = Self(libc::ELOOP);
    /// The path is not a directory.
    pub const NOT_A_DIRECTORY: Self = Self(libc::ENOTDIR);
    /// The path is a directory.
    pub const IS_A_DIRECTORY: Self = Self(libc::EISDIR);
    /// The directory has entries.
    pub const NOT_EMPTY: Self = Self(libc::ENOTEMPTY);
    /// A name, or a whole path, is longer than the file system or the kernel accepts.
    pub const NAME_TOO_LONG: Self = Self(libc::ENAMETOOLONG);
    /// The file has too many hard links.
    pub const TOO_MANY_LINKS: Self = Self(libc::EMLINK);
    /// The process has as many open files as it may.
    pub const TOO_MANY_FILES: Self = Self(libc::EMFILE);
    /// A signal interrupted the call before it did anything.
    pub const INTERRUPTED: Self = Self(libc::EINTR);

    /// Returns the number in an error or in one of its sources.
    pub(crate) fn behind(error: &(dyn std::error::Error + 'static)) -> Option<Self> {
        std::iter::successors(Some(error), |error| error.source()).find_map(|error| {
            let of_std = error.downcast_ref::<std::io::Error>().and_then(Classified::errno);
            let of_common = error.downcast_ref::<Error>().and_then(Error::errno);
            of_std.or(of_common).map(Self).or(error.downcast_ref().copied())
        })
    }

    /// Whether the disk, or the caller's quota, is full.
    #[must_use]
    pub fn is_disk_full(self) -> bool {
        self.0 == libc::ENOSPC || self.0 == libc::EDQUOT
    }

    /// Whether the process or the system lacks descriptors or memory. That may pass, and says nothing about a file.
    #[must_use]
    pub fn is_shortage(self) -> bool {
        [libc::EMFILE, libc::ENFILE, libc::ENOMEM].contains(&self.0)
    }

    /// Whether the system forbids the call to this process: a permission is missing, or a seccomp filter refuses it.
    #[must_use]
    pub fn is_forbidden(self) -> bool {
        [libc::EPERM, libc::EACCES, libc::ENOSYS].contains(&self.0)
    }

    /// Whether a file cannot be read and a retry does not help: the device fails, the file system is damaged, or the
    /// process has no permission.
    #[must_use]
    pub fn is_unreadable(self) -> bool {
        self.is_damage() || [libc::EACCES, libc::EPERM].contains(&self.0)
    }

    /// Whether the device fails or the file system is damaged.
    #[must_use]
    pub fn is_damage(self) -> bool {
        [libc::EIO, libc::EUCLEAN, libc::EBADMSG].contains(&self.0)
    }
}

impl fmt::Debug for Errno {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Errno({}: {self})", self.0)
    }
}

impl From<Errno> for std::io::Error {
    fn from(errno: Errno) -> Self {
        Self::from_raw_os_error(errno.0)
    }
}

impl From<Errno> for Error {
    fn from(errno: Errno) -> Self {
        Self::of(errno)
    }
}

impl Classified for Errno {
    fn kind(&self) -> ErrorKind {
        ErrorKind::of_io(&(*self).into())
    }

    fn errno(&self) -> Option<i32> {
        Some(self.0)
    }
}

impl From<std::io::Error> for Errno {
    fn from(error: std::io::Error) -> Self {
        Self(error.raw_os_error().unwrap_or(libc::EIO))
    }
}
