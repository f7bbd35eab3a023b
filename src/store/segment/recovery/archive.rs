//! Operations for a caller that keeps folders and links among the segments, as `pull --archive` does.

use crate::base::ids::SegmentId;
use crate::base::limits::PAGE_ENTRIES_MAX;
use crate::store::segment::directory::look::Folders;
use crate::store::segment::disk::look::identity_of;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::inventory::record::{Change, Record};
use crate::store::segment::options::Ownership;
use crate::store::segment::path::RelativePath;
use crate::store::segment::permissions::attributes::Attributes;
use crate::store::segment::store::Store;
use crate::uring::Errno;

/// Forgets the files of other programs that only their pins still hold.
///
/// # Errors
/// A disk operation fails.
pub async fn forget_unnamed(store: &Store) -> Result<(), DiskError> {
    let folders = Folders::default();
    let records = store.inventory.held().filter_map(|held| store.inventory.record(held.id));
    for record in records.filter(|record| record.owner == Ownership::Engine) {
        if store.directory.look_at_path(&record.path, &folders).await? != Some(record.identity) {
            store.pins.forget_record(&record).await?;
        }
    }
    Ok(())
}

/// Changes the attributes of held files in place, and records their new identities. Returns the files that failed.
///
/// The caller runs no other operation meanwhile, and makes the attributes durable. After a crash before that, the
/// files are recognised by their content.
pub async fn change_attributes(
    store: &Store,
    files: Vec<(SegmentId, Attributes)>,
) -> Vec<(RelativePath, DiskError)> {
    let mut failures = Vec::new();
    for page in files.chunks(PAGE_ENTRIES_MAX) {
        let mut changed = Vec::new();
        for (record, wanted) in
            page.iter().filter_map(|(id, wanted)| Some((store.inventory.record(*id)?, *wanted)))
        {
            match change_one(store, &record, wanted).await {
                Ok(record) => changed.push(record),
                Err(error) => failures.push((record.path, error)),
            }
        }
        if let Err(error) = store.inventory.append(changed.iter().cloned().map(Change::Put).collect()).await {
            failures.extend(changed.into_iter().map(|record| (record.path, error.clone())));
        }
    }
    failures
}

async fn change_one(store: &Store, record: &Record, wanted: Attributes) -> Result<Record, DiskError> {
    let path = &record.path;
    if let Some((file, _)) = store.directory.open_named(path, 0, false).await?
        && identity_of(&file, path.as_str()).await? == record.identity
    {
        return Ok(Record {
            identity: store.permissions.set_attributes(&file, wanted, path).await?,
            ..record.clone()
        });
    }
    Err(failed(Doing::Open, path)(Errno::NOT_FOUND))
}
