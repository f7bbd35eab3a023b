//! Reads one version of a segment, chunk by chunk. Each chunk comes from the first place that has it: the cache, a file
//! on this disk, the log, a draft, the staging file, or a peer. Every byte is verified before it is returned.

use std::ops::Range;
use std::pin::pin;
use std::rc::Rc;

use futures_util::future::{Either, select};

use super::file_read::{ChunkPart, FileRead};
use super::state::Readers;
use crate::base::digest::{VerifiedChunks, chunk_offset};
use crate::base::ids::{Nanos, NodeId, SegmentId};
use crate::base::limits::{CHUNK_BYTES, INLINE_FILE_BYTES_MAX, PAGE_ENTRIES_MAX};
use crate::shard::replica::segment_want;
use crate::state::manifest::Entry;
use crate::store::segment::{Identity, ReadError, VersionFile, VersionPlace, Want};
use crate::uring::{Buffer, Core, deadline, yield_now};

/// Time in which a peer has to serve a chunk before the next peer is asked. It doubles after each late answer.
const PEER_TIME_FIRST: Nanos = Nanos::from_secs(1);
/// Pause after no place has had the bytes.
const PAUSE: Nanos = Nanos::from_millis(100);

/// Version of a segment that a reader has chosen.
#[derive(Clone, Debug)]
pub struct ObjectVersion {
    want: Want,
    origin: NodeId,
    /// Identity of the version's file, if that was here when the reader chose the version.
    identity: Option<Identity>,
}

impl ObjectVersion {
    /// Returns the path of the version.
    pub(crate) fn path(&self) -> &str {
        self.want.path.as_str()
    }
}

/// Reason why a version was not read.
#[derive(Debug)]
pub enum Unread {
    /// The manifest has removed the version, and no place has served its bytes.
    Gone,
    /// No place has served the bytes in time.
    Late,
    /// The disk has failed, and no other place has served the bytes.
    Disk(ReadError),
    /// The shard has stopped, or the reader has given up.
    Stopped,
}

/// Read in progress.
struct Reading<'a> {
    readers: &'a Rc<Readers>,
    version: &'a ObjectVersion,
    out: &'a mut Vec<u8>,
    /// Peers that have not served a chunk since the last pause.
    tried: Vec<NodeId>,
    peer_time: Nanos,
    /// Chunk list, once it was needed.
    list: Option<Rc<VerifiedChunks>>,
}

impl Readers {
    /// Returns the version of an entry, or `None` if its path cannot exist on a disk.
    #[must_use]
    pub fn object_version(&self, entry: &Entry) -> Option<ObjectVersion> {
        let record = self.replica.store.record(entry.id).filter(|record| record.root == entry.root);
        let identity = record.map(|record| record.identity);
        Some(ObjectVersion { want: segment_want(entry)?, origin: entry.origin, identity })
    }

    /// Returns whether the manifest has a version. After a recovery, other content may have its id.
    #[must_use]
    pub fn lists(&self, version: &ObjectVersion) -> bool {
        let machine = self.replica.group().machine();
        machine.borrow().entry(&version.want.id).is_some_and(|entry| entry.root == version.want.root)
    }

    /// Appends a range that lies within the version to `out`. Each chunk has to come `within` this time.
    ///
    /// # Errors
    /// `Unread`.
    pub async fn read_object(
        self: &Rc<Self>,
        version: &ObjectVersion,
        mut range: Range<u64>,
        out: &mut Vec<u8>,
        within: Nanos,
        is_given_up: &dyn Fn() -> bool,
    ) -> Result<(), Unread> {
        let mut reading = Reading {
            readers: self,
            version,
            out,
            tried: Vec::new(),
            peer_time: PEER_TIME_FIRST,
            list: None,
        };
        let mut until = Core::current().now().plus(within);
        while !range.is_empty() {
            if is_given_up() {
                return Err(Unread::Stopped);
            }
            let part = ChunkPart::first_of(&range);
            if reading.attempt(&part, until).await? {
                range.start = part.range().end;
                until = Core::current().now().plus(within);
            }
            if !range.is_empty() {
                yield_now().await;
            }
        }
        Ok(())
    }

    /// Waits until this disk has the whole version, and opens its file.
    ///
    /// # Errors
    /// `Unread`.
    pub async fn bring_object(&self, version: &ObjectVersion, until: Nanos) -> Result<VersionFile, Unread> {
        let mut is_hurried = false;
        loop {
            let turn = self.turns.take().await;
            let was_held = self.holds(version);
            let error = match self.open_here(version).await {
                Ok(file) => return Ok(file),
                Err(error) => error,
            };
            drop(turn);
            if !std::mem::replace(&mut is_hurried, true) {
                self.replication.hurry(version.want.id);
            }
            self.pause(version, error, was_held, until, false).await?;
        }
    }

    /// Has a file checked in which a reader has found damage, waits until another file has the version, and opens that.
    pub(crate) async fn bring_repaired(
        &self,
        version: &ObjectVersion,
        damaged: Option<Identity>,
        until: Nanos,
    ) -> Result<VersionFile, Unread> {
        let mut is_reported = false;
        loop {
            let file = self.bring_object(version, until).await?;
            if Some(file.identity) != damaged {
                return Ok(file);
            }
            drop(file);
            if !std::mem::replace(&mut is_reported, true) {
                self.health.suspect(version.want.id);
            }
            self.pause(version, ReadError::NotHeld, true, until, false).await?;
        }
    }

    /// Returns the chunk list of a version whose file is open.
    ///
    /// # Errors
    /// The file is damaged, or the disk fails. A damaged file is then repaired.
    pub async fn object_chunks(
        &self,
        version: &ObjectVersion,
        file: &VersionFile,
    ) -> Result<VerifiedChunks, Unread> {
        let chunks = self.replica.store.files.version_chunks(&version.want, file).await;
        if chunks.is_err() {
            self.health.suspect(version.want.id);
        }
        chunks.map_err(Unread::Disk)
    }

    /// Returns the stored records of a version's leaves. Nothing has checked them.
    pub(crate) async fn leaf_records(&self, version: &ObjectVersion) -> Vec<u8> {
        let chunk_count = version.want.len.div_ceil(CHUNK_BYTES as u64) as usize;
        self.replica.store.digests.stored_digests(&version.want).all_leaves(chunk_count).await
    }

    /// Returns the place at which another core finds the version's file.
    pub(crate) fn place_of(&self, version: &ObjectVersion) -> Option<VersionPlace> {
        self.replica.store.files.version_place(&version.want)
    }

    fn holds(&self, version: &ObjectVersion) -> bool {
        self.replica.store.is_held(version.want.id, version.want.root)
    }

    fn has_private_file(&self, version: &ObjectVersion) -> bool {
        let Want { id, root, .. } = version.want;
        self.replica.store.pins.place_of_kept(id, root).is_some() || self.replica.store.drafts.has_draft(root)
    }

    async fn open_here(&self, version: &ObjectVersion) -> Result<VersionFile, ReadError> {
        let want = &version.want;
        let verified = &self.verified;
        let identity = verified.borrow().get(&want.id).copied().or(version.identity);
        let file = self.replica.store.files.open_version(want, identity).await?;
        if identity != Some(file.identity) && !self.holds(version) {
            let mut verified = verified.borrow_mut();
            if verified.len() >= PAGE_ENTRIES_MAX {
                verified.pop_first(); // a forgotten file is only hashed once more
            }
            verified.insert(want.id, file.identity);
        }
        Ok(file)
    }

    /// Waits until a version lands that was not held.
    async fn until_landed(&self, version: &ObjectVersion, was_held: bool) {
        self.replica.changed.until(|| (!was_held && self.holds(version)).then_some(())).await;
    }

    /// Waits before the next attempt, or returns the reason for which there is none. `is_read` tells that chunks from
    /// other nodes will do.
    async fn pause(
        &self,
        version: &ObjectVersion,
        error: ReadError,
        was_held: bool,
        until: Nanos,
        is_read: bool,
    ) -> Result<(), Unread> {
        let now = Core::current().now();
        let may_come = self.lists(version)
            || self.replication.is_being_rescued(version.want.id)
            // The content of a removed key comes as that of its kept version.
            || self.replication.object_awaiting(version.want.root).is_some_and(SegmentId::is_kept)
            || (is_read && self.is_kept_elsewhere(version.want.id));
        let why = if self.replica.is_stopped() {
            return Err(Unread::Stopped);
        } else if !may_come {
            Unread::Gone
        } else if now >= until {
            Unread::Late
        } else {
            let _either = deadline(now.plus(PAUSE).min(until), self.until_landed(version, was_held)).await;
            return Ok(());
        };
        Err(if matches!(error, ReadError::Disk(_)) { Unread::Disk(error) } else { why })
    }
}

impl Reading<'_> {
    /// Looks for a part of a chunk on this node, and then at one peer. Returns whether the part was appended.
    async fn attempt(&mut self, part: &ChunkPart, until: Nanos) -> Result<bool, Unread> {
        let readers = self.readers;
        let version = self.version;
        let was_held = readers.holds(version);
        if !was_held && Core::current().now() < until && !readers.has_private_file(version) {
            let _late = deadline(until, Box::pin(readers.borrow_version(&version.want))).await;
        }
        if readers.cache.append(version.want.root, part.range(), self.out) {
            return Ok(true);
        }
        let Err(error) = self.read_here(part).await else { return Ok(true) };
        let now = Core::current().now();
        let driver = readers.replication.driver().filter(|_| now < until);
        let source =
            driver.and_then(|driver| driver.source_of_chunk(&version.want, version.origin, &self.tried));
        let Some((driver, source)) = driver.zip(source) else {
            self.tried.clear();
            return readers.pause(version, error, was_held, until, true).await.map(|()| false);
        };
        let list = self.known_list();
        let fetch = Box::pin(driver.fetch_chunk(source, &version.want, part.index, list));
        let landed = pin!(readers.until_landed(version, was_held));
        match deadline(now.plus(self.peer_time).min(until), select(landed, fetch)).await {
            Ok(Either::Left(_)) => return Ok(false),
            Ok(Either::Right((Ok(chunk), _))) => {
                self.keep_list(chunk.list);
                self.take(part, chunk.content);
                return Ok(true);
            }
            Ok(Either::Right((Err(failure), _))) => {
                tracing::debug!(%source, segment = %version.want.id, ?failure, "a peer has not served a read");
            }
            Err(_) => self.peer_time = self.peer_time.plus(self.peer_time),
        }
        self.tried.push(source);
        Ok(false)
    }

    /// Appends a part of a chunk that this node has. The error is that of the version's file.
    async fn read_here(&mut self, part: &ChunkPart) -> Result<(), ReadError> {
        let _turn = self.readers.turns.take().await;
        // In a burst, an earlier turn has often read the same leaves.
        if self.readers.cache.append(self.version.want.root, part.range(), self.out) {
            return Ok(());
        }
        let read = match self.readers.open_here(self.version).await {
            Ok(file) => self.read_file(&file, part).await,
            Err(error) => Err(error),
        };
        let Err(error) = read else { return Ok(()) };
        let chunk = Box::pin(self.unlanded(part.index)).await.ok_or(error)?;
        self.take(part, chunk.into_vector());
        Ok(())
    }

    /// Appends a part of a verified chunk. The rest of the chunk is likely to be read next, so the cache keeps it.
    fn take(&mut self, part: &ChunkPart, chunk: Vec<u8>) {
        self.out.extend_from_slice(&chunk[part.bytes.clone()]);
        if part.bytes.len() < chunk.len() {
            self.readers.cache.keep_content(self.version.want.root, chunk_offset(part.index), chunk);
        }
    }

    /// Appends a part of a chunk of the version's file. A file that turns out to be damaged is repaired.
    async fn read_file(&mut self, file: &VersionFile, part: &ChunkPart) -> Result<(), ReadError> {
        let store = &self.readers.replica.store;
        let want = &self.version.want;
        let list = match self.known_list() {
            _ if want.len <= CHUNK_BYTES as u64 => None,
            Some(list) => Some(list),
            None => {
                let list = Box::pin(store.files.version_chunks(want, file)).await;
                Some(self.keep_list(Rc::new(list.map_err(|error| self.damaged(error))?)))
            }
        };
        let read = FileRead {
            want,
            file,
            list: list.as_deref(),
            stored: &store.digests.stored_digests(want),
            cache: &self.readers.cache,
            lanes: store.digests.lanes(),
            kernel: store.kernel(),
        };
        if read.append(part, self.out).await? { Ok(()) } else { Err(self.damaged(ReadError::NotHeld)) }
    }

    /// Has the version's file checked and repaired, and returns the error.
    fn damaged(&self, error: ReadError) -> ReadError {
        self.readers.health.suspect(self.version.want.id);
        error
    }

    /// Returns a chunk from the log, a draft or the staging file.
    async fn unlanded(&self, index: u32) -> Option<Buffer> {
        let store = &self.readers.replica.store;
        let want = &self.version.want;
        if want.len <= INLINE_FILE_BYTES_MAX
            && let Some(content) = self.readers.replication.logged_content(want.id).await
            && VerifiedChunks::of_content(store.kernel(), content.filled(), want.root).is_ok()
        {
            return Some(content);
        }
        if let Some(chunk) = store.drafts.read_drafted(want.root, index).await {
            return Some(chunk);
        }
        let partial = store.staging.partial(want.id, want.root).filter(|partial| partial.is_there(index))?;
        let list = partial.chunks()?;
        let (read, chunk) = partial.read_chunk(index, Buffer::heap(CHUNK_BYTES)).await;
        // The staging file may have been given up and begun again during the read.
        (read.is_ok() && list.check(store.kernel(), index, chunk.filled()).is_ok()).then_some(chunk)
    }

    fn known_list(&self) -> Option<Rc<VerifiedChunks>> {
        self.list.clone().or_else(|| self.readers.cache.list(self.version.want.root))
    }

    fn keep_list(&mut self, list: Rc<VerifiedChunks>) -> Rc<VerifiedChunks> {
        self.readers.cache.keep_list(Rc::clone(&list));
        Rc::clone(self.list.insert(list))
    }
}
