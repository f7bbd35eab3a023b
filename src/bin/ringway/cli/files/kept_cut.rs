//! Copies a kept cut from a node to a directory, for `ringway deletions discard --to`.

use std::collections::BTreeMap;
use std::fs::{File, TryLockError};
use std::hash::{BuildHasher, RandomState};
use std::io::{Read, Write};
use std::path::Path;
use std::process;

use ringway::internal::cuts::{StoredContent, StoredCut};
use ringway::internal::landing::{
    CopiedTree, HostDisk, TreeCopy, TreeCopyError, TreeEntry, TreeSource, have_directory,
};

use super::fetch::{compare_segment, fetch_segment};
use crate::cli::client::endpoint::Endpoint;
use crate::cli::process::exit::{Exit, Failure, at};

/// Contents of a cut's files, as a node serves them.
struct Pieces<'a> {
    endpoint: &'a Endpoint,
    shard: u32,
    /// Paths of the segments that make up each file.
    of_files: BTreeMap<&'a str, Vec<String>>,
}

impl TreeSource for Pieces<'_> {
    type Error = Failure;

    fn write(&self, path: &str, mut file: &mut dyn Write) -> Result<(), Failure> {
        self.of_files[path]
            .iter()
            .try_for_each(|piece| fetch_segment(self.endpoint, self.shard, piece, &mut file))
    }

    fn compare(&self, path: &str, file: &mut dyn Read) -> Result<bool, Failure> {
        for piece in &self.of_files[path] {
            let is_equal = compare_segment(self.endpoint, self.shard, piece, file)?;
            if !is_equal {
                return Ok(false);
            }
        }
        let further_bytes = file.read(&mut [0])?;
        Ok(further_bytes == 0)
    }
}

/// Copies the cut with this head to a directory that is missing or empty, or has an earlier copy of it. Returns the
/// paths of its files. The copy goes on after a file that no node has, and then fails.
pub(super) fn copy(endpoint: &Endpoint, shard: u32, head: &str, to: &Path) -> Result<Vec<String>, Failure> {
    let read = |path: &str| {
        let mut bytes = Vec::new();
        fetch_segment(endpoint, shard, path, &mut bytes).map(|()| bytes).map_err(|failure| failure.message)
    };
    let cut = StoredCut::read([head].into_iter(), &read).map_err(|why| Failure::new(Exit::Failed, why))?;
    let cut = cut.ok_or_else(|| Failure::new(Exit::Failed, "the node's answer names no cut"))?;
    let mut source = Pieces { endpoint, shard, of_files: BTreeMap::new() };
    let mut entries = BTreeMap::new();
    for (path, content, attributes) in cut.entries() {
        let shape = match content {
            StoredContent::Shape(shape) => Some(shape),
            StoredContent::Pieces(pieces) => {
                source.of_files.insert(path, pieces);
                None
            }
        };
        entries.insert(path.to_owned(), TreeEntry { shape, attributes });
    }
    let _alone = lock(to)?;
    let random = RandomState::new().hash_one(process::id());
    let copy =
        TreeCopy { disk: HostDisk::default(), directory: to, entries: &entries, source: &source, random };
    let CopiedTree { files, failed } = copy.run().map_err(|error| stopped(error, to))?;
    let count = failed.len();
    match failed.into_iter().next() {
        None => Ok(files),
        Some((path, first)) => Err(first.at(format!("files that the copy lacks: {count}: {path:?}"))),
    }
}

/// Keeps a second copy out of a directory, which would remove the unfinished file of this one.
fn lock(to: &Path) -> Result<File, Failure> {
    have_directory(&mut HostDisk::default(), to).map_err(at(to))?;
    let directory = File::open(to).map_err(at(to))?;
    match directory.try_lock() {
        Err(TryLockError::WouldBlock) => Err(Failure::failed("another process uses it").at(to.display())),
        // Some network file systems lock no directory.
        Ok(()) | Err(TryLockError::Error(_)) => Ok(directory),
    }
}

fn stopped(error: TreeCopyError<Failure>, to: &Path) -> Failure {
    match error {
        TreeCopyError::Foreign(path) => {
            let why =
                format!("it is not empty, and {path:?} is not from a copy of this cut; name a new directory");
            Failure::new(Exit::Usage, why).at(to.display())
        }
        TreeCopyError::Uncompared(path, failure) => failure.at(to.join(path).display()),
        TreeCopyError::Disk(failed) => at(&failed.path)(failed.error),
    }
}
