//! Reads held segments again from the disk, and compares every chunk with its digest. The page cache would show content
//! that the disk may have lost, so the reads bypass it, or the file's pages are dropped first.

use crate::base::broken::{self, Broken};
use crate::base::digest::{ChunkList, Leaves, VerifiedChunks, chunk_offset};
use crate::base::ids::{Digest, SegmentId};
use crate::base::limits::CHUNK_BYTES;
use crate::store::segment::disk::chunked::{ChunkUnread, ChunkedFile};
use crate::store::segment::disk::look::identity_of;
use crate::store::segment::disk_error::{DiskError, Doing, failed_at};
use crate::store::segment::files::reader::ReadError;
use crate::store::segment::inventory::record::Record;
use crate::store::segment::private_names::SegmentVersion;
use crate::store::segment::store::Store;
use crate::uring::{Buffer, yield_now};

/// Result of reading a segment again.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Scrubbed {
    /// Every byte is unchanged.
    Sound,
    /// These chunks differ or cannot be read. They are all chunks if the chunk list is lost.
    Damaged {
        /// Indexes of the chunks, in order.
        chunks: Vec<u32>,
    },
}

/// Result of reading a whole segment again.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Health {
    /// Every byte is unchanged.
    Sound,
    /// The content has another root.
    Damaged {
        /// The segment's root.
        expected: Digest,
        /// The root of the content.
        found: Digest,
        /// Chunks that differ, if the chunk list is known.
        chunks: Vec<u32>,
    },
}

/// Reads a whole segment that is held, and compares it with its root. The caller has to quarantine a damaged one.
///
/// # Errors
/// The segment is not held, its file is gone or has changed, or a disk operation fails.
pub async fn verify(store: &Store, id: SegmentId) -> Result<Health, ReadError> {
    let record = store.inventory.record(id).ok_or(ReadError::NotHeld)?;
    let file = store.files.open_checked(&record, false).await?;
    let tree = store.digests.tree(&file, record.path.as_str(), record.len).await?;
    let expected = record.root;
    let found = tree.root;
    if expected == found {
        return Ok(Health::Sound);
    }
    let known = store.digests.read_list(SegmentVersion { id, root: expected }).await;
    let chunks = known.map_or_else(Vec::new, |known| {
        let ours = ChunkList::from(tree).chunks;
        let differs = |index: &u32| {
            known.digest(*index) != usize::try_from(*index).ok().and_then(|i| ours.get(i).copied())
        };
        (0..known.chunk_count()).filter(differs).collect()
    });
    Ok(Health::Damaged { expected, found, chunks })
}

/// Reads a held segment from the disk, and compares it with its digests. `pass` is awaited before each read, with
/// the number of bytes. A lost chunk list is written again if the content is sound.
///
/// # Errors
/// The segment is not held, its file is gone or has changed, or a disk operation fails.
pub async fn scrub(store: &Store, id: SegmentId, pass: impl AsyncFn(usize)) -> Result<Scrubbed, ReadError> {
    let record = store.inventory.record(id).ok_or(ReadError::NotHeld)?;
    let (file, direct) = store.files.open_checked(&record, false).await?;
    let (file, direct) = match direct {
        true => (file, direct),
        false => store.files.open_uncached(&record).await?.unwrap_or((file, direct)),
    };
    file.leave_cache(record.len).await;
    let chunked = ChunkedFile::new(file.clone(), direct, record.len).expect("a held segment is bounded");
    let known = match chunked.chunk_count() > 1 {
        true => store.digests.read_list(record.version()).await,
        false => None,
    };
    let found = digests_of(store, &chunked, &record, known.as_ref(), pass).await?;
    if broken::is(Broken::DamagePassedOver) {
        return Ok(Scrubbed::Sound);
    }
    let now = identity_of(&file, record.path.as_str()).await?;
    if now != record.identity {
        store.files.mark_suspect(&record);
        return Err(ReadError::Changed { expected: record.identity, found: Some(now) });
    }
    if let Some(known) = known {
        let differs = |(index, found): (u32, &Option<Digest>)| {
            (found.is_none() || known.digest(index) != *found).then_some(index)
        };
        let chunks: Vec<u32> = (0..).zip(&found).filter_map(differs).collect();
        return Ok(if chunks.is_empty() { Scrubbed::Sound } else { Scrubbed::Damaged { chunks } });
    }
    let count = u32::try_from(found.len()).expect("a held segment is bounded");
    let all = found.into_iter().collect::<Option<Vec<Digest>>>();
    let list = all.and_then(|chunks| ChunkList { len: record.len, chunks }.verify(record.root).ok());
    let Some(list) = list else { return Ok(Scrubbed::Damaged { chunks: (0..count).collect() }) };
    if count > 1 {
        store.digests.write_list(record.version(), &list).await?;
    }
    Ok(Scrubbed::Sound)
}

/// Returns the digest of each chunk. `None` stands for a chunk that cannot be read, however often it is tried.
/// Stores the digests of the leaves of each chunk that agrees with the `known` list.
async fn digests_of(
    store: &Store,
    file: &ChunkedFile,
    record: &Record,
    known: Option<&VerifiedChunks>,
    pass: impl AsyncFn(usize),
) -> Result<Vec<Option<Digest>>, DiskError> {
    let stored = store.digests.stored_of(record.version());
    let mut found = Vec::new();
    let mut buffer = Buffer::heap(CHUNK_BYTES);
    for index in 0..file.chunk_count() {
        pass(file.span(index)).await;
        let (read, back) = file.read(index, buffer).await;
        buffer = back;
        found.push(match read {
            Ok(_) => {
                let leaves = Leaves::of_content(store.disk.options.kernel, buffer.filled());
                let digest = Some(leaves.chunk_digest());
                if known.is_some_and(|known| known.digest(index) == digest) {
                    Box::pin(stored.mend_leaves(index, &leaves.record())).await;
                }
                digest
            }
            Err(ChunkUnread::Disk(errno)) if !errno.is_unreadable() => {
                return Err(failed_at(Doing::Read, &record.path, chunk_offset(index))(errno));
            }
            Err(ChunkUnread::Disk(_) | ChunkUnread::Short { .. } | ChunkUnread::Range(_)) => None,
        });
        yield_now().await;
    }
    Ok(found)
}
