//! Sidecar file of a segment: its verified chunk list, stored on disk so that a restart need not hash the segment
//! again.
//!
//! The checksum distinguishes a damaged sidecar from that of another segment. Only the root makes a list trustworthy. A
//! bad sidecar does not make the segment invalid: the list is then computed again from the file.

use crate::base::digest::{ChunkList, ChunkListError, VerifiedChunks, chunk_count};
use crate::base::ids::Digest;

const MAGIC: [u8; 8] = *b"RWCHUNKS";
const VERSION: u32 = 1;

const MAGIC_AT: usize = 0;
const VERSION_AT: usize = MAGIC_AT + 8;
const CHECKSUM_AT: usize = VERSION_AT + 4;
const LEN_AT: usize = CHECKSUM_AT + 4;
const COUNT_AT: usize = LEN_AT + 8;
const RESERVED_AT: usize = COUNT_AT + 4;
const ROOT_AT: usize = RESERVED_AT + 4;
const HEADER_BYTES: usize = ROOT_AT + Digest::BYTES;
const _: () = assert!(HEADER_BYTES == 64, "docs/internals/formats.md says 64");
const _: () = assert!(LEN_AT.is_multiple_of(8) && ROOT_AT.is_multiple_of(8));

/// Returns the size of the sidecar for a segment of `chunk_count` chunks.
#[must_use]
pub fn sidecar_bytes(chunk_count: u32) -> usize {
    HEADER_BYTES + usize::try_from(chunk_count).expect("u32 fits usize on 64-bit Linux") * Digest::BYTES
}

/// Encodes a chunk list as a sidecar.
#[must_use]
pub fn sidecar_encode(chunks: &VerifiedChunks) -> Vec<u8> {
    let mut out = Vec::with_capacity(sidecar_bytes(chunks.chunk_count()));
    out.extend_from_slice(&MAGIC);
    out.extend_from_slice(&VERSION.to_le_bytes());
    out.extend_from_slice(&[0; 4]); // placeholder of the checksum
    out.extend_from_slice(&chunks.len().to_le_bytes());
    out.extend_from_slice(&chunks.chunk_count().to_le_bytes());
    out.extend_from_slice(&[0; 4]);
    out.extend_from_slice(&chunks.root().0);
    chunks.digests().iter().for_each(|digest| out.extend_from_slice(&digest.0));
    assert_eq!(out.len(), sidecar_bytes(chunks.chunk_count()), "a sidecar has its exact size");
    let checksum = checksum(&out);
    out[CHECKSUM_AT..LEN_AT].copy_from_slice(&checksum.to_le_bytes());
    out
}

/// Decodes the sidecar of the segment with this root.
///
/// # Errors
/// If the bytes are not a complete and undamaged sidecar of this version, or belong to another segment.
pub fn sidecar_decode(bytes: &[u8], root: Digest) -> Result<VerifiedChunks, SidecarError> {
    let Some((header, digests)) = bytes.split_first_chunk::<HEADER_BYTES>() else {
        return Err(SidecarError::Truncated { expected: HEADER_BYTES, found: bytes.len() });
    };
    let magic = field(header, MAGIC_AT);
    if magic != MAGIC {
        return Err(SidecarError::Magic { found: magic });
    }
    let version = u32::from_le_bytes(field(header, VERSION_AT));
    if version != VERSION {
        return Err(SidecarError::Version { found: version });
    }
    let len = u64::from_le_bytes(field(header, LEN_AT));
    let count = u32::from_le_bytes(field(header, COUNT_AT));
    if chunk_count(len) != Some(count) {
        return Err(SidecarError::Count { len, found: count });
    }
    let expected = sidecar_bytes(count);
    match bytes.len() {
        found if found < expected => return Err(SidecarError::Truncated { expected, found }),
        found if found > expected => return Err(SidecarError::Trailing { expected, found }),
        _ => {}
    }
    let expected = u32::from_le_bytes(field(header, CHECKSUM_AT));
    let found = checksum(bytes);
    if expected != found {
        return Err(SidecarError::Checksum { expected, found });
    }
    let reserved = u32::from_le_bytes(field(header, RESERVED_AT));
    if reserved != 0 {
        return Err(SidecarError::Reserved { found: reserved });
    }
    let found = Digest(field(header, ROOT_AT));
    if found != root {
        return Err(SidecarError::OtherRoot { expected: root, found });
    }
    let (digests, rest) = digests.as_chunks::<{ Digest::BYTES }>();
    assert!(rest.is_empty(), "the size was checked");
    let chunks = digests.iter().copied().map(Digest).collect();
    ChunkList { len, chunks }.verify(root).map_err(SidecarError::List)
}

fn field<const N: usize>(header: &[u8; HEADER_BYTES], at: usize) -> [u8; N] {
    header[at..at + N].try_into().expect("N bytes were taken")
}

/// Returns the CRC-32 of all bytes except for the checksum itself.
fn checksum(bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&bytes[..CHECKSUM_AT]);
    hasher.update(&bytes[LEN_AT..]);
    hasher.finalize()
}

/// Reason why bytes are not the sidecar of their segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SidecarError {
    /// The sidecar is truncated.
    #[error("the sidecar has {found} bytes of at least {expected}")]
    Truncated {
        /// Size of the whole sidecar, or of its header if that is truncated.
        expected: usize,
        /// Number of bytes present.
        found: usize,
    },
    /// Bytes follow the last digest.
    #[error("the sidecar has {found} bytes, not {expected}")]
    Trailing {
        /// Size of the whole sidecar.
        expected: usize,
        /// Number of bytes present.
        found: usize,
    },
    /// The bytes are not a sidecar.
    #[error("not a sidecar: it begins with {found:02x?}")]
    Magic {
        /// First eight bytes.
        found: [u8; 8],
    },
    /// This build does not read the sidecar's version.
    #[error("a sidecar of format version {found}; this build reads {VERSION}")]
    Version {
        /// Version of the sidecar.
        found: u32,
    },
    /// The length exceeds the limit, or does not match the number of chunks.
    #[error("a segment of {len} bytes cannot have {found} chunks")]
    Count {
        /// Length of the segment in bytes.
        len: u64,
        /// Number of digests.
        found: u32,
    },
    /// The sidecar is damaged: its checksum does not match.
    #[error("the sidecar's checksum is {expected:08x}, its bytes give {found:08x}")]
    Checksum {
        /// Checksum in the sidecar.
        expected: u32,
        /// Checksum of the bytes.
        found: u32,
    },
    /// A reserved field is not zero.
    #[error("a reserved field of the sidecar holds {found}")]
    Reserved {
        /// Value of the field.
        found: u32,
    },
    /// The sidecar belongs to another segment.
    #[error("the sidecar is of root {found}, not {expected}")]
    OtherRoot {
        /// Requested root.
        expected: Digest,
        /// Root in the sidecar.
        found: Digest,
    },
    /// The checksum matches, but the chunk list does not hash to the root.
    #[error("the sidecar's list: {0}")]
    List(#[source] ChunkListError),
}

#[cfg(test)]
#[path = "sidecar_tests.rs"]
mod tests;
