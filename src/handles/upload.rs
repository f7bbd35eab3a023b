//! Content of a put that arrives in parts, and that the shard's core writes.
//!
//! Parts lie in a private file in the order of their reservations. If that is their order in the object, each commit
//! gets a hard link of the file. Otherwise it gets a copy of the parts. Either one has to have the checksum that the
//! parts had on arrival.

use std::collections::BTreeMap;
use std::ops::Range;
use std::panic::RefUnwindSafe;
use std::sync::Arc;

use crc32fast::Hasher;
use parking_lot::{Mutex, MutexGuard};

use super::repeat::with_room;
use super::shard::Shard;
use super::upload_sums::{Block, Blocks};
use crate::base::limits::SEGMENT_BYTES_MAX;
use crate::node::state::request::Need;
use crate::shard::types::change::ChangeError;
use crate::shard::types::content::{Content, NewFile, PrivateFile, PutContent, report_damage};
use crate::shard::types::reply::Reply;
use crate::shard::{self};

/// Content of a put that is written in parts, for callers that must not block. Parts may be written at the same time,
/// in any order, and may stay unused. Clones are the same upload.
///
/// An upload lives on one node, and has one open file. It ends with its last clone, or when its shard
/// is closed. Its calls wait while the node is busy, and work only while their replies are polled.
///
/// If the disk loses or changes a written byte of the content, the put fails with `Disk`. Begin a new upload then.
///
/// ```no_run
/// # use ringway::{ChangeError, Shard, Upload};
/// # async fn write(shard: &Shard, blocks: Vec<Vec<u8>>) -> Result<(), ChangeError> {
/// let (upload, mut parts) = (Upload::begin(shard).await?, Vec::new());
/// for block in blocks {
///     let part = upload.reserve(block.len() as u64)?;
///     upload.write(part.start, [block]).await?;
///     parts.push(part);
/// }
/// shard.put("tables/17.sst", upload.content(&parts).await?).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Upload(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    shard: Shard,
    /// The private file, until the upload is dropped. It stays open, so that the kernel remembers a failed write-back.
    file: Option<NewFile>,
    state: Mutex<State>,
    /// Value of which each write in progress has a clone.
    writes: Arc<()>,
}

// Public handles are unwind safe, and parking_lot's locks are not by themselves.
impl RefUnwindSafe for Inner {}

#[derive(Debug, Default)]
struct State {
    reserved_bytes: u64,
    written: Ranges,
    blocks: Blocks,
    /// Whether content was taken. The file may be an object from then on.
    is_closed: bool,
}

/// Ends of ranges by their starts. Ranges that touch are joined.
#[derive(Debug, Default)]
struct Ranges(BTreeMap<u64, u64>);

impl Upload {
    /// Begins an upload on the disk of a shard.
    pub fn begin(shard: &Shard) -> Reply<Self, ChangeError> {
        let shard = shard.clone();
        Reply::of(async move {
            let file = Some(with_room(&shard, || shard.create()).await?);
            Ok(Self(Arc::new(Inner { shard, file, state: Mutex::default(), writes: Arc::default() })))
        })
    }

    /// Returns the place for a part of so many bytes.
    ///
    /// # Errors
    /// `Refused` after [`content`](Self::content), and if all parts together would exceed the largest object.
    pub fn reserve(&self, bytes: u64) -> Result<Range<u64>, ChangeError> {
        let mut state = self.open_state()?;
        let end = state.reserved_bytes.checked_add(bytes).filter(|end| *end <= SEGMENT_BYTES_MAX);
        let end = end.ok_or_else(too_large)?;
        Ok(std::mem::replace(&mut state.reserved_bytes, end)..end)
    }

    /// Writes pieces one after the other, from an offset within a reserved place. A failed write may be repeated.
    ///
    /// # Errors
    /// `Refused` for bytes that are not reserved or are written already, and after [`content`](Self::content). `Disk`.
    pub fn write<B: AsRef<[u8]> + Send + Sync + 'static>(
        &self,
        offset: u64,
        pieces: impl IntoIterator<Item = B>,
    ) -> Reply<(), ChangeError> {
        let upload = self.clone();
        let pieces = Arc::new(Vec::from_iter(pieces));
        let range =
            offset..offset.saturating_add(pieces.iter().map(|piece| piece.as_ref().len() as u64).sum());
        Reply::of(async move {
            let writing = upload.begin_write(&range)?;
            let write = || {
                let pieces = Arc::clone(&pieces);
                let writing = Arc::clone(&writing);
                upload.ask(async move |shard, file| {
                    let _until_written = writing;
                    let pieces = Vec::from_iter(pieces.iter().map(B::as_ref));
                    shard.objects.write_part(file, offset, pieces).await
                })
            };
            with_room(&upload.0.shard, write).await?;
            let blocks = Block::of_write(offset, pieces.iter().map(B::as_ref));
            let mut state = upload.state();
            blocks.into_iter().for_each(|block| state.blocks.insert(block));
            state.written.insert(range);
            Ok(())
        })
    }

    /// Returns the content that consists of these parts, for a put on the same shard and node. No part may be written
    /// afterwards. The call may be repeated, for each attempt of the put.
    ///
    /// # Errors
    /// `Refused` if a part is not written. `Disk`.
    pub fn content(&self, parts: &[Range<u64>]) -> Reply<Content, ChangeError> {
        let upload = self.clone();
        let parts = Arc::<[Range<u64>]>::from(parts);
        Reply::of(async move {
            let is_whole = upload.close(&parts)?;
            let crc = upload.crc_of(&parts).await?;
            let join = || {
                let parts = Arc::clone(&parts);
                upload.ask(async move |shard, file| {
                    shard.objects.join_parts(file, (!is_whole).then_some(&parts)).await
                })
            };
            let mut file = with_room(&upload.0.shard, join).await?;
            file.arrival = Some(crc);
            Ok(Content(PutContent::File(file)))
        })
    }

    /// Returns the private file, in which each part has its reserved place. Only read it.
    #[must_use]
    pub fn as_file(&self) -> &std::fs::File {
        self.file().as_file()
    }

    /// Returns the CRC-32 that these parts had on arrival. Only a block that a part cuts through is read.
    async fn crc_of(&self, parts: &[Range<u64>]) -> Result<u32, ChangeError> {
        let mut sum = Hasher::new();
        for part in parts {
            let mut rest = part.clone();
            while !rest.is_empty() {
                let block = self.first_block(&rest)?;
                let Range { start, end } = block.place;
                if start == rest.start && end <= rest.end {
                    sum.combine(&Hasher::new_with_initial_len(block.crc, end - start));
                } else {
                    let bytes = block.bytes();
                    let read = || {
                        self.ask(async move |shard, file| shard.objects.read_part(file, start, bytes).await)
                    };
                    let read = with_room(&self.0.shard, read).await?;
                    sum.update(&block.cut(read, &rest).ok_or_else(|| self.report_damage())?);
                }
                rest.start = end;
            }
        }
        Ok(sum.finalize())
    }

    fn first_block(&self, range: &Range<u64>) -> Result<Block, ChangeError> {
        let found = self.state().blocks.at(range.start).filter(|_| !range.is_empty()).cloned();
        found.ok_or_else(|| refused(format!("the bytes {range:?} of the upload are not written")))
    }

    fn report_damage(&self) -> ChangeError {
        report_damage(&self.file().name.folder)
    }

    fn file(&self) -> &NewFile {
        self.0.file.as_ref().expect("only the drop takes the file")
    }

    fn begin_write(&self, range: &Range<u64>) -> Result<Arc<()>, ChangeError> {
        let state = self.open_state()?;
        if range.end > state.reserved_bytes || state.written.overlaps(range) {
            return Err(refused(format!(
                "the bytes {range:?} of the upload are not reserved, or are written already"
            )));
        }
        Ok(Arc::clone(&self.0.writes))
    }

    /// Ends the writes. Returns whether the file is exactly these parts, and stays so.
    fn close(&self, parts: &[Range<u64>]) -> Result<bool, ChangeError> {
        let mut state = self.state();
        if let Some(index) = parts.iter().position(|part| !state.written.covers(part)) {
            return Err(refused(format!("part {index} of the upload is not written")));
        }
        if parts.iter().fold(0, |sum: u64, part| sum.saturating_add(part.end - part.start))
            > SEGMENT_BYTES_MAX
        {
            return Err(too_large());
        }
        state.is_closed = true;
        let end = parts.iter().try_fold(0, |end, part| (part.start == end).then_some(part.end));
        Ok(end == Some(state.reserved_bytes) && Arc::strong_count(&self.0.writes) == 1)
    }

    fn ask<T: Send + 'static>(
        &self,
        work: impl AsyncFnOnce(&shard::Shard, &PrivateFile) -> Result<T, ChangeError> + Send + 'static,
    ) -> Reply<T, ChangeError> {
        let inner = Arc::clone(&self.0);
        self.0.shard.on_core(|node, id, replier| match node.shard_for(id, Need::Change) {
            Ok(shard) => shard.clone().spawn_read(async move {
                let file = inner.file.as_ref().expect("only the drop takes the file");
                replier.answer(work(&shard, &file.name).await);
            }),
            Err(holders) => replier.absent(holders),
        })
    }

    fn open_state(&self) -> Result<MutexGuard<'_, State>, ChangeError> {
        let why = || refused("the upload takes no part after its completion has begun".to_owned());
        Some(self.state()).filter(|state| !state.is_closed).ok_or_else(why)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock()
    }
}

impl Drop for Inner {
    /// Leaves the removal to the core, because freeing the blocks of a large file takes time.
    fn drop(&mut self) {
        let file = self.file.take();
        let _removed_here_otherwise = self
            .shard
            .tell(move |shard| file.into_iter().for_each(|file| shard.objects.discard(file.into_name())));
    }
}

impl Ranges {
    fn insert(&mut self, Range { mut start, mut end }: Range<u64>) {
        while let Some((&from, &to)) = self.0.range(..=end).next_back().filter(|(_, to)| **to >= start) {
            self.0.remove(&from);
            (start, end) = (start.min(from), end.max(to));
        }
        if start < end {
            self.0.insert(start, end);
        }
    }

    fn covers(&self, range: &Range<u64>) -> bool {
        let before = self.0.range(..=range.start).next_back();
        range.start == range.end || (!range.is_empty() && before.is_some_and(|(_, end)| *end >= range.end))
    }

    fn overlaps(&self, range: &Range<u64>) -> bool {
        !range.is_empty() && self.0.range(..range.end).next_back().is_some_and(|(_, end)| *end > range.start)
    }
}

fn refused(why: String) -> ChangeError {
    ChangeError::Refused { ordinal: None, why }
}

fn too_large() -> ChangeError {
    refused(format!("an upload has at most {SEGMENT_BYTES_MAX} bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_cover_and_overlap_what_a_bitmap_does() {
        for seed in 1..=50_u32 {
            let mut ranges = Ranges::default();
            let mut bits = [false; 80];
            let mut state = seed;
            let mut draw = || {
                state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
                let start = (state >> 8) as usize % 70;
                start..start + (state >> 24) as usize % 10
            };
            let wide = |range: &Range<usize>| range.start as u64..range.end as u64;
            for _ in 0..30 {
                let added = draw();
                let asked = draw();
                ranges.insert(wide(&added));
                bits[added].fill(true);
                let found = (ranges.covers(&wide(&asked)), ranges.overlaps(&wide(&asked)));
                assert_eq!(
                    found,
                    (!bits[asked.clone()].contains(&false), bits[asked].contains(&true)),
                    "seed {seed}"
                );
            }
        }
    }
}
