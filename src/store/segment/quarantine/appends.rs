//! Keeps the copies of growing files that may have acknowledged appends, and bytes that other copies have outvoted.

use crate::base::digest::chunk_digest;
use crate::store::segment::disk::bytes::{read_all, write_file};
use crate::store::segment::disk::look::{identity_of, look_at};
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::path::RelativePath;
use crate::uring::{Dir, File, OpenOptions};

use super::state::Quarantine;

/// Beginning of the names in `quarantine/` of copies that may have acknowledged appends.
const APPENDS: &str = "appends-";

impl Quarantine {
    /// Moves the copy of a growing file to quarantine, where `appends_set_aside` lists it. A repeated call is no error.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn set_appends_aside(
        &self,
        file: &File,
        folder: &Dir,
        name: &str,
        path: &RelativePath,
        why: &str,
    ) -> Result<(), DiskError> {
        quarantine_appends(&self.folder, file, folder, name, path.as_str(), why).await
    }

    /// Keeps bytes of a growing file that are about to be replaced, durably. They are at most one chunk.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn keep_outvoted(&self, path: &RelativePath, at: u64, bytes: &[u8]) -> Result<(), DiskError> {
        let kernel = self.base.disk.kernel();
        let digest = chunk_digest(kernel, bytes);
        // A repeated call finds the same name, and other bytes never do.
        let name = format!("outvoted-{}", chunk_digest(kernel, format!("{path} {at} {digest}").as_bytes()));
        let why = format!(
            "{path}\nthe copy had these bytes from offset {at} on, and other copies had other ones\n"
        );
        write_file(&self.folder, &name, bytes).await?;
        write_file(&self.folder, &format!("{name}.why"), why.as_bytes()).await?;
        self.folder.sync().await.map_err(failed(Doing::SyncFolder, "quarantine"))
    }

    /// Returns the copies of growing files in `quarantine/`: the name there, the former path, and the reason.
    ///
    /// # Errors
    /// The folder cannot be listed.
    pub async fn appends_set_aside(&self) -> Result<Vec<(String, String, String)>, DiskError> {
        let quarantine = &self.folder;
        let names = quarantine.list().await.map_err(failed(Doing::Read, "quarantine"))?;
        let mut kept = Vec::new();
        for name in names.iter().filter_map(|name| std::str::from_utf8(&name.bytes).ok()) {
            if !name.starts_with(APPENDS) || name.contains('.') {
                continue;
            }
            let text = match quarantine.open(&format!("{name}.why"), OpenOptions::default()).await {
                Ok(file) => read_all(&file, name).await.unwrap_or_default(),
                Err(_) => Vec::new(),
            };
            let text = String::from_utf8_lossy(&text);
            let told = text.trim_end().rsplit_once('\n');
            let (path, why) = told.unwrap_or((name, "the copy of a growing file was set aside"));
            kept.push((name.to_owned(), path.to_owned(), why.to_owned()));
        }
        Ok(kept)
    }
}

/// Moves the copy of a growing file to the folder `quarantine`. A repeated call is no error.
///
/// # Errors
/// A disk operation fails.
pub async fn quarantine_appends(
    quarantine: &Dir,
    file: &File,
    folder: &Dir,
    file_name: &str,
    path: &str,
    why: &str,
) -> Result<(), DiskError> {
    let found = identity_of(file, path).await?;
    // No other file has this inode while the copy exists, so the rename replaces none.
    let name = format!("{APPENDS}{:x}-{:x}", found.inode, found.modified.0);
    file.sync_data().await.map_err(failed(Doing::SyncData, path))?;
    if look_at(folder, file_name, path).await?.is_some() {
        write_file(quarantine, &format!("{name}.why"), format!("{path}\n{why}\n").as_bytes()).await?;
        folder.rename(file_name, quarantine, &name).await.map_err(failed(Doing::Rename, path))?;
    }
    quarantine.sync().await.map_err(failed(Doing::SyncFolder, "quarantine"))?;
    folder.sync().await.map_err(failed(Doing::SyncFolder, path))
}
