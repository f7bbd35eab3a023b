//! Appends parts to a draft, with one open part and a few chunks of memory.
//!
//! A part whose chunks are chunks of the whole too keeps their digests, and shares its extents where the file system
//! can. Its rot is then left to reads and scrubs. Every byte that is copied has passed the check of a read.

use std::rc::Rc;

use futures_util::future::try_join;

use crate::base::broken::{self, Broken};
use crate::base::digest::{ChunkList, Kernel, LeafRecords, Leaves, VerifiedChunks, root_digest};
use crate::base::ids::{Digest, Nanos};
use crate::base::limits::{CHUNK_BYTES, IO_ALIGNMENT};
use crate::shard::readers::{ObjectVersion, Readers, Unread};
use crate::shard::replica::FullDisks;
use crate::shard::replication::Pin;
use crate::shard::types::change::ChangeError;
use crate::state::manifest::Entry;
use crate::store::segment::{DiskError, Draft, VersionFile};
use crate::uring::Buffer;

/// Time without a chunk or an entry after which a join fails.
pub(super) const SILENCE_MAX: Nanos = Nanos::from_secs(10);
const CHUNK: u64 = CHUNK_BYTES as u64;

/// Segment of a join.
pub(super) struct Part {
    pub(super) entry: Rc<Entry>,
    pub(super) version: ObjectVersion,
    pub(super) _pin: Pin,
}

/// Join in progress.
pub(super) struct Joining<'a> {
    readers: &'a Rc<Readers>,
    kernel: Kernel,
    draft: &'a Draft,
    progress: &'a dyn Fn(),
    bytes_total: u64,
    /// Digests of the chunks that are written, shared or `unwritten`.
    digests: Vec<Digest>,
    leaves: LeafRecords,
    /// Offset and content of the last chunk, which is written during the next read.
    unwritten: Option<(u64, Buffer)>,
    /// Bytes after the last chunk.
    rest: Vec<u8>,
}

impl<'a> Joining<'a> {
    pub(super) fn new(
        readers: &'a Rc<Readers>,
        kernel: Kernel,
        draft: &'a Draft,
        bytes_total: u64,
        progress: &'a dyn Fn(),
    ) -> Self {
        Self {
            readers,
            kernel,
            draft,
            progress,
            bytes_total,
            digests: Vec::new(),
            leaves: LeafRecords::default(),
            unwritten: None,
            rest: Vec::new(),
        }
    }

    /// Appends a part. It has a file if it is on this disk.
    pub(super) async fn append(&mut self, part: &Part, file: Option<VersionFile>) -> Result<(), ChangeError> {
        let bytes = part.entry.bytes;
        let is_aligned = self.rest.is_empty()
            && (bytes.is_multiple_of(CHUNK) || self.offset() + bytes == self.bytes_total);
        let mut known = None;
        if let Some(file) = file.as_ref().filter(|_| is_aligned)
            && let Ok(list) = self.readers.object_chunks(&part.version, file).await
        {
            write(self.draft, self.unwritten.take()).await?;
            self.leaves.add(self.digests.len(), &self.readers.leaf_records(&part.version).await);
            if self.draft.share(self.offset(), file.file(), bytes).await.map_err(disk)? {
                self.digests.extend_from_slice(list.digests());
                (self.progress)();
                return Ok(());
            }
            known = Some(list);
        }
        let unchecked = file.filter(|_| broken::is(Broken::PartsUnverified));
        for (index, start) in (0..).zip((0..bytes).step_by(CHUNK_BYTES)) {
            let reading = read(self.readers, part, unchecked.as_ref(), start, &mut self.rest);
            try_join(write(self.draft, self.unwritten.take()), reading).await?;
            if known.is_some() || self.rest.len() >= CHUNK_BYTES {
                self.close_chunk(known.as_ref().and_then(|list| list.digest(index)));
            }
            (self.progress)();
        }
        Ok(())
    }

    /// Writes the last bytes, and returns the chunk list of the whole.
    pub(super) async fn end(mut self) -> Result<VerifiedChunks, ChangeError> {
        write(self.draft, self.unwritten.take()).await?;
        if !self.rest.is_empty() {
            self.close_chunk(None);
            write(self.draft, self.unwritten.take()).await?;
        }
        let root = root_digest(self.bytes_total, &self.digests);
        let list = ChunkList { len: self.bytes_total, chunks: self.digests };
        Ok(list.verify(root).expect("each chunk of the parts has a digest").with_leaves(self.leaves))
    }

    fn offset(&self) -> u64 {
        self.digests.len() as u64 * CHUNK
    }

    /// Makes the next chunk of the first bytes of the rest.
    fn close_chunk(&mut self, digest: Option<Digest>) {
        assert!(self.unwritten.is_none(), "the chunk before is written");
        let bytes = self.rest.len().min(CHUNK_BYTES);
        let mut buffer = Buffer::scratch(bytes);
        buffer.memory_mut()[..bytes].copy_from_slice(&self.rest[..bytes]);
        buffer.memory_mut()[bytes..bytes.next_multiple_of(IO_ALIGNMENT)].fill(0);
        buffer.set_filled(bytes);
        self.rest.drain(..bytes);
        let digest = digest.unwrap_or_else(|| {
            let leaves = Leaves::of_content(self.kernel, buffer.filled());
            self.leaves.add(self.digests.len(), &leaves.record());
            leaves.chunk_digest()
        });
        self.unwritten = Some((self.offset(), buffer));
        self.digests.push(digest);
    }
}

pub(super) fn disk(error: DiskError) -> ChangeError {
    match error.is_disk_full() {
        true => ChangeError::from(FullDisks::Own),
        false => ChangeError::Disk { why: error.to_string() },
    }
}

/// Appends a verified chunk of a part to `out`. A missing or damaged one comes from another node.
async fn read(
    readers: &Rc<Readers>,
    part: &Part,
    unchecked: Option<&VersionFile>,
    start: u64,
    out: &mut Vec<u8>,
) -> Result<(), ChangeError> {
    let end = part.entry.bytes.min(start + CHUNK);
    let read = match unchecked {
        Some(file) => file.read(start, 0..(end - start) as usize, out).await.map_err(Unread::Disk),
        None => readers.read_object(&part.version, start..end, out, SILENCE_MAX, &|| false).await,
    };
    let path = || part.entry.path().as_str().to_owned();
    read.map_err(|why| match why {
        Unread::Gone => ChangeError::NotFound { path: path() },
        Unread::Late => ChangeError::NoMajority { path: path() },
        Unread::Disk(error) => ChangeError::Disk { why: error.to_string() },
        Unread::Stopped => ChangeError::Stopped,
    })
}

async fn write(draft: &Draft, chunk: Option<(u64, Buffer)>) -> Result<(), ChangeError> {
    let Some((offset, buffer)) = chunk else { return Ok(()) };
    draft.write(offset, buffer).await.map_err(disk)
}
