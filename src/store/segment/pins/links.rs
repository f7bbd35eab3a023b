//! Makes, renames and removes the pin of a version. The stored digests of the version go with it.

use crate::base::ids::SegmentId;
use crate::base::limits::CHUNK_BYTES;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::inventory::record::{Change, Record};
use crate::store::segment::path::RelativePath;
use crate::store::segment::private_names::SegmentVersion;
use crate::uring::Errno;

use super::state::Pins;

impl Pins {
    /// Removes the private files of a version that is no longer held.
    pub(in crate::store::segment) async fn drop_private(
        &self,
        version: SegmentVersion,
    ) -> Result<(), DiskError> {
        self.drop_pins(version.id).await?;
        self.base.digests.unlink_list(version).await
    }

    /// Removes the private files of a version that has lost its name to a newer one. Its pin stays if such versions are
    /// kept, and so do the digests of a verified one.
    pub(in crate::store::segment) async fn drop_replaced(
        &self,
        version: SegmentVersion,
    ) -> Result<(), DiskError> {
        if !self.base.disk.options.keeps_replaced {
            return self.drop_private(version).await;
        }
        self.drop_unpinned_digests(version).await
    }

    /// Removes the digests of a version that has lost its record, unless they go with its verified pin.
    pub(in crate::store::segment) async fn drop_unpinned_digests(
        &self,
        version: SegmentVersion,
    ) -> Result<(), DiskError> {
        let is_verified = self.base.inventory.table().verified_pin(&version).is_some();
        if is_verified { Ok(()) } else { self.base.digests.unlink_list(version).await }
    }

    /// Removes all pins of a segment.
    pub(in crate::store::segment) async fn drop_pins(&self, id: SegmentId) -> Result<(), DiskError> {
        self.held_open.borrow_mut().remove(&id);
        self.list_pins().await?;
        let pinned: Vec<SegmentVersion> = self.base.inventory.table().pins_of(id).collect();
        for version in pinned {
            let verified = self.base.inventory.table().verified_pin(&version);
            if verified.is_some_and(|identity| identity.bytes > CHUNK_BYTES as u64) {
                self.base.digests.unlink_list(version).await?;
            }
            self.folder.remove(&version.to_string()).await.map_err(failed(Doing::Unlink, version))?;
            self.base.inventory.set_pin(version, false);
        }
        Ok(())
    }

    /// Renames a draft to the segment's pin, durably.
    pub(in crate::store::segment) async fn name_pin(
        &self,
        version: SegmentVersion,
        name: &str,
    ) -> Result<(), DiskError> {
        self.rename_pin(version, name).await?;
        self.sync_pins().await
    }

    /// Renames a draft to the segment's pin. After a power cut, the file may have either name.
    pub(in crate::store::segment) async fn rename_pin(
        &self,
        version: SegmentVersion,
        name: &str,
    ) -> Result<(), DiskError> {
        let pins = &self.folder;
        let to = version.to_string();
        if *name != to {
            // The name is free, unless an earlier start has left a file there.
            let renamed = match pins.rename_new(name, pins, &to).await {
                Err(Errno::EXISTS | Errno::INVALID) => pins.rename(name, pins, &to).await,
                done => done,
            };
            renamed.map_err(failed(Doing::Rename, name))?;
            self.draft_names.borrow_mut().remove(name);
        }
        self.base.inventory.set_pin(version, true);
        Ok(())
    }

    /// Moves the pins of a segment to the trash, if there is one.
    pub(in crate::store::segment) async fn move_pins_to_trash(&self, id: SegmentId) -> Result<(), DiskError> {
        if !self.trash.has_trash() {
            return Ok(());
        }
        self.list_pins().await?;
        let pinned: Vec<SegmentVersion> = self.base.inventory.table().pins_of(id).collect();
        for version in pinned {
            self.trash.move_to_trash(version, &self.folder, &version.to_string()).await?;
        }
        Ok(())
    }

    /// Pins an engine's file if a link can be made.
    pub(in crate::store::segment) async fn link_pin(
        &self,
        version: SegmentVersion,
        path: &RelativePath,
    ) -> Result<(), DiskError> {
        let folder = self.base.directory.folder_of(path).await.map_err(failed(Doing::Open, path))?;
        let pins = &self.folder;
        match folder.link(path.name(), pins, &version.to_string()).await {
            Ok(()) | Err(Errno::EXISTS) => {
                self.base.inventory.set_pin(version, true);
                self.sync_pins().await
            }
            Err(errno) if errno.is_shortage() => Err(failed(Doing::Link, path)(errno)),
            Err(_) => {
                self.base.disk.note_links_refused();
                Ok(())
            }
        }
    }

    /// Drops a record and the private files of its version.
    pub(in crate::store::segment) async fn forget_record(&self, record: &Record) -> Result<(), DiskError> {
        self.base.inventory.forget(record.id);
        self.base.inventory.append(vec![Change::Drop(record.id)]).await?;
        self.drop_pins(record.id).await?;
        // Only a segment of several chunks has digests.
        if record.len > CHUNK_BYTES as u64 {
            self.base.digests.unlink_list(record.version()).await
        } else {
            Ok(())
        }
    }

    /// Gives the private files of a version to another id of the same content.
    pub(in crate::store::segment) async fn rename_private(
        &self,
        old: SegmentVersion,
        new: SegmentVersion,
    ) -> Result<(), DiskError> {
        self.list_pins().await?;
        let from = old.to_string();
        let to = new.to_string();
        let file = self.held_open.borrow_mut().remove(&old.id);
        if let Some(file) = file {
            self.held_open.borrow_mut().insert(new.id, file);
        }
        if self.base.inventory.is_pinned(&old) {
            let pins = &self.folder;
            pins.rename(&from, pins, &to).await.map_err(failed(Doing::Rename, &from))?;
            self.base.inventory.set_pin(old, false);
            self.base.inventory.set_pin(new, true);
            self.sync_pins().await?;
        }
        let digests = &self.base.digests.folder;
        let _reads_write_them_again = digests.rename(&old.leaves(), digests, &new.leaves()).await;
        match digests.rename(&from, digests, &to).await {
            Ok(()) | Err(Errno::NOT_FOUND) => Ok(()),
            Err(errno) => Err(failed(Doing::Rename, from)(errno)),
        }
    }
}
