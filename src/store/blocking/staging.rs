//! Writes, verifies and flushes the staging files of a placer before they get their paths.
//!
//! The files of a group share the digest kernel's lanes, and one flush (kernel-notes/syncfs.md). A single file is a
//! group of one. Direct I/O blocks its thread, so a few threads share the files that use it.

use std::io::{self, Read};
use std::ops::Range;
use std::path::Path;

use super::digests::kernel;
use super::direct::aligned;
use super::landing::{Flushed, StagingFile};
use super::placer::{PlaceError, UNFINISHED, Wanted};
use super::placing::{Append, Placer, PlacingDisk};
use crate::base::digest::{TreeHasher, root_digests};
use crate::base::ids::Digest;
use crate::base::limits::{CHUNK_BYTES, IO_ALIGNMENT};
use crate::state::manifest::RESERVED_COMPONENT;

/// Size of a thread's buffer. Small files wait in its first chunk for their digests, and the next read needs a chunk.
const BUFFER_BYTES: usize = 2 * CHUNK_BYTES + IO_ALIGNMENT;

/// Verified file in the private folder of a placer's directory. Dropping the value removes that name.
pub(super) struct Staged<D: PlacingDisk> {
    pub(super) root: Digest,
    /// The file, whose lock keeps other placers from removing it.
    pub(super) flushed: Flushed<D>,
}

/// File in the private folder that is not flushed yet.
struct Unflushed<D: PlacingDisk> {
    wanted: Wanted,
    staging: StagingFile<D>,
}

/// Position of a file in its group, and its result.
type Numbered<D> = (usize, Result<Unflushed<D>, PlaceError>);

/// Small file that is written and not verified yet.
struct Unverified {
    /// Position among the files of its thread.
    at: usize,
    /// Place of its content in the buffer.
    content: Range<usize>,
}

impl<D: PlacingDisk> Unflushed<D> {
    /// Writes the content. Returns the size of a content that stays in the buffer, and verifies a longer one.
    fn write(&self, mut content: impl Read, buffer: &mut [u8]) -> Result<Option<usize>, PlaceError> {
        D::fill(&self.staging.file, self.wanted.bytes, |file| {
            let mut count = append(file, &mut content, buffer)?;
            if count < buffer.len() {
                return Ok(Some(count));
            }
            let mut hasher = TreeHasher::new(kernel());
            while count > 0 {
                hasher.update(&buffer[..count]);
                count = append(file, &mut content, buffer)?;
            }
            let root = hasher.finish().root;
            if root == self.wanted.root { Ok(None) } else { Err(PlaceError::Damaged) }
        })
    }
}

/// Reads until the buffer is full or the content ends, and writes these bytes. Returns their number.
fn append(file: &mut Append<'_>, content: &mut impl Read, buffer: &mut [u8]) -> Result<usize, PlaceError> {
    let mut count = 0;
    while count < buffer.len() {
        match content.read(&mut buffer[count..]) {
            Ok(0) => break,
            Ok(more) => count += more,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(PlaceError::Read(error)),
        }
    }
    file(&buffer[..count]).map(|()| count).map_err(PlaceError::Write)
}

impl<D: PlacingDisk> Placer<D> {
    /// Writes, verifies and flushes contents, and returns the result of each. A content is dropped once it is written.
    pub(super) fn stage_in_turn(
        &mut self,
        files: Vec<(Wanted, impl Read)>,
    ) -> Vec<Result<Staged<D>, PlaceError>> {
        self.with_buffers(1, |this, buffers| this.write_each(files.into_iter().enumerate(), &mut buffers[0]))
    }

    /// Stages contents like `stage_in_turn`, several at a time.
    #[cfg(any(test, feature = "backup"))]
    pub(super) fn stage_group(
        &mut self,
        files: Vec<(Wanted, impl Read + Send)>,
    ) -> Vec<Result<Staged<D>, PlaceError>>
    where
        D: Send + Sync,
        D::File: Send,
    {
        use std::{iter, panic, thread};

        use parking_lot::Mutex;

        /// Most threads of a group, and so the most requests that it has at the disk.
        const THREADS_MAX: usize = 4;
        debug_assert!(files.len() <= super::host_disk::group_files_max(), "a group has few descriptors");
        let direct =
            files.iter().filter(|(wanted, _)| wanted.bytes >= crate::base::limits::SEGMENT_BYTES_DIRECT_MIN);
        let threads = direct.count().clamp(1, THREADS_MAX);
        let files = Mutex::new(files.into_iter().enumerate());
        let next = || files.lock().next();
        self.with_buffers(threads, |this, buffers| {
            let (own, others) = buffers.split_first_mut().expect("there is a thread");
            thread::scope(|scope| {
                // The files of a thread that cannot be started are left to the others.
                let others = Vec::from_iter(others.iter_mut().flat_map(|buffer| {
                    thread::Builder::new()
                        .spawn_scoped(scope, move || this.write_each(iter::from_fn(next), buffer))
                }));
                let mut all = this.write_each(iter::from_fn(next), own);
                for other in others {
                    all.extend(other.join().unwrap_or_else(|why| panic::resume_unwind(why)));
                }
                all
            })
        })
    }

    /// Has a group written with this number of buffers. Returns its files in order, with attributes and flushed.
    fn with_buffers(
        &mut self,
        count: usize,
        write: impl FnOnce(&Self, &mut [Vec<u8>]) -> Vec<Numbered<D>>,
    ) -> Vec<Result<Staged<D>, PlaceError>> {
        let mut buffers = std::mem::take(&mut self.buffers);
        buffers.resize_with(count.max(buffers.len()), || vec![0; BUFFER_BYTES]);
        let mut group = write(self, &mut buffers[..count]);
        self.buffers = buffers;
        group.sort_by_key(|(at, _)| *at);
        self.flush_group(Vec::from_iter(group.into_iter().map(|(_, written)| self.give_attributes(written?))))
    }

    /// Writes and verifies files, one after the other.
    fn write_each(
        &self,
        files: impl Iterator<Item = (usize, (Wanted, impl Read))>,
        buffer: &mut [u8],
    ) -> Vec<Numbered<D>> {
        let buffer = aligned(buffer);
        let mut used = 0;
        let mut written = Vec::new();
        let mut unverified = Vec::new();
        let mut disk = self.disk.clone();
        for (number, (wanted, content)) in files {
            let created = self.create(&mut disk, wanted).map_err(PlaceError::Write);
            let staged = created.and_then(|staged| {
                if let Some(count) = staged.write(content, &mut buffer[used..used + CHUNK_BYTES])? {
                    unverified.push(Unverified { at: written.len(), content: used..used + count });
                    used += count.next_multiple_of(IO_ALIGNMENT);
                }
                Ok(staged)
            });
            written.push((number, staged));
            if used >= CHUNK_BYTES {
                verify(buffer, std::mem::take(&mut unverified), &mut written);
                used = 0;
            }
        }
        verify(buffer, unverified, &mut written);
        written
    }

    /// Creates an empty file. `disk` keeps its folder open for the next one.
    fn create(&self, disk: &mut D, wanted: Wanted) -> io::Result<Unflushed<D>> {
        let name = format!("{UNFINISHED}{}", disk.new_id());
        let staging = StagingFile::create(
            disk,
            Path::new(RESERVED_COMPONENT).join(&name),
            self.disk.mode_of(wanted.attributes),
        )?;
        Ok(Unflushed { wanted, staging })
    }

    fn give_attributes(&self, written: Unflushed<D>) -> Result<Unflushed<D>, PlaceError> {
        self.disk
            .give_attributes(&written.staging.file, written.wanted.attributes)
            .map_err(PlaceError::Write)?;
        Ok(written)
    }

    /// Flushes the sound files of a group together. Each file keeps its position.
    fn flush_group(
        &mut self,
        group: Vec<Result<Unflushed<D>, PlaceError>>,
    ) -> Vec<Result<Staged<D>, PlaceError>> {
        let mut unflushed = Vec::new();
        let mut roots = Vec::new();
        for written in group {
            match written {
                Ok(Unflushed { wanted, staging }) => {
                    unflushed.push(staging);
                    roots.push(Ok(wanted.root));
                }
                Err(error) => roots.push(Err(error)),
            }
        }
        let mut results = StagingFile::flush_group(&mut self.disk, unflushed).into_iter();
        let staged = roots.into_iter().map(|root| {
            let root = root?;
            let flushed = results.next().expect("each file has a result").map_err(PlaceError::Write)?;
            Ok(Staged { root, flushed })
        });
        staged.collect()
    }
}

/// Hashes the small files in a buffer together, and removes those with another root.
fn verify<D: PlacingDisk>(buffer: &[u8], mut files: Vec<Unverified>, written: &mut [Numbered<D>]) {
    files.sort_by_key(|file| file.content.len());
    let contents = Vec::from_iter(files.iter().map(|file| &buffer[file.content.clone()]));
    for (file, root) in files.iter().zip(root_digests(kernel(), &contents)) {
        let (_, result) = &mut written[file.at];
        if result.as_ref().is_ok_and(|staged| staged.wanted.root != root) {
            *result = Err(PlaceError::Damaged);
        }
    }
}
