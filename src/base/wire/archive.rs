//! Checked header in front of the rkyv archives that a snapshot consists of, on disk and between nodes.
//!
//! The header has 48 bytes with the checksums of itself and of the archive. The archive is padded to 16 bytes, so that
//! archives that are stored end to end stay aligned. [`open_archive`] accepts only the exact bytes that
//! [`seal_archive`] wrote. This module does not interpret the archive's content.

use rkyv::util::AlignedVec;

use crate::base::wire::codec::field_at;

/// Bytes of the header, a multiple of the archive's alignment.
pub const ARCHIVE_HEADER_BYTES: usize = 48;
/// Alignment of an archive in memory and in a file.
pub const ARCHIVE_ALIGNMENT: usize = 16;

const MAGIC: [u8; 8] = *b"RINGARCH";
const VERSION_AT: usize = 8;
const KIND_AT: usize = 10;
const ORDINAL_AT: usize = 12;
const BYTES_AT: usize = 16;
const INDEX_AT: usize = 24;
const LAST_AT: usize = 32;
const PAYLOAD_CHECKSUM_AT: usize = 36;
const HEADER_CHECKSUM_AT: usize = 44;

const _: () = assert!(ARCHIVE_HEADER_BYTES.is_multiple_of(ARCHIVE_ALIGNMENT));
const _: () = assert!(HEADER_CHECKSUM_AT + 4 == ARCHIVE_HEADER_BYTES);

/// Kind of state that an archive holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ArchiveKind {
    /// Manifest of a shard.
    Manifest,
    /// State of the cluster group.
    Cluster,
}

impl ArchiveKind {
    fn number(self) -> u16 {
        match self {
            Self::Manifest => 1,
            Self::Cluster => 2,
        }
    }
}

/// Header of an archive.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ArchiveHeader {
    /// Kind of state in the archive.
    pub kind: ArchiveKind,
    /// Version of the state's format.
    pub version: u16,
    /// Position in the sequence of archives of one snapshot, from 0.
    pub ordinal: u32,
    /// Log index of the last entry that the snapshot contains.
    pub index: u64,
    /// Whether this archive is the last one of the snapshot.
    pub last: bool,
}

/// Reason why bytes are not the requested archive.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ArchiveError {
    /// There are fewer bytes than a header has.
    #[error("{bytes} bytes are too few for an archive's header")]
    Short {
        /// Number of bytes present.
        bytes: usize,
    },
    /// The bytes do not begin with an archive's magic number.
    #[error("the bytes do not begin as an archive")]
    Magic,
    /// The header's checksum differs.
    #[error("the archive's header is damaged: its checksum differs")]
    HeaderChecksum,
    /// The archive holds another kind of state.
    #[error("the archive is of kind {found}, expected {expected}")]
    Kind {
        /// Number of the kind in the header.
        found: u16,
        /// Number of the requested kind.
        expected: u16,
    },
    /// This build does not read the archive's format version.
    #[error("the archive has format version {found}; this build reads {supported}")]
    Version {
        /// Version in the header.
        found: u16,
        /// Version that this build reads.
        supported: u16,
    },
    /// The header declares a length that differs from the bytes present, or that exceeds the limit.
    #[error("the archive declares {declared} bytes of payload, but {present} bytes are present")]
    Length {
        /// Declared bytes of payload.
        declared: u64,
        /// Number of bytes present, including header and padding.
        present: usize,
    },
    /// A reserved field is not zero.
    #[error("a reserved field of the archive is not zero")]
    Reserved,
    /// The payload's checksum differs.
    #[error("the archive is damaged: its checksum differs")]
    PayloadChecksum,
}

/// Returns the buffer for one archive. The caller serialises the payload after the bytes in it and then calls
/// `seal_archive`.
#[must_use]
pub fn archive_buffer(payload_bytes: usize) -> AlignedVec<ARCHIVE_ALIGNMENT> {
    let mut bytes = AlignedVec::with_capacity(ARCHIVE_HEADER_BYTES + payload_bytes + ARCHIVE_ALIGNMENT);
    bytes.resize(ARCHIVE_HEADER_BYTES, 0);
    bytes
}

/// Writes the header over the first bytes of `bytes` and pads the end.
///
/// # Panics
/// If `bytes` did not come from `archive_buffer`, which reserves the bytes of the header.
pub fn seal_archive(bytes: &mut AlignedVec<ARCHIVE_ALIGNMENT>, header: &ArchiveHeader) {
    assert!(bytes.len() >= ARCHIVE_HEADER_BYTES, "no room for the header in {} bytes", bytes.len());
    let payload_bytes = bytes.len() - ARCHIVE_HEADER_BYTES;
    let checksum = crc32fast::hash(&bytes[ARCHIVE_HEADER_BYTES..]);
    let mut head = [0_u8; ARCHIVE_HEADER_BYTES];
    put(&mut head, 0, &MAGIC);
    put(&mut head, VERSION_AT, &header.version.to_le_bytes());
    put(&mut head, KIND_AT, &header.kind.number().to_le_bytes());
    put(&mut head, ORDINAL_AT, &header.ordinal.to_le_bytes());
    put(&mut head, BYTES_AT, &(payload_bytes as u64).to_le_bytes());
    put(&mut head, INDEX_AT, &header.index.to_le_bytes());
    put(&mut head, LAST_AT, &u32::from(header.last).to_le_bytes());
    put(&mut head, PAYLOAD_CHECKSUM_AT, &checksum.to_le_bytes());
    let checksum = crc32fast::hash(&head[..HEADER_CHECKSUM_AT]);
    put(&mut head, HEADER_CHECKSUM_AT, &checksum.to_le_bytes());
    bytes[..ARCHIVE_HEADER_BYTES].copy_from_slice(&head);
    bytes.resize(bytes.len().next_multiple_of(ARCHIVE_ALIGNMENT), 0);
}

/// Checks all of `bytes` as one archive of `kind` and `version` with at most `payload_bytes_max`, and returns its
/// header and payload.
///
/// # Errors
/// The first difference from the output of `seal_archive`.
pub fn open_archive(
    bytes: &[u8],
    kind: ArchiveKind,
    version: u16,
    payload_bytes_max: usize,
) -> Result<(ArchiveHeader, &[u8]), ArchiveError> {
    let Some((head, body)) = bytes.split_first_chunk::<ARCHIVE_HEADER_BYTES>() else {
        return Err(ArchiveError::Short { bytes: bytes.len() });
    };
    if head[..MAGIC.len()] != MAGIC {
        return Err(ArchiveError::Magic);
    }
    if u32::from_le_bytes(field_at(head, HEADER_CHECKSUM_AT)) != crc32fast::hash(&head[..HEADER_CHECKSUM_AT])
    {
        return Err(ArchiveError::HeaderChecksum);
    }
    let found = u16::from_le_bytes(field_at(head, KIND_AT));
    if found != kind.number() {
        return Err(ArchiveError::Kind { found, expected: kind.number() });
    }
    let found = u16::from_le_bytes(field_at(head, VERSION_AT));
    if found != version {
        return Err(ArchiveError::Version { found, supported: version });
    }
    let declared = u64::from_le_bytes(field_at(head, BYTES_AT));
    let length = ArchiveError::Length { declared, present: bytes.len() };
    let payload_bytes =
        usize::try_from(declared).ok().filter(|&length| length <= payload_bytes_max).ok_or(length)?;
    if body.len() != payload_bytes.next_multiple_of(ARCHIVE_ALIGNMENT) {
        return Err(length);
    }
    let (payload, padding) = body.split_at(payload_bytes);
    let last = u32::from_le_bytes(field_at(head, LAST_AT));
    if last > 1
        || field_at::<4>(head, PAYLOAD_CHECKSUM_AT + 4) != [0; 4]
        || padding.iter().any(|&byte| byte != 0)
    {
        return Err(ArchiveError::Reserved);
    }
    if u32::from_le_bytes(field_at(head, PAYLOAD_CHECKSUM_AT)) != crc32fast::hash(payload) {
        return Err(ArchiveError::PayloadChecksum);
    }
    let ordinal = u32::from_le_bytes(field_at(head, ORDINAL_AT));
    let index = u64::from_le_bytes(field_at(head, INDEX_AT));
    Ok((ArchiveHeader { kind, version, ordinal, index, last: last == 1 }, payload))
}

fn put(head: &mut [u8; ARCHIVE_HEADER_BYTES], at: usize, value: &[u8]) {
    head[at..at + value.len()].copy_from_slice(value);
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: ArchiveHeader =
        ArchiveHeader { kind: ArchiveKind::Cluster, version: 1, ordinal: 3, index: 99, last: true };

    fn sealed(payload: &[u8]) -> AlignedVec<ARCHIVE_ALIGNMENT> {
        let mut bytes = archive_buffer(payload.len());
        bytes.extend_from_slice(payload);
        seal_archive(&mut bytes, &HEADER);
        bytes
    }

    fn open(bytes: &[u8]) -> Result<(ArchiveHeader, &[u8]), ArchiveError> {
        open_archive(bytes, ArchiveKind::Cluster, 1, 64)
    }

    #[test]
    fn an_archive_opens_as_it_was_sealed_and_stays_aligned() {
        for length in [0, 1, 15, 16, 17, 64] {
            let payload = vec![7_u8; length];
            let bytes = sealed(&payload);
            assert!(bytes.len().is_multiple_of(ARCHIVE_ALIGNMENT));
            assert_eq!(open(&bytes), Ok((HEADER, payload.as_slice())));
        }
    }

    #[test]
    fn every_flipped_bit_and_every_truncation_is_refused() {
        let bytes = sealed(&[5; 21]);
        for at in 0..bytes.len() * 8 {
            let mut bad = bytes.to_vec();
            bad[at / 8] ^= 1 << (at % 8);
            assert!(open(&bad).is_err(), "bit {at}");
        }
        for length in 0..bytes.len() {
            assert!(open(&bytes[..length]).is_err(), "truncated to {length}");
        }
        let mut long = bytes.to_vec();
        long.push(0);
        assert!(matches!(open(&long), Err(ArchiveError::Length { declared: 21, .. })));
    }

    #[test]
    fn another_kind_version_or_size_is_told_apart() {
        let bytes = sealed(&[5; 64]);
        let kind = open_archive(&bytes, ArchiveKind::Manifest, 1, 64);
        assert_eq!(kind, Err(ArchiveError::Kind { found: 2, expected: 1 }));
        let version = open_archive(&bytes, ArchiveKind::Cluster, 2, 64);
        assert_eq!(version, Err(ArchiveError::Version { found: 1, supported: 2 }));
        let size = open_archive(&bytes, ArchiveKind::Cluster, 1, 63);
        assert_eq!(size, Err(ArchiveError::Length { declared: 64, present: 112 }));
    }
}
