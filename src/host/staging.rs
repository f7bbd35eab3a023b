//! Writes, verifies and flushes the files of a placer before they get their paths.
//!
//! The files of a group share the digest kernel's lanes, and one flush (kernel-notes/syncfs.md). A single file is a
//! group of one. Direct I/O blocks its thread, so a few threads share the files that use it.

use std::fs::File;
use std::io::{self, Read};
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;

use rustix::fs::{AtFlags, Mode, OFlags, openat, unlinkat};

use super::digests::kernel;
use super::direct::{DirectFile, aligned};
use super::placer::{FilePlacer, PlaceError, UNFINISHED, Wanted, set_modified};
use super::random::new_cluster_id;
use crate::digest::{TreeHasher, root_digests};
use crate::limits::{CHUNK_BYTES, IO_ALIGNMENT};
use crate::manifest::RESERVED_COMPONENT;
use crate::segment::Attributes;
use crate::uring::sync_each;

/// Size of a thread's buffer. Small files wait in its first chunk for their digests, and the next read needs a chunk.
const BUFFER_BYTES: usize = 2 * CHUNK_BYTES + IO_ALIGNMENT;

/// Verified file in the private folder of a placer's directory. Dropping the value removes that name.
pub(crate) struct Staged {
    pub(crate) name: String,
    pub(super) wanted: Wanted,
    /// Folder that has the name. `None` after a rename.
    folder: Option<Arc<File>>,
    /// The file, whose lock keeps other placers from removing it.
    file: File,
}

/// Position of a file in its group, and its result.
type Numbered = (usize, Result<Staged, PlaceError>);

/// Small file that is written and not verified yet.
struct Unverified {
    /// Position among the files of its thread.
    at: usize,
    /// Place of its content in the buffer.
    content: Range<usize>,
}

impl Staged {
    /// Has `rename` move the file away, which gets its folder and its name.
    pub(super) fn rename(mut self, rename: impl FnOnce(&File, &str) -> io::Result<()>) -> io::Result<()> {
        rename(self.folder.as_ref().expect("only this call takes the folder"), &self.name)?;
        self.folder = None;
        Ok(())
    }

    /// Writes the content. Returns the size of a content that stays in the buffer, and verifies a longer one.
    fn write(&self, mut content: impl Read, buffer: &mut [u8]) -> Result<Option<usize>, PlaceError> {
        let mut file = DirectFile::new(&self.file, self.wanted.bytes);
        let mut count = append(&mut file, &mut content, buffer)?;
        let short = (count < buffer.len()).then_some(count);
        if short.is_none() {
            let mut hasher = TreeHasher::new(kernel());
            while count > 0 {
                hasher.update(&buffer[..count]);
                count = append(&mut file, &mut content, buffer)?;
            }
            if hasher.finish().root != self.wanted.root {
                return Err(PlaceError::Damaged);
            }
        }
        file.finish().map(|_| short).map_err(PlaceError::Write)
    }
}

/// Reads until the buffer is full or the content ends, and writes these bytes. Returns their number.
fn append(
    file: &mut DirectFile<&File>,
    content: &mut impl Read,
    buffer: &mut [u8],
) -> Result<usize, PlaceError> {
    let mut count = 0;
    while count < buffer.len() {
        match content.read(&mut buffer[count..]) {
            Ok(0) => break,
            Ok(more) => count += more,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(PlaceError::Read(error)),
        }
    }
    file.append(&buffer[..count]).map(|()| count).map_err(PlaceError::Write)
}

impl Drop for Staged {
    fn drop(&mut self) {
        if let Some(folder) = &self.folder {
            let _removed_by_the_next_placer = unlinkat(&**folder, &self.name, AtFlags::empty());
        }
    }
}

impl FilePlacer {
    /// Writes and verifies a content as `place` does, and gives it no path.
    pub(crate) fn stage(&mut self, wanted: Wanted, content: &mut dyn Read) -> Result<Staged, PlaceError> {
        self.stage_in_turn(vec![(wanted, content)]).remove(0)
    }

    /// Stages contents like `stage`, and returns the result of each. A content is dropped as soon as it is written.
    pub(super) fn stage_in_turn(
        &mut self,
        files: Vec<(Wanted, impl Read)>,
    ) -> Vec<Result<Staged, PlaceError>> {
        self.with_buffers(1, |this, buffers| this.write_each(files.into_iter().enumerate(), &mut buffers[0]))
    }

    /// Stages contents like `stage_in_turn`, several at a time.
    #[cfg(any(test, feature = "backup"))]
    pub(crate) fn stage_group(
        &mut self,
        files: Vec<(Wanted, impl Read + Send)>,
    ) -> Vec<Result<Staged, PlaceError>> {
        use std::sync::{Mutex, PoisonError};
        use std::{iter, panic, thread};

        /// Most threads of a group, and so the most requests that it has at the disk.
        const THREADS_MAX: usize = 4;
        debug_assert!(files.len() <= super::placer::group_files_max(), "a group has few descriptors");
        let direct =
            files.iter().filter(|(wanted, _)| wanted.bytes >= crate::limits::SEGMENT_BYTES_DIRECT_MIN);
        let (threads, files) =
            (direct.count().clamp(1, THREADS_MAX), Mutex::new(files.into_iter().enumerate()));
        let next = || files.lock().unwrap_or_else(PoisonError::into_inner).next();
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
        write: impl FnOnce(&Self, &mut [Vec<u8>]) -> Vec<Numbered>,
    ) -> Vec<Result<Staged, PlaceError>> {
        let mut buffers = std::mem::take(&mut self.buffers);
        buffers.resize_with(count.max(buffers.len()), || vec![0; BUFFER_BYTES]);
        let mut group = write(self, &mut buffers[..count]);
        self.buffers = buffers;
        group.sort_by_key(|(at, _)| *at);
        flushed(Vec::from_iter(group.into_iter().map(|(_, staged)| self.give_attributes(staged?))))
    }

    /// Writes and verifies files, one after the other.
    fn write_each(
        &self,
        files: impl Iterator<Item = (usize, (Wanted, impl Read))>,
        buffer: &mut [u8],
    ) -> Vec<Numbered> {
        let (buffer, mut used) = (aligned(buffer), 0);
        let (mut written, mut unverified, mut private) = (Vec::new(), Vec::new(), None);
        for (number, (wanted, content)) in files {
            let created = self.create(&mut private, wanted).map_err(PlaceError::Write);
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

    /// Creates an empty file. `private` keeps its folder for the next one.
    fn create(&self, private: &mut Option<Arc<File>>, wanted: Wanted) -> io::Result<Staged> {
        let folder = match private.take() {
            Some(folder) => folder,
            None => Arc::new(self.make_folder(&self.top, RESERVED_COMPONENT)?),
        };
        let name = format!("{UNFINISHED}{}", new_cluster_id());
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let file = File::from(openat(&*folder, &name, flags, Mode::from_raw_mode(self.mode_of(wanted)))?);
        // Without locks another placer may remove the file. The rename then fails, which is safe.
        let _unsupported = file.try_lock();
        *private = Some(Arc::clone(&folder));
        Ok(Staged { name, wanted, folder: Some(folder), file })
    }

    fn give_attributes(&self, staged: Staged) -> Result<Staged, PlaceError> {
        self.hand_over(&staged.file, self.mode_of(staged.wanted));
        if let Some(Attributes { modified, .. }) = staged.wanted.attributes {
            set_modified(&staged.file, modified).map_err(PlaceError::Write)?;
        }
        Ok(staged)
    }

    fn mode_of(&self, wanted: Wanted) -> u32 {
        wanted.attributes.map_or(self.facts.mode() & 0o664, Attributes::mode_of_copy)
    }
}

/// Hashes the small files in a buffer together, and removes those with another root.
fn verify(buffer: &[u8], mut files: Vec<Unverified>, written: &mut [Numbered]) {
    files.sort_by_key(|file| file.content.len());
    let contents = Vec::from_iter(files.iter().map(|file| &buffer[file.content.clone()]));
    for (file, root) in files.iter().zip(root_digests(kernel(), &contents)) {
        let (_, result) = &mut written[file.at];
        if result.as_ref().is_ok_and(|staged| staged.wanted.root != root) {
            *result = Err(PlaceError::Damaged);
        }
    }
}

/// Makes the files of a group durable, and removes those whose flush fails.
fn flushed(group: Vec<Result<Staged, PlaceError>>) -> Vec<Result<Staged, PlaceError>> {
    let files = Vec::from_iter(group.iter().flatten().map(|staged| &staged.file));
    let mut results = sync_each(&files).into_iter();
    let with_result = |staged: Result<Staged, PlaceError>| {
        let staged = staged?;
        results.next().expect("each file has a result").map(|()| staged).map_err(PlaceError::Write)
    };
    group.into_iter().map(with_result).collect()
}
