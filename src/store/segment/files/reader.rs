//! Reads segments that are held: with direct I/O if the file is cold, and through the page cache if it is cached.

use crate::base::digest::{ChunkList, VerifiedChunks, chunk_offset};
use crate::base::ids::{Digest, SegmentId};
use crate::base::limits::{CHUNK_BYTES, CLOSE_ASIDE_BYTES_MIN};
use crate::store::segment::disk::chunked::{ChunkUnread, ChunkedFile};
use crate::store::segment::disk::identity::Identity;
use crate::store::segment::disk::look::{identity_at_open, identity_of, open_past_cache};
use crate::store::segment::disk_error::{DiskError, Doing, failed, failed_at};
use crate::store::segment::inventory::record::Record;
use crate::store::segment::options::Ownership;
use crate::store::segment::private_names::SegmentVersion;
use crate::uring::{Buffer, Errno, Extent, File};

use super::state::Files;

/// Open segment. It stays readable if the segment is removed or replaced meanwhile.
#[derive(Debug)]
pub struct Reader {
    record: Record,
    file: ChunkedFile,
}

impl Files {
    /// Opens a segment that is held.
    ///
    /// # Errors
    /// The segment is not held, its file is gone or has changed, or a disk operation fails. A segment whose file is
    /// gone or has changed becomes suspect.
    pub async fn open_segment(&self, id: SegmentId) -> Result<Reader, ReadError> {
        let record = self.base.inventory.record(id).ok_or(ReadError::NotHeld)?;
        let (file, direct) = self.open_checked(&record, true).await?;
        if record.len >= CLOSE_ASIDE_BYTES_MIN {
            file.close_aside();
        }
        let file = ChunkedFile::new(file, direct, record.len).expect("a held segment is within the limits");
        Ok(Reader { record, file })
    }

    /// Returns the chunk list of a segment that is held. The list is read from its sidecar, or computed again from the
    /// file, which then has to have the segment's root. A lost or damaged sidecar does not make the segment suspect.
    ///
    /// # Errors
    /// The errors of `open_segment`, and a file that has another root than the segment.
    pub async fn chunk_list(&self, id: SegmentId) -> Result<VerifiedChunks, ReadError> {
        let record = self.base.inventory.record(id).ok_or(ReadError::NotHeld)?;
        let version = SegmentVersion { id, root: record.root };
        let is_small = record.len <= CHUNK_BYTES as u64;
        let kept = if is_small { None } else { self.base.digests.read_list(version).await };
        if let Some(chunks) = kept {
            return Ok(chunks);
        }
        let file = self.open_checked(&record, false).await?;
        let tree = self.base.digests.tree(&file, record.path.as_str(), record.len).await?;
        let expected = record.root;
        let found = tree.root;
        let Ok(chunks) = ChunkList::from(tree).verify(expected) else {
            return Err(ReadError::Damaged { expected, found });
        };
        if !is_small {
            self.base.digests.write_list(version, &chunks).await?;
        }
        Ok(chunks)
    }

    /// Opens the file of a record, and checks that it is the one that was verified.
    pub(in crate::store::segment) async fn open_checked(
        &self,
        record: &Record,
        may_be_resident: bool,
    ) -> Result<(File, bool), ReadError> {
        let was_open = self.pins.is_held_open(record.id);
        let opened = self.open_record(record, may_be_resident).await?;
        let found = match &opened {
            Some((file, _)) if was_open => Some(identity_of(file, record.path.as_str()).await?),
            Some((file, _)) => Some(identity_at_open(file, record.path.as_str()).await?),
            None => None,
        };
        match (opened, found) {
            (Some(file), Some(found)) if found == record.identity => Ok(file),
            (_, found) => {
                self.mark_suspect(record);
                Err(ReadError::Changed { expected: record.identity, found })
            }
        }
    }

    /// Opens the file of a record, or returns `None` if there is none. For an engine's file, the open file or the pin
    /// that the store keeps comes first. Any other file is opened at its path.
    pub(in crate::store::segment) async fn open_record(
        &self,
        record: &Record,
        may_be_resident: bool,
    ) -> Result<Option<(File, bool)>, DiskError> {
        if record.owner == Ownership::Engine {
            if let Some(file) = self.pins.held_file(record.id) {
                let is_direct = file.is_direct();
                return Ok(Some((file, is_direct)));
            }
            let name = record.version().to_string();
            let pins = self.pins.folder.clone();
            if let Some(file) = self.base.disk.open_best(&pins, &name, record.len, may_be_resident).await? {
                return Ok(Some(file));
            }
        }
        self.base.directory.open_named(&record.path, record.len, may_be_resident).await
    }

    /// Opens a record's file so that reads bypass the page cache, whatever its size. Returns `None` if the file system
    /// does not allow that.
    pub(in crate::store::segment) async fn open_uncached(
        &self,
        record: &Record,
    ) -> Result<Option<(File, bool)>, DiskError> {
        let path = &record.path;
        if record.owner == Ownership::Engine {
            let pin = open_past_cache(&self.pins.folder, &record.version().to_string()).await;
            let pin = pin.map_err(failed(Doing::Open, path))?;
            if pin.is_some() || self.base.inventory.is_pinned(&record.version()) {
                return Ok(pin);
            }
        }
        let named = match self.base.directory.folder_of(path).await {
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

impl Reader {
    /// Returns the segment's record.
    #[must_use]
    pub fn record(&self) -> &Record {
        &self.record
    }

    /// Returns the number of chunks in the segment.
    #[must_use]
    pub fn chunk_count(&self) -> u32 {
        self.file.chunk_count()
    }

    /// Returns the number of bytes in the buffer that chunk `index` is read into.
    #[must_use]
    pub fn span(&self, index: u32) -> usize {
        self.file.span(index)
    }

    /// Returns whether the file is read with direct I/O.
    #[must_use]
    pub fn is_direct(&self) -> bool {
        self.file.is_direct()
    }

    /// Returns chunk `index` if it is in the page cache (`ChunkedFile::cached`).
    pub async fn cached_chunk(&self, index: u32) -> Option<Extent> {
        self.file.cached(index).await
    }

    /// Reads chunk `index` (`ChunkedFile::read`).
    ///
    /// # Errors
    /// There is no such chunk, the file is shorter than the segment, or a disk operation fails.
    pub async fn read_chunk(&self, index: u32, buffer: Buffer) -> (Result<usize, ReadError>, Buffer) {
        let (read, buffer) = self.file.read(index, buffer).await;
        let error = |unread| match unread {
            ChunkUnread::Range(count) => ReadError::Range { index, count },
            ChunkUnread::Short { expected, found } => ReadError::Short { index, expected, found },
            ChunkUnread::Disk(errno) => {
                failed_at(Doing::Read, &self.record.path, chunk_offset(index))(errno).into()
            }
        };
        (read.map_err(error), buffer)
    }
}

/// Reasons why a segment was not read.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ReadError {
    /// The segment is not held on this node.
    #[error("the segment is not held here")]
    NotHeld,
    /// The file is gone, or is no longer the one that was verified.
    #[error("{}", match found {
        Some(found) => format!("the file changed since it was verified: it was {expected}, it is {found}"),
        None => format!("the file is gone: it was {expected}"),
    })]
    Changed {
        /// Identity when the file was verified.
        expected: Identity,
        /// Identity now; `None` if the file is gone.
        found: Option<Identity>,
    },
    /// The content is not that of the segment.
    #[error("the content has root {found}, the segment {expected}")]
    Damaged {
        /// The segment's root.
        expected: Digest,
        /// The root of the content.
        found: Digest,
    },
    /// There is no such chunk.
    #[error("no chunk {index} in a segment of {count} chunks")]
    Range {
        /// Index of the requested chunk.
        index: u32,
        /// Number of chunks in the segment.
        count: u32,
    },
    /// The file ends within the chunk.
    #[error("the file ends in chunk {index}: {found} of {expected} bytes")]
    Short {
        /// Index of the chunk.
        index: u32,
        /// Number of bytes in the chunk.
        expected: usize,
        /// Number of bytes that the file has of the chunk.
        found: usize,
    },
    /// A disk operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
}
