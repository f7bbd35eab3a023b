//! Writes, verifies and flushes the files of a placer before they get their paths.
//!
//! The files of a group share the digest kernel's lanes, and one flush (kernel-notes/syncfs.md). A single file is a
//! group of one.

use std::fs::File;
use std::io::{self, Read, Write};
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;

use rustix::fs::{AtFlags, Mode, OFlags, openat, unlinkat};

use super::digests::kernel;
use super::placer::{FilePlacer, GROUP_FILES_MAX, PlaceError, UNFINISHED, Wanted, set_modified};
use super::random::new_cluster_id;
use crate::digest::{TreeHasher, root_digests};
use crate::limits::CHUNK_BYTES;
use crate::manifest::RESERVED_COMPONENT;
use crate::segment::Attributes;
use crate::uring::sync_each;

/// Size of a placer's buffer. Small files wait in its first chunk for their digests, and the next read needs a chunk.
pub(super) const BUFFER_BYTES: usize = 2 * CHUNK_BYTES;

/// Verified file in the private folder of a placer's directory. Dropping the value removes that name.
pub(crate) struct Staged {
    pub(crate) name: String,
    pub(super) wanted: Wanted,
    /// Folder that has the name. `None` after a rename.
    folder: Option<Arc<File>>,
    /// The file, whose lock keeps other placers from removing it.
    file: File,
}

/// Small file that is written and not verified yet.
struct Unverified {
    /// Position in its group.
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
    fn write(&mut self, mut content: impl Read, buffer: &mut [u8]) -> Result<Option<usize>, PlaceError> {
        let mut count = self.append(&mut content, buffer)?;
        if count < buffer.len() {
            return Ok(Some(count));
        }
        let mut hasher = TreeHasher::new(kernel());
        while count > 0 {
            hasher.update(&buffer[..count]);
            count = self.append(&mut content, buffer)?;
        }
        if hasher.finish().root == self.wanted.root { Ok(None) } else { Err(PlaceError::Damaged) }
    }

    /// Reads until the buffer is full or the content ends, and writes these bytes. Returns their number.
    fn append(&mut self, content: &mut impl Read, buffer: &mut [u8]) -> Result<usize, PlaceError> {
        let mut count = 0;
        while count < buffer.len() {
            match content.read(&mut buffer[count..]) {
                Ok(0) => break,
                Ok(more) => count += more,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(PlaceError::Read(error)),
            }
        }
        self.file.write_all(&buffer[..count]).map_err(PlaceError::Write)?;
        Ok(count)
    }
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
        self.stage_group(vec![(wanted, content)]).remove(0)
    }

    /// Stages contents like `stage`, and returns the result of each. A content is dropped as soon as it is written.
    pub(crate) fn stage_group(&mut self, files: Vec<(Wanted, impl Read)>) -> Vec<Result<Staged, PlaceError>> {
        debug_assert!(files.len() <= GROUP_FILES_MAX, "a group has few descriptors");
        let (mut group, mut unverified, mut private, mut used) = (Vec::new(), Vec::new(), None, 0);
        for (at, (wanted, content)) in files.into_iter().enumerate() {
            let created = self.create(&mut private, wanted).map_err(PlaceError::Write);
            group.push(created.and_then(|mut staged| {
                if let Some(count) = staged.write(content, &mut self.buffer[used..used + CHUNK_BYTES])? {
                    unverified.push(Unverified { at, content: used..used + count });
                    used += count;
                }
                Ok(staged)
            }));
            if used >= CHUNK_BYTES {
                self.verify(std::mem::take(&mut unverified), &mut group);
                used = 0;
            }
        }
        self.verify(unverified, &mut group);
        let group = Vec::from_iter(group.into_iter().map(|staged| self.give_attributes(staged?)));
        flushed(group)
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

    /// Hashes the small files in the buffer together, and removes those with another root.
    fn verify(&self, mut files: Vec<Unverified>, group: &mut [Result<Staged, PlaceError>]) {
        files.sort_by_key(|file| file.content.len());
        let contents = Vec::from_iter(files.iter().map(|file| &self.buffer[file.content.clone()]));
        for (file, root) in files.iter().zip(root_digests(kernel(), &contents)) {
            if group[file.at].as_ref().is_ok_and(|staged| staged.wanted.root != root) {
                group[file.at] = Err(PlaceError::Damaged);
            }
        }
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
