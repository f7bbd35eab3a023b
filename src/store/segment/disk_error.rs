//! Errors of disk operations: the operation, the file, the offset and the kernel's error number. All other errors of
//! this module build on them.

use std::fmt;

use crate::base::error::{Classified, ErrorKind, convertible};
use crate::uring::Errno;

/// Operation on the disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Doing {
    /// Opening a file or folder.
    Open,
    /// Creating a file or folder.
    Create,
    /// Reading.
    Read,
    /// Writing.
    Write,
    /// Allocating blocks.
    Allocate,
    /// Setting the size.
    Truncate,
    /// Making a file's content durable.
    SyncData,
    /// Making a folder's names durable.
    SyncFolder,
    /// Renaming.
    Rename,
    /// Creating a hard link.
    Link,
    /// Removing a name.
    Unlink,
    /// Listing a folder.
    List,
    /// Reading the metadata of a file.
    Stat,
    /// Setting owner, mode and time.
    SetAttributes,
    /// Taking the lock.
    Lock,
}

/// Disk operation that failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub struct DiskError {
    /// Operation that was requested.
    pub doing: Doing,
    /// Path of the file below the segments' root, or below the private folder.
    pub path: String,
    /// Offset in the file, in bytes.
    pub offset: u64,
    /// Error of the kernel.
    #[source]
    pub errno: Errno,
}

impl DiskError {
    /// Returns whether the disk, or the quota on it, is full.
    #[must_use]
    pub fn is_disk_full(&self) -> bool {
        self.errno.is_disk_full()
    }
}

impl Classified for DiskError {
    fn kind(&self) -> ErrorKind {
        ErrorKind::Other
    }

    fn errno(&self) -> Option<i32> {
        Some(self.errno.0)
    }
}

convertible!(DiskError);

/// Returns a function for `map_err` that adds the operation and the file to the kernel's error.
pub(super) fn failed(doing: Doing, path: impl fmt::Display) -> impl FnOnce(Errno) -> DiskError {
    failed_at(doing, path, 0)
}

/// Returns a function like `failed`, which also adds the offset in the file.
pub(super) fn failed_at(
    doing: Doing,
    path: impl fmt::Display,
    offset: u64,
) -> impl FnOnce(Errno) -> DiskError {
    move |errno| DiskError { doing, path: path.to_string(), offset, errno }
}

impl fmt::Display for Doing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Open => "opening",
            Self::Create => "creating",
            Self::Read => "reading",
            Self::Write => "writing",
            Self::Allocate => "allocating blocks for",
            Self::Truncate => "setting the size of",
            Self::SyncData => "making the content durable of",
            Self::SyncFolder => "making the names durable of",
            Self::Rename => "renaming",
            Self::Link => "linking",
            Self::Unlink => "removing",
            Self::List => "listing",
            Self::Stat => "asking for facts about",
            Self::SetAttributes => "setting owner, mode and time of",
            Self::Lock => "locking",
        })
    }
}

impl fmt::Display for DiskError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:?}", self.doing, self.path)?;
        if self.offset > 0 {
            write!(f, " at byte {}", self.offset)?;
        }
        write!(f, ": {}", self.errno)
    }
}
