//! Reads the private folders at a start, and checks the file of each record.

use futures_util::stream::{self, StreamExt, TryStreamExt};

use crate::base::ids::SegmentId;
use crate::base::limits::{LOOK_NAMES_MAX, LOOK_PAGES, LOOK_SAMPLE_SHARE};
use crate::base::log_target;
use crate::store::segment::directory::look::Folders;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::hooks::Sabotage;
use crate::store::segment::inventory::record::{InventoryDamage, Record};
use crate::store::segment::inventory::table::RecordState;
use crate::store::segment::private_names::{SegmentVersion, StagingName, is_captured, staging_name};
use crate::store::segment::store::Store;

/// State that was found on opening, before the manifest is known. `reconcile` then decides about each
/// segment.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Recovery {
    /// Number of segments whose record and file agree.
    pub held: usize,
    /// Segments whose file is gone or has changed since it was verified. They do not count as held.
    pub suspects: Vec<SegmentId>,
    /// Versions that are partly staged.
    pub staged: Vec<SegmentVersion>,
    /// Position from which the inventory was unreadable. Files whose records were lost there are hashed again.
    pub inventory_damage: Option<InventoryDamage>,
    /// Names in the private folders that Ringway did not choose. These files are left alone. A large store may
    /// open before it knows those in `pins/`.
    pub strangers: Vec<String>,
}

/// Reads `staging/`. Staged data is kept, a map without its data is removed, and interrupted removals and exchanges
/// are completed. If the disk refuses to complete one, its files stay as they are for the next start.
pub(in crate::store::segment) async fn find_staged(
    store: &Store,
    recovery: &mut Recovery,
) -> Result<(), DiskError> {
    let folder = &store.staging.folder;
    let mut maps = Vec::new();
    let mut gone = Vec::new();
    let mut swaps = Vec::new();
    for name in folder.list().await.map_err(failed(Doing::List, "staging"))? {
        match staging_name(&name.bytes).filter(|_| !name.is_dir) {
            Some(StagingName::Data(version)) => {
                store.staging.note_staged(version);
            }
            Some(StagingName::Map(version)) => maps.push(version),
            Some(StagingName::Gone(name)) => gone.push(name),
            Some(StagingName::Swap(name)) => swaps.push(name),
            None => recovery.strangers.push(stranger("staging", &name.bytes)),
        }
    }
    for name in gone {
        left(store.removal.end_removal(name).await);
    }
    for name in swaps {
        left(store.lander.end_exchange(name).await);
    }
    recovery.staged = store.staging.staged();
    for version in maps {
        if !store.staging.has_staged(&version) {
            let name = version.map();
            folder.unlink(&name).await.map_err(failed(Doing::Unlink, name))?;
        }
    }
    Ok(())
}

pub(in crate::store::segment) async fn find_pins(
    store: &Store,
    recovery: &mut Recovery,
) -> Result<(), DiskError> {
    let strangers = store.pins.list_names().await?;
    recovery.strangers.extend(strangers.iter().map(|name| stranger("pins", &name.bytes)));
    Ok(())
}

/// Removes the files that a checkpoint had linked or copied when its process ended. They are of no use any more.
pub(in crate::store::segment) async fn empty_checkpoints(
    store: &Store,
    recovery: &mut Recovery,
) -> Result<(), DiskError> {
    let folder = &store.private_files.folder;
    for name in folder.list().await.map_err(failed(Doing::List, "checkpoints"))? {
        match std::str::from_utf8(&name.bytes) {
            Ok(file) if is_captured(file) && !name.is_dir => {
                folder.remove(file).await.map_err(failed(Doing::Unlink, file))?;
            }
            Ok(_) | Err(_) => recovery.strangers.push(stranger("checkpoints", &name.bytes)),
        }
    }
    Ok(())
}

/// Returns whether a sample of the files is unchanged. If the disk was lost, moved or restored, most files have
/// changed.
async fn is_sample_unchanged(store: &Store) -> Result<bool, DiskError> {
    let sample: Vec<Record> = {
        let table = store.inventory.table();
        let sampled = (store.disk.options.looks_first / LOOK_SAMPLE_SHARE).max(1);
        let step = (table.len() / sampled).max(1);
        table.after(None).step_by(step).map(|(record, _)| record.clone()).collect()
    };
    let found = store.files.look_at_all(&sample, &Folders::default()).await?;
    Ok(sample.iter().zip(found).all(|(record, found)| found == Some(record.identity)))
}

/// Marks a record as held if its file is still the one that was verified. No content is read. The files of one page
/// are checked while the core compares those of the page before.
///
/// A large store opens after a look at a sample. Whoever opens one of its files compares the metadata first, and
/// `look_at_files` finds the changed ones that nobody opens.
pub(in crate::store::segment) async fn look_at_records(
    store: &Store,
    recovery: &mut Recovery,
) -> Result<(), DiskError> {
    let count = store.inventory.table().len();
    if count > store.disk.options.looks_first
        && recovery.inventory_damage.is_none()
        && is_sample_unchanged(store).await?
    {
        store.inventory.believe_all();
        recovery.held = count;
        return Ok(());
    }
    find_pins(store, recovery).await?;
    let folders = Folders::default();
    let mut last = None;
    let pages = std::iter::from_fn(|| {
        let table = store.inventory.table();
        let page: Vec<Record> =
            table.after(last).take(LOOK_NAMES_MAX).map(|(record, _)| record.clone()).collect();
        last = Some(page.last()?.id);
        Some(page)
    });
    let look = async |page: Vec<Record>| {
        let found = store.files.look_at_all(&page, &folders).await?;
        Ok::<_, DiskError>(page.into_iter().zip(found))
    };
    let mut looks = stream::iter(pages).map(look).buffered(LOOK_PAGES);
    while let Some(looked) = looks.try_next().await? {
        for (record, found) in looked {
            let trusted = found.is_some() && store.disk.hooks.sabotaged(Sabotage::TrustChangedFile);
            if found == Some(record.identity) || trusted {
                store.inventory.set_standing(record.id, RecordState::Held);
                recovery.held += 1;
            } else {
                recovery.suspects.push(record.id);
            }
        }
    }
    Ok(())
}

fn left(ended: Result<(), DiskError>) {
    if let Err(error) = ended {
        tracing::warn!(
            target: log_target::SEGMENT, %error, "work that a crash interrupted could not be completed yet"
        );
    }
}

pub(in crate::store::segment) fn stranger(folder: &str, name: &[u8]) -> String {
    format!("{folder}/{}", name.escape_ascii())
}
