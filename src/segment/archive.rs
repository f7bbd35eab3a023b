//! Operations for a caller that keeps folders and links among the segments, as `pull --archive` does.

use crate::ids::SegmentId;
use crate::limits::PAGE_ENTRIES_MAX;
use crate::uring::Errno;

use super::attributes::Attributes;
use super::disk_error::{DiskError, Doing, failed};
use super::file::hash::identity_of;
use super::file::stat::Folders;
use super::inventory::record::{Change, Ownership, Record};
use super::path::RelativePath;
use super::store::Store;

impl Store {
    /// Makes the store keep empty folders, and the modes of all folders, from now on.
    pub fn leave_folders_alone(&self) {
        self.0.leaves_folders.set(true);
    }

    /// Forgets the files of other programs that only their pins still hold.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn forget_unnamed(&self) -> Result<(), DiskError> {
        let (folders, records) = (Folders::default(), self.held().filter_map(|held| self.record(held.id)));
        for record in records.filter(|record| record.owner == Ownership::Engine) {
            if self.0.look_at_path(&record.path, &folders).await? != Some(record.identity) {
                self.0.forget(&record).await?;
            }
        }
        Ok(())
    }

    /// Changes the attributes of held files in place, and records their new identities. Returns the files that failed.
    ///
    /// The caller runs no other operation meanwhile, and makes the attributes durable. After a crash before that, the
    /// files are recognised by their content.
    pub async fn change_attributes(
        &self,
        files: Vec<(SegmentId, Attributes)>,
    ) -> Vec<(RelativePath, DiskError)> {
        let mut failures = Vec::new();
        for page in files.chunks(PAGE_ENTRIES_MAX) {
            let mut changed = Vec::new();
            for (record, wanted) in page.iter().filter_map(|(id, wanted)| Some((self.record(*id)?, *wanted)))
            {
                match self.change_one(&record, wanted).await {
                    Ok(record) => changed.push(record),
                    Err(error) => failures.push((record.path, error)),
                }
            }
            if let Err(error) =
                self.0.inventory.append(changed.iter().cloned().map(Change::Put).collect()).await
            {
                failures.extend(changed.into_iter().map(|record| (record.path, error.clone())));
            }
        }
        failures
    }

    async fn change_one(&self, record: &Record, wanted: Attributes) -> Result<Record, DiskError> {
        let path = &record.path;
        if let Some((file, _)) = self.0.open_named(path, 0, false).await?
            && identity_of(&file, path.as_str()).await? == record.identity
        {
            return Ok(Record {
                identity: self.0.set_attributes(&file, wanted, path).await?,
                ..record.clone()
            });
        }
        Err(failed(Doing::Open, path)(Errno::NOT_FOUND))
    }
}
