//! Writes the files of an import, and hashes them on the way. See `store/segment/registration/imported.rs`.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::base::digest::{ChunkList, TreeHasher, sidecar_encode};
use crate::base::limits::CHUNK_BYTES;
use crate::store::segment::{IMPORTED_BYTES_MIN, IMPORTED_FOLDER, imported_name};
use crate::uring::unix_nanos;

use super::digests::kernel;

/// Writer of a new file for a shard, which leaves the file's chunk list for its registration.
pub struct ImportWriter<'a> {
    file: &'a File,
    hasher: TreeHasher,
}

impl<'a> ImportWriter<'a> {
    /// Returns a writer for an empty file that gets `bytes`, or `None` if a list is not worth it.
    #[must_use]
    pub fn new(file: &'a File, bytes: u64) -> Option<BufWriter<Self>> {
        (bytes >= IMPORTED_BYTES_MIN)
            .then(|| BufWriter::with_capacity(CHUNK_BYTES, Self { file, hasher: TreeHasher::new(kernel()) }))
    }

    /// Stores the list beside a shard's data directory. The file has its final content and time.
    ///
    /// # Errors
    /// The disk refuses, or does not tell when the file was created. The registration then reads the file.
    pub fn leave_list(self, segments: &Path) -> io::Result<()> {
        let facts = self.file.metadata()?;
        let tree = self.hasher.finish();
        if tree.len != facts.len() {
            return Ok(()); // the file shares its content with another one
        }
        let born = facts.created()?.duration_since(std::time::UNIX_EPOCH).map_err(io::Error::other)?;
        let times = [
            unix_nanos(facts.mtime(), facts.mtime_nsec() as u32),
            unix_nanos(born.as_secs().cast_signed(), born.subsec_nanos()),
        ];
        let root = tree.root;
        let folder = segments.with_file_name(IMPORTED_FOLDER);
        let chunks = ChunkList::from(tree).verify(root).map_err(io::Error::other)?;
        fs::create_dir_all(&folder)?;
        fs::write(
            folder.join(imported_name(facts.ino(), facts.len(), times)),
            [&root.0[..], &sidecar_encode(&chunks)].concat(),
        )
    }

    /// Removes the lists beside a shard's data directory.
    ///
    /// # Errors
    /// The disk refuses.
    pub fn remove_lists(segments: &Path) -> io::Result<()> {
        match fs::remove_dir_all(segments.with_file_name(IMPORTED_FOLDER)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            done => done,
        }
    }
}

impl Write for ImportWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes).inspect(|count| self.hasher.update(&bytes[..*count]))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
