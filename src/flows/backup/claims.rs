//! Claims: files that stand for a running backup or restore, on file systems without locks.
//!
//! A run first writes its claim and then looks for others, so of two runs at least one sees the other. No timer ends a
//! claim. One of a process that has ended on this host is removed; any other one is named to the operator.

use std::path::{Path, PathBuf};
use std::{fs, io};

use serde::{Deserialize, Serialize};

use super::document::read_json;
use super::error::BackupError;
use crate::base::ids::ClusterId;
use crate::store::blocking::new_file::create_flushed;
use crate::store::blocking::random::new_cluster_id;

/// Beginning of the name of a backup's claim.
pub(super) const BACKUP: &str = "running-backup-";
/// Beginning of the name of a restore's claim.
pub(super) const RESTORE: &str = "running-restore-";

/// Claim of this process. Dropping the value removes the file.
#[derive(Debug)]
pub(super) struct Claim(PathBuf);

/// Content of a claim.
#[derive(Serialize, Deserialize)]
struct Process {
    /// Name and id of the machine.
    host: String,
    boot: String,
    /// Namespace in which the process has its id.
    namespace: PathBuf,
    id: u32,
}

impl Claim {
    pub(super) fn new(dir: &Path, kind: &str) -> io::Result<Self> {
        let claim = Self(dir.join(format!("{kind}{}", new_cluster_id())));
        create_flushed(&claim.0, &serde_json::to_vec(&Process::own())?, 0o600)?;
        Ok(claim)
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let _removed_by_a_later_run = fs::remove_file(&self.0);
    }
}

/// Returns a claim of this kind whose process may still run, other than `own`.
pub(super) fn other_claim(
    dir: &Path,
    kind: &str,
    own: Option<&Claim>,
) -> Result<Option<PathBuf>, BackupError> {
    for entry in fs::read_dir(dir).map_err(BackupError::disk(dir))? {
        let path = entry.map_err(BackupError::disk(dir))?.path();
        let id = path.file_name().and_then(|name| ClusterId::from_hex(name.to_str()?.strip_prefix(kind)?));
        if id.is_none() || own.is_some_and(|own| own.0 == path) {
            continue;
        }
        match read_json::<Process>(&path) {
            Ok(process) if process.has_ended() => drop(Claim(path)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Ok(_) | Err(_) => return Ok(Some(path)),
        }
    }
    Ok(None)
}

impl Process {
    fn own() -> Self {
        let text = |path: &str| fs::read_to_string(path).unwrap_or_default().trim().to_owned();
        Self {
            host: format!("{} {}", text("/proc/sys/kernel/hostname"), text("/etc/machine-id")),
            boot: text("/proc/sys/kernel/random/boot_id"),
            namespace: fs::read_link("/proc/self/ns/pid").unwrap_or_default(),
            id: std::process::id(),
        }
    }

    fn has_ended(&self) -> bool {
        let own = Self::own();
        if self.host != own.host || self.boot.is_empty() || own.boot.is_empty() {
            return false;
        }
        let is_gone = || !Path::new("/proc").join(self.id.to_string()).exists();
        self.boot != own.boot || (self.namespace == own.namespace && is_gone())
    }
}
