//! Frame of a small stored record: a magic of eight bytes, a version of four, the fields, and a CRC-32.

use crate::base::wire::codec::{CodecError, Reader, Writer, field_at};

const AT_VERSION: usize = 8;
/// Bytes of the magic and the version.
const HEAD_BYTES: usize = 12;
const CHECKSUM_BYTES: usize = 4;
/// Capacity with which a record of unknown size begins, in bytes.
const CAPACITY_BYTES: usize = 256;

/// Format of one kind of record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RecordFormat {
    /// First bytes of the record.
    pub magic: [u8; 8],
    /// Only version that is written and read.
    pub version: u32,
    /// Size of the record and place of its checksum.
    pub layout: RecordLayout,
}

/// Size of a record and place of its checksum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RecordLayout {
    /// The record has exactly this number of bytes. It ends with the checksum of all other bytes.
    Fixed(usize),
    /// The record ends with the checksum of all other bytes.
    ChecksumLast,
    /// The checksum follows the version, and covers only the fields.
    ChecksumOfFields,
    /// The checksum of all other bytes is at this offset of the record. It counts as a field: the owner of the format
    /// writes four zeros there, and skips them when it reads.
    ChecksumAt(usize),
}

/// Reason why bytes are not a record of a format. The checks run in the order of the variants, so that only a record
/// with a sound checksum counts as one of another version.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RecordError {
    /// The layout does not allow this number of bytes.
    Size,
    /// The bytes do not begin with the magic.
    Magic,
    /// The bytes are not those that were written.
    Checksum {
        /// Checksum of the bytes.
        expected: u32,
        /// Checksum in the record.
        found: u32,
    },
    /// The record has another version.
    Version {
        /// Version of the record.
        found: u32,
    },
    /// A field is invalid or missing, or bytes follow the last one.
    Fields(CodecError),
}

impl RecordFormat {
    /// Returns the record with the fields that `write` appends.
    ///
    /// # Panics
    /// If the fields do not fit the layout.
    pub fn encode(&self, write: impl FnOnce(&mut Writer<'_>)) -> Vec<u8> {
        let capacity = if let RecordLayout::Fixed(bytes) = self.layout { bytes } else { CAPACITY_BYTES };
        self.encode_with_capacity(capacity, write)
    }

    /// Encodes a record as `encode` does, into a vector with this capacity.
    ///
    /// # Panics
    /// If the fields do not fit the layout.
    pub fn encode_with_capacity(&self, capacity: usize, write: impl FnOnce(&mut Writer<'_>)) -> Vec<u8> {
        let mut out = Vec::with_capacity(capacity);
        let mut writer = Writer::new(&mut out);
        let (before, after) = self.layout.around_fields();
        writer.put(&self.magic);
        writer.u32(self.version);
        writer.zeros(before - HEAD_BYTES);
        write(&mut writer);
        writer.zeros(after);
        let (at, checksum) = self.layout.checksum(&out).expect("the fields fit the layout");
        out[at..at + CHECKSUM_BYTES].copy_from_slice(&checksum.to_le_bytes());
        out
    }

    /// Checks a record, and returns what `read` makes of its fields. `read` has to take all of them.
    ///
    /// # Errors
    /// The first check that fails.
    pub fn decode<'a, T>(
        &self,
        bytes: &'a [u8],
        read: impl FnOnce(&mut Reader<'a>) -> Result<T, CodecError>,
    ) -> Result<T, RecordError> {
        let (at, expected) = self.layout.checksum(bytes).ok_or(RecordError::Size)?;
        if !bytes.starts_with(&self.magic) {
            return Err(RecordError::Magic);
        }
        let [found, version] = [at, AT_VERSION].map(|at| u32::from_le_bytes(field_at(bytes, at)));
        if found != expected {
            return Err(RecordError::Checksum { expected, found });
        }
        if version != self.version {
            return Err(RecordError::Version { found: version });
        }
        let (before, after) = self.layout.around_fields();
        let mut fields = Reader::new(&bytes[before..bytes.len() - after]);
        let value = read(&mut fields).map_err(RecordError::Fields)?;
        fields.finish().map_err(RecordError::Fields)?;
        Ok(value)
    }
}

impl RecordLayout {
    /// Returns the number of bytes before the fields, and after them.
    fn around_fields(self) -> (usize, usize) {
        match self {
            Self::Fixed(_) | Self::ChecksumLast => (HEAD_BYTES, CHECKSUM_BYTES),
            Self::ChecksumOfFields => (HEAD_BYTES + CHECKSUM_BYTES, 0),
            Self::ChecksumAt(_) => (HEAD_BYTES, 0),
        }
    }

    /// Returns the offset of a record's checksum, and the value that belongs there. Returns `None` for a wrong size.
    fn checksum(self, record: &[u8]) -> Option<(usize, u32)> {
        let last = record.len().checked_sub(CHECKSUM_BYTES)?;
        let at = match self {
            Self::Fixed(bytes) if bytes != record.len() => return None,
            Self::Fixed(_) | Self::ChecksumLast => last,
            Self::ChecksumOfFields => HEAD_BYTES,
            Self::ChecksumAt(at) => at,
        };
        if !(HEAD_BYTES..=last).contains(&at) {
            return None;
        }
        let mut hasher = crc32fast::Hasher::new();
        if self != Self::ChecksumOfFields {
            hasher.update(&record[..at]);
        }
        hasher.update(&record[at + CHECKSUM_BYTES..]);
        Some((at, hasher.finalize()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::wire::chance::Chance;

    /// Returns a format and fields that fit it.
    fn some_record(chance: &mut Chance) -> (RecordFormat, Vec<u8>) {
        let mut fields: Vec<u8> = (0..chance.below(24)).map(|_| chance.below(256) as u8).collect();
        let layout = match chance.below(4) {
            0 => RecordLayout::Fixed(HEAD_BYTES + fields.len() + CHECKSUM_BYTES),
            1 => RecordLayout::ChecksumLast,
            2 => RecordLayout::ChecksumOfFields,
            _ => {
                let at = chance.below(fields.len() as u64 + 1) as usize;
                fields = [&fields[..at], &[0; CHECKSUM_BYTES][..], &fields[at..]].concat();
                RecordLayout::ChecksumAt(HEAD_BYTES + at)
            }
        };
        let magic = chance.below(u64::MAX).to_le_bytes();
        (RecordFormat { magic, version: chance.below(9) as u32, layout }, fields)
    }

    fn fields_of(format: RecordFormat, bytes: &[u8]) -> Result<Vec<u8>, RecordError> {
        let mut fields = format.decode(bytes, |fields| fields.take(fields.left()))?.to_vec();
        if let RecordLayout::ChecksumAt(at) = format.layout {
            fields[at - HEAD_BYTES..][..CHECKSUM_BYTES].fill(0);
        }
        Ok(fields)
    }

    #[test]
    fn a_record_reads_back_and_every_flipped_bit_and_every_other_length_is_refused() {
        for seed in 0..60 {
            let (format, fields) = some_record(&mut Chance(seed));
            let whole = format.encode(|writer| writer.put(&fields));
            assert_eq!(fields_of(format, &whole), Ok(fields), "seed {seed}");
            for bit in 0..whole.len() * 8 {
                let mut bytes = whole.clone();
                bytes[bit / 8] ^= 1 << (bit % 8);
                assert!(fields_of(format, &bytes).is_err(), "seed {seed}, bit {bit}");
            }
            for length in 0..whole.len() {
                assert!(fields_of(format, &whole[..length]).is_err(), "seed {seed}, {length} bytes");
            }
            assert!(fields_of(format, &[&whole[..], &[1]].concat()).is_err(), "seed {seed}");
        }
    }

    #[test]
    fn another_kind_another_version_and_unread_fields_are_told_apart() {
        for seed in 0..60 {
            let (format, fields) = some_record(&mut Chance(seed));
            let read = |other: RecordFormat| fields_of(format, &other.encode(|writer| writer.put(&fields)));
            assert_eq!(
                read(RecordFormat { magic: [0; 8], ..format }),
                Err(RecordError::Magic),
                "seed {seed}"
            );
            let later = RecordFormat { version: 9, ..format };
            assert_eq!(read(later), Err(RecordError::Version { found: 9 }), "seed {seed}");
            let unread = format.decode(&format.encode(|writer| writer.put(&fields)), |_| Ok(())).err();
            let trailing = RecordError::Fields(CodecError::Trailing { bytes: fields.len() });
            assert_eq!(unread, (!fields.is_empty()).then_some(trailing), "seed {seed}");
        }
    }
}
