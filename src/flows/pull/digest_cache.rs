//! Cache of the digests of a served directory's files, kept between the starts of `serve`
//! (docs/internals/formats.md, section 17). The key is path, size, inode, mtime and ctime.
//!
//! The cache file is a hint: a file that is damaged or has another version is created again. Each chunk list in it is
//! checked against its root, as a list from the network is. The file is never in memory as a whole.

use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, ErrorKind, Read, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::sync::Arc;

use super::known_file::KnownFile;
use crate::base::digest::ChunkList;
use crate::base::ids::{Digest, UnixNanos};
use crate::base::limits::{PATH_BYTES_MAX, SEGMENT_CHUNKS_MAX};
use crate::base::log_target;
use crate::base::wire::{CodecError, Writer};
use crate::net::transfer::{Served, Stamp};
use crate::store::blocking::new_file::replace_flushed;
use crate::uring::is_on_plain_disk;

const MAGIC: &[u8; 8] = b"RWYDGST2";
/// Magic for a directory on a stacked or unknown file system. Earlier builds kept digests there that may be stale.
const MAGIC_STACKED: &[u8; 8] = b"RWYDGST3";
/// Magic of the first release, whose key lacks the ctime.
const MAGIC_BEFORE: &[u8; 8] = b"RWYDGST1";

/// Bytes of the checksum at the end of the file.
const CHECKSUM_BYTES: u64 = 4;
#[expect(clippy::as_conversions, reason = "a constant that fits")]
const CHUNKS_MAX: usize = SEGMENT_CHUNKS_MAX as usize;

/// First bytes of a cache file. They depend on the file system of the served directory.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Magic(&'static [u8; 8]);

impl Magic {
    /// Returns the magic for a served directory.
    pub(crate) fn of(root: &Path) -> Self {
        let is_plain = File::open(root).is_ok_and(|root| is_on_plain_disk(&root));
        Self(if is_plain { MAGIC } else { MAGIC_STACKED })
    }
}

/// Reads the cache file into a table. Returns an empty one if the file is missing or unusable.
pub(super) fn load(path: &Path, magic: Magic) -> Vec<KnownFile> {
    read(path, magic).unwrap_or_else(|error| {
        if matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof) {
            tracing::warn!(
                target: log_target::COPY,
                path = %path.display(),
                "the file of digests is damaged; they are made anew"
            );
        } else if error.kind() != ErrorKind::NotFound {
            tracing::warn!(
                target: log_target::COPY, path = %path.display(), %error, "the digests are computed again"
            );
        }
        Vec::new()
    })
}

/// Writes the digests that last to a new file, then renames that over the old one.
pub(super) fn save(table: &[KnownFile], path: &Path, magic: Magic) -> io::Result<()> {
    if let Some(parent) = path.parent() {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(parent)?;
    }
    replace_flushed(path, &path.with_extension("new"), 0o600, |file| {
        let mut file = BufWriter::new(file);
        let mut checksum = crc32fast::Hasher::new();
        let mut bytes = Vec::new();
        checksum.update(magic.0);
        file.write_all(magic.0)?;
        for known in table.iter().filter(|known| known.lasts) {
            bytes.clear();
            encode(&known.served, &mut bytes).map_err(|error| io::Error::other(error.to_string()))?;
            checksum.update(&bytes);
            file.write_all(&bytes)?;
        }
        file.write_all(&checksum.finalize().to_le_bytes())?;
        file.flush()
    })
}

fn encode(served: &Served, out: &mut Vec<u8>) -> Result<(), CodecError> {
    let mut writer = Writer::new(out);
    let stamp = served.stamp;
    writer.bytes(served.path_bytes(), PATH_BYTES_MAX)?;
    writer.u64(stamp.bytes);
    writer.u64(stamp.inode);
    writer.u64(stamp.modified.0);
    writer.u64(stamp.changed.0);
    writer.put(&served.root().0);
    writer.count(served.digests().len(), CHUNKS_MAX)?;
    served.digests().for_each(|digest| writer.put(&digest.0));
    Ok(())
}

fn read(path: &Path, magic: Magic) -> io::Result<Vec<KnownFile>> {
    let file = File::open(path)?;
    let bytes = file.metadata()?.len().saturating_sub(CHECKSUM_BYTES);
    let mut body = Body { rest: BufReader::new(file).take(bytes), checksum: crc32fast::Hasher::new() };
    let found = &body.array()?;
    if found != magic.0 {
        ensure([MAGIC_BEFORE, MAGIC, MAGIC_STACKED].contains(&found))?;
        tracing::info!(
            target: log_target::COPY,
            path = %path.display(),
            "the digests of an older release are computed again"
        );
        return Ok(Vec::new());
    }
    let mut table: Vec<KnownFile> = Vec::new();
    while body.rest.limit() > 0 {
        let known = KnownFile::unlisted(Arc::new(body.served()?), true);
        ensure(table.last().is_none_or(|last| last.path() < known.path()))?;
        table.push(known);
    }
    let mut stored = [0; 4];
    body.rest.into_inner().read_exact(&mut stored)?;
    ensure(body.checksum.finalize() == u32::from_le_bytes(stored)).map(|()| table)
}

fn ensure(is_sound: bool) -> io::Result<()> {
    if is_sound { Ok(()) } else { Err(ErrorKind::InvalidData.into()) }
}

/// Part of a cache file before its checksum.
struct Body {
    rest: io::Take<BufReader<File>>,
    /// Checksum of the bytes that were read.
    checksum: crc32fast::Hasher,
}

impl Body {
    fn served(&mut self) -> io::Result<Served> {
        let mut path = vec![0; self.count(PATH_BYTES_MAX)?];
        self.fill(&mut path)?;
        let path = String::from_utf8(path).map_err(|_| ErrorKind::InvalidData)?;
        let mut number = || self.array().map(u64::from_le_bytes);
        let bytes = number()?;
        let inode = number()?;
        let stamp = Stamp { bytes, inode, modified: UnixNanos(number()?), changed: UnixNanos(number()?) };
        let root = Digest(self.array()?);
        let count = self.count(CHUNKS_MAX)?;
        let chunks = (0..count).map(|_| self.array().map(Digest)).collect::<io::Result<_>>()?;
        let chunks = ChunkList { len: bytes, chunks }.verify(root).map_err(|_| ErrorKind::InvalidData)?;
        Ok(Served::new(path.into(), &chunks, stamp))
    }

    fn count(&mut self, most: usize) -> io::Result<usize> {
        let count = usize::try_from(u32::from_le_bytes(self.array()?)).unwrap_or(usize::MAX);
        ensure(count <= most).map(|()| count)
    }

    fn array<const BYTES: usize>(&mut self) -> io::Result<[u8; BYTES]> {
        let mut bytes = [0; BYTES];
        self.fill(&mut bytes).map(|()| bytes)
    }

    fn fill(&mut self, bytes: &mut [u8]) -> io::Result<()> {
        self.rest.read_exact(bytes)?;
        self.checksum.update(bytes);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::digest::{Kernel, TreeHasher};
    use crate::base::wire::page::vector;

    fn known(path: &str, content: &[u8], lasts: bool) -> KnownFile {
        let mut hasher = TreeHasher::new(Kernel::Ring);
        hasher.update(content);
        let tree = hasher.finish();
        let bytes = tree.len;
        let root = tree.root;
        let stamp = Stamp { bytes, inode: 7, modified: UnixNanos(9), changed: UnixNanos(10) };
        let chunks = ChunkList::from(tree).verify(root).expect("just made");
        KnownFile::unlisted(Arc::new(Served::new(path.into(), &chunks, stamp)), lasts)
    }

    #[test]
    fn digests_that_last_are_kept_with_their_metadata_and_damage_is_noticed() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("deep/cache");
        assert!(load(&path, Magic(MAGIC)).is_empty());
        let table = [known("a", b"abc", true), known("b", b"abc", false)];
        save(&table, &path, Magic(MAGIC)).expect("written");
        let bytes = fs::read(&path).expect("there");
        assert_eq!(hex::encode(&bytes), vector("digests"));
        assert_eq!(load(&path, Magic(MAGIC)), table[..1], "a digest that does not last is not kept");
        assert!(load(&path, Magic(MAGIC_STACKED)).is_empty());
        for at in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1;
            for damaged in [&flipped[..], &bytes[..at]] {
                fs::write(&path, damaged).expect("written");
                assert!(load(&path, Magic(MAGIC)).is_empty(), "byte {at}");
            }
        }
    }
}
