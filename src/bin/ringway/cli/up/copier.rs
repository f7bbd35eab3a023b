//! Copies a group of files: writes a staging file of each, flushes them together, and gives them their names.
//!
//! Hard links were rejected, because later changes of the source file would reach a sealed segment. On file systems
//! that share extents (XFS, btrfs), the copy shares them. Elsewhere a large file is hashed as it is written.

use std::fs::{File, Metadata};
use std::io::{self, Read, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use ringway::internal::ImportWriter;
use ringway::internal::landing::{Existing, HostDisk, Names, StagingFile};

use super::compared::Pair;
use super::import::{Content, Item};
use crate::cli::process::exit::{Failure, at};

/// Size below which a file is copied by one read and one write. A copy inside of the kernel takes four calls.
const BUFFER_BYTES: usize = 128 << 10;

/// State of one thread that copies.
pub(super) struct Copier {
    buffer: Vec<u8>,
    /// Whether no file of this group has refused to share its extents.
    may_share: bool,
    /// Files that were copied, for the next import.
    pub(super) equal: Vec<Pair>,
    /// Names of these files, which the caller flushes.
    pub(super) names: Names,
}

impl Copier {
    /// Returns a copier of files that go below a node's directory.
    pub(super) fn new(node: &Path) -> Self {
        Self { buffer: vec![0; BUFFER_BYTES], may_share: true, equal: Vec::new(), names: Names::below(node) }
    }

    /// Copies each item to its path.
    pub(super) fn copy(&mut self, group: &[(&Item, PathBuf)], staging: &Path) -> Result<(), Failure> {
        self.may_share = true;
        let mut disk = HostDisk::default();
        let mut unflushed = Vec::new();
        for (index, (item, to)) in group.iter().enumerate() {
            // A leftover with this name gives way to a new inode. An interrupted import may have left a list for it.
            let created = StagingFile::create(&mut disk, staging.join(index.to_string()), 0o600);
            let new = created.map_err(|error| Failure::from(error).at(&item.path))?;
            self.write(item, &new.file, to).map_err(|failure| failure.at(&item.path))?;
            unflushed.push(new);
        }
        let mut ready = Vec::new();
        for flushed in StagingFile::flush_group(&mut disk, unflushed) {
            ready.push(flushed.map_err(at(staging))?.close());
        }
        for ((item, to), file) in group.iter().zip(ready) {
            let named = self.names.give(&mut disk, file, to, Existing::Replace);
            named.map_err(|error| Failure::from(error).at(&item.path))?;
        }
        Ok(())
    }

    /// Gives an empty file an item's content and time, and leaves its list of chunks for the node.
    fn write(&mut self, item: &Item, file: &File, to: &Path) -> Result<(), Failure> {
        let begun = SystemTime::now();
        let mut writer = ImportWriter::new(file, item.bytes);
        let original = match &mut writer {
            Some(writer) => self.fill(item, file, writer)?,
            None => self.fill(item, file, &mut &*file)?,
        };
        let writer = writer.map(|writer| writer.into_inner().map_err(io::Error::from)).transpose()?;
        file.set_modified(item.modified)?;
        if let Some((writer, segments)) = writer.zip(to.ancestors().nth(item.path.split('/').count()))
            && let Err(error) = writer.leave_list(segments)
        {
            tracing::debug!(%error, path = item.path, "the node reads the file for its digest");
        }
        if let Some(original) = original {
            self.equal.extend(Pair::of(&original, begun, &file.metadata()?));
        }
        Ok(())
    }

    /// Gives an empty file an item's content. Returns the metadata that an imported file has afterwards.
    fn fill(
        &mut self,
        item: &Item,
        file: &File,
        writer: &mut impl Write,
    ) -> Result<Option<Metadata>, Failure> {
        let (dir, found) = match &item.content {
            Content::Sample(sample) => return Ok(sample.write(writer).map(|()| None)?),
            Content::File(dir, found) => (dir, found),
        };
        let changed = || Failure::failed("changed while it was imported; import files that are sealed");
        let source = found.open(dir)?.ok_or_else(changed)?;
        if self.may_share {
            let shared = rustix::fs::ioctl_ficlone(file, &source);
            self.may_share = shared.is_ok();
        }
        let written =
            if self.may_share { file.metadata()?.len() } else { self.pass(&source, item.bytes, writer)? };
        let after = source.metadata()?;
        if !found.is(&after) {
            return Err(changed());
        }
        if written != item.bytes {
            return Err(Failure::failed(format!("{written} bytes were read of {}", item.bytes)));
        }
        Ok(Some(after))
    }

    /// Writes the content of a file. Reads at most one byte more than expected, because a growing file has no end.
    fn pass(&mut self, source: &File, bytes: u64, writer: &mut impl Write) -> io::Result<u64> {
        if let Some(room) = usize::try_from(bytes).ok().and_then(|bytes| self.buffer.get_mut(..=bytes))
            && source.read_at(room, 0).is_ok_and(|count| count + 1 == room.len())
        {
            return writer.write_all(&room[..room.len() - 1]).map(|()| bytes);
        }
        io::copy(&mut source.take(bytes.saturating_add(1)), writer)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::cli::up::import::directory;

    /// An import once blocked for ever on a FIFO in a file's place, and followed a link out of the directory.
    #[test]
    fn a_file_that_is_replaced_after_the_walk_is_not_imported() {
        let dir = tempfile::tempdir().expect("a directory");
        let source = dir.path().join("source");
        let outside = dir.path().join("outside");
        fs::create_dir(&source).expect("made");
        for name in ["fifo", "link", "longer", "same"] {
            fs::write(source.join(name), name).expect("written");
        }
        let (items, _) = directory(&source, Path::new("/nonexistent"), 1).expect("readable");
        fs::rename(source.join("link"), &outside).expect("moved");
        symlink(&outside, source.join("link")).expect("made");
        fs::remove_file(source.join("fifo")).expect("removed");
        rustix::fs::mkfifoat(rustix::fs::CWD, source.join("fifo"), 0o600.into()).expect("made");
        fs::write(source.join("longer"), "longer than it was").expect("written");
        let imported = items.iter().filter(|item| {
            let to = dir.path().join("dest").join(&item.path);
            Copier::new(dir.path()).copy(&[(item, to)], dir.path()).is_ok()
        });
        assert_eq!(imported.map(|item| item.path.as_str()).collect::<Vec<_>>(), ["same"]);
    }

    #[test]
    fn files_around_the_size_of_the_buffer_arrive_whole() {
        let dir = tempfile::tempdir().expect("a directory");
        let source = dir.path().join("source");
        fs::create_dir(&source).expect("made");
        for bytes in [0, 1, BUFFER_BYTES - 1, BUFFER_BYTES, BUFFER_BYTES + 1, 7] {
            let content = Vec::from_iter((0..bytes).map(|at| (at % 251 + bytes) as u8));
            fs::write(source.join(bytes.to_string()), content).expect("written");
        }
        let (items, _) = directory(&source, Path::new("/nonexistent"), 1).expect("readable");
        let group = Vec::from_iter(items.iter().map(|item| (item, dir.path().join("dest").join(&item.path))));
        Copier::new(dir.path()).copy(&group, dir.path()).expect("copied");
        assert_eq!(group.len(), 6);
        for (item, to) in group {
            assert!(fs::read(to).expect("there") == fs::read(source.join(&item.path)).expect("there"));
        }
    }
}
