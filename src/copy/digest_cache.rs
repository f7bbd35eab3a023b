//! Cache of the digests of a served directory's files, kept between the scans and the starts of `serve`
//! (docs/internals/formats.md, section 17). The key is path, size, inode, mtime and ctime.
//!
//! The cache file is a hint: a file that is damaged or has another version is created again. Each chunk list in it is
//! checked against its root, as a list from the network is.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::sync::Arc;

use super::digesting::FileDigest;
use super::survey::Seen;
use crate::digest::ChunkList;
use crate::host::new_file::replace_flushed;
use crate::ids::{Digest, UnixNanos};
use crate::limits::{PATH_BYTES_MAX, SEGMENT_CHUNKS_MAX};
use crate::transfer::Stamp;
use crate::uring::is_on_plain_disk;
use crate::wire::{CodecError, Reader, Writer};

const MAGIC: &[u8; 8] = b"RWYDGST2";
/// Magic for a directory on a stacked or unknown file system. Earlier builds kept digests there that may be stale.
const MAGIC_STACKED: &[u8; 8] = b"RWYDGST3";
/// Magic of level 1, whose key lacks the ctime.
const MAGIC_BEFORE: &[u8; 8] = b"RWYDGST1";

/// Digests by path.
#[derive(Debug, Default)]
pub(crate) struct Cache(BTreeMap<String, FileDigest>);

/// First bytes of a cache file. They depend on the file system of the served directory.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Magic(&'static [u8; 8]);

impl Magic {
    /// Returns the magic for a served directory.
    pub(crate) fn of(root: &Path) -> Self {
        let is_plain = fs::File::open(root).is_ok_and(|root| is_on_plain_disk(&root));
        Self(if is_plain { MAGIC } else { MAGIC_STACKED })
    }
}

impl Cache {
    /// Reads the cache file. Returns an empty cache if the file is missing or unusable.
    pub(crate) fn load(path: &Path, magic: Magic) -> Self {
        let others = [MAGIC_BEFORE, MAGIC, MAGIC_STACKED].into_iter().filter(|other| *other != magic.0);
        match fs::read(path) {
            Ok(bytes) if others.clone().any(|other| bytes.starts_with(other)) => {
                tracing::info!(path = %path.display(), "the digests of an older release are computed again");
                Self::default()
            }
            Ok(bytes) => decode(&bytes, magic).unwrap_or_else(|| {
                tracing::warn!(path = %path.display(), "the file of digests is damaged; they are made anew");
                Self::default()
            }),
            Err(error) => {
                if error.kind() != io::ErrorKind::NotFound {
                    tracing::warn!(path = %path.display(), %error, "the digests are computed again");
                }
                Self::default()
            }
        }
    }

    /// Removes and returns the digest of a file.
    pub(crate) fn remove(&mut self, path: &str) -> Option<FileDigest> {
        self.0.remove(path)
    }

    /// Adds the digest of a file.
    pub(crate) fn put(&mut self, path: &str, digest: FileDigest) {
        self.0.insert(path.to_owned(), digest);
    }

    /// Adds all digests of another cache.
    pub(crate) fn extend(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    /// Returns whether the cache has no digest.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether the cache has digests of exactly these files, which are sorted by path.
    pub(crate) fn has_exactly(&self, files: &[Seen]) -> bool {
        self.0.len() == files.len()
            && self
                .0
                .iter()
                .zip(files)
                .all(|((path, known), seen)| *path == seen.path && known.stamp == seen.stamp)
    }

    /// Returns whether all digests last.
    pub(crate) fn lasts(&self) -> bool {
        self.0.values().all(|known| known.lasts)
    }

    /// Writes the digests that last to a new file, then renames that over the old one.
    pub(crate) fn save(&self, path: &Path, magic: Magic) -> io::Result<()> {
        if let Some(parent) = path.parent() {
            fs::DirBuilder::new().recursive(true).mode(0o700).create(parent)?;
        }
        let bytes = self.encode(magic).map_err(|error| io::Error::other(error.to_string()))?;
        replace_flushed(path, &path.with_extension("new"), 0o666, |file| file.write_all(&bytes))
    }

    fn encode(&self, magic: Magic) -> Result<Vec<u8>, CodecError> {
        let mut out = magic.0.to_vec();
        let mut writer = Writer::new(&mut out);
        for (path, FileDigest { stamp, chunks, .. }) in self.0.iter().filter(|(_, digest)| digest.lasts) {
            writer.bytes(path.as_bytes(), PATH_BYTES_MAX)?;
            writer.u64(stamp.bytes);
            writer.u64(stamp.inode);
            writer.u64(stamp.modified.0);
            writer.u64(stamp.changed.0);
            writer.put(&chunks.root().0);
            writer.count(chunks.digests().len(), CHUNKS_MAX)?;
            chunks.digests().iter().for_each(|digest| writer.put(&digest.0));
        }
        let checksum = crc32fast::hash(&out);
        out.extend_from_slice(&checksum.to_le_bytes());
        Ok(out)
    }
}

#[expect(clippy::as_conversions, reason = "a constant that fits")]
const CHUNKS_MAX: usize = SEGMENT_CHUNKS_MAX as usize;

fn decode(bytes: &[u8], magic: Magic) -> Option<Cache> {
    let (body, checksum) = bytes.split_last_chunk::<4>()?;
    if crc32fast::hash(body) != u32::from_le_bytes(*checksum) {
        return None;
    }
    let mut reader = Reader::new(body.strip_prefix(magic.0)?);
    let mut cache = Cache::default();
    while reader.left() > 0 {
        let path = std::str::from_utf8(reader.bytes(PATH_BYTES_MAX).ok()?).ok()?.to_owned();
        let mut number = || reader.u64().ok();
        let (bytes, inode) = (number()?, number()?);
        let (modified, changed) = (UnixNanos(number()?), UnixNanos(number()?));
        let root = Digest(reader.array().ok()?);
        let count = reader.count(Digest::BYTES, CHUNKS_MAX).ok()?;
        let chunks = (0..count).map(|_| reader.array().map(Digest)).collect::<Result<Vec<_>, _>>().ok()?;
        let chunks = Arc::new(ChunkList { len: bytes, chunks }.verify(root).ok()?);
        let stamp = Stamp { bytes, inode, modified, changed };
        cache.0.insert(path, FileDigest { stamp, chunks, lasts: true, denied_to_group: None });
    }
    Some(cache)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::digest::{Kernel, TreeHasher};
    use crate::wire::page::{hex, vector};

    fn digest(content: &[u8], lasts: bool) -> FileDigest {
        let mut hasher = TreeHasher::new(Kernel::Ring);
        hasher.update(content);
        let tree = hasher.finish();
        let (bytes, root) = (tree.len, tree.root);
        let stamp = Stamp { bytes, inode: 7, modified: UnixNanos(9), changed: UnixNanos(10) };
        let chunks = Arc::new(ChunkList::from(tree).verify(root).expect("just made"));
        FileDigest { stamp, chunks, lasts, denied_to_group: None }
    }

    #[test]
    fn digests_that_last_are_kept_with_their_metadata_and_damage_is_noticed() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("deep/cache");
        let mut cache = Cache::load(&path, Magic(MAGIC));
        cache.put("a", digest(b"abc", true));
        cache.put("b", digest(b"abc", false));
        cache.save(&path, Magic(MAGIC)).expect("written");
        let mut bytes = fs::read(&path).expect("there");
        assert_eq!(hex(&bytes), vector("digests"));
        let mut again = Cache::load(&path, Magic(MAGIC));
        let kept = again.remove("a").expect("kept");
        let expected = digest(b"abc", true);
        assert_eq!((kept.stamp, kept.chunks, kept.lasts), (expected.stamp, expected.chunks, true));
        assert!(again.is_empty(), "a digest that does not last is not kept");
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        fs::write(&path, bytes).expect("written");
        assert!(Cache::load(&path, Magic(MAGIC)).is_empty());
    }
}
