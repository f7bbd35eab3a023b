//! Compares the file under an engine's name with its pin, and restores the registered content on request.

use crate::base::ids::SegmentId;
use crate::store::segment::disk::identity::Identity;
use crate::store::segment::disk::look::{absent, identity_of, look_at, open_past_cache};
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::inventory::record::{Change, Record};
use crate::store::segment::landing::engine_file::Replacement;
use crate::store::segment::options::Ownership;
use crate::store::segment::private_names::draft_name;
use crate::store::segment::store::Store;
use crate::uring::{Dir, OpenOptions};

/// File under the name that an engine has registered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EngineName {
    /// The name has the registered content, is free, or has a file that the engine is registering.
    Settled,
    /// The name had a damaged file, or a changed one, and has the registered content again.
    Restored,
    /// Somebody has written to the file, or put another one there.
    Changed(Identity),
}

/// Compares the file under an engine's name with the pin. A file with the registered content becomes the pin. With
/// `force`, any other file is moved to quarantine, and the name gets the registered content again.
///
/// # Errors
/// A disk operation fails.
pub async fn settle_engine_name(store: &Store, id: SegmentId, force: bool) -> Result<EngineName, DiskError> {
    let is_engine = |record: &Record| record.owner == Ownership::Engine;
    let Some(record) = store.inventory.record(id).filter(is_engine) else {
        return Ok(EngineName::Settled);
    };
    let _name = store.directory.lock_name(record.path.clone()).await;
    if store.inventory.record(id).as_ref() != Some(&record) {
        return Ok(EngineName::Settled);
    }
    let path = &record.path;
    let folder = match store.directory.folder_of(path).await {
        Ok(folder) => folder,
        Err(_) if force => store.directory.make_folder(path.folder()).await?,
        Err(errno) => {
            return absent::<()>(errno, Doing::Open, path.as_str()).map(|_| EngineName::Settled);
        }
    };
    let Some(found) = look_at(&folder, path.name(), path.as_str()).await? else {
        return match force {
            true => store.lander.name_pin_again(&record, &folder).await.map(|()| EngineName::Restored),
            false => Ok(EngineName::Settled),
        };
    };
    if found == record.identity || store.pins.is_proposed(&found).await? {
        return Ok(EngineName::Settled);
    }
    if !force {
        let is_same = pin_same_content(store, &record, &found, &folder).await?;
        return Ok(if is_same { EngineName::Settled } else { EngineName::Changed(found) });
    }
    let pin = record.version().to_string();
    let file = store.pins.folder.open(&pin, OpenOptions::default()).await;
    let file = file.map_err(failed(Doing::Open, path))?;
    if identity_of(&file, path.as_str()).await? != record.identity {
        // The name and the pin are one file, which was written to in place. The pin is repaired first.
        store.files.note_damaged(id);
        return Ok(EngineName::Changed(found));
    }
    let why = "the file was changed after its registration, and `repair --restore` has replaced it";
    let source = Replacement { folder: &store.pins.folder, name: &pin, why };
    let is_restored = store.lander.put_under_name(source, &file, &record, &found, &folder).await?;
    Ok(if is_restored { EngineName::Restored } else { EngineName::Changed(found) })
}

/// Makes the file under the engine's name the pin if it has the registered content. Returns whether it has.
async fn pin_same_content(
    store: &Store,
    record: &Record,
    found: &Identity,
    folder: &Dir,
) -> Result<bool, DiskError> {
    let path = &record.path;
    if found.bytes != record.len {
        return Ok(false);
    }
    let Some(file) = store.directory.open_named(path, record.len, false).await? else { return Ok(false) };
    // The name may still have the damaged file whose pin was repaired.
    let uncached = open_past_cache(folder, path.name()).await.map_err(failed(Doing::Open, path))?;
    let file = uncached.unwrap_or(file);
    let tree = match store.digests.tree(&file, path.as_str(), record.len).await {
        Ok(tree) => tree,
        Err(error) if error.errno.is_unreadable() => return Ok(false),
        Err(error) => return Err(error),
    };
    if tree.root != record.root || identity_of(&file.0, path.as_str()).await? != *found {
        return Ok(false);
    }
    // The process that has put the file there may not have made it durable.
    file.0.sync_segment().await.map_err(failed(Doing::SyncData, path))?;
    let pins = &store.pins.folder;
    let draft = draft_name(found, 0, path);
    pins.remove(&draft).await.map_err(failed(Doing::Unlink, &draft))?;
    if folder.link(path.name(), pins, &draft).await.is_err() {
        return Ok(true); // the pin has the same content, and stays
    }
    if look_at(pins, &draft, &draft).await? != Some(*found) {
        pins.remove(&draft).await.map_err(failed(Doing::Unlink, &draft))?;
        return Ok(false); // the engine has replaced the file meanwhile
    }
    pins.rename(&draft, pins, &record.version().to_string()).await.map_err(failed(Doing::Rename, path))?;
    store.pins.sync_pins().await?;
    let now = Record { identity: *found, ..record.clone() };
    store.inventory.append(vec![Change::Put(now)]).await?;
    Ok(true)
}
