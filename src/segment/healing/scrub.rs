//! Reads held segments again from the disk, and compares every chunk with its digest. The page cache would show content
//! that the disk may have lost, so the reads bypass it where the file system allows that.

use crate::broken::{self, Broken};
use crate::digest::{ChunkList, chunk_digest, chunk_offset};
use crate::ids::{Digest, SegmentId};
use crate::limits::CHUNK_BYTES;
use crate::uring::{Buffer, Errno, File, yield_now};

use crate::segment::disk_error::{DiskError, Doing, failed, failed_at};
use crate::segment::file::chunked::{ChunkUnread, ChunkedFile};
use crate::segment::file::hash::identity_of;
use crate::segment::file::reader::{ReadError, open_past_cache};
use crate::segment::inventory::record::{Ownership, Record};
use crate::segment::path::RelativePath;
use crate::segment::store::{Inner, Store};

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

impl Store {
    /// Reads a held segment from the disk, and compares it with its digests. `pass` is awaited before each read, with
    /// the number of bytes. A lost chunk list is written again if the content is sound.
    ///
    /// # Errors
    /// The segment is not held, its file is gone or has changed, or a disk operation fails.
    pub async fn scrub(&self, id: SegmentId, pass: impl AsyncFn(usize)) -> Result<Scrubbed, ReadError> {
        let record = self.record(id).ok_or(ReadError::NotHeld)?;
        let (file, direct) = self.open_checked(&record, false).await?;
        let (file, direct) = match direct {
            true => (file, direct),
            false => self.0.open_uncached(&record).await?.unwrap_or((file, direct)),
        };
        let chunked = ChunkedFile::new(file.clone(), direct, record.len).expect("a held segment is bounded");
        let found = self.0.digests_of(&chunked, &record.path, pass).await?;
        if broken::is(Broken::DamagePassedOver) {
            return Ok(Scrubbed::Sound);
        }
        let now = identity_of(&file, record.path.as_str()).await?;
        if now != record.identity {
            self.suspect(&record);
            return Err(ReadError::Changed { expected: record.identity, found: Some(now) });
        }
        let known = match found.len() > 1 {
            true => self.0.read_list(record.version()).await,
            false => None,
        };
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
            self.0.write_list(record.version(), &list).await?;
        }
        Ok(Scrubbed::Sound)
    }
}

impl Inner {
    /// Returns the digest of each chunk. `None` stands for a chunk that cannot be read, however often it is tried.
    async fn digests_of(
        &self,
        file: &ChunkedFile,
        path: &RelativePath,
        pass: impl AsyncFn(usize),
    ) -> Result<Vec<Option<Digest>>, DiskError> {
        let mut found = Vec::new();
        let mut buffer = Buffer::heap(CHUNK_BYTES);
        for index in 0..file.chunk_count() {
            pass(file.span(index)).await;
            let (read, back) = file.read(index, buffer).await;
            buffer = back;
            found.push(match read {
                Ok(_) => Some(chunk_digest(self.options.kernel, buffer.filled())),
                Err(ChunkUnread::Disk(errno)) if !errno.is_unreadable() => {
                    return Err(failed_at(Doing::Read, path, chunk_offset(index))(errno));
                }
                Err(ChunkUnread::Disk(_) | ChunkUnread::Short { .. } | ChunkUnread::Range(_)) => None,
            });
            yield_now().await;
        }
        Ok(found)
    }

    /// Opens a record's file so that reads bypass the page cache, whatever its size. Returns `None` if the file system
    /// does not allow that.
    pub(in crate::segment) async fn open_uncached(
        &self,
        record: &Record,
    ) -> Result<Option<(File, bool)>, DiskError> {
        let path = &record.path;
        if record.owner == Ownership::Engine {
            let pin = open_past_cache(&self.folders.pins, &record.version().to_string()).await;
            let pin = pin.map_err(failed(Doing::Open, path))?;
            if pin.is_some() || self.inventory.is_pinned(&record.version()) {
                return Ok(pin);
            }
        }
        let named = match self.folder_of(path).await {
            Ok(folder) => open_past_cache(&folder, path.name()).await,
            Err(Errno::NOT_FOUND) => Ok(None),
            Err(errno) => Err(errno),
        };
        match record.owner {
            Ownership::Ours => named.map_err(failed(Doing::Open, path)),
            // The file could not be linked. Its name belongs to the engine, and may have anything else by now.
            Ownership::Engine => {
                let Ok(Some(named)) = named else { return Ok(None) };
                Ok((identity_of(&named.0, path.as_str()).await? == record.identity).then_some(named))
            }
        }
    }
}
