//! Gives final names to files that need no new record: a pin that has lost its name, and the copy of a growing file.

use crate::base::ids::SegmentId;
use crate::store::segment::disk::look::identity_of;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::inventory::record::Record;
use crate::store::segment::options::Ownership;
use crate::store::segment::path::{RelativePath, TAILS_FOLDER};
use crate::store::segment::quarantine::state::Why;
use crate::uring::{Dir, Errno, OpenOptions};

use super::state::Lander;

/// Result of giving a segment its name again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Named {
    /// The name was free, and has the segment's file again.
    Restored,
    /// The name has the segment's file already.
    Present,
    /// The name has something else, which stays.
    Taken,
    /// This node has no file that could get the name. The segment has to be fetched.
    NoFile,
}

impl Lander {
    /// Gives a copy the name to which the engine appends from now on. Another file of that name is moved to quarantine.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn give_growing(&self, tails: &Dir, name: &str, path: &RelativePath) -> Result<(), DiskError> {
        let _name = self.base.directory.lock_name(path.clone()).await;
        // After an attempt that failed half-way, the file under the name is the copy itself.
        let own = tails.stat_name(name).await.map_err(failed(Doing::Stat, path))?;
        let folder = self.base.directory.make_folder(path.folder()).await?;
        let found = match folder.open(path.name(), OpenOptions::default()).await {
            Ok(old) => Some(identity_of(&old, path.as_str()).await?),
            Err(Errno::NOT_FOUND) => None,
            Err(errno) => return Err(failed(Doing::Open, path)(errno)),
        };
        if found.is_some_and(|found| found.inode == own.inode) {
            // A power cut between the two flushes below has left both names.
            tails.remove(name).await.map_err(failed(Doing::Unlink, path))?;
        } else {
            if let Some(found) = found {
                self.quarantine.set_aside(&folder, path, &found, &Why::Unknown(found)).await?;
            }
            tails.rename(name, &folder, path.name()).await.map_err(failed(Doing::Rename, path))?;
        }
        folder.sync().await.map_err(failed(Doing::SyncFolder, path))?;
        tails.sync().await.map_err(failed(Doing::SyncFolder, TAILS_FOLDER))
    }

    /// Gives the pinned file of a held segment its name, if that is free. The caller syncs the name with `sync_folder`.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn name_again(&self, id: SegmentId) -> Result<Named, DiskError> {
        let Some(record) = self.base.inventory.record(id) else { return Ok(Named::NoFile) };
        let path = &record.path;
        let _name = self.base.directory.lock_name(record.path.clone()).await;
        if self.base.inventory.record(id).as_ref() != Some(&record) {
            return Ok(Named::NoFile);
        }
        let modes = self.base.permissions.folder_modes_of(id);
        let folder = self.base.directory.make_folder_like_root(path.folder(), modes).await?;
        match folder.stat_name(path.name()).await {
            Ok(found) if record.identity == found.into() => return Ok(Named::Present),
            Ok(_) => return Ok(Named::Taken),
            Err(Errno::NOT_FOUND) if record.owner == Ownership::Engine => {}
            Err(Errno::NOT_FOUND) => return Ok(Named::NoFile),
            Err(errno) => return Err(failed(Doing::Stat, path)(errno)),
        }
        match self.pins.folder.link(&record.version().to_string(), &folder, path.name()).await {
            Ok(()) => Ok(Named::Restored),
            Err(Errno::EXISTS) => Ok(Named::Taken),
            Err(Errno::NOT_FOUND) => Ok(Named::NoFile),
            Err(errno) => Err(failed(Doing::Link, path)(errno)),
        }
    }

    /// Gives a pinned file its name, which is free.
    pub(in crate::store::segment) async fn name_pin_again(
        &self,
        record: &Record,
        folder: &Dir,
    ) -> Result<(), DiskError> {
        let linked = self.pins.folder.link(&record.version().to_string(), folder, record.path.name()).await;
        linked.map_err(failed(Doing::Link, &record.path))?;
        self.base.directory.sync_folder(record.path.folder()).await
    }
}
