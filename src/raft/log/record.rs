//! Records: the units that log files consist of.
//!
//! A record is a header of 32 bytes and a payload, padded to 16, so that every payload is aligned to 16 in the file, in
//! memory and in a mapping. The checksum covers header and payload. It starts from the file's own salt, so neither a
//! record of another file nor the bytes of a command can pass for a record of this file.
//!
//! Records are grouped in batches. One write with its flush makes a batch durable. A batch begins on a block
//! boundary, with a record that holds its number. The writer never writes a durable block again.

use crate::base::ids::{GroupId, LogIndex, Term};
use crate::base::limits::{ENTRY_BYTES_MAX, IO_ALIGNMENT};
use crate::base::wire::field_at;
use crate::raft::payload::DATE_BYTES_MAX;

/// Size of a record's header in bytes.
pub(in crate::raft) const HEADER_BYTES: usize = 32;
/// Alignment of every record.
const RECORD_ALIGNMENT: usize = 16;
/// Alignment of every batch.
pub(super) const BLOCK_BYTES: usize = IO_ALIGNMENT;
/// Format version of this build.
pub(super) const VERSION: u8 = 1;
/// First bytes of the payload of a file's first record.
pub(super) const MAGIC: [u8; 8] = *b"RINGLOG\0";
/// Size of a head's payload in bytes: magic, salt, 4 zeros, number of the first batch.
pub(super) const HEAD_BYTES: usize = 24;
/// Size of a batch's payload in bytes: size of the whole batch, number of records that follow.
pub(super) const BATCH_BYTES: usize = 8;

const LENGTH_AT: usize = 0;
const KIND_AT: usize = 4;
const VERSION_AT: usize = 5;
const RESERVED_AT: usize = 6;
const GROUP_AT: usize = 8;
const CHECKSUM_AT: usize = 12;
const TERM_AT: usize = 16;
const INDEX_AT: usize = 24;

const _: () = assert!(INDEX_AT + 8 == HEADER_BYTES);
const _: () = assert!(HEADER_BYTES.is_multiple_of(RECORD_ALIGNMENT));
const _: () = assert!(BLOCK_BYTES.is_multiple_of(RECORD_ALIGNMENT));

/// Kind of a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::raft) enum Kind {
    /// Begins a file. Its index is the file's number.
    Head,
    /// Begins a batch. Its index is the batch's number.
    Batch,
    /// Entry without content, which a new leader commits.
    Blank,
    /// Entry with a command.
    Command,
    /// Entry with the group's membership from here on.
    Members,
    /// Vote. Its index is the node that was voted for; its payload is one byte that says whether a quorum granted it.
    Vote,
    /// Entries up to this position are committed.
    Committed,
    /// Entries after this position are void.
    Truncated,
    /// Entries up to this position are in a snapshot and no longer in the log.
    Purged,
    /// Begins a snapshot of the state at this position. Its payload is the membership.
    SnapshotHead,
    /// Part of a snapshot. Its index is the part's number, from 0.
    SnapshotPart,
    /// Ends a snapshot. Its index is the number of parts.
    SnapshotEnd,
    /// Entry with a command that exists from level 2 of the cluster on.
    CommandV2,
    /// Entry with a command that exists from level 3 of the cluster on.
    CommandV3,
    /// Entry with a command that exists from level 5 of the cluster on.
    CommandV5,
    /// Entry with a command that exists from level 6 of the cluster on.
    CommandV6,
    /// Entry with a command and small files, which exists from level 7 of the cluster on.
    CommandV7,
    /// Entry with a command that exists from level 9 of the cluster on.
    CommandV9,
    /// Entry with a command of level 9 and small files.
    CommandV9Inline,
    /// Entry with a command that exists from level 10 of the cluster on.
    CommandV10,
    /// Entry with a command that exists from level 11 of the cluster on.
    CommandV11,
    /// Entry with a command that exists from level 13 of the cluster on.
    CommandV13,
    /// Entry with a command of level 13 and small files.
    CommandV13Inline,
    /// Entry with a command that exists from level 16 of the cluster on.
    CommandV16,
    /// Entry with a command of level 16 and small files.
    CommandV16Inline,
    /// Entry with a command of any format and the leader's time, which exists from level 17 of the cluster on.
    Dated,
    /// Dated entry with small files.
    DatedInline,
}

impl Kind {
    const ALL: [Self; 27] = [
        Self::Head,
        Self::Batch,
        Self::Blank,
        Self::Command,
        Self::Members,
        Self::Vote,
        Self::Committed,
        Self::Truncated,
        Self::Purged,
        Self::SnapshotHead,
        Self::SnapshotPart,
        Self::SnapshotEnd,
        Self::CommandV2,
        Self::CommandV3,
        Self::CommandV5,
        Self::CommandV6,
        Self::CommandV7,
        Self::CommandV9,
        Self::CommandV9Inline,
        Self::CommandV10,
        Self::CommandV11,
        Self::CommandV13,
        Self::CommandV13Inline,
        Self::CommandV16,
        Self::CommandV16Inline,
        Self::Dated,
        Self::DatedInline,
    ];

    fn number(self) -> u8 {
        match self {
            Self::Head => 1,
            Self::Batch => 2,
            Self::Blank => 3,
            Self::Command => 4,
            Self::Members => 5,
            Self::Vote => 6,
            Self::Committed => 7,
            Self::Truncated => 8,
            Self::Purged => 9,
            Self::SnapshotHead => 10,
            Self::SnapshotPart => 11,
            Self::SnapshotEnd => 12,
            Self::CommandV2 => 13,
            Self::CommandV3 => 14,
            Self::CommandV5 => 15,
            Self::CommandV6 => 16,
            Self::CommandV7 => 17,
            Self::CommandV9 => 18,
            Self::CommandV9Inline => 19,
            Self::CommandV10 => 20,
            Self::CommandV11 => 21,
            Self::CommandV13 => 22,
            Self::CommandV13Inline => 23,
            Self::CommandV16 => 24,
            Self::CommandV16Inline => 25,
            Self::Dated => 26,
            Self::DatedInline => 27,
        }
    }

    /// Returns whether an entry of this kind has the content of small files.
    pub(super) fn has_files(self) -> bool {
        matches!(
            self,
            Self::CommandV7
                | Self::CommandV9Inline
                | Self::CommandV13Inline
                | Self::CommandV16Inline
                | Self::DatedInline
        )
    }

    fn of_number(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.number() == number)
    }
}

/// Record in a log file, in a snapshot file or in a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::raft) struct Record<'a> {
    pub(in crate::raft) kind: Kind,
    pub(in crate::raft) term: Term,
    pub(in crate::raft) index: LogIndex,
    pub(in crate::raft) payload: &'a [u8],
}

/// Group and file that a record belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::raft) struct Stamp {
    pub(in crate::raft) group: GroupId,
    pub(in crate::raft) salt: u32,
}

/// Reason for which bytes are not a valid record.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RecordFault {
    /// The bytes end before the record does.
    #[error("a record is cut short")]
    Short,
    /// The length exceeds the limit of a record.
    #[error("a record claims {bytes} bytes")]
    Length {
        /// Length in the header.
        bytes: u32,
    },
    /// The checksum does not match.
    #[error("a record's checksum differs")]
    Checksum,
    /// The record is intact, but of a format that this build does not read.
    #[error("a record has format version {found}")]
    Version {
        /// Format version found.
        found: u8,
    },
    /// The record is intact, but of a kind that this build does not know.
    #[error("a record is of unknown kind {found}")]
    Kind {
        /// Number of the kind.
        found: u8,
    },
    /// The record is intact, but belongs to another group.
    #[error("a record is of group {found}")]
    Group {
        /// Group found.
        found: GroupId,
    },
}

/// Returns the size of a record in a file, padding included.
pub(in crate::raft) fn record_bytes(payload_bytes: usize) -> usize {
    (HEADER_BYTES + payload_bytes).next_multiple_of(RECORD_ALIGNMENT)
}

impl Record<'_> {
    /// Writes the record and its padding to the front of `out`. Returns their size in bytes.
    pub(in crate::raft) fn encode(&self, stamp: Stamp, out: &mut [u8]) -> usize {
        let length = u32::try_from(self.payload.len()).expect("a payload is within its limit");
        let end = HEADER_BYTES + self.payload.len();
        let bytes = record_bytes(self.payload.len());
        out[LENGTH_AT..KIND_AT].copy_from_slice(&length.to_le_bytes());
        out[KIND_AT] = self.kind.number();
        out[VERSION_AT] = VERSION;
        out[RESERVED_AT..GROUP_AT].fill(0);
        out[GROUP_AT..CHECKSUM_AT].copy_from_slice(&stamp.group.0.to_le_bytes());
        out[TERM_AT..INDEX_AT].copy_from_slice(&self.term.0.to_le_bytes());
        out[INDEX_AT..HEADER_BYTES].copy_from_slice(&self.index.0.to_le_bytes());
        out[HEADER_BYTES..end].copy_from_slice(self.payload);
        out[end..bytes].fill(0);
        let sum = checksum(&out[..end], stamp.salt);
        out[CHECKSUM_AT..TERM_AT].copy_from_slice(&sum.to_le_bytes());
        bytes
    }
}

impl<'a> Record<'a> {
    /// Decodes and checks the record at the front of `bytes`.
    pub(in crate::raft) fn decode(bytes: &'a [u8], stamp: Stamp) -> Result<Self, RecordFault> {
        let (header, rest) = bytes.split_first_chunk::<HEADER_BYTES>().ok_or(RecordFault::Short)?;
        let length = u32::from_le_bytes(field_at(header, LENGTH_AT));
        if length as usize > ENTRY_BYTES_MAX + DATE_BYTES_MAX {
            return Err(RecordFault::Length { bytes: length });
        }
        let payload = rest.get(..length as usize).ok_or(RecordFault::Short)?;
        let whole = &bytes[..HEADER_BYTES + payload.len()];
        if u32::from_le_bytes(field_at(header, CHECKSUM_AT)) != checksum(whole, stamp.salt) {
            return Err(RecordFault::Checksum);
        }
        if header[VERSION_AT] != VERSION {
            return Err(RecordFault::Version { found: header[VERSION_AT] });
        }
        let group = GroupId(u32::from_le_bytes(field_at(header, GROUP_AT)));
        if group != stamp.group {
            return Err(RecordFault::Group { found: group });
        }
        let kind = Kind::of_number(header[KIND_AT]).ok_or(RecordFault::Kind { found: header[KIND_AT] })?;
        let term = Term(u64::from_le_bytes(field_at(header, TERM_AT)));
        let index = LogIndex(u64::from_le_bytes(field_at(header, INDEX_AT)));
        Ok(Self { kind, term, index, payload })
    }
}

/// Returns the payload of a head record.
pub(super) fn head_payload(salt: u32, first_batch: u64) -> [u8; HEAD_BYTES] {
    let mut out = [0; HEAD_BYTES];
    out[..8].copy_from_slice(&MAGIC);
    out[8..12].copy_from_slice(&salt.to_le_bytes());
    out[16..].copy_from_slice(&first_batch.to_le_bytes());
    out
}

/// Returns the salt and the number of the first batch from a head's payload, or `None` if it is not one.
pub(super) fn read_head(payload: &[u8]) -> Option<(u32, u64)> {
    let payload: &[u8; HEAD_BYTES] = payload.try_into().ok()?;
    let salt = u32::from_le_bytes(field_at(payload, 8));
    (payload[..8] == MAGIC).then(|| (salt, u64::from_le_bytes(field_at(payload, 16))))
}

/// Returns the payload of a batch record.
pub(super) fn batch_payload(bytes: usize, records: usize) -> [u8; BATCH_BYTES] {
    let number = |value: usize| u32::try_from(value).expect("a batch is within its limit").to_le_bytes();
    let mut out = [0; BATCH_BYTES];
    out[..4].copy_from_slice(&number(bytes));
    out[4..].copy_from_slice(&number(records));
    out
}

/// Returns the size in bytes and the number of records from a batch's payload.
pub(super) fn read_batch(payload: &[u8]) -> Option<(usize, usize)> {
    let payload: &[u8; BATCH_BYTES] = payload.try_into().ok()?;
    let number = |at| u32::from_le_bytes(field_at(payload, at)) as usize;
    Some((number(0), number(4)))
}

/// Returns the checksum of a record without its padding. The checksum field itself counts as zeros.
fn checksum(record: &[u8], salt: u32) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(salt);
    hasher.update(&record[..CHECKSUM_AT]);
    hasher.update(&[0; 4]);
    hasher.update(&record[TERM_AT..]);
    hasher.finalize()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::wire::page::vector;

    const STAMP: Stamp = Stamp { group: GroupId(7), salt: 0x1234_5678 };

    fn encoded(payload: &[u8]) -> Vec<u8> {
        let record = Record { kind: Kind::Command, term: Term(3), index: LogIndex(9), payload };
        let mut out = vec![0xee; record_bytes(payload.len()) + 16];
        let bytes = record.encode(STAMP, &mut out);
        out.truncate(bytes);
        out
    }

    #[test]
    fn a_record_has_the_documented_bytes() {
        assert_eq!(hex::encode(encoded(b"abc")), vector("record"));
    }

    #[test]
    fn a_record_reads_as_it_was_written_and_ends_aligned() {
        for length in [0, 1, 15, 16, 17, 4096] {
            let payload = vec![5; length];
            let bytes = encoded(&payload);
            assert!(bytes.len().is_multiple_of(16));
            let record = Record::decode(&bytes, STAMP).expect("whole");
            assert_eq!((record.kind, record.term, record.index), (Kind::Command, Term(3), LogIndex(9)));
            assert_eq!(record.payload, payload);
        }
    }

    #[test]
    fn every_flipped_bit_and_every_truncation_is_found() {
        let bytes = encoded(&[5; 20]);
        for at in 0..(HEADER_BYTES + 20) * 8 {
            let mut bad = bytes.clone();
            bad[at / 8] ^= 1 << (at % 8);
            assert!(Record::decode(&bad, STAMP).is_err(), "bit {at}");
        }
        for length in 0..HEADER_BYTES + 20 {
            assert!(Record::decode(&bytes[..length], STAMP).is_err(), "truncated to {length}");
        }
    }

    #[test]
    fn a_record_of_another_file_group_or_version_is_told_apart() {
        let bytes = encoded(b"x");
        let other = Stamp { salt: 1, ..STAMP };
        assert_eq!(Record::decode(&bytes, other), Err(RecordFault::Checksum));
        let other = Stamp { group: GroupId(8), ..STAMP };
        assert_eq!(Record::decode(&bytes, other), Err(RecordFault::Group { found: GroupId(7) }));
        let mut next = bytes.clone();
        next[VERSION_AT] = 2;
        let sum = checksum(&next[..HEADER_BYTES + 1], STAMP.salt);
        next[CHECKSUM_AT..TERM_AT].copy_from_slice(&sum.to_le_bytes());
        assert_eq!(Record::decode(&next, STAMP), Err(RecordFault::Version { found: 2 }));
    }

    #[test]
    fn kinds_have_distinct_numbers() {
        for kind in Kind::ALL {
            assert_eq!(Kind::of_number(kind.number()), Some(kind));
        }
        assert_eq!(Kind::of_number(0), None, "zeros are no record");
    }
}
