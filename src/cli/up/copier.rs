//! Copies a group of files: writes each under a temporary name, syncs them together, and renames them.
//!
//! Hard links were rejected, because later changes of the source file would reach a sealed segment. On file systems
//! that share extents (XFS, btrfs), the copy shares them. Elsewhere a large file is hashed as it is written.

use std::collections::BTreeSet;
use std::fs::{self, File, Metadata};
use std::io::{self, Read, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::SystemTime;

use ringway::internal::{ImportWriter, create_anew, sync_together};

use super::compared::Pair;
use super::import::{Content, Item};
use crate::cli::process::exit::{Failure, at};

/// Size below which a file is copied by one read and one write. A copy inside of the kernel takes four calls.
const BUFFER_BYTES: usize = 128 << 10;

/// Turn of one thread to rename. The kernel admits one rename between folders at a time, and lets the others spin.
static RENAMING: Mutex<()> = Mutex::new(());

/// State of one thread that copies.
pub(super) struct Copier {
    buffer: Vec<u8>,
    /// Whether no file of this group has refused to share its extents.
    may_share: bool,
    /// Files that were copied, for the next import.
    pub(super) equal: Vec<Pair>,
}

impl Copier {
    pub(super) fn new() -> Self {
        Self { buffer: vec![0; BUFFER_BYTES], may_share: true, equal: Vec::new() }
    }

    /// Copies each item to its path. The caller syncs the folders.
    pub(super) fn copy(&mut self, group: &[(&Item, PathBuf)], staging: &Path) -> Result<(), Failure> {
        self.may_share = true;
        let temporary = Vec::from_iter((0..group.len()).map(|index| staging.join(index.to_string())));
        let named = || group.iter().zip(&temporary);
        let files =
            named().map(|((item, to), new)| self.write(item, new, to).map_err(|error| error.at(&item.path)));
        sync_together(&files.collect::<Result<Vec<_>, _>>()?).map_err(at(staging))?;
        let (_turn, mut folders) = (RENAMING.lock(), BTreeSet::new());
        named().try_for_each(|((item, to), new)| {
            let folder = to.parent().unwrap_or(to);
            let in_new_folder = || fs::create_dir_all(folder).and_then(|()| fs::rename(new, to));
            // The node removes empty folders, so a known one may be gone again.
            let first =
                if folders.insert(folder.as_os_str()) { in_new_folder() } else { fs::rename(new, to) };
            let named = first.or_else(|_| in_new_folder());
            named.map_err(|error| Failure::from(error).at(&item.path))
        })
    }

    fn write(&mut self, item: &Item, new: &Path, to: &Path) -> Result<File, Failure> {
        // An interrupted import may have left a list for the inode with this name.
        let (file, begun) = (create_anew(new, 0o666)?, SystemTime::now());
        let mut writer = ImportWriter::new(&file, item.bytes);
        let original = match &mut writer {
            Some(writer) => self.fill(item, &file, writer)?,
            None => self.fill(item, &file, &mut &file)?,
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
        Ok(file)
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
        self.may_share = self.may_share && rustix::fs::ioctl_ficlone(file, &source).is_ok();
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
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::cli::up::import::directory;

    /// An import once blocked for ever on a FIFO in a file's place, and followed a link out of the directory.
    #[test]
    fn a_file_that_is_replaced_after_the_walk_is_not_imported() {
        let dir = tempfile::tempdir().expect("a directory");
        let (source, outside) = (dir.path().join("source"), dir.path().join("outside"));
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
            Copier::new().copy(&[(item, to)], dir.path()).is_ok()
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
        Copier::new().copy(&group, dir.path()).expect("copied");
        assert_eq!(group.len(), 6);
        for (item, to) in group {
            assert!(fs::read(to).expect("there") == fs::read(source.join(&item.path)).expect("there"));
        }
    }
}
