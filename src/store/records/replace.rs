//! Replaces small files atomically: writes the new file beside the old one, syncs and renames it, and syncs the folder.

use crate::uring::{Buffer, Core, Dir, Errno, File, OpenOptions};

/// Replaces the file of this name. The new file is durable when this returns. `make` gets the new, empty file, may
/// reserve space in it, and returns its bytes.
///
/// # Errors
/// The disk's error. The name may then refer to the old file or to the new one.
pub async fn replace<B: AsRef<[u8]>>(
    dir: &Dir,
    name: &str,
    make: impl AsyncFnOnce(&File) -> Result<B, Errno>,
) -> Result<(), Errno> {
    let new = format!("{name}.new");
    dir.remove(&new).await?;
    let options = OpenOptions { write: true, create: true, exclusive: true, ..OpenOptions::default() };
    let file = dir.open(&new, options).await?;
    let bytes = make(&file).await?;
    finish(dir, &new, &file, name, bytes.as_ref()).await
}

/// Replaces a file without which a full disk could not be freed. On a full disk, the new file comes from the ballast.
///
/// # Errors
/// The errors of `replace`.
pub async fn replace_needed(dir: &Dir, name: &str, bytes: &[u8]) -> Result<(), Errno> {
    let full = match replace(dir, name, async |_| Ok(bytes)).await {
        Err(errno) if errno.is_disk_full() => errno,
        done => return done,
    };
    let new = format!("{name}.new");
    let len = bytes.len() as u64;
    if !Core::current().ballast().take(dir, &new, len).await {
        return Err(full);
    }
    let file = dir.open(&new, OpenOptions { write: true, ..OpenOptions::default() }).await?;
    file.truncate(len).await?;
    finish(dir, &new, &file, name, bytes).await
}

async fn finish(dir: &Dir, new: &str, file: &File, name: &str, bytes: &[u8]) -> Result<(), Errno> {
    file.write_at(Buffer::from_bytes(bytes), 0..bytes.len(), 0).await.0?;
    file.sync_data().await?;
    dir.rename(new, dir, name).await?;
    dir.sync().await
}
