//! A plain directory as a source. Its files were digested beforehand. A file that changed since is refused, until it is
//! digested again.

use std::cell::{Cell, RefCell};
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;

use crate::base::digest::{ChunkList, VerifiedChunks, chunk_count};
use crate::base::ids::{Digest, UnixNanos};
use crate::base::limits::PAYLOAD_PACKED_BYTES_MAX;
use crate::base::log_target;
use crate::base::wire::Refusal;
use crate::store::segment::{ChunkedFile, is_resident};
use crate::uring::{Dir, Errno, Notify, OpenOptions, Stat, unix_nanos};

/// Metadata by which a change of a file's content is noticed (kernel-notes/file-times.md).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Stamp {
    /// Size in bytes.
    pub bytes: u64,
    /// Inode number.
    pub inode: u64,
    /// Last change of the content. It can be set back.
    pub modified: UnixNanos,
    /// Last change of the content or the metadata. It cannot be set.
    pub changed: UnixNanos,
}

impl From<Stat> for Stamp {
    fn from(stat: Stat) -> Self {
        Self { bytes: stat.bytes, inode: stat.inode, modified: stat.modified, changed: stat.changed }
    }
}

impl From<&Metadata> for Stamp {
    fn from(facts: &Metadata) -> Self {
        let nanos = |nanos: i64| u32::try_from(nanos).unwrap_or_default();
        Self {
            bytes: facts.size(),
            inode: facts.ino(),
            modified: unix_nanos(facts.mtime(), nanos(facts.mtime_nsec())),
            changed: unix_nanos(facts.ctime(), nanos(facts.ctime_nsec())),
        }
    }
}

/// File of the directory.
#[derive(PartialEq, Eq, Debug)]
pub struct Served {
    /// Metadata of the file when it was digested.
    pub stamp: Stamp,
    root: Digest,
    /// Digests of the chunks, followed by the path. One allocation takes less memory than two.
    rest: Box<[u8]>,
}

const _: () = assert!(size_of::<Served>() == 80, "a million files have one each");

impl Served {
    /// Creates a file from its digests, and the metadata that it had when it was digested.
    #[must_use]
    pub fn new(path: Box<str>, chunks: &VerifiedChunks, stamp: Stamp) -> Self {
        assert_eq!(chunks.len(), stamp.bytes, "a file is digested as a whole");
        let mut rest = Vec::with_capacity(chunks.digests().len() * Digest::BYTES + path.len());
        chunks.digests().iter().for_each(|digest| rest.extend_from_slice(&digest.0));
        rest.append(&mut path.into_string().into_bytes());
        Self { stamp, root: chunks.root(), rest: rest.into() }
    }

    /// Returns the path relative to the directory.
    #[must_use]
    pub fn path(&self) -> &str {
        std::str::from_utf8(self.path_bytes()).expect("the path was a text")
    }

    /// Returns the bytes of the path, which are cheaper to get than its text.
    #[must_use]
    pub fn path_bytes(&self) -> &[u8] {
        self.parts().1
    }

    /// Returns the root of the content.
    #[must_use]
    pub fn root(&self) -> Digest {
        self.root
    }

    /// Returns the digests of the chunks.
    pub fn digests(&self) -> impl ExactSizeIterator<Item = Digest> {
        self.parts().0.as_chunks().0.iter().copied().map(Digest)
    }

    /// Returns the bytes of the digests, and those of the path.
    fn parts(&self) -> (&[u8], &[u8]) {
        let count = chunk_count(self.stamp.bytes).and_then(|count| usize::try_from(count).ok());
        self.rest.split_at(count.expect("it was digested within the limits") * Digest::BYTES)
    }
}

/// Files in the order of their roots. Files with equal content replace each other.
#[derive(Debug, Default)]
pub struct ServedFiles {
    files: Vec<Arc<Served>>,
    /// Position of the first file of each bucket, and the number of files. Roots are spread evenly, so a search in one
    /// bucket reads a few files. A search in all of them would miss the processor's cache at most steps.
    starts: Vec<usize>,
}

/// Mean number of files in a bucket.
const BUCKET_FILES: usize = 4;

impl FromIterator<Arc<Served>> for ServedFiles {
    fn from_iter<T: IntoIterator<Item = Arc<Served>>>(files: T) -> Self {
        let mut files = Vec::from_iter(files);
        files.sort_unstable_by(|one, other| {
            one.root.cmp(&other.root).then_with(|| one.path_bytes().cmp(other.path_bytes()))
        });
        let count = files.len() / BUCKET_FILES + 1;
        let mut starts = Vec::with_capacity(count + 1);
        for (at, file) in files.iter().enumerate() {
            starts.resize(bucket(file.root, count) + 1, at);
        }
        starts.resize(count + 1, files.len());
        Self { files, starts }
    }
}

impl ServedFiles {
    /// Returns the file at `index` among those with this root.
    fn get(&self, root: Digest, index: usize) -> Option<&Arc<Served>> {
        let bucket = bucket(root, self.starts.len().checked_sub(1)?);
        let files = &self.files[self.starts[bucket]..self.starts[bucket + 1]];
        let first = files.partition_point(|served| served.root < root);
        files.get(first + index).filter(|served| served.root == root)
    }
}

/// Returns the bucket of a root among `count` buckets. A greater root never has an earlier one.
fn bucket(root: Digest, count: usize) -> usize {
    let beginning = u32::from_be_bytes(*root.0.first_chunk().expect("a digest is longer"));
    usize::try_from((u64::from(beginning) * count as u64) >> u32::BITS).expect("it is less than the count")
}

/// Directory that is served.
#[derive(Debug)]
pub struct Directory {
    root: RefCell<Dir>,
    /// Whether files outside the page cache are read with O_DIRECT; false once the file system has refused it.
    direct: Cell<bool>,
    files: RefCell<ServedFiles>,
    /// Whether a file was refused because it changed since it was digested.
    is_stale: Cell<bool>,
    news: Notify,
}

impl Directory {
    /// Creates a source of these files below `root`. A peer asks for the root of a content, and one unchanged file with
    /// that content is enough.
    #[must_use]
    pub fn new(root: Dir, direct: bool, files: ServedFiles) -> Self {
        Self {
            root: RefCell::new(root),
            direct: Cell::new(direct),
            files: RefCell::new(files),
            is_stale: Cell::new(false),
            news: Notify::default(),
        }
    }

    /// Returns the served directory.
    #[must_use]
    pub fn root(&self) -> Dir {
        self.root.borrow().clone()
    }

    /// Serves these files from now on.
    pub fn replace(&self, root: Dir, files: ServedFiles) {
        *self.root.borrow_mut() = root;
        *self.files.borrow_mut() = files;
    }

    /// Waits until a file was refused because it changed since it was digested.
    pub async fn stale(&self) {
        self.news.until(|| self.is_stale.take().then_some(())).await;
    }

    pub(super) fn bytes(&self, root: Digest) -> Option<u64> {
        Some(self.files.borrow().get(root, 0)?.stamp.bytes)
    }

    pub(super) fn chunk_list(&self, root: Digest) -> Result<VerifiedChunks, Refusal> {
        let files = self.files.borrow();
        let served = files.get(root, 0).ok_or(Refusal::NotHere)?;
        let list = ChunkList { len: served.stamp.bytes, chunks: served.digests().collect() };
        Ok(list.verify(root).expect("the digests come from a verified list"))
    }

    pub(super) async fn open(&self, root: Digest) -> Result<ChunkedFile, Refusal> {
        let same = (0..).map_while(|at| self.files.borrow().get(root, at).cloned());
        let mut refusal = Refusal::NotHere;
        for served in same {
            match self.open_one(&served).await {
                Ok(reader) => return Ok(reader),
                Err(refused) => refusal = refused,
            }
        }
        Err(refusal)
    }

    /// Reports that the files have to be digested again. The old digest stays: it is right if the file returns to its
    /// old state. Until then the file is refused.
    fn note_stale(&self) {
        self.is_stale.set(true);
        self.news.notify();
    }

    async fn open_one(&self, served: &Arc<Served>) -> Result<ChunkedFile, Refusal> {
        let bytes = served.stamp.bytes;
        let root = self.root();
        let open = async |direct| {
            root.open_with_stat(served.path(), OpenOptions { direct, ..OpenOptions::default() }).await
        };
        let refuse = |errno: Errno| {
            tracing::warn!(
                target: log_target::TRANSFER, path = %served.path(), %errno, "cannot serve a file"
            );
            Refusal::NotHere
        };
        let (mut file, stat) = match open(false).await {
            Ok(opened) => opened,
            // A pull would leave the file out as one that changes.
            Err(Errno::TOO_MANY_FILES) => return Err(Refusal::Busy),
            Err(errno) => {
                self.note_stale();
                return Err(refuse(errno));
            }
        };
        if Stamp::from(stat) != served.stamp {
            tracing::info!(
                target: log_target::TRANSFER,
                path = %served.path(),
                "the file changed since it was digested; it is digested again"
            );
            self.note_stale();
            return Err(Refusal::Superseded);
        }
        let mut direct =
            self.direct.get() && bytes > PAYLOAD_PACKED_BYTES_MAX as u64 && !is_resident(&file, bytes).await;
        if direct {
            match open(true).await {
                Ok((cold, _)) => file = cold,
                Err(Errno::INVALID) => {
                    direct = false;
                    if self.direct.replace(false) {
                        let path = served.path();
                        tracing::warn!(
                            target: log_target::TRANSFER,
                            path,
                            "the file system refuses O_DIRECT: files are read through the page cache"
                        );
                    }
                }
                Err(Errno::TOO_MANY_FILES) => direct = false,
                Err(errno) => return Err(refuse(errno)),
            }
        }
        Ok(ChunkedFile::new(file, direct, bytes).expect("it was digested within the limits"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::digest::root_digest;
    use crate::base::limits::CHUNK_BYTES;

    fn served(path: &str, bytes: u64, chunks: &[Digest]) -> Served {
        let list = ChunkList { len: bytes, chunks: chunks.to_vec() };
        let stamp = Stamp { bytes, inode: 1, modified: UnixNanos(1), changed: UnixNanos(1) };
        Served::new(path.into(), &list.verify(root_digest(bytes, chunks)).expect("its own root"), stamp)
    }

    #[test]
    fn a_served_file_returns_its_path_and_its_digests_for_any_number_of_chunks() {
        let chunk = CHUNK_BYTES as u64;
        let digests = [Digest([0xff; 32]), Digest([2; 32])];
        for (bytes, count) in [(0, 0), (1, 1), (chunk, 1), (chunk + 1, 2)] {
            let file = served("a/ü", bytes, &digests[..count]);
            assert_eq!(file.path(), "a/ü");
            assert_eq!(Vec::from_iter(file.digests()), digests[..count]);
        }
    }

    #[test]
    fn each_file_is_found_by_its_root_and_equal_ones_in_the_order_of_their_paths() {
        let file = |path: &str, bytes: u64| Arc::new(served(path, bytes, &[Digest([1; 32])]));
        assert!(ServedFiles::default().get(Digest::default(), 0).is_none());
        for count in [0, 1, 2, 7, 300] {
            let files: ServedFiles =
                (1..=count).flat_map(|bytes| [file("b", bytes), file("a", bytes)]).collect();
            for bytes in 1..=count {
                let first = file("a", bytes);
                let second = file("b", bytes);
                let found = [0, 1, 2].map(|index| files.get(first.root, index));
                assert_eq!(found, [Some(&first), Some(&second), None], "{bytes} of {count}");
            }
            for root in [Digest([0; 32]), Digest([0xff; 32]), file("a", count + 1).root] {
                assert!(files.get(root, 0).is_none(), "{count} files");
            }
        }
    }
}
