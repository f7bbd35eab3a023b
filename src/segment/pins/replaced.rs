//! Keeps versions of segments whose name belongs to another file by now, for readers of an earlier version of the
//! manifest. Such a version has a pin, like an engine's file at its origin, and no record. `Store::remove` removes the
//! pin.

use crate::digest::{ChunkList, VerifiedChunks};
use crate::ids::{Digest, LogIndex, SegmentId};
use crate::uring::{Dir, Errno, File, OpenOptions};

use crate::segment::disk_error::{DiskError, Doing, failed};
use crate::segment::file::chunked::ChunkedFile;
use crate::segment::file::stat::look_at;
use crate::segment::inventory::record::{Change, Ownership, Record};
use crate::segment::path::{PRIVATE_FOLDER, RelativePath};
use crate::segment::private_names::SegmentVersion;
use crate::segment::store::{Inner, Store, Want};
use crate::segment::trash::TrashCause;

impl Store {
    /// Returns the absolute path of a version that has a pin and no record. `list_pins` finds those of earlier
    /// processes.
    #[must_use]
    pub fn place_of_kept(&self, id: SegmentId, root: Digest) -> Option<String> {
        let version = SegmentVersion { id, root };
        let table = self.0.inventory.table();
        let is_kept = table.known(id).is_none() && table.is_pinned(&version);
        is_kept.then(|| format!("{}/{PRIVATE_FOLDER}/pins/{version}", self.0.options.private))
    }

    /// Sets the function that `keep_for_peer` calls.
    pub fn keep_for_peers_by(&self, keep: impl Fn(SegmentVersion) -> bool + 'static) {
        self.0.handover.keep_for_peer.replace(Some(Box::new(keep)));
    }

    /// Asks the store's owner to keep a version for a reader on another node. Returns whether it does.
    #[must_use]
    pub fn keep_for_peer(&self, version: SegmentVersion) -> bool {
        self.0.handover.keep_for_peer.borrow().as_ref().is_some_and(|keep| keep(version))
    }

    /// Opens a version that has a pin and no record. Its bytes are not verified.
    pub async fn open_kept(&self, id: SegmentId, root: Digest) -> Option<ChunkedFile> {
        let (file, bytes) = self.kept_file(id, root).await?;
        ChunkedFile::new(file, false, bytes)
    }

    /// Returns the chunk list of such a version.
    pub async fn kept_chunk_list(&self, id: SegmentId, root: Digest) -> Option<VerifiedChunks> {
        let version = SegmentVersion { id, root };
        if let Some(chunks) = self.0.read_list(version).await {
            return Some(chunks);
        }
        let (file, bytes) = self.kept_file(id, root).await?;
        ChunkList::from(self.0.tree(&(file, false), &version.to_string(), bytes).await.ok()?)
            .verify(root)
            .ok()
    }

    async fn kept_file(&self, id: SegmentId, root: Digest) -> Option<(File, u64)> {
        self.place_of_kept(id, root)?;
        let name = SegmentVersion { id, root }.to_string();
        let (file, stat) = self.0.folders.pins.open_with_stat(&name, OpenOptions::default()).await.ok()?;
        Some((file, stat.bytes))
    }

    /// Returns the segments that have a pin and no record.
    #[must_use]
    pub fn kept(&self) -> Vec<SegmentId> {
        self.0.inventory.table().loose_pins().map(|version| version.id).collect()
    }

    /// Gives the file of a deleted segment a pin, because its name may be given to another file at any time. Returns
    /// false if that has happened already, so that the content is lost.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn pin_deleted(&self, id: SegmentId) -> Result<bool, DiskError> {
        let Some(record) = self.record(id).filter(|record| record.owner == Ownership::Ours) else {
            return Ok(true);
        };
        let _name = self.0.names.lock(record.path.clone()).await;
        if self.record(id).is_none_or(|now| now != record) {
            return Ok(true);
        }
        let folder = self.0.folder_of(&record.path).await.map_err(failed(Doing::Open, &record.path))?;
        self.0.pin_version(&record, &folder).await
    }

    /// Returns the older segments that have the name of a folder of this path, or lie in a folder of its name.
    #[must_use]
    pub fn older_in_the_way(&self, want: &Want) -> Vec<SegmentId> {
        let table = self.0.inventory.table();
        let older =
            table.in_the_way(&want.path).filter(|record| record.id < want.id && record.path != want.path);
        older.map(|record| record.id).collect()
    }

    /// Takes the name of a segment's file away and keeps the file, because another path needs the name as a folder, or
    /// a folder as its name. The name of an engine's file belongs to the engine and stays. `at` is the log index
    /// at which the name is needed. A segment of a later entry keeps its name.
    ///
    /// # Errors
    /// A disk operation fails. The segment then has its name, as before.
    pub async fn take_name(&self, id: SegmentId, at: LogIndex) -> Result<(), DiskError> {
        debug_assert!(id.index <= at, "entry {at} takes the name of the newer segment {id}");
        let Some(record) = self.record(id).filter(|record| record.owner == Ownership::Ours && id.index <= at)
        else {
            return Ok(());
        };
        let _name = self.0.names.lock(record.path.clone()).await;
        if self.record(id).is_none_or(|now| now != record) {
            return Ok(());
        }
        let folder = self.0.folder_of(&record.path).await.map_err(failed(Doing::Open, &record.path))?;
        if !self.0.pin_version(&record, &folder).await? {
            return Err(failed(Doing::Link, &record.path)(Errno::NOT_FOUND));
        }
        self.0.pin_awaited(record.version(), &folder).await?;
        self.0.take_file(&record, None).await?;
        self.0.inventory.append(vec![Change::Drop(id)]).await?;
        self.0.unlink_list(record.version()).await
    }
}

impl Inner {
    /// Gives the held version of a path a pin, before another version takes its name. If the file system refuses the
    /// link, readers lose the version.
    pub(in crate::segment) async fn pin_replaced(
        &self,
        old: SegmentVersion,
        folder: &Dir,
        path: &RelativePath,
    ) {
        let record = self.inventory.table().held(old.id).filter(|record| record.version() == old).cloned();
        let Some(record) = record.filter(|record| record.owner == Ownership::Ours) else { return };
        self.expect_record(&record, TrashCause::Replaced);
        match self.pin_version(&record, folder).await {
            Ok(true) => {}
            Ok(false) => tracing::debug!(%path, "the version before is not where it was, and is not kept"),
            Err(error) => tracing::debug!(%error, "the version before cannot be kept for readers"),
        }
    }

    /// Links a record's file into `pins/`. Returns false if another file has the name.
    async fn pin_version(&self, record: &Record, folder: &Dir) -> Result<bool, DiskError> {
        let (version, pins) = (record.version(), &self.folders.pins);
        let name = version.to_string();
        match folder.link(record.path.name(), pins, &name).await {
            Ok(()) | Err(Errno::EXISTS) => {}
            Err(Errno::NOT_FOUND) => return Ok(false),
            Err(errno) => return Err(failed(Doing::Link, &record.path)(errno)),
        }
        if look_at(pins, &name, &name).await? != Some(record.identity) {
            self.list_pins().await?;
            pins.remove(&name).await.map_err(failed(Doing::Unlink, &name))?;
            self.inventory.set_pin(version, false);
            return Ok(false);
        }
        self.inventory.set_pin(version, true);
        Ok(true)
    }
}
