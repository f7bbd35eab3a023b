//! Prepares the repair of a damaged segment: its file is copied to `staging/`, so that a fetch asks only for the chunks
//! that differ. It also looks for the files that are gone or have changed.

use crate::base::digest::VerifiedChunks;
use crate::base::ids::{Digest, Nanos, SegmentId};
use crate::base::limits::{CHUNK_BYTES, PAGE_ENTRIES_MAX, STORE_OPERATIONS_MAX};
use crate::store::segment::directory::look::Folders;
use crate::store::segment::disk::chunked::{ChunkUnread, ChunkedFile};
use crate::store::segment::disk::identity::Identity;
use crate::store::segment::disk_error::{DiskError, Doing, failed, failed_at};
use crate::store::segment::inventory::record::Record;
use crate::store::segment::inventory::table::RecordState;
use crate::store::segment::options::Ownership;
use crate::store::segment::store::Store;
use crate::uring::{Buffer, Core, File, yield_now};

/// Age above which a file that replaces a segment's is not about to be registered.
const SETTLE_TIME: Nanos = Nanos::from_secs(5);
/// Number of records above which a look takes whole pages. One request for each name would cost several calls, or
/// a hand-over to a worker (kernel-notes/many-names.md).
const MANY_RECORDS: usize = 10_000;

/// Returns whether the file under a segment's name changed a moment ago, or is being registered. An engine may
/// replace a file that another node's engine has registered, and registers the new one next.
pub async fn is_settling(store: &Store, id: SegmentId) -> bool {
    let record = store.inventory.table().known(id).map(|(record, _)| record.clone());
    let Some(record) = record.filter(|record| record.owner == Ownership::Ours) else { return false };
    let Ok(folder) = store.directory.folder_of(&record.path).await else { return false };
    let Ok(stat) = folder.stat_name(record.path.name()).await else { return false };
    // A change in the future comes from a wrong clock.
    let since = Core::current().wall().0.checked_sub(stat.changed.0);
    since.is_some_and(|since| since < SETTLE_TIME.0)
        || store.pins.is_proposed(&Identity::from(stat)).await.unwrap_or(true)
}

/// Opens a held segment, and notes it if its file is gone or has changed.
pub async fn look_again(store: &Store, id: SegmentId) {
    if let Some(record) = store.inventory.record(id) {
        // The error is noted by the call itself.
        drop(store.files.open_checked(&record, true).await);
    }
}

/// Looks at the files of the held segments after an id, without reading them. Those that are gone or have changed
/// are noted. Returns the last id, or `None` at the end, and the engine's files whose names have other content now.
///
/// # Errors
/// A disk operation fails.
pub async fn look_at_files(
    store: &Store,
    after: Option<SegmentId>,
) -> Result<(Option<SegmentId>, Vec<(SegmentId, Identity)>), DiskError> {
    let is_large = store.inventory.table().len() > MANY_RECORDS;
    let count = if is_large { PAGE_ENTRIES_MAX } else { STORE_OPERATIONS_MAX };
    let (records, last): (Vec<Record>, _) = {
        let table = store.inventory.table();
        let page: Vec<_> = table.after(after).take(count).collect();
        let last = page.last().map(|(record, _)| record.id);
        // A file without a pin is held open, and its name belongs to the engine.
        let is_looked_at = |(record, standing): &(&Record, RecordState)| {
            *standing == RecordState::Held && !store.pins.is_held_open(record.id)
        };
        let held = page.into_iter().filter(is_looked_at);
        (held.map(|(record, _)| record.clone()).collect(), last)
    };
    let folders = Folders::default();
    let found = store.files.look_at_all(&records, &folders).await?;
    let mut changed = Vec::new();
    let mut by_name = Vec::new();
    for (record, found) in records.iter().zip(found) {
        if found != Some(record.identity) {
            store.files.mark_suspect(record);
        } else if record.owner == Ownership::Engine && is_large {
            by_name.push(Record { owner: Ownership::Ours, ..record.clone() });
        } else if record.owner == Ownership::Engine
            && let Some(named) = store.directory.look_at_path(&record.path, &folders).await?
            && named != record.identity
        {
            changed.push((record.id, named));
        }
    }
    for (record, named) in by_name.iter().zip(store.files.look_at_all(&by_name, &folders).await?) {
        changed.extend(named.filter(|named| *named != record.identity).map(|named| (record.id, named)));
    }
    Ok((last, changed))
}

/// Opens the file of a segment that is under repair, for another node that repairs the same segment. The caller has
/// to verify every chunk. Returns `None` if there is no such file, or if its chunk list is lost.
pub async fn open_damaged(
    store: &Store,
    id: SegmentId,
    root: Digest,
) -> Option<(ChunkedFile, VerifiedChunks)> {
    let record = {
        let table = store.inventory.table();
        let suspect = |(record, standing): &(&Record, RecordState)| {
            *standing == RecordState::Suspect && record.root == root
        };
        table.known(id).filter(suspect).map(|(record, _)| record.clone())
    }?;
    if store.directory.is_name_locked(&record.path) {
        return None; // it is being removed or replaced
    }
    let chunks = store.digests.read_list(record.version()).await?;
    let (file, direct) = store.files.open_record(&record, false).await.ok()??;
    Some((ChunkedFile::new(file, direct, record.len)?, chunks))
}

/// Ends the holding of a damaged segment, and stages a copy of its file. A fetch finds the sound chunks there.
///
/// # Errors
/// The disk refuses the copy. The segment is then fetched as a whole.
pub async fn stage_damaged(store: &Store, id: SegmentId) -> Result<(), DiskError> {
    let record = store.inventory.table().known(id).map(|(record, _)| record.clone());
    let Some(record) = record else { return Ok(()) };
    store.inventory.set_standing(id, RecordState::Suspect);
    if record.len <= CHUNK_BYTES as u64 {
        return Ok(());
    }
    let Some(_claim) = store.staging.try_claim(id) else { return Ok(()) };
    if store.staging.has_staged(&record.version()) {
        return Ok(());
    }
    let Some((file, direct)) = store.files.open_record(&record, false).await? else { return Ok(()) };
    let copied = copy_to_staging(store, &record, file, direct).await;
    if copied.is_err() {
        store.staging.unlink_staged(record.version()).await?;
    }
    copied
}

async fn copy_to_staging(store: &Store, record: &Record, file: File, direct: bool) -> Result<(), DiskError> {
    let name = record.version().to_string();
    let created = store.staging.folder.create(&name, false, 0).await;
    store.staging.note_staged(record.version());
    let copy = created.map_err(failed(Doing::Create, &record.path))?;
    if file.reflink_to(&copy).await.is_ok() {
        return Ok(());
    }
    let source = ChunkedFile::new(file, direct, record.len).expect("a held segment is bounded");
    let mut buffer = Buffer::heap(CHUNK_BYTES);
    for index in 0..source.chunk_count() {
        let (read, back) = source.read(index, buffer).await;
        buffer = back;
        match read {
            Ok(bytes) => {
                let at = u64::from(index) * CHUNK_BYTES as u64;
                let _permit = store.disk.options.scheduler.bulk(bytes).await;
                let (written, back) = copy.write_at(buffer, 0..bytes, at).await;
                buffer = back;
                written.map_err(failed_at(Doing::Write, &record.path, at))?;
            }
            // A hole is no sound chunk, so the fetch asks for this one.
            Err(ChunkUnread::Disk(_)) => {}
            Err(ChunkUnread::Short { .. } | ChunkUnread::Range(_)) => break,
        }
        yield_now().await;
    }
    Ok(())
}
