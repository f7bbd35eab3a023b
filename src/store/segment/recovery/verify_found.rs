//! Adopts files that have a segment's name but were not landed by this store, or puts them away.

use crate::base::digest::{ChunkList, Tree};
use crate::base::log_target;
use crate::store::segment::disk::identity::Identity;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::inventory::record::{Change, Record};
use crate::store::segment::options::Ownership;
use crate::store::segment::path::RelativePath;
use crate::store::segment::quarantine::state::Why;
use crate::store::segment::store::Store;
use crate::store::segment::want::Want;

/// Makes a hashed file a held segment: its name, chunk list and record become durable. An engine's file also gets a
/// pin.
pub(super) async fn keep_adopted(store: &Store, record: &Record, tree: Tree) -> Result<(), DiskError> {
    let version = record.version();
    store.directory.keep_name(&record.path).await?;
    store.pins.list_pins().await?;
    if record.owner == Ownership::Engine && !store.inventory.is_pinned(&version) {
        store.pins.link_pin(version, &record.path).await?;
    }
    let chunks = ChunkList::from(tree).verify(record.root).expect("the tree has this root");
    if chunks.chunk_count() > 1 {
        store.digests.write_list(version, &chunks).await?;
    }
    store.inventory.append(vec![Change::Put(record.clone())]).await
}

/// Handles a file that is not the segment whose name it has. A file with a name of Ringway's is moved to
/// quarantine. An engine's file stays at its path, and only stops being held.
pub(super) async fn put_away(
    store: &Store,
    record: Option<&Record>,
    path: &RelativePath,
    found: &Identity,
    owner: Ownership,
    why: &Why,
    want: Option<&Want>,
) -> Result<(), DiskError> {
    if owner == Ownership::Ours {
        let folder = store.directory.folder_of(path).await.map_err(failed(Doing::Open, path))?;
        store.quarantine.set_aside(&folder, path, found, why).await?;
        store.directory.sync_folder(path.folder()).await?;
    } else if let Why::Unreadable(error) = why
        && want.is_some()
    {
        // The pin or open file may be the only copy, and may be readable the next time. So the segment only does
        // not count.
        tracing::warn!(target: log_target::SEGMENT, %path, %error, "an engine's file cannot be read");
        return Ok(());
    } else {
        tracing::warn!(
            target: log_target::SEGMENT,
            %path,
            %why,
            "the content of an engine's file differs from the registered segment"
        );
        if let (Some(record), Some(want)) = (record, want)
            && record.version() == want.version()
        {
            // The record does not count any more, but lets `ringway verify` name the file.
            return store.pins.drop_private(record.version()).await;
        }
        if let (Some(record), Why::Content { .. }) = (record, why) {
            store.removal.remove_spoilt(record).await?;
        }
    }
    match record {
        Some(record) => store.pins.forget_record(record).await,
        None => Ok(()),
    }
}
