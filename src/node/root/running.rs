//! Roots on which the engines of this process run. A lock on a root does not tell which process has it.

use std::fs;
use std::path::{Path, PathBuf};

use parking_lot::{Mutex, MutexGuard};

use crate::shard::types::error::OpenError;

static ROOTS: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());

/// Note that an engine runs on a root, for as long as the value exists.
#[derive(Debug)]
pub(crate) struct Running(PathBuf);

impl Running {
    pub(crate) fn on(root: &Path) -> Self {
        roots().push(root.to_owned());
        Self(root.to_owned())
    }

    /// Returns the error of an opening. It names another engine of this process if that has the root.
    pub(crate) fn explain(root: &Path, error: OpenError) -> OpenError {
        let (OpenError::InUse { path, .. }, Ok(root)) = (&error, fs::canonicalize(root)) else {
            return error;
        };
        let running = roots().clone();
        if !running.iter().any(|other| fs::canonicalize(other).is_ok_and(|other| other == root)) {
            return error;
        }
        let why = "another `Engine` of this process runs on the root; clone that one, or shut it down first";
        OpenError::InUse { path: path.clone(), why: why.to_owned() }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let mut roots = roots();
        if let Some(at) = roots.iter().position(|root| *root == self.0) {
            roots.swap_remove(at);
        }
    }
}

fn roots() -> MutexGuard<'static, Vec<PathBuf>> {
    ROOTS.lock()
}
