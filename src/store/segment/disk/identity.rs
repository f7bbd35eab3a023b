//! Identity of a file's content, as the file system reports it. Comparing identities reveals a change in place without
//! reading the file.

use std::fmt;

use crate::base::ids::UnixNanos;
use crate::uring::Stat;

/// Inode, size and time of the last change of one file below a root.
///
/// The device number is stored for builds that compare it, and is no part of the comparison: Linux may number a disk
/// anew at each start or mount, and all files below one root are on one file system.
#[derive(Clone, Copy, Eq, Debug)]
pub struct Identity {
    /// Device of the file system when the file was seen: major << 32 | minor. This field is not compared.
    pub device: u64,
    /// Inode number.
    pub inode: u64,
    /// Size in bytes.
    pub bytes: u64,
    /// Last change of the content.
    pub modified: UnixNanos,
}

impl PartialEq for Identity {
    fn eq(&self, other: &Self) -> bool {
        let Self { device: _, inode, bytes, modified } = *self;
        (inode, bytes, modified) == (other.inode, other.bytes, other.modified)
    }
}

impl Identity {
    /// Returns an identity that stands for this file in the name of an exchange, and that no file has. After a crash, a
    /// start therefore moves the file to quarantine instead of removing it.
    pub(in crate::store::segment) fn never_matched(self) -> Self {
        Self { modified: UnixNanos(!self.modified.0), ..self }
    }
}

impl From<Stat> for Identity {
    fn from(stat: Stat) -> Self {
        Self { device: stat.device, inode: stat.inode, bytes: stat.bytes, modified: stat.modified }
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "inode {} of {} bytes, changed at {}", self.inode, self.bytes, self.modified)
    }
}
