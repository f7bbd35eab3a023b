//! Interface between a checkpoint and the engine: the engine names its active files, and provides the two hooks that
//! freeze and thaw it.

use std::collections::BTreeSet;
use std::path::PathBuf;

use crate::base::limits::BATCH_OPERATIONS_MAX;
use crate::shard::types::checkpoint::CheckpointError;
use crate::state::manifest::SafePath;

/// Engine whose files change, as a checkpoint sees it. Both methods are called on threads that belong to the
/// checkpoint.
///
/// ```
/// use ringway::admin::checkpoint::{ActiveFile, ActiveFiles, CaptureMode, Frozen};
/// use std::path::PathBuf;
/// use std::sync::{Condvar, Mutex};
///
/// /// A log that is appended to, and what the writers look at before each record.
/// struct Log {
///     file: PathBuf,
///     bytes: Mutex<u64>,
///     frozen: Mutex<bool>,
///     thawed: Condvar,
/// }
///
/// impl ActiveFiles for Log {
///     fn freeze(&self) -> Result<Frozen, String> {
///         *self.frozen.lock().map_err(|_| "a writer has panicked")? = true;
///         let bytes = *self.bytes.lock().map_err(|_| "a writer has panicked")?;
///         Ok(vec![ActiveFile::new(&self.file, "log", CaptureMode::Copy { bytes })].into())
///     }
///
///     fn thaw(&self) {
///         if let Ok(mut frozen) = self.frozen.lock() {
///             *frozen = false;
///         }
///         self.thawed.notify_all();
///     }
/// }
///
/// /// At most 200 ms still, then on every replica or an error.
/// fn checkpoint(shard: &ringway::Shard, log: std::sync::Arc<Log>) {
///     use ringway::{ChangeOptions, Durability};
///     let lease = std::time::Duration::from_millis(200);
///     match shard.admin().checkpoint(log, lease, ChangeOptions::durable(Durability::Landed(3))).wait() {
///         Ok(done) => println!("{} files at {}", done.files, done.committed.index),
///         Err(error) => println!("no checkpoint: {error}"),
///     }
/// }
/// ```
pub trait ActiveFiles: Send + Sync {
    /// Blocks all writers, and returns the content of the checkpoint. The call may take its time, but that time counts
    /// towards the lease.
    ///
    /// # Errors
    /// The reason why no checkpoint can be made now. The engine blocks no writer in this case, and `thaw` is not
    /// called.
    fn freeze(&self) -> Result<Frozen, String>;

    /// Lets the writers continue. It is called once for each `freeze` that returned `Ok` or panicked, on any thread. If
    /// the lease has ended, files may still be being copied at that time.
    fn thaw(&self);
}

/// Content of a checkpoint.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Frozen {
    /// Files to link or copy.
    pub files: Vec<ActiveFile>,
    /// Paths to delete: an earlier checkpoint registered them, and this one no longer has them.
    pub deleted: Vec<String>,
}

/// File that an engine writes to, or has written to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ActiveFile {
    /// Path of the file: absolute, or relative to the shard's directory.
    pub file: PathBuf,
    /// Path under which the captured file is registered as a segment, and under which it is stored in the shard's
    /// directory. The name belongs to Ringway: the engine itself has no file there.
    pub path: String,
    /// Way in which the file is captured.
    pub how: CaptureMode,
}

/// Way in which an active file is captured.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CaptureMode {
    /// By a hard link. This suits a file to which nothing writes after the freeze, such as a rotated log. The file has
    /// to be on the file system of the shard's directory.
    Link,
    /// By a copy of its first `bytes` bytes. This suits a file that is written to again after the thaw.
    Copy {
        /// Length in bytes of the part that belongs to the checkpoint.
        bytes: u64,
    },
}

impl ActiveFile {
    /// Returns the file, to be registered under `path`.
    #[must_use]
    pub fn new(file: impl Into<PathBuf>, path: impl Into<String>, how: CaptureMode) -> Self {
        Self { file: file.into(), path: path.into(), how }
    }
}

impl From<Vec<ActiveFile>> for Frozen {
    fn from(files: Vec<ActiveFile>) -> Self {
        Self { files, deleted: Vec::new() }
    }
}

impl Frozen {
    /// Checks the number of files and their paths, before any file is touched.
    pub(super) fn check(&self) -> Result<(), CheckpointError> {
        let paths = self.files.iter().map(|file| &file.path).chain(&self.deleted);
        let refuse = |path: &str, why: String| {
            Err(CheckpointError::Path { path: path.escape_debug().to_string(), why })
        };
        let count = self.files.len() + self.deleted.len();
        if count == 0 || count > BATCH_OPERATIONS_MAX {
            return Err(CheckpointError::Count { count, most: BATCH_OPERATIONS_MAX });
        }
        let mut seen = BTreeSet::new();
        for path in paths {
            if let Err(error) = SafePath::parse(path) {
                return refuse(path, error.to_string());
            }
            if !seen.insert(path) {
                return refuse(path, "it is named twice".to_owned());
            }
        }
        Ok(())
    }
}
