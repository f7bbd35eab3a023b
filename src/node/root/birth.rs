//! The file `birth` in a data root, which holds its own time of creation (docs/internals/formats.md, section 10).
//!
//! A file system may give the inode number of a removed `identity` to its restored copy. No copy has the time of
//! creation of its original. Builds that do not know this file replace `identity` alone, so the file also names the
//! identity for which it was written, and says nothing about any other.

use std::path::Path;
use std::time::UNIX_EPOCH;
use std::{fs, io};

use super::identity::BYTES as IDENTITY_BYTES;
use crate::base::ids::UnixNanos;
use crate::base::log_target;
use crate::base::wire::field_at;
use crate::store::records::{read_start, replace};
use crate::uring::{Dir, Errno, OpenOptions};

const NAME: &str = "birth";
const AT_BORN: usize = IDENTITY_BYTES;
const AT_CHECKSUM: usize = AT_BORN + 8;
const BYTES: usize = AT_CHECKSUM + 4;

/// Returns whether the root is a copy. Returns `None` if no sound file was written for this identity.
///
/// # Errors
/// The disk's error, unless it means that the file is lost.
pub(super) async fn is_copy(root: &Dir, identity: &[u8; IDENTITY_BYTES]) -> Result<Option<bool>, Errno> {
    let read = async {
        let file = root.open(NAME, OpenOptions::default()).await?;
        let born = file.stat().await?.born;
        let noted = decode(read_start(&file, BYTES + 1).await?.filled(), identity);
        Ok::<_, Errno>(noted.zip(born).map(|(noted, born)| noted != born))
    };
    match read.await {
        Err(errno) if errno == Errno::NOT_FOUND || errno.is_damage() => Ok(None),
        known => known,
    }
}

/// Returns whether the file proves the root to be a copy, as `is_copy` does, on a thread without a core.
///
/// # Errors
/// The disk's error, unless it means that the file is lost.
pub(super) fn proves_copy(root: &Path, identity: &[u8; IDENTITY_BYTES]) -> io::Result<bool> {
    let is_lost = |errno: Errno| errno == Errno::NOT_FOUND || errno.is_damage();
    let path = root.join(NAME);
    let noted = match fs::read(&path) {
        Err(error) if error.raw_os_error().map(Errno).is_some_and(is_lost) => None,
        bytes => decode(&bytes?, identity),
    };
    let Some(noted) = noted else { return Ok(false) };
    let born = fs::metadata(path)?.created().ok().and_then(|born| born.duration_since(UNIX_EPOCH).ok());
    Ok(born.is_some_and(|born| born.as_secs() != 0 && born.as_nanos() != u128::from(noted.0)))
}

/// Marks the root as the original of this identity. A node starts also if its disk is too full for that, and the next
/// start tries again.
pub(super) async fn note(root: &Dir, identity: &[u8; IDENTITY_BYTES]) {
    let stored = replace(root, NAME, async |file| {
        Ok(encode(identity, file.stat().await?.born.ok_or(Errno::NOT_SUPPORTED)?))
    });
    if let Err(error) = stored.await {
        tracing::warn!(
            target: log_target::ROOT,
            %error,
            "the root's file `birth` cannot be written; only inode numbers tell a copy of it"
        );
    }
}

fn encode(identity: &[u8; IDENTITY_BYTES], born: UnixNanos) -> [u8; BYTES] {
    let mut out = [0; BYTES];
    out[..AT_BORN].copy_from_slice(identity);
    out[AT_BORN..AT_CHECKSUM].copy_from_slice(&born.0.to_le_bytes());
    let checksum = crc32fast::hash(&out[..AT_CHECKSUM]);
    out[AT_CHECKSUM..].copy_from_slice(&checksum.to_le_bytes());
    out
}

fn decode(bytes: &[u8], identity: &[u8; IDENTITY_BYTES]) -> Option<UnixNanos> {
    let bytes = <&[u8; BYTES]>::try_from(bytes).ok()?;
    let born = UnixNanos(u64::from_le_bytes(field_at(bytes, AT_BORN)));
    (*bytes == encode(identity, born)).then_some(born)
}
