//! Files that were replicated while they grew. Their copies are in the private folder `tails/` until the file is
//! sealed. Sealing then moves no bytes: the copy is checked against the segment's root and lands like a fetched
//! segment.

use std::rc::Rc;

use crate::base::digest::ChunkList;
use crate::base::ids::{Digest, LogIndex};
use crate::store::segment::disk::identity::Identity;
use crate::store::segment::disk::look::{absent, identity_of, look_at};
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::inventory::record::Record;
use crate::store::segment::landing::landed::{LandError, Landed};
use crate::store::segment::options::Ownership;
use crate::store::segment::path::{RelativePath, TAILS_FOLDER};
use crate::store::segment::quarantine::state::Why;
use crate::store::segment::staging::error::BeginError;
use crate::store::segment::staging::staging_file::Staging;
use crate::store::segment::store::Store;
use crate::store::segment::want::Want;
use crate::uring::{Dir, Errno, File, OpenOptions};

/// Opens the folder of growing files. Returns `None` if there has never been one.
///
/// # Errors
/// A disk operation fails.
pub async fn tails(store: &Store) -> Result<Option<Dir>, DiskError> {
    match store.disk.private.open_dir(TAILS_FOLDER).await {
        Ok(folder) => Ok(Some(folder)),
        Err(Errno::NOT_FOUND) => Ok(None),
        Err(errno) => Err(failed(Doing::Open, TAILS_FOLDER)(errno)),
    }
}

/// Opens the folder of growing files, and creates it if it is absent.
///
/// # Errors
/// A disk operation fails.
pub async fn make_tails(store: &Store) -> Result<Dir, DiskError> {
    let private = &store.disk.private;
    let folder = private.make_dir(TAILS_FOLDER).await.map_err(failed(Doing::Create, TAILS_FOLDER))?;
    private.sync().await.map_err(failed(Doing::SyncFolder, TAILS_FOLDER))?;
    Ok(folder)
}

/// Opens the file to which this node's engine appends. `create` makes an empty one if there is none.
///
/// # Errors
/// There is no file, or a disk operation fails.
pub async fn open_growing(store: &Store, path: &RelativePath, create: bool) -> Result<File, DiskError> {
    let options = OpenOptions { write: true, create, ..OpenOptions::default() };
    // The lock keeps the folder from being removed while it is empty.
    let _name = if create { Some(store.directory.lock_name(path.clone()).await) } else { None };
    let folder = match create {
        true => store.directory.make_folder(path.folder()).await?,
        false => store.directory.folder_of(path).await.map_err(failed(Doing::Open, path))?,
    };
    let file = folder.open(path.name(), options).await.map_err(failed(Doing::Open, path))?;
    if create {
        folder.sync().await.map_err(failed(Doing::SyncFolder, path))?;
    }
    Ok(file)
}

/// Opens the file that a seal has left at a path, for reading.
pub(crate) async fn open_sealed(store: &Store, path: &RelativePath) -> Result<File, DiskError> {
    let folder = store.directory.folder_of(path).await.map_err(failed(Doing::Open, path))?;
    folder.open(path.name(), OpenOptions::default()).await.map_err(failed(Doing::Open, path))
}

/// Moves the file of a former writer to quarantine, if it still has its name and is no segment. With a reason, its
/// appends are listed by `appends_set_aside`. `opened` is the index at which the log has listed the growing file.
///
/// # Errors
/// A disk operation fails.
pub async fn set_growing_aside(
    store: &Store,
    file: &File,
    path: &RelativePath,
    opened: Option<LogIndex>,
    why: Option<&str>,
) -> Result<(), DiskError> {
    let _name = store.directory.lock_name(path.clone()).await;
    let Some((folder, own)) = named_growing(store, file, path, opened).await? else { return Ok(()) };
    match why {
        Some(why) => store.quarantine.set_appends_aside(file, &folder, path.name(), path, why).await,
        None => {
            store.quarantine.set_aside(&folder, path, &own, &Why::Unknown(own)).await?;
            folder.sync().await.map_err(failed(Doing::SyncFolder, path))
        }
    }
}

/// Removes the name of a growing file that Ringway owns, if the file still has it and is no segment.
///
/// # Errors
/// A disk operation fails.
pub async fn remove_growing(store: &Store, file: &File, path: &RelativePath) -> Result<(), DiskError> {
    let _name = store.directory.lock_name(path.clone()).await;
    let Some((folder, _)) = named_growing(store, file, path, None).await? else { return Ok(()) };
    folder.remove(path.name()).await.map_err(failed(Doing::Unlink, path))?;
    folder.sync().await.map_err(failed(Doing::SyncFolder, path))
}

/// Gives up a file that Ringway owns and has named for a seal, unless it is a segment. The trash keeps its bytes.
pub(crate) async fn give_up_growing(store: &Store, path: &RelativePath) -> Result<(), DiskError> {
    let file = match open_growing(store, path, false).await {
        Ok(file) => file,
        Err(error) => return absent::<()>(error.errno, Doing::Open, path.as_str()).map(drop),
    };
    let Some((folder, found)) = named_growing(store, &file, path, None).await? else { return Ok(()) };
    store.trash.move_grown_to_trash(path, found.bytes, &folder, path.name()).await;
    remove_growing(store, &file, path).await?;
    folder.sync().await.map_err(failed(Doing::SyncFolder, path))
}

/// Returns the folder and the identity of a file that has this path and is no segment.
async fn named_growing(
    store: &Store,
    file: &File,
    path: &RelativePath,
    opened: Option<LogIndex>,
) -> Result<Option<(Dir, Identity)>, DiskError> {
    let folder = match store.directory.folder_of(path).await {
        Ok(folder) => folder,
        Err(errno) => return absent(errno, Doing::Open, path.as_str()),
    };
    let own = identity_of(file, path.as_str()).await?;
    let found = look_at(&folder, path.name(), path.as_str()).await?;
    // The record of a deleted segment stays for a while, also if its engine has begun another file at the path.
    // The engine may have emptied the segment's own file for that.
    let is_given_up =
        |record: &Record| record.owner == Ownership::Engine && opened.is_some_and(|at| record.id.index < at);
    let record = store
        .inventory
        .id_at(path)
        .and_then(|id| store.inventory.record(id))
        .filter(|record| !is_given_up(record));
    let is_segment = record.is_some_and(|record| record.identity.inode == own.inode);
    let is_named = found.is_some_and(|found| found.inode == own.inode) && !is_segment;
    Ok(is_named.then_some((folder, own)))
}

/// Lands a segment whose file grew here. `chunks` are the digests that were computed while it grew. Without them
/// the file is hashed first.
///
/// # Errors
/// The copy is not the whole segment, or a disk operation fails. The copy may have become staged data by then, from
/// which a fetch goes on.
pub async fn land_grown(
    store: &Store,
    want: &Want,
    tails: &Dir,
    name: &str,
    chunks: Option<ChunkList>,
) -> Result<Landed, LandGrownError> {
    let options = OpenOptions { write: true, ..OpenOptions::default() };
    let file = tails.open(name, options).await.map_err(failed(Doing::Open, name))?;
    let chunks = match chunks.filter(|chunks| chunks.len == want.len) {
        Some(chunks) => chunks,
        None => store.digests.tree(&(file.clone(), false), name, want.len).await?.into(),
    };
    let verified = chunks.verify(want.root);
    let claim = store.staging.try_claim(want.id).ok_or(LandGrownError::Begin(BeginError::Busy))?;
    let version = want.version();
    if store.staging.has_staged(&version) {
        store.staging.unlink_staged(version).await?;
    }
    let staging = &store.staging.folder;
    tails.rename(name, staging, &version.to_string()).await.map_err(failed(Doing::Rename, name))?;
    store.staging.note_staged(version);
    let Ok(chunks) = verified else { return Err(LandGrownError::Differs { expected: want.root }) };
    let staged = Rc::new(Staging::new(Rc::clone(&store.staging), want.clone(), chunks, file, false, claim));
    staged.fill();
    let landing = store.lander.landing_of(store.staging.publish(staged));
    landing.land().await.map_err(LandGrownError::Land)
}

/// Reasons why the copy of a growing file did not land as a segment. The segment is fetched.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum LandGrownError {
    /// The copy lacks bytes of the segment, or has others. It is staged, so that only those chunks are fetched.
    #[error("the copy is not the segment with the root {expected}")]
    Differs {
        /// Root of the segment.
        expected: Digest,
    },
    /// The landing was not begun.
    #[error(transparent)]
    Begin(BeginError),
    /// The landing failed.
    #[error(transparent)]
    Land(LandError),
    /// A disk operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
}
