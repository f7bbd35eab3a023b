//! Gives a draft the content of another file, without a read or a write of it.

use super::draft::Draft;
use crate::base::limits::IO_ALIGNMENT;
use crate::store::segment::disk_error::{DiskError, Doing};
use crate::uring::{Errno, File};

impl Draft {
    /// Shares the extents of a whole file of so many bytes at an aligned offset. A file whose length is not aligned
    /// ends the draft. Returns false where the file system cannot share them.
    ///
    /// # Errors
    /// The disk is full, a disk operation fails, or the source has another length.
    pub async fn share(&self, offset: u64, source: &File, bytes: u64) -> Result<bool, DiskError> {
        let file = self.file()?;
        let end = offset + bytes;
        // A part of a block is shared only at the end of a file, and the draft may have room beyond it.
        if !bytes.is_multiple_of(IO_ALIGNMENT as u64)
            && file.stat().await.map_err(self.failed(Doing::Stat))?.bytes > end
        {
            file.truncate(end).await.map_err(self.failed(Doing::Truncate))?;
        }
        match source.reflink_at(&file, offset).await {
            Ok(()) => {}
            Err(errno) if errno == Errno::IO || errno.is_disk_full() => {
                return Err(self.failed(Doing::Write)(errno));
            }
            // File systems and sandboxes refuse the call with many different errors.
            Err(_) => return Ok(false),
        }
        if source.stat().await.map_err(self.failed(Doing::Stat))?.bytes != bytes {
            return Err(self.failed(Doing::Write)(Errno::IO));
        }
        self.note_progress();
        Ok(true)
    }
}
