//! Session of a proposer on this disk: its id, and the proposal numbers reserved so far.
//!
//! Numbers are reserved in blocks. A block is durable before its first number is used, so most proposals cost no flush.
//! No number is used twice, even after a crash. The file is replaced as a whole. docs/internals/formats.md, section 8,
//! describes its bytes.

use crate::base::ids::SessionId;
use crate::base::wire::{RecordError, RecordFormat, RecordLayout};
use crate::uring::{Dir, Errno};

use super::read::{open_existing, read_start};
use super::replace::replace_needed;

/// Name of the file in a shard's folder.
pub const NAME: &str = "session";
const SET_ASIDE: &str = "session.damaged";
const VERSION: u32 = 1;
const BYTES: usize = 44;
const FORMAT: RecordFormat =
    RecordFormat { magic: *b"RWYSESSN", version: VERSION, layout: RecordLayout::Fixed(BYTES) };

/// Content of a session file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SessionRecord {
    /// Id of the session.
    pub session: SessionId,
    /// First number that was never used. Numbers below it may have been used, so a restart continues here.
    pub reserved: u64,
}

/// Reason why a session file cannot be read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SessionFileError {
    /// The file's size is not that of a record.
    #[error("the session's file is damaged: {bytes} bytes, not {BYTES}")]
    Size {
        /// Number of bytes read, at most one more than a record has.
        bytes: usize,
    },
    /// The file does not begin with the magic bytes of a session file.
    #[error("the session's file is damaged: it does not begin with its magic")]
    Magic,
    /// A newer build wrote the file.
    #[error("the session's file has version {found}; this build reads {VERSION}")]
    Version {
        /// Version of the file.
        found: u32,
    },
    /// The checksum differs, so the bytes are not those that were written.
    #[error("the session's file is damaged: checksum {found:08x}, not {expected:08x}")]
    Checksum {
        /// Checksum of the bytes.
        expected: u32,
        /// Checksum in the file.
        found: u32,
    },
    /// A reserved field is not zero.
    #[error("the session's file is damaged: a reserved field is not zero")]
    Reserved,
    /// The disk returned an error.
    #[error("the session's file: {errno}")]
    Disk {
        /// Error of the kernel.
        #[source]
        errno: Errno,
    },
}

impl SessionFileError {
    /// Whether the file is damaged or unreadable. A session under a new id may then replace it.
    #[must_use]
    pub fn is_damage(self) -> bool {
        match self {
            Self::Size { .. } | Self::Magic | Self::Checksum { .. } | Self::Reserved => true,
            Self::Disk { errno } => errno.is_damage(),
            Self::Version { .. } => false,
        }
    }
}

impl SessionRecord {
    /// Reads the record in a folder. Returns `None` if there is no file.
    ///
    /// # Errors
    /// `SessionFileError`. The file is not changed.
    pub async fn load(dir: &Dir) -> Result<Option<Self>, SessionFileError> {
        let disk = |errno| SessionFileError::Disk { errno };
        let Some(file) = open_existing(dir, NAME).await.map_err(disk)? else { return Ok(None) };
        Self::decode(read_start(&file, BYTES + 1).await.map_err(disk)?.filled()).map(Some)
    }

    /// Replaces the record. The new record is durable when this returns.
    ///
    /// # Errors
    /// The disk's error. The file may then have the old record or the new one.
    pub async fn store(&self, dir: &Dir) -> Result<(), Errno> {
        replace_needed(dir, NAME, &self.encode()).await
    }

    /// Renames a damaged file, so that it can be examined.
    ///
    /// # Errors
    /// The disk's error.
    pub async fn set_damaged_aside(dir: &Dir) -> Result<(), Errno> {
        dir.rename(NAME, dir, SET_ASIDE).await?;
        dir.sync().await
    }

    /// Returns the bytes of the file.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        FORMAT.encode(|writer| {
            writer.zeros(4);
            writer.put(&self.session.0);
            writer.u64(self.reserved);
        })
    }

    /// Reads a record from the bytes of its file.
    ///
    /// # Errors
    /// `SessionFileError`, but never `Disk`.
    pub fn decode(bytes: &[u8]) -> Result<Self, SessionFileError> {
        let decoded = FORMAT.decode(bytes, |fields| {
            fields.zeros(4)?;
            Ok(Self { session: SessionId(fields.array()?), reserved: fields.u64()? })
        });
        decoded.map_err(|error| match error {
            RecordError::Size => SessionFileError::Size { bytes: bytes.len() },
            RecordError::Magic => SessionFileError::Magic,
            RecordError::Checksum { expected, found } => SessionFileError::Checksum { expected, found },
            RecordError::Version { found } => SessionFileError::Version { found },
            RecordError::Fields(_) => SessionFileError::Reserved,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECORD: SessionRecord = SessionRecord { session: SessionId([7; 16]), reserved: 0x0102_0304_0506 };

    #[test]
    fn a_record_is_read_as_it_was_written() {
        assert_eq!(SessionRecord::decode(&RECORD.encode()), Ok(RECORD));
    }

    #[test]
    fn every_changed_byte_and_every_truncation_is_noticed() {
        let whole = RECORD.encode();
        for at in 0..BYTES {
            for bit in 0..8 {
                let mut bytes = whole.clone();
                bytes[at] ^= 1 << bit;
                let error = SessionRecord::decode(&bytes).expect_err("one bit is another");
                assert!(error.is_damage(), "{at}.{bit}: {error}");
            }
            assert_eq!(SessionRecord::decode(&whole[..at]), Err(SessionFileError::Size { bytes: at }));
        }
        let longer = [&whole[..], &[0]].concat();
        assert_eq!(SessionRecord::decode(&longer), Err(SessionFileError::Size { bytes: BYTES + 1 }));
    }

    #[test]
    fn a_later_version_is_no_damage_and_a_used_reserved_field_is() {
        let later = RecordFormat { version: 2, ..FORMAT }.encode(|writer| writer.zeros(28));
        assert_eq!(SessionRecord::decode(&later), Err(SessionFileError::Version { found: 2 }));
        assert!(!SessionFileError::Version { found: 2 }.is_damage());
        let future = SessionRecord::decode(&FORMAT.encode(|writer| writer.put(&[1; 28])));
        assert_eq!(future, Err(SessionFileError::Reserved));
    }
}
