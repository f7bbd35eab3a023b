//! Reads and writes small files as a whole: maps, chunk lists and the inventory.

use crate::base::limits::CHUNK_BYTES;
use crate::uring::{Buffer, Dir, Errno, File, OpenOptions};

use crate::store::segment::disk_error::{DiskError, Doing, failed, failed_at};

/// Reads a whole file.
pub(in crate::store::segment) async fn read_all(file: &File, name: &str) -> Result<Vec<u8>, DiskError> {
    let mut out = Vec::new();
    read_into(file, name, &mut out).await?;
    Ok(out)
}

/// Appends the whole file to `out`. After an error, `out` has the bytes before the first piece that cannot be read.
pub(in crate::store::segment) async fn read_into(
    file: &File,
    name: &str,
    out: &mut Vec<u8>,
) -> Result<(), DiskError> {
    let bytes = file.stat().await.map_err(failed(Doing::Stat, name))?.bytes;
    let bytes = usize::try_from(bytes).expect("a file that we wrote fits the memory");
    out.reserve_exact(bytes);
    let mut buffer = Buffer::heap(bytes.min(CHUNK_BYTES));
    loop {
        let span = 0..buffer.capacity();
        let at = out.len() as u64;
        let (result, back) = file.read_at(buffer, span, at).await;
        buffer = back;
        let count = result.map_err(failed_at(Doing::Read, name, at))?;
        out.extend_from_slice(&buffer.memory()[..count]);
        if count < buffer.capacity() {
            return Ok(());
        }
    }
}

/// Writes `bytes` at `offset`.
pub(in crate::store::segment) async fn write_all(
    file: &File,
    name: &str,
    bytes: &[u8],
    offset: u64,
) -> Result<(), DiskError> {
    let mut at = offset;
    for piece in bytes.chunks(CHUNK_BYTES) {
        let (result, _) = file.write_at(Buffer::from_bytes(piece), 0..piece.len(), at).await;
        result.map_err(failed_at(Doing::Write, name, at))?;
        at += piece.len() as u64;
    }
    Ok(())
}

/// Creates an empty file. A file that has the name loses it, and keeps its content: e2fsck may have brought the name
/// back as a link to a segment (kernel-notes/fsync-and-rename.md).
pub(in crate::store::segment) async fn create_anew(folder: &Dir, name: &str) -> Result<File, DiskError> {
    let options = OpenOptions { write: true, create: true, exclusive: true, ..OpenOptions::default() };
    // A third attempt is needed only if another task has created the file meanwhile.
    loop {
        match folder.open(name, options).await {
            Err(Errno::EXISTS) => folder.remove(name).await.map_err(failed(Doing::Create, name))?,
            created => return created.map_err(failed(Doing::Create, name)),
        }
    }
}

/// Creates a file of exactly these bytes and makes its content durable. The name is durable only once the folder was
/// synced.
pub(in crate::store::segment) async fn write_file(
    folder: &Dir,
    name: &str,
    bytes: &[u8],
) -> Result<File, DiskError> {
    let file = create_anew(folder, name).await?;
    write_all(&file, name, bytes, 0).await?;
    file.sync_segment().await.map_err(failed(Doing::SyncData, name))?;
    Ok(file)
}
