//! Copies bytes between open files.

use std::ops::Range;

use crate::base::limits::CHUNK_BYTES;
use crate::store::segment::disk_error::{DiskError, Doing, failed, failed_at};
use crate::store::segment::path::TAILS_FOLDER;
use crate::uring::{Buffer, Errno, File};

/// Copies the first bytes of a file into an empty one, or shares them where the file system can.
///
/// # Errors
/// The disk's error, or a file that is shorter.
pub async fn copy_start(from: &File, to: &File, len: u64) -> Result<(), DiskError> {
    if len > 0 && from.reflink_to(to).await.is_ok() {
        return to.truncate(len).await.map_err(failed(Doing::Truncate, TAILS_FOLDER));
    }
    copy_range(from, to, 0..len).await
}

/// Copies bytes of a file to the same offsets of another one, or of the file itself.
///
/// # Errors
/// The disk's error, or a file that is shorter.
pub async fn copy_range(from: &File, to: &File, range: Range<u64>) -> Result<(), DiskError> {
    let mut at = range.start;
    let len = range.end;
    let mut buffer = Buffer::heap(CHUNK_BYTES);
    while at < len {
        let bytes = usize::try_from((len - at).min(CHUNK_BYTES as u64)).expect("a chunk fits the memory");
        let (read, back) = from.read_at(buffer, 0..bytes, at).await;
        if read.map_err(failed_at(Doing::Read, TAILS_FOLDER, at))? < bytes {
            return Err(failed_at(Doing::Read, TAILS_FOLDER, at)(Errno::IO));
        }
        let (written, back) = to.write_at(back, 0..bytes, at).await;
        written.map_err(failed_at(Doing::Write, TAILS_FOLDER, at))?;
        buffer = back;
        at += bytes as u64;
    }
    Ok(())
}
