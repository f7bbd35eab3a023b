//! Lands segments as further names of verified files: kept versions, and the copies of them that a restore makes.
//!
//! No content is read or written, so the work takes the same time for any size, and needs no room but that of the
//! names. A source counts if its file has the identity with which it was verified. Reads and scrubs find its rot.

use std::rc::Rc;

use futures_util::stream::{self, StreamExt};

use crate::base::broken::{self, Broken};
use crate::base::ids::SegmentId;
use crate::base::limits::CHUNK_BYTES;
use crate::store::segment::directory::folders::open_folders_max;
use crate::store::segment::directory::look::Folders;
use crate::store::segment::disk::identity::Identity;
use crate::store::segment::disk::look::look_at;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::inventory::record::Record;
use crate::store::segment::landing::landed::LandError;
use crate::store::segment::locks::Locked;
use crate::store::segment::options::Ownership;
use crate::store::segment::private_names::SegmentVersion;
use crate::store::segment::store::Store;
use crate::store::segment::want::Want;
use crate::uring::{Core, Dir, Errno, Priority};

/// Segment that is to become a further name of a file.
#[derive(Clone, Debug)]
pub struct Link {
    /// Segment to land. If it is held, the link replaces its file.
    pub want: Want,
    /// Segments with the same content, the best one first.
    pub sources: Vec<SegmentId>,
}

/// File in `staging/` with its record, and the claim of its segment.
type Staged = (Record, Locked<SegmentId>);

/// Lands segments in shared flushes. The results are in the order of the links. `Ok(false)` tells that no source has
/// taken a link, or that an engine has the name. The call continues to its end even if the caller drops the future.
pub async fn land_by_links(store: &Store, links: Vec<Link>) -> Vec<Result<bool, LandError>> {
    let count = links.len();
    let task = Core::current().spawn(Priority::Bulk, land_all(store.clone(), links));
    task.await.unwrap_or_else(|| vec![Err(LandError::ShutDown); count])
}

async fn land_all(store: Store, links: Vec<Link>) -> Vec<Result<bool, LandError>> {
    let folders = Rc::new(Folders::default());
    let staged = stream::iter(links).map(|link| stage(store.clone(), link, Rc::clone(&folders)));
    let staged: Vec<_> = staged.buffered(open_folders_max()).collect().await;
    drop(folders);
    let records = staged.iter().flatten().flatten().map(|(record, _)| record.clone()).collect();
    let mut landed = store.lander.land_linked(records).await.into_iter();
    let outcome = |staged: Result<Option<Staged>, DiskError>| match staged? {
        Some(_claim) => landed.next().expect("each staged file has a result").map(|()| true),
        None => Ok(false),
    };
    staged.into_iter().map(outcome).collect()
}

/// Links the first source that takes a link into `staging/`, and its digests to the segment's name.
async fn stage(store: Store, link: Link, folders: Rc<Folders>) -> Result<Option<Staged>, DiskError> {
    let Link { want, sources } = link;
    let version = want.version();
    let is_engines = |(record, _): (&Record, _)| record.owner == Ownership::Engine;
    if sources.is_empty() || store.inventory.table().at_path(&want.path).is_some_and(is_engines) {
        return Ok(None);
    }
    if !want.id.is_kept() {
        Box::pin(store.removal.clear_way(&want)).await?;
    }
    let claim =
        store.staging.try_claim(want.id).ok_or_else(|| failed(Doing::Link, &want.path)(Errno::AGAIN))?;
    for source in sources.into_iter().map(|id| SegmentVersion { id, root: want.root }) {
        let Some(identity) = link_source(&store, source, &want, &folders).await? else { continue };
        if want.len > CHUNK_BYTES as u64
            && let Err(error) = Box::pin(store.digests.link_list(source, version)).await
        {
            store.staging.unlink_staged(version).await?;
            return Err(error);
        }
        let Want { id, root, len, path } = want;
        return Ok(Some((Record { id, root, len, path, identity, owner: Ownership::Ours }, claim)));
    }
    Ok(None)
}

/// Links a source by its name, or else by its pin. A file that loses its name meanwhile has the pin by then.
async fn link_source(
    store: &Store,
    source: SegmentVersion,
    want: &Want,
    folders: &Folders,
) -> Result<Option<Identity>, DiskError> {
    let identity = store.inventory.verified_identity(source.id, source.root);
    let Some(identity) = identity.filter(|identity| identity.bytes == want.len) else { return Ok(None) };
    if let Some(record) = store.inventory.record(source.id) {
        match store.directory.known_folder(&record.path, folders).await {
            Ok(folder) if link_file(store, &folder, record.path.name(), identity, want).await? => {
                return Ok(Some(identity));
            }
            Err(errno) if errno.is_shortage() => return Err(failed(Doing::Open, &record.path)(errno)),
            Ok(_) | Err(_) => {}
        }
    }
    let is_linked = store.inventory.is_pinned(&source)
        && link_file(store, &store.pins.folder, &source.to_string(), identity, want).await?;
    Ok(is_linked.then_some(identity))
}

/// Makes a file the staged one of a segment. Returns false if it is another file, or takes no further link.
async fn link_file(
    store: &Store,
    folder: &Dir,
    name: &str,
    identity: Identity,
    want: &Want,
) -> Result<bool, DiskError> {
    let version = want.version();
    let staged = version.to_string();
    if store.staging.has_staged(&version) {
        store.staging.unlink_staged(version).await?;
    }
    match folder.link(name, &store.staging.folder, &staged).await {
        Ok(()) => store.staging.note_staged(version),
        Err(errno) if errno.is_disk_full() || errno.is_shortage() => {
            return Err(failed(Doing::Link, &want.path)(errno));
        }
        // The name is gone, the file has all the links that it can have, or the file system refuses links.
        Err(_) => return Ok(false),
    }
    let found = look_at(&store.staging.folder, &staged, want.path.as_str()).await?;
    if found != Some(identity) && !broken::is(Broken::LinkUnchecked) {
        store.staging.unlink_staged(version).await?;
        return Ok(false);
    }
    Ok(true)
}
