//! Root directory of `ringway up`: its lock, and durable writes of small files.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use ringway::internal::replace_durably;

use crate::cli::process::exit::{Exit, Failure, at};

/// Locked root. No other `ringway up` can use it while this value exists.
pub(super) struct Root {
    /// Absolute path of the root.
    pub(super) path: PathBuf,
    _lock: File,
}

impl Root {
    /// Creates the root if it does not exist, and locks it.
    pub(super) fn take(path: &Path) -> Result<Self, Failure> {
        let at = at(path);
        DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(at)?;
        let path = fs::canonicalize(path).map_err(at)?;
        if path.join("identity").exists() {
            let why =
                format!("{}: this is the root of one node; give the directory above it", path.display());
            return Err(Failure::new(Exit::Config, why));
        }
        let lock =
            File::options().create(true).truncate(false).write(true).open(path.join("lock")).map_err(at)?;
        match lock.try_lock() {
            Ok(()) => Ok(Self { path, _lock: lock }),
            Err(TryLockError::WouldBlock) => {
                Err(Failure::failed(format!("{}: another `ringway up` runs there", path.display())))
            }
            Err(TryLockError::Error(error)) => Err(at(error)),
        }
    }
}

/// Writes a file atomically: after a power cut, it has its whole content or does not exist.
pub(super) fn write_durably(path: &Path, bytes: &[u8]) -> Result<(), Failure> {
    replace_durably(path, bytes, 0o600).map_err(at(path))
}
