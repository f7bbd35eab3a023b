//! Takes names away from files: those that are in the way of another path, and those that a power cut has torn.

use crate::base::ids::{LogIndex, SegmentId, UnixNanos};
use crate::store::segment::disk::look::look_at;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::inventory::record::{Change, Record};
use crate::store::segment::options::Ownership;
use crate::store::segment::quarantine::state::Why;
use crate::store::segment::want::Want;
use crate::uring::Errno;

use super::state::Removal;

impl Removal {
    /// Takes the names of removed segments that are in the way of a path. Their pins stay.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn clear_way(&self, want: &Want) -> Result<(), DiskError> {
        // The manifest never has two such paths at once, so the older one is removed.
        let is_due = |record: &&Record| {
            let is_given = record.owner == Ownership::Ours || self.is_disowned_at(&record.path);
            record.id < want.id && (is_given || self.pins.is_awaited(record.root))
        };
        let due: Vec<Record> =
            self.base.inventory.table().in_the_way(&want.path).filter(is_due).cloned().collect();
        for record in due {
            let _name = self.base.directory.lock_name(record.path.clone()).await;
            if self.base.inventory.id_at(&record.path) != Some(record.id) {
                continue;
            }
            let Some(folder) = self.base.directory.reachable_folder_of(&record.path).await? else { continue };
            self.pins.pin_replaced(record.version(), &folder, &record.path).await;
            self.pins.pin_awaited(record.version(), &folder).await?;
            match record.owner {
                Ownership::Ours => self.take_file(&record, None).await?,
                Ownership::Engine => self.take_engine_file(&record).await?,
            };
            self.base.inventory.append(vec![Change::Drop(record.id)]).await?;
            self.pins.drop_unpinned_digests(record.version()).await?;
        }
        Ok(())
    }

    /// Moves a file to quarantine that a power cut has damaged before it was durable. The file was registered with this
    /// inode and this time of its last change. A file that was written later is left alone.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn set_torn_aside(
        &self,
        want: &Want,
        inode: u64,
        modified: UnixNanos,
    ) -> Result<(), DiskError> {
        let path = &want.path;
        let _name = self.base.directory.lock_name(path.clone()).await;
        self.pins.drop_pins(want.id).await?;
        let Some(folder) = self.base.directory.reachable_folder_of(path).await? else { return Ok(()) };
        let Some(found) = look_at(&folder, path.name(), path.as_str()).await? else { return Ok(()) };
        if found.inode != inode || found.modified > modified {
            return Ok(());
        }
        self.quarantine.set_aside(&folder, path, &found, &Why::Torn(found)).await?;
        self.base.directory.sync_folder(path.folder()).await
    }

    /// Takes the name of a segment's file away and keeps the file, because another path needs the name as a folder, or
    /// a folder as its name. The name of an engine's file belongs to the engine and stays. `at` is the log index
    /// at which the name is needed. A segment of a later entry keeps its name.
    ///
    /// # Errors
    /// A disk operation fails. The segment then has its name, as before.
    pub async fn take_name(&self, id: SegmentId, at: LogIndex) -> Result<(), DiskError> {
        debug_assert!(id.index <= at, "entry {at} takes the name of the newer segment {id}");
        let Some(record) =
            self.base.inventory.record(id).filter(|record| record.owner == Ownership::Ours && id.index <= at)
        else {
            return Ok(());
        };
        let _name = self.base.directory.lock_name(record.path.clone()).await;
        if self.base.inventory.record(id).is_none_or(|now| now != record) {
            return Ok(());
        }
        let folder =
            self.base.directory.folder_of(&record.path).await.map_err(failed(Doing::Open, &record.path))?;
        if !self.pins.pin_version(&record, &folder).await? {
            return Err(failed(Doing::Link, &record.path)(Errno::NOT_FOUND));
        }
        self.pins.pin_awaited(record.version(), &folder).await?;
        self.take_file(&record, None).await?;
        self.base.inventory.append(vec![Change::Drop(id)]).await?;
        self.pins.drop_unpinned_digests(record.version()).await
    }
}
