//! Files with the content of puts, before any segment has it. They share `checkpoints/`, which a start empties, and
//! become drafts as the files of a checkpoint do.

use crate::limits::{CHUNK_BYTES, INLINE_FILE_BYTES_MAX};
use crate::uring::{Buffer, Core};

use crate::segment::disk_error::{DiskError, Doing, failed};
use crate::segment::private_names::captured_name;
use crate::segment::store::Store;

impl Store {
    /// Creates a private file with this content, which is not flushed. Returns its name in `checkpoints_folder`.
    ///
    /// # Errors
    /// A disk operation fails. The file is removed again.
    pub async fn create_private(&self, content: &[u8]) -> Result<String, DiskError> {
        // No process has the number 0, so no checkpoint has this name.
        let name = captured_name(0, u64::from_le_bytes(Core::current().random()));
        let place = || format!("{}/{name}", self.checkpoints_folder());
        let created = self.0.folders.checkpoints.create(&name, false, content.len() as u64).await;
        let file = created.map_err(|errno| failed(Doing::Create, place())(errno))?;
        let mut buffer = Buffer::heap(content.len().min(CHUNK_BYTES));
        for (offset, chunk) in (0..).step_by(CHUNK_BYTES).zip(content.chunks(CHUNK_BYTES)) {
            buffer.memory_mut()[..chunk.len()].copy_from_slice(chunk);
            let (written, returned) = file.write_at(buffer, 0..chunk.len(), offset).await;
            if let Err(errno) = written {
                self.remove_private(&name).await;
                return Err(failed(Doing::Write, place())(errno));
            }
            buffer = returned;
        }
        Ok(name)
    }

    /// Returns the content of a private file that is small enough for the log. Returns `None` for any other file, and
    /// after an error, which `digest_taken` names.
    pub async fn read_private(&self, name: &str) -> Option<Vec<u8>> {
        let folder = &self.0.folders.checkpoints;
        match folder.stat_name(name).await.ok()?.bytes {
            0 => Some(Vec::new()),
            _ => Some(folder.read_small(name, INLINE_FILE_BYTES_MAX, false).await?.1.content),
        }
    }

    /// Removes the name of a private file.
    pub async fn remove_private(&self, name: &str) {
        if let Err(errno) = self.0.folders.checkpoints.remove(name).await {
            tracing::warn!(%errno, name, "the private file of a put is removed at the next start");
        }
    }
}
