//! Forgets segments whose registration the cluster has not taken over (decision D22), on a disk that no store uses.
//! Their files stay, as files without a registration.

use std::ops::Range;

use crate::base::ids::LogIndex;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::inventory::Inventory;
use crate::store::segment::inventory::record::{Change, Record};
use crate::store::segment::private_names::SegmentVersion;
use crate::uring::{Dir, Errno};

/// Forgets every segment that was registered at one of these log indexes. If an engine has deleted a file that is
/// pinned, the file gets its name back. The call is safe to repeat.
///
/// # Errors
/// The error of the disk.
pub async fn forget(private: &Dir, segments: &Dir, indexes: Range<LogIndex>) -> Result<(), DiskError> {
    let (inventory, _damage) = Inventory::load(private.clone(), None).await?;
    let records: Vec<Record> = {
        let table = inventory.table();
        table
            .after(None)
            .map(|(record, _)| record.clone())
            .filter(|record| indexes.contains(&record.id.index))
            .collect()
    };
    let pins = match private.open_dir("pins").await {
        Err(Errno::NOT_FOUND) => None,
        pins => Some(pins.map_err(failed(Doing::Open, "pins"))?),
    };
    for record in &records {
        if let Some(pins) = &pins {
            name_again(pins, segments, record).await.map_err(failed(Doing::Link, record.path.as_str()))?;
        }
    }
    inventory.append(records.iter().map(|record| Change::Drop(record.id)).collect()).await
}

/// Gives a pinned file its name, unless something has that name, and removes the pin.
async fn name_again(pins: &Dir, segments: &Dir, record: &Record) -> Result<(), Errno> {
    let pin = SegmentVersion { id: record.id, root: record.root }.to_string();
    let mut folder = segments.clone();
    if let Some((above, _)) = record.path.as_str().rsplit_once('/') {
        for name in above.split('/') {
            folder = folder.make_dir(name).await?;
        }
    }
    match pins.link(&pin, &folder, record.path.name()).await {
        Ok(()) => folder.sync().await?,
        Err(Errno::EXISTS) => {}
        Err(Errno::NOT_FOUND) => return Ok(()),
        Err(errno) => return Err(errno),
    }
    pins.remove(&pin).await
}
