//! Shares content that this node already holds under another name or in another shard, instead of fetching it. A
//! reflink is tried first, then a hard link, then a copy on the same disk (D16).
//!
//! The source is digested again first. Its identity shows that no process has written to it, but not that the disk
//! still returns the written bytes. So the store that lands a file has verified it, and one damaged file does not
//! become two. The source is read with direct I/O whatever its size, because the page cache may have content that the
//! disk has lost. Otherwise two damaged names of one file would each count as repaired by a link to the other.

use std::rc::Rc;

use crate::base::digest::{ChunkList, VerifiedChunks};
use crate::base::ids::Digest;
use crate::base::limits::CHUNK_BYTES;
use crate::store::segment::directory::look::Folders;
use crate::store::segment::disk::chunked::{ChunkUnread, ChunkedFile};
use crate::store::segment::disk::identity::Identity;
use crate::store::segment::disk::look::{identity_of, open_past_cache};
use crate::store::segment::disk_error::{DiskError, Doing, failed, failed_at};
use crate::store::segment::files::reader::ReadError;
use crate::store::segment::inventory::record::{Change, Record};
use crate::store::segment::landing::begin::Landing;
use crate::store::segment::landing::landed::Landed;
use crate::store::segment::options::Ownership;
use crate::store::segment::path::{RelativePath, is_cut_file};
use crate::store::segment::private_names::SegmentVersion;
use crate::store::segment::staging::error::{BeginError, LinkError};
use crate::store::segment::staging::staging_file::Staging;
use crate::store::segment::store::Store;
use crate::store::segment::want::Want;
use crate::uring::{Buffer, Core, Dir, Errno, File, OpenOptions, Owner, Priority};

/// Way in which content got a second name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Shared {
    /// The files share their blocks, copy on write.
    Reflinked,
    /// One file has two names.
    Linked,
    /// The bytes were copied.
    Copied,
}

/// Result of sharing the content of a segment.
#[derive(Debug)]
pub enum Sharing {
    /// The content already had the segment's name, and only the record is new.
    Renamed(Landed),
    /// The segment is staged completely.
    Staged(Landing, Shared),
}

/// File with known content that one shard offers to another.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Spare {
    segments_root: String,
    path: String,
    identity: Identity,
    has_attributes: bool,
    /// Configured owner of the offering shard.
    owner: Owner,
}

/// Open file whose content is shared.
#[derive(Clone)]
pub(super) struct Source {
    pub(super) root: Dir,
    pub(super) path: RelativePath,
    pub(super) identity: Identity,
    pub(super) file: File,
    pub(super) direct: bool,
    pub(super) has_attributes: bool,
    /// Whether the file may get another name. An engine may write to its own file.
    pub(super) may_link: bool,
    /// Whether the file has the content of a put. It is about to go, so a link is as good as shared blocks.
    pub(super) is_put: bool,
}

impl Source {
    /// Opens the file again so that reads bypass the page cache, unless the file system does not allow that.
    pub(super) async fn uncached(self) -> Result<Self, ReadError> {
        if self.direct {
            return Ok(self);
        }
        let opened = async { open_past_cache(&self.folder().await?, self.path.name()).await }.await;
        let Some((file, direct)) = opened.map_err(failed(Doing::Open, &self.path))? else { return Ok(self) };
        let found = identity_of(&file, self.path.as_str()).await?;
        if found != self.identity {
            return Err(ReadError::Changed { expected: self.identity, found: Some(found) });
        }
        Ok(Self { file, direct, ..self })
    }

    async fn folder(&self) -> Result<Dir, Errno> {
        match self.path.folder() {
            "" => Ok(self.root.clone()),
            folder => self.root.open_dir(folder).await,
        }
    }
}

/// Returns a file of this store that should have this content, and that Ringway owns.
#[must_use]
pub fn spare(store: &Store, root: Digest, len: u64) -> Option<Spare> {
    let table = store.inventory.table();
    let record = table.with_root(root).find(|record| is_shared(record, len))?;
    Some(Spare {
        segments_root: store.disk.options.segments_root.clone(),
        path: record.path.as_str().to_owned(),
        identity: record.identity,
        has_attributes: store.permissions.attributes_of(record.id).is_some(),
        owner: store.permissions.owner(),
    })
}

/// Stages a segment whose content this store holds under another name. Returns `None` if there is no such content.
///
/// # Errors
/// The source is gone, changed or damaged, or the staging fails. A faulty source becomes suspect, and the segment
/// may be fetched.
pub async fn link_existing(store: &Store, want: &Want) -> Result<Option<Sharing>, LinkError> {
    let Some(record) = source_of(store, want) else { return Ok(None) };
    let (file, direct) = store.files.open_checked(&record, false).await?;
    let Record { path, identity, .. } = record.clone();
    let has_attributes = store.permissions.attributes_of(record.id).is_some();
    let root = store.directory.segments();
    let is_put = false;
    let source = Source { root, path, identity, file, direct, has_attributes, may_link: true, is_put };
    let source = source.uncached().await?;
    let chunks = digested(store, want, &source).await;
    let is_unreadable = matches!(&chunks, Err(ReadError::Disk(error)) if error.errno.is_unreadable());
    if is_unreadable || matches!(chunks, Err(ReadError::Damaged { .. })) {
        store.files.mark_suspect(&record);
    }
    let chunks = chunks?;
    if record.path == want.path && may_be_one_file(store, want, &source).await {
        let Some(claim) = store.staging.try_claim(want.id) else { return Ok(None) };
        // The earlier version may have been no object.
        Box::pin(store.directory.give_held_object(record.id)).await?;
        let owned = store.clone();
        let want = want.clone();
        // The task runs to its end even if the caller drops this future, and a removal waits for it.
        let taken = Core::current().spawn(Priority::Bulk, async move {
            let _claim = claim;
            take_over(&owned, &want, record).await
        });
        return Ok(taken.await.transpose()?.flatten().map(Sharing::Renamed));
    }
    let (landing, shared) = stage_source(store, want, chunks, source).await?;
    Ok(Some(Sharing::Staged(landing, shared)))
}

/// Stages a segment whose content another shard of this node holds.
///
/// # Errors
/// The source is gone, changed or damaged, or the staging fails.
pub async fn link_spare(store: &Store, want: &Want, spare: &Spare) -> Result<Sharing, LinkError> {
    let Spare { segments_root, path, identity, has_attributes, owner } = spare.clone();
    let refused = failed(Doing::Open, segments_root.clone());
    let root = Dir::open_root(&segments_root).await.map_err(refused)?;
    let path = RelativePath::parse(&path).expect("a record's path was parsed before");
    let Some((file, direct)) = store.disk.open_best(&root, path.as_str(), want.len, false).await? else {
        return Err(ReadError::Changed { expected: identity, found: None }.into());
    };
    let found = identity_of(&file, path.as_str()).await?;
    if found != identity {
        return Err(ReadError::Changed { expected: identity, found: Some(found) }.into());
    }
    // All names of a file have one owner.
    let may_link = owner == store.permissions.owner();
    let source = Source { root, path, identity, file, direct, has_attributes, may_link, is_put: false };
    let source = source.uncached().await?;
    let chunks = digested(store, want, &source).await?;
    let (landing, shared) = stage_source(store, want, chunks, source).await?;
    Ok(Sharing::Staged(landing, shared))
}

/// Returns the file to share. A file under the segment's own name comes first, because a link could not replace it.
fn source_of(store: &Store, want: &Want) -> Option<Record> {
    if store.disk.options.ownership != Ownership::Ours {
        return None;
    }
    let table = store.inventory.table();
    let sources =
        table.with_root(want.root).filter(|record| record.id != want.id && is_shared(record, want.len));
    sources.max_by_key(|record| record.path == want.path).cloned()
}

/// Gives the record of a path a new id, because the path was registered again with the content that it has.
async fn take_over(store: &Store, want: &Want, source: Record) -> Result<Option<Landed>, LinkError> {
    let _name = store.directory.lock_name(want.path.clone()).await;
    if store.files.look(&source, &Folders::default()).await? != Some(source.identity)
        || store.inventory.record(source.id).as_ref() != Some(&source)
    {
        return Ok(None);
    }
    let id = want.id;
    let root = want.root;
    let len = want.len;
    let replaced = Some(source.id);
    store.pins.rename_private(SegmentVersion { id: source.id, root }, want.version()).await?;
    store.inventory.append(vec![Change::Put(Record { id, ..source })]).await?;
    Ok(Some(Landed { id, root, len, replaced }))
}

/// Shares a file in a separate task, which continues to its end even if the caller drops the future. A removal of
/// staged data waits for that task and finds its file.
pub(super) async fn stage_source(
    store: &Store,
    want: &Want,
    chunks: VerifiedChunks,
    source: Source,
) -> Result<(Landing, Shared), LinkError> {
    let owned = store.clone();
    let theirs = want.clone();
    let list = chunks.clone();
    let staging = Core::current().spawn(Priority::Bulk, async move {
        let staged = stage_shared(&owned, &theirs, &list, &source).await;
        (staged, source)
    });
    let canceled = || failed(Doing::Link, &want.path)(Errno::CANCELED);
    let (staged, source) = staging.await.ok_or_else(canceled)?;
    if let Some(staged) = staged? {
        return Ok(staged);
    }
    let landing = store.lander.begin(want.clone(), chunks).await?;
    copy(&landing, source).await?;
    Ok((landing, Shared::Copied))
}

/// Returns whether a segment may have the inode of the source. All names of an inode have one mode and one time.
async fn may_be_one_file(store: &Store, want: &Want, source: &Source) -> bool {
    match store.permissions.attributes_of(want.id) {
        Some(wanted) => {
            source.file.stat().await.is_ok_and(|stat| store.permissions.has_attributes(&stat, wanted))
        }
        None => !source.has_attributes,
    }
}

/// Returns the chunk list of a file, if the file has the wanted content.
pub(super) async fn digested(
    store: &Store,
    want: &Want,
    source: &Source,
) -> Result<VerifiedChunks, ReadError> {
    let file = (source.file.clone(), source.direct);
    let tree = store.digests.tree(&file, source.path.as_str(), want.len).await?;
    let found = tree.root;
    ChunkList::from(tree).verify(want.root).map_err(|_| ReadError::Damaged { expected: want.root, found })
}

/// Creates a staging file that shares the source's blocks, or that is a hard link to the source. Returns `None` if
/// the file system supports neither.
async fn stage_shared(
    store: &Store,
    want: &Want,
    chunks: &VerifiedChunks,
    source: &Source,
) -> Result<Option<(Landing, Shared)>, LinkError> {
    let version = want.version();
    let claim = store.staging.try_claim(want.id).ok_or(BeginError::Busy)?;
    if store.staging.has_staged(&version) {
        store.staging.unlink_staged(version).await?;
    }
    let Some((file, shared)) = reflinked_or_linked(store, want, source).await? else { return Ok(None) };
    // The link leads to the file that has the name now, maybe a newer version. A file that shares its blocks may
    // have been written to.
    let taken = if shared == Shared::Linked { &file } else { &source.file };
    let found = identity_of(taken, source.path.as_str()).await?;
    if found != source.identity {
        drop(file);
        store.staging.unlink_staged(version).await?;
        return Err(ReadError::Changed { expected: source.identity, found: Some(found) }.into());
    }
    let staging =
        Rc::new(Staging::new(Rc::clone(&store.staging), want.clone(), chunks.clone(), file, false, claim));
    staging.fill();
    Ok(Some((store.lander.landing_of(store.staging.publish(staging)), shared)))
}

async fn reflinked_or_linked(
    store: &Store,
    want: &Want,
    source: &Source,
) -> Result<Option<(File, Shared)>, DiskError> {
    let version = want.version();
    let staging = &store.staging.folder;
    let name = version.to_string();
    if !source.is_put {
        let file = staging.create(&name, false, 0).await.map_err(failed(Doing::Create, &want.path))?;
        store.staging.note_staged(version);
        if source.file.reflink_to(&file).await.is_ok() {
            return Ok(Some((file, Shared::Reflinked)));
        }
        drop(file);
        store.staging.unlink_staged(version).await?;
    }
    // An engine may get such a file, and write to it.
    let is_engines =
        source.has_attributes || is_cut_file(source.path.as_str()) || is_cut_file(want.path.as_str());
    if !source.may_link || is_engines || !may_be_one_file(store, want, source).await {
        return Ok(None);
    }
    let folder = source.folder().await.map_err(failed(Doing::Open, &source.path))?;
    if folder.link(source.path.name(), staging, &name).await.is_err() {
        return Ok(None); // too many links, another file system, links are refused, or the name is gone
    }
    store.staging.note_staged(version);
    let file = staging.open(&name, OpenOptions::default()).await;
    Ok(Some((file.map_err(failed(Doing::Open, &want.path))?, Shared::Linked)))
}

/// Copies the chunks that a landing lacks.
async fn copy(landing: &Landing, source: Source) -> Result<(), LinkError> {
    let Source { path, file, direct, .. } = source;
    let file =
        ChunkedFile::new(file, direct, landing.want().len).expect("a held segment is within the limits");
    let mut buffer = Buffer::heap(CHUNK_BYTES);
    for index in landing.missing().flatten() {
        let (read, back) = file.read(index, buffer).await;
        read.map_err(|unread| match unread {
            ChunkUnread::Range(count) => ReadError::Range { index, count },
            ChunkUnread::Short { expected, found } => ReadError::Short { index, expected, found },
            ChunkUnread::Disk(errno) => failed_at(Doing::Read, &path, 0)(errno).into(),
        })?;
        let (written, back) = landing.write_chunk(index, back).await;
        written?;
        buffer = back;
    }
    Ok(())
}

/// Returns whether a file may be shared. An engine's file is never linked to, because the engine may write to it (D16).
fn is_shared(record: &Record, len: u64) -> bool {
    record.len == len && record.owner == Ownership::Ours
}
