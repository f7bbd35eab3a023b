//! Keeps versions of segments whose name belongs to another file by now, for readers of an earlier version of the
//! manifest. Such a version has a pin, like an engine's file at its origin, and no record. `Removal::remove` removes
//! the pin.

use crate::base::broken::{self, Broken};
use crate::base::digest::{ChunkList, VerifiedChunks};
use crate::base::ids::{Digest, SegmentId};
use crate::base::log_target;
use crate::store::segment::disk::chunked::ChunkedFile;
use crate::store::segment::disk::look::look_at;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::inventory::record::Record;
use crate::store::segment::options::Ownership;
use crate::store::segment::path::{PRIVATE_FOLDER, RelativePath};
use crate::store::segment::private_names::SegmentVersion;
use crate::store::segment::trash::TrashCause;
use crate::uring::{Dir, Errno, File, OpenOptions};

use super::state::Pins;

impl Pins {
    /// Sets the function that returns whether content is awaited.
    pub fn find_awaited_by(&self, is_awaited: impl Fn(Digest) -> bool + 'static) {
        self.is_awaited.replace(Some(Box::new(is_awaited)));
    }

    pub(in crate::store::segment) fn is_awaited(&self, root: Digest) -> bool {
        self.is_awaited.borrow().as_ref().is_some_and(|is_awaited| is_awaited(root))
            && !broken::is(Broken::ObjectSourceDropped)
    }

    /// Gives a recorded version a durable pin if its content is awaited. The caller has locked the name in `folder`,
    /// and takes it next.
    pub(in crate::store::segment) async fn pin_awaited(
        &self,
        version: SegmentVersion,
        folder: &Dir,
    ) -> Result<(), DiskError> {
        let record = self.base.inventory.table().known(version.id).map(|(record, _)| record.clone());
        let Some(record) = record.filter(|record| self.is_awaited(record.root)) else { return Ok(()) };
        let pins = &self.folder;
        let pin = version.to_string();
        let path = &record.path;
        self.list_pins().await?;
        if !self.base.inventory.is_pinned(&version) {
            // A power cut may have changed the time. The content is hashed before it is used.
            let found = look_at(folder, path.name(), path.as_str()).await?;
            if found.is_none_or(|found| found.inode != record.identity.inode) {
                return Ok(());
            }
            if folder.link(path.name(), pins, &pin).await.is_err() {
                folder.rename(path.name(), pins, &pin).await.map_err(failed(Doing::Rename, path))?;
            }
            self.base.inventory.set_pin(version, true);
        }
        self.sync_pins().await
    }

    /// Returns the absolute path of a version that has a pin and no record. `list_pins` finds those of earlier
    /// processes.
    #[must_use]
    pub fn place_of_kept(&self, id: SegmentId, root: Digest) -> Option<String> {
        let version = SegmentVersion { id, root };
        let table = self.base.inventory.table();
        let is_kept = table.known(id).is_none() && table.is_pinned(&version);
        is_kept.then(|| format!("{}/{PRIVATE_FOLDER}/pins/{version}", self.base.disk.options.private))
    }

    /// Sets the function that `keep_for_peer` calls.
    pub fn keep_for_peers_by(&self, keep: impl Fn(SegmentVersion) -> bool + 'static) {
        self.keep_for_peer.replace(Some(Box::new(keep)));
    }

    /// Asks the store's owner to keep a version for a reader on another node. Returns whether it does.
    #[must_use]
    pub fn keep_for_peer(&self, version: SegmentVersion) -> bool {
        self.keep_for_peer.borrow().as_ref().is_some_and(|keep| keep(version))
    }

    /// Opens a version that has a pin and no record. Its bytes are not verified.
    pub async fn open_kept(&self, id: SegmentId, root: Digest) -> Option<ChunkedFile> {
        let (file, bytes) = self.kept_file(id, root).await?;
        ChunkedFile::new(file, false, bytes)
    }

    /// Returns the chunk list of such a version.
    pub async fn kept_chunk_list(&self, id: SegmentId, root: Digest) -> Option<VerifiedChunks> {
        let version = SegmentVersion { id, root };
        if let Some(chunks) = self.base.digests.read_list(version).await {
            return Some(chunks);
        }
        let (file, bytes) = self.kept_file(id, root).await?;
        ChunkList::from(self.base.digests.tree(&(file, false), &version.to_string(), bytes).await.ok()?)
            .verify(root)
            .ok()
    }

    async fn kept_file(&self, id: SegmentId, root: Digest) -> Option<(File, u64)> {
        self.place_of_kept(id, root)?;
        let name = SegmentVersion { id, root }.to_string();
        let (file, stat) = self.folder.open_with_stat(&name, OpenOptions::default()).await.ok()?;
        Some((file, stat.bytes))
    }

    /// Gives the file of a deleted segment a pin, because its name may be given to another file at any time. Returns
    /// false if that has happened already, so that the content is lost.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn pin_deleted(&self, id: SegmentId) -> Result<bool, DiskError> {
        let Some(record) = self.base.inventory.record(id).filter(|record| record.owner == Ownership::Ours)
        else {
            return Ok(true);
        };
        let _name = self.base.directory.lock_name(record.path.clone()).await;
        if self.base.inventory.record(id).is_none_or(|now| now != record) {
            return Ok(true);
        }
        let folder =
            self.base.directory.folder_of(&record.path).await.map_err(failed(Doing::Open, &record.path))?;
        self.pin_version(&record, &folder).await
    }

    /// Gives the held version of a path a pin, before another version takes its name. If the file system refuses the
    /// link, readers lose the version.
    pub(in crate::store::segment) async fn pin_replaced(
        &self,
        old: SegmentVersion,
        folder: &Dir,
        path: &RelativePath,
    ) {
        let record =
            self.base.inventory.table().held(old.id).filter(|record| record.version() == old).cloned();
        let Some(record) = record.filter(|record| record.owner == Ownership::Ours) else { return };
        self.trash.expect_record(&record, TrashCause::Replaced);
        match self.pin_version(&record, folder).await {
            Ok(true) => {}
            Ok(false) => tracing::debug!(
                target: log_target::SEGMENT, %path, "the version before is not where it was, and is not kept"
            ),
            Err(error) => tracing::debug!(
                target: log_target::SEGMENT, %error, "the version before cannot be kept for readers"
            ),
        }
    }

    /// Links a record's file into `pins/`. Returns false if another file has the name.
    pub(in crate::store::segment) async fn pin_version(
        &self,
        record: &Record,
        folder: &Dir,
    ) -> Result<bool, DiskError> {
        let version = record.version();
        let pins = &self.folder;
        let name = version.to_string();
        match folder.link(record.path.name(), pins, &name).await {
            Ok(()) | Err(Errno::EXISTS) => {}
            Err(Errno::NOT_FOUND) => return Ok(false),
            Err(errno) => return Err(failed(Doing::Link, &record.path)(errno)),
        }
        if look_at(pins, &name, &name).await? != Some(record.identity) {
            self.list_pins().await?;
            pins.remove(&name).await.map_err(failed(Doing::Unlink, &name))?;
            self.base.inventory.set_pin(version, false);
            return Ok(false);
        }
        self.base.inventory.set_pin(version, true);
        Ok(true)
    }
}
