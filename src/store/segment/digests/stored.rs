//! Stored digests of a version of several chunks: its chunk list, and the digests of its leaves.
//!
//! The leaves are a cache. Their file is never flushed, any core writes to it, and a failure only costs time. A reader
//! checks each record against the chunk list.

use std::cell::OnceCell;
use std::rc::Rc;
use std::sync::Arc;

use crate::base::digest::{LEAF_RECORD_BYTES, VerifiedChunks, sidecar_decode, sidecar_encode};
use crate::base::ids::{Digest, SegmentId};
use crate::base::log_target;
use crate::store::segment::disk::bytes::{create_anew, read_all, write_all, write_file};
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::path::PRIVATE_FOLDER;
use crate::store::segment::private_names::SegmentVersion;
use crate::store::segment::want::Want;
use crate::uring::{Buffer, Core, Dir, DiskFull, Errno, File, OpenOptions, Priority, Reach, Reserve, Room};

use super::state::Digests;

/// Access of one core to the stored digests of a version.
#[derive(Clone)]
pub(crate) struct StoredDigests {
    version: SegmentVersion,
    folder: OnceCell<Dir>,
    /// Absolute path by which a core without the store opens the folder.
    folder_path: Option<Arc<str>>,
}

impl Digests {
    pub(crate) fn stored_digests(&self, want: &Want) -> StoredDigests {
        self.stored_of(want.version())
    }

    /// Returns the absolute path of the file that may have the digests of a version's leaves.
    pub(crate) fn path_of_leaves(&self, id: SegmentId, root: Digest) -> String {
        format!("{}/{}", self.digests_folder(), SegmentVersion { id, root }.leaves())
    }

    pub(in crate::store::segment) fn digests_folder(&self) -> String {
        format!("{}/{PRIVATE_FOLDER}/digests", self.disk.options.private)
    }

    pub(in crate::store::segment) fn stored_of(&self, version: SegmentVersion) -> StoredDigests {
        StoredDigests { version, folder: self.folder.clone().into(), folder_path: None }
    }

    /// Makes the content of a chunk list durable, but not its name.
    pub(in crate::store::segment) async fn write_list(
        &self,
        version: SegmentVersion,
        chunks: &VerifiedChunks,
    ) -> Result<(), DiskError> {
        write_file(&self.folder, &version.to_string(), &sidecar_encode(chunks)).await?;
        if !chunks.leaf_records().is_empty() {
            Box::pin(self.stored_of(version).keep_leaves(0, chunks.leaf_records())).await;
        }
        Ok(())
    }

    pub(in crate::store::segment) async fn read_list(
        &self,
        version: SegmentVersion,
    ) -> Option<VerifiedChunks> {
        self.stored_of(version).list().await
    }

    /// Gives a version the stored digests of another one with its content. A read computes missing ones.
    pub(in crate::store::segment) async fn link_list(
        &self,
        from: SegmentVersion,
        to: SegmentVersion,
    ) -> Result<(), DiskError> {
        let folder = &self.folder;
        match folder.link(&from.to_string(), folder, &to.to_string()).await {
            Ok(()) => {
                let _reads_write_them_again = folder.link(&from.leaves(), folder, &to.leaves()).await;
                Ok(())
            }
            Err(errno) if errno.is_disk_full() || errno.is_shortage() => Err(failed(Doing::Link, to)(errno)),
            Err(Errno::EXISTS | Errno::NOT_FOUND) => Ok(()),
            // The list has all the links that it can have.
            Err(_) => match self.read_list(from).await {
                Some(chunks) => self.write_list(to, &chunks).await,
                None => Ok(()),
            },
        }
    }

    /// Removes the stored digests of a version.
    pub(in crate::store::segment) async fn unlink_list(
        &self,
        version: SegmentVersion,
    ) -> Result<(), DiskError> {
        let folder = &self.folder;
        match folder.unlink(&version.to_string()).await {
            // Most segments have one chunk. The next start removes leaves that have lost their list.
            Err(Errno::NOT_FOUND) => Ok(()),
            Err(errno) => Err(failed(Doing::Unlink, version)(errno)),
            Ok(()) => {
                self.unlink_leaves(version).await;
                Ok(())
            }
        }
    }

    pub(in crate::store::segment) async fn unlink_leaves(&self, version: SegmentVersion) {
        let _tried_at_the_next_start = self.folder.remove(&version.leaves()).await;
    }
}

impl StoredDigests {
    pub(in crate::store::segment) fn at(folder_path: Arc<str>, version: SegmentVersion) -> Self {
        Self { version, folder: OnceCell::new(), folder_path: Some(folder_path) }
    }

    /// Returns the chunk list, if its sidecar exists and is valid.
    pub(crate) async fn list(&self) -> Option<VerifiedChunks> {
        let name = self.version.to_string();
        let bytes = read_all(&self.open(&name).await?, &name).await.ok()?;
        sidecar_decode(&bytes, self.version.root).ok()
    }

    /// Returns the stored record of a chunk's leaves, which may be anything.
    pub(crate) async fn leaves(&self, index: u32) -> Option<[u8; LEAF_RECORD_BYTES]> {
        let file = self.open(&self.version.leaves()).await?;
        let (read, buffer) =
            file.read_at(Buffer::heap(LEAF_RECORD_BYTES), 0..LEAF_RECORD_BYTES, at(index)).await;
        buffer.memory()[..read.ok()?].try_into().ok()
    }

    /// Returns the stored records of at most so many chunks.
    pub(crate) async fn all_leaves(&self, chunk_count: usize) -> Vec<u8> {
        let Some(file) = self.open(&self.version.leaves()).await else { return Vec::new() };
        let bytes = chunk_count * LEAF_RECORD_BYTES;
        let (read, mut buffer) = file.read_at(Buffer::of_vector(vec![0; bytes]), 0..bytes, 0).await;
        buffer.set_filled(read.unwrap_or(0));
        buffer.into_vector()
    }

    /// Stores the record of a chunk, unless it is stored, or the disk is so full that a cache has no place on it.
    pub(crate) async fn mend_leaves(&self, index: u32, record: &[u8; LEAF_RECORD_BYTES]) {
        if self.leaves(index).await.as_ref() == Some(record) {
            return;
        }
        let Some(folder) = self.folder().await else { return };
        let reserve = Reserve::on(folder.clone());
        if reserve.grant(Room::of_file(LEAF_RECORD_BYTES as u64), Reach::BeforeReserve).await.is_some() {
            Box::pin(self.keep_leaves(index, record)).await;
        }
    }

    /// Does the same in a task of this core, which needs no open store. The task keeps `counted` until it ends.
    pub(crate) fn mend_leaves_later(&self, index: u32, record: [u8; LEAF_RECORD_BYTES], counted: Rc<()>) {
        let stored = self.clone();
        drop(Core::current().spawn(Priority::Bulk, async move {
            stored.mend_leaves(index, &record).await;
            drop(counted);
        }));
    }

    async fn keep_leaves(&self, first: u32, records: &[u8]) {
        let Some(folder) = self.folder().await else { return };
        let name = self.version.leaves();
        let write = async {
            let file = match folder
                .open_with_stat(&name, OpenOptions { write: true, ..OpenOptions::default() })
                .await
            {
                // e2fsck may have brought the name back as a link to a segment (kernel-notes/fsync-and-rename.md).
                Ok((file, stat)) if stat.links == 1 => file,
                Ok(_) | Err(_) => self.create_leaves(folder, &name).await?,
            };
            write_all(&file, &name, records, at(first)).await
        };
        if let Err(error) = DiskFull::if_room(write).await {
            tracing::debug!(target: log_target::SEGMENT, %error, "the digests of leaves are not stored");
        }
    }

    /// Creates the file of the leaves. It keeps its name only beside a list, because a removal takes the list first.
    async fn create_leaves(&self, folder: &Dir, name: &str) -> Result<File, DiskError> {
        let file = create_anew(folder, name).await?;
        if folder.stat_name(&self.version.to_string()).await.is_err() {
            folder.remove(name).await.map_err(failed(Doing::Unlink, name))?;
        }
        Ok(file)
    }

    async fn open(&self, name: &str) -> Option<File> {
        self.folder().await?.open(name, OpenOptions::default()).await.ok()
    }

    async fn folder(&self) -> Option<&Dir> {
        if self.folder.get().is_none() {
            let opened = Dir::open_root(self.folder_path.as_deref()?).await.ok()?;
            return Some(self.folder.get_or_init(|| opened));
        }
        self.folder.get()
    }
}

fn at(index: u32) -> u64 {
    u64::from(index) * LEAF_RECORD_BYTES as u64
}
