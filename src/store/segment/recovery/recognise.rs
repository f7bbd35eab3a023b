//! Recognises the files of a replica that was moved, restored or copied. Such files have other inodes than their
//! records, so they are recognised by their content.

use std::collections::BTreeSet;

use futures_util::stream::{self, StreamExt, TryStreamExt};

use crate::base::ids::SegmentId;
use crate::base::log_target;
use crate::store::segment::directory::look::Folders;
use crate::store::segment::disk::look::identity_of;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::files::identify::Hashed;
use crate::store::segment::inventory::record::{Change, Record};
use crate::store::segment::inventory::table::RecordState;
use crate::store::segment::options::Ownership;
use crate::store::segment::store::Store;
use crate::store::segment::want::Want;
use crate::uring::Errno;

use super::verify_found::keep_adopted;

/// Number of files that are hashed at a time, so that the disk reads one while the core hashes another.
const HASHED_AT_ONCE: usize = 4;

/// Hashes the file of every record whose metadata differs, and believes the record again if the content is that of
/// the record. Returns the number of those files.
///
/// # Errors
/// A disk operation fails.
pub async fn recognise_recorded(store: &Store) -> Result<usize, DiskError> {
    let suspects: Vec<Record> = {
        let table = store.inventory.table();
        let is_ours = |record: &&Record| record.owner == Ownership::Ours;
        let suspects = table.after(None).filter(|(_, standing)| *standing == RecordState::Suspect);
        suspects.map(|(record, _)| record).filter(is_ours).cloned().collect()
    };
    if suspects.is_empty() {
        return Ok(0);
    }
    tracing::info!(
        target: log_target::SEGMENT,
        files = suspects.len(),
        "files changed since they were recorded; they are hashed"
    );
    let hash = async |record: Record| {
        let is_known = recognise(store, None, Some(&record)).await?;
        Ok::<_, DiskError>(is_known.then_some(record.path))
    };
    let known = stream::iter(suspects).map(hash).buffer_unordered(HASHED_AT_ONCE);
    let known: BTreeSet<_> = known.try_filter_map(async |path| Ok(path)).try_collect().await?;
    Ok(known.len())
}

/// Returns whether the file of a suspect record still has the segment's content, and believes the record again if
/// so.
///
/// # Errors
/// A disk operation fails.
pub async fn recognise_suspect(store: &Store, id: SegmentId) -> Result<bool, DiskError> {
    let record = {
        let table = store.inventory.table();
        let suspect = table.known(id).filter(|(_, standing)| *standing == RecordState::Suspect);
        suspect.map(|(record, _)| record.clone())
    };
    match record {
        Some(record) => recognise(store, None, Some(&record)).await,
        None => Ok(store.inventory.table().held(id).is_some()),
    }
}

/// Returns whether the file under the path of a suspect record has the segment's content although its pin has not.
/// The file then takes the place of the pin.
///
/// # Errors
/// A disk operation fails.
pub async fn recognise_beside_pin(store: &Store, want: &Want) -> Result<bool, DiskError> {
    let _name = store.directory.lock_name(want.path.clone()).await;
    let path = want.path.as_str();
    if !store.inventory.is_suspect(want.id) || !store.pins.may_be_pinned(&want.version()) {
        return Ok(false);
    }
    let Some(file) = store.directory.open_named(&want.path, u64::MAX, false).await? else {
        return Ok(false);
    };
    let identity = identity_of(&file.0, path).await?;
    let tree = store.digests.tree(&file, path, identity.bytes).await?;
    if (tree.root, tree.len) != (want.root, want.len) || identity_of(&file.0, path).await? != identity {
        return Ok(false);
    }
    file.0.sync_segment().await.map_err(failed(Doing::SyncData, path))?;
    store.pins.drop_pins(want.id).await?;
    let Want { id, ref path, len, root } = *want;
    let record = Record { id, root, len, path: path.clone(), identity, owner: Ownership::Engine };
    keep_adopted(store, &record, tree).await.map(|()| true)
}

/// Returns those of `wants` under whose paths something may be. Neighbours in a folder share one request.
/// Marks them, so that they take the permissions of that file when they land.
pub async fn mark_occupied<'a>(store: &Store, wants: &'a [Want]) -> Vec<&'a Want> {
    let mut occupied = Vec::new();
    for wants in wants.chunk_by(|one, other| one.path.folder() == other.path.folder()) {
        let names = Vec::from_iter(wants.iter().map(|want| want.path.name()));
        let found = async { store.directory.folder_of(&wants[0].path).await?.stat_names(&names).await }.await;
        let found = found.unwrap_or_else(|errno| vec![Err(errno); wants.len()]);
        occupied.extend(
            wants
                .iter()
                .zip(found)
                .filter(|(_, found)| *found != Err(Errno::NOT_FOUND))
                .map(|(want, _)| want),
        );
    }
    store.permissions.note_occupied(occupied.iter().map(|want| want.id));
    occupied
}

/// Returns whether a file whose content is unknown is this segment, and records it as such. The content is unknown
/// if the file has no record, or another one than its record describes.
///
/// # Errors
/// A disk operation fails.
pub async fn recognise_wanted(store: &Store, want: &Want) -> Result<bool, DiskError> {
    let older = {
        let table = store.inventory.table();
        table.at_path(&want.path).map(|(record, standing)| (record.version(), standing))
    };
    if let Some((_, RecordState::Held)) = older {
        return Ok(false); // the file's content is known, and is not the wanted one
    }
    let is_known = recognise(store, Some(want), None).await?;
    if let Some((older, _)) = older.filter(|(older, _)| is_known && *older != want.version()) {
        store.pins.drop_private(older).await?;
    }
    Ok(is_known)
}

async fn recognise(store: &Store, want: Option<&Want>, record: Option<&Record>) -> Result<bool, DiskError> {
    let (path, len) = match (want, record) {
        (Some(want), _) => (&want.path, want.len),
        (None, Some(record)) => (&record.path, record.len),
        (None, None) => return Ok(false),
    };
    let _name = store.directory.lock_name(path.clone()).await;
    let found = store.directory.look_at_path(path, &Folders::default()).await?;
    if found.is_none_or(|found| found.bytes != len) {
        return Ok(false);
    }
    match (store.files.hash_file(want, record, path).await, want, record) {
        (Ok(Hashed::Wanted(tree, identity)), Some(want), _) => {
            let Want { id, ref path, len, root } = *want;
            // Another program has put the file there. So the name stays its own, and no deletion removes the file.
            let record = Record { id, root, len, path: path.clone(), identity, owner: Ownership::Engine };
            keep_adopted(store, &record, tree).await?;
            Ok(true)
        }
        (Ok(Hashed::Recorded(identity)), _, Some(record)) => {
            store.directory.keep_name(path).await?;
            store.inventory.append(vec![Change::Put(Record { identity, ..record.clone() })]).await?;
            Ok(true)
        }
        (Ok(_), ..) => Ok(false),
        // A file that cannot be read is fetched.
        (Err(error), ..) if error.errno.is_unreadable() => Ok(false),
        (Err(error), ..) => Err(error),
    }
}
