//! Hands content over from one segment to another, after a copy or a rename in the manifest.
//!
//! The store does not know which segment was the source. Any file with the same root serves: a recorded one, a pin or a
//! draft. Content is *awaited* while the manifest has an object with its root that is not held here. Such content gets
//! a durable pin before it loses its name.

use std::collections::BTreeSet;

use crate::base::digest::{ChunkList, TreeHasher, VerifiedChunks};
use crate::base::ids::SegmentId;
use crate::base::limits::CHUNK_BYTES;
use crate::store::segment::disk::identity::Identity;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::files::reader::ReadError;
use crate::store::segment::inventory::record::Record;
use crate::store::segment::landing::begin::Landing;
use crate::store::segment::options::Ownership;
use crate::store::segment::path::{RelativePath, is_put_file};
use crate::store::segment::private_names::SegmentVersion;
use crate::store::segment::staging::error::{LinkError, WriteError};
use crate::store::segment::store::Store;
use crate::store::segment::want::Want;
use crate::uring::Errno;

use super::share::{Source, digested, stage_source};

/// Stages a segment completely from any file of this store with its content. Returns `None` if there is none.
///
/// # Errors
/// A file may have the content, but cannot be read or staged now.
pub async fn stage_from_content(store: &Store, want: &Want) -> Result<Option<Landing>, LinkError> {
    if want.len == 0 {
        let list = ChunkList::from(TreeHasher::with_chunks(store.disk.kernel(), 0).finish());
        let Ok(chunks) = list.verify(want.root) else { return Ok(None) };
        return Ok(Some(store.lander.begin(want.clone(), chunks).await?));
    }
    if let Some(handle) = store.drafts.stage_draft(want).await? {
        return Ok(Some(store.lander.landing_of(handle)));
    }
    store.pins.list_pins().await?;
    let mut before = None;
    let mut unread = None;
    // The newest file has had the least time to rot.
    while let Some(id) = store.inventory.last_with_content(want.root, before) {
        before = Some(id);
        match stage_from(store, SegmentVersion { id, root: want.root }, want).await {
            Ok(None) | Err(LinkError::Read(ReadError::Damaged { .. })) => {}
            Err(error @ LinkError::Read(_)) => unread = Some(error),
            staged => return staged,
        }
    }
    if let Some(draft) = store.pins.find_unclaimed(want).await?
        && let Some(name) = &draft.name
        && let Some(source) = open_pin_to_share(store, name, want).await?
    {
        return Ok(Some(stage_source(store, want, draft.chunks, source).await?.0));
    }
    if store.drafts.may_have_draft(want.root, want.len)
        && let Some(landing) = Box::pin(copy_draft(store, want)).await?
    {
        return Ok(Some(landing));
    }
    unread.map_or(Ok(None), Err)
}

/// Stages a segment as a copy of the first of these segments whose file or pin proves sound on the disk. Returns `None`
/// if there is none. The copy shares no inode, so the source may be an engine's file, or have the segment's own path.
///
/// # Errors
/// A file may have the content, but cannot be read or staged now.
pub async fn stage_copy(
    store: &Store,
    want: &Want,
    sources: &[SegmentId],
) -> Result<Option<Landing>, LinkError> {
    let mut tried = BTreeSet::new();
    // The repair of the segment checks its own file again, and keeps it if it is sound.
    let own = store.inventory.table().known(want.id).map(|(record, _)| record.clone());
    if let Some(record) = own
        && let Ok(Some((file, _))) = store.files.open_record(&record, false).await
    {
        tried.extend(file.stat().await.ok().map(|stat| stat.inode));
    }
    let mut unread = None;
    for id in sources {
        let verified = async {
            let source =
                open_version_to_share(store, SegmentVersion { id: *id, root: want.root }, want).await?;
            let Some(source) = source.filter(|source| tried.insert(source.identity.inode)) else {
                return Ok(None);
            };
            let source = Source { may_link: false, is_put: false, ..source }.uncached().await?;
            digested(store, want, &source).await.map(|chunks| Some((chunks, source)))
        };
        match verified.await {
            Ok(Some((chunks, source))) => {
                return Ok(Some(stage_source(store, want, chunks, source).await?.0));
            }
            Ok(None) | Err(ReadError::Damaged { .. }) => {}
            Err(error) => unread = Some(error.into()),
        }
    }
    unread.map_or(Ok(None), Err)
}

/// Gives a removed version a durable pin from another file with its content, as the source of a copy is. Returns
/// false if there is none. A restore verifies the bytes.
///
/// # Errors
/// A disk operation fails.
pub async fn pin_from_content(store: &Store, want: &Want) -> Result<bool, DiskError> {
    let pins = &store.pins.folder;
    let pin = want.version().to_string();
    let mut before = None;
    store.pins.list_pins().await?;
    while let Some(id) = store.inventory.last_with_content(want.root, before) {
        before = Some(id);
        let mut linked = Err(Errno::NOT_FOUND);
        if let Some(record) = store.inventory.record(id).filter(|record| record.owner == Ownership::Ours) {
            let _name = store.directory.lock_name(record.path.clone()).await;
            if store.inventory.id_at(&record.path) == Some(id) {
                linked = async {
                    store.directory.folder_of(&record.path).await?.link(record.path.name(), pins, &pin).await
                }
                .await;
            }
        }
        if linked.is_err() {
            linked = pins.link(&SegmentVersion { id, root: want.root }.to_string(), pins, &pin).await;
        }
        if matches!(linked, Ok(()) | Err(Errno::EXISTS)) {
            store.inventory.set_pin(want.version(), true);
            store.pins.sync_pins().await?;
            return Ok(true);
        }
    }
    Ok(false)
}

async fn stage_from(
    store: &Store,
    version: SegmentVersion,
    want: &Want,
) -> Result<Option<Landing>, LinkError> {
    let Some(source) = open_version_to_share(store, version, want).await? else { return Ok(None) };
    let (source, chunks) = match trusted_chunks(store, version, &source).await {
        Some(chunks) => (source, chunks),
        None => {
            // A file that is not held may be damaged on the disk, and sound in the page cache.
            let is_held = store.inventory.is_held(version.id, version.root);
            let source = if is_held { source } else { source.uncached().await? };
            let chunks = digested(store, want, &source).await?;
            (source, chunks)
        }
    };
    Ok(Some(stage_source(store, want, chunks, source).await?.0))
}

/// Returns the stored chunk list of a file that has not changed since it was verified.
async fn trusted_chunks(store: &Store, version: SegmentVersion, source: &Source) -> Option<VerifiedChunks> {
    let is_listed = |record: &Record| record.identity == source.identity && record.len > CHUNK_BYTES as u64;
    store.inventory.record(version.id).filter(is_listed)?;
    store.digests.read_list(version).await
}

/// Opens a version by its name, or else by its pin. A file that loses its name meanwhile has the pin by then.
async fn open_version_to_share(
    store: &Store,
    version: SegmentVersion,
    want: &Want,
) -> Result<Option<Source>, DiskError> {
    let record = store.inventory.table().known(version.id).map(|(record, _)| record.clone());
    if let Some(record) = record
        && let Some((file, direct)) = store.files.open_record(&record, true).await?
        && let stat = file.stat().await.map_err(failed(Doing::Stat, &record.path))?
        && (stat.inode, stat.bytes) == (record.identity.inode, want.len)
    {
        let is_put = is_put_file(record.path.as_str());
        let may_link = record.owner == Ownership::Ours || is_put;
        let identity = stat.into();
        let has_attributes = store.permissions.attributes_of(record.id).is_some();
        let (root, path) = match store.inventory.is_pinned(&version) && record.owner == Ownership::Engine {
            true => (store.pins.folder.clone(), pin_path(&version.to_string())),
            false => (store.directory.segments(), record.path),
        };
        return Ok(Some(Source { root, path, identity, file, direct, has_attributes, may_link, is_put }));
    }
    open_pin_to_share(store, &version.to_string(), want).await
}

/// Opens a file in `pins/`. Another name of it may be an engine's, so it is linked only if it has none.
async fn open_pin_to_share(store: &Store, name: &str, want: &Want) -> Result<Option<Source>, DiskError> {
    let root = store.pins.folder.clone();
    let path = pin_path(name);
    let Some((file, direct)) = store.disk.open_best(&root, name, want.len, true).await? else {
        return Ok(None);
    };
    let stat = file.stat().await.map_err(failed(Doing::Stat, name))?;
    let may_link = stat.links == 1;
    let identity = Identity::from(stat);
    let source =
        Source { root, path, identity, file, direct, has_attributes: false, may_link, is_put: false };
    Ok((identity.bytes == want.len).then_some(source))
}

/// Stages a version as a verified copy of a draft.
async fn copy_draft(store: &Store, want: &Want) -> Result<Option<Landing>, LinkError> {
    let Some((whole, file)) = store.drafts.find_streamed(want).await? else { return Ok(None) };
    let source = Source {
        root: store.drafts.dir().map_err(store.drafts.failed_draft(Doing::Open, whole.name))?,
        path: RelativePath::parse(&whole.name.to_string()).expect("the name is one short component"),
        identity: whole.identity,
        direct: file.is_direct(),
        file,
        has_attributes: false,
        may_link: false,
        is_put: true,
    };
    let staged = stage_source(store, want, whole.chunks.clone(), source).await;
    if matches!(staged, Err(LinkError::Write(WriteError::Content(_)))) {
        store.drafts.doubt_draft(&whole);
    }
    Ok(Some(staged?.0))
}

fn pin_path(name: &str) -> RelativePath {
    RelativePath::parse(name).expect("the name of a pin is one short component")
}
