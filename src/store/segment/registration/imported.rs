//! Chunk lists that an import has computed while it wrote files. The registration of such a file does not read it.
//!
//! A list is only a shortcut, and is not flushed. Its name has the inode, size, modification time and birth time of
//! its file, so it fits no other file. The import removes the lists when it has registered the files.

use crate::base::digest::{VerifiedChunks, sidecar_decode};
use crate::base::ids::{Digest, UnixNanos};
use crate::base::limits::CHUNK_BYTES;
use crate::store::segment::disk::bytes::read_all;
use crate::uring::{Dir, File, OpenOptions};

use super::state::Registration;

/// Folder of the lists, beside a shard's data directory.
pub const IMPORTED_FOLDER: &str = "imported";
/// Size in bytes from which a file has a list. For a smaller file, the list would cost more than the read.
pub const IMPORTED_BYTES_MIN: u64 = CHUNK_BYTES as u64 + 1;

/// Returns the name of a file's list. The list has the root, and then the bytes of a sidecar.
#[must_use]
pub fn imported_name(inode: u64, bytes: u64, [modified, born]: [UnixNanos; 2]) -> String {
    format!("{inode:x}-{bytes:x}-{:x}-{:x}", modified.0, born.0)
}

impl Registration {
    /// Returns the list that an import has left for this very file.
    pub(super) async fn imported_list(&self, file: &File) -> Option<VerifiedChunks> {
        let folder =
            Dir::open_root(&format!("{}/{IMPORTED_FOLDER}", self.base.disk.options.private)).await.ok()?;
        let stat = file.stat().await.ok()?;
        let name = imported_name(stat.inode, stat.bytes, [stat.modified, stat.born?]);
        let bytes = read_all(&folder.open(&name, OpenOptions::default()).await.ok()?, &name).await.ok()?;
        let (root, list) = bytes.split_first_chunk()?;
        sidecar_decode(list, Digest(*root)).ok().filter(|chunks| chunks.len() == stat.bytes)
    }
}
