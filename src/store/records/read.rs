//! Reads small files in one piece.

use crate::uring::{Buffer, Dir, Errno, File, OpenOptions};

/// Reads a small file as a whole. Returns `None` if there is none.
pub(crate) async fn read_whole(dir: &Dir, name: &str) -> Result<Option<Vec<u8>>, Errno> {
    let Some(file) = open_existing(dir, name).await? else { return Ok(None) };
    let bytes = usize::try_from(file.stat().await?.bytes).map_err(|_| Errno::INVALID)?;
    Ok(Some(read_start(&file, bytes).await?.filled().to_vec()))
}

/// Opens a file for reading. Returns `None` if there is none.
pub(crate) async fn open_existing(dir: &Dir, name: &str) -> Result<Option<File>, Errno> {
    match dir.open(name, OpenOptions::default()).await {
        Err(Errno::NOT_FOUND) => Ok(None),
        file => file.map(Some),
    }
}

/// Returns a buffer that is filled with the first bytes of a file, at most `bytes_max`.
pub(crate) async fn read_start(file: &File, bytes_max: usize) -> Result<Buffer, Errno> {
    let (count, mut buffer) = file.read_at(Buffer::heap(bytes_max), 0..bytes_max, 0).await;
    buffer.set_filled(count?);
    Ok(buffer)
}
