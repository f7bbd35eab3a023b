//! Session of a proposer on this disk: its id, and the proposal numbers reserved so far.
//!
//! Numbers are reserved in blocks. A block is durable before its first number is used, so most proposals cost no flush.
//! No number is used twice, even after a crash. The file is replaced as a whole. docs/formats.md, section 8, describes
//! its bytes.

use crate::ids::SessionId;
use crate::uring::{Buffer, Dir, Errno, OpenOptions};
use crate::wire::field_at;

use super::replace::replace_needed;

/// Name of the file in a shard's folder.
pub const NAME: &str = "session";
const SET_ASIDE: &str = "session.damaged";
const MAGIC: [u8; 8] = *b"RWYSESSN";
const VERSION: u32 = 1;
const AT_VERSION: usize = 8;
const AT_ZERO: usize = 12;
const AT_SESSION: usize = 16;
const AT_RESERVED: usize = 32;
const AT_CHECKSUM: usize = 40;
const BYTES: usize = 44;

const _: () = assert!(AT_RESERVED == AT_SESSION + SessionId::BYTES);
const _: () = assert!(BYTES == AT_CHECKSUM + 4);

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
        let file = match dir.open(NAME, OpenOptions::default()).await {
            Ok(file) => file,
            Err(Errno::NOT_FOUND) => return Ok(None),
            Err(errno) => return Err(disk(errno)),
        };
        let (count, buffer) = file.read_at(Buffer::heap(BYTES + 1), 0..BYTES + 1, 0).await;
        let bytes = buffer.memory().get(..count.map_err(disk)?).unwrap_or_default();
        Self::decode(bytes).map(Some)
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
    pub fn encode(&self) -> [u8; BYTES] {
        let mut out = [0; BYTES];
        out[..AT_VERSION].copy_from_slice(&MAGIC);
        out[AT_VERSION..AT_ZERO].copy_from_slice(&VERSION.to_le_bytes());
        out[AT_SESSION..AT_RESERVED].copy_from_slice(&self.session.0);
        out[AT_RESERVED..AT_CHECKSUM].copy_from_slice(&self.reserved.to_le_bytes());
        let checksum = crc32fast::hash(&out[..AT_CHECKSUM]);
        out[AT_CHECKSUM..].copy_from_slice(&checksum.to_le_bytes());
        out
    }

    /// Reads a record from the bytes of its file.
    ///
    /// # Errors
    /// `SessionFileError`, but never `Disk`.
    pub fn decode(bytes: &[u8]) -> Result<Self, SessionFileError> {
        let Ok(bytes) = <&[u8; BYTES]>::try_from(bytes) else {
            return Err(SessionFileError::Size { bytes: bytes.len() });
        };
        if bytes[..AT_VERSION] != MAGIC {
            return Err(SessionFileError::Magic);
        }
        let (expected, found) = (crc32fast::hash(&bytes[..AT_CHECKSUM]), u32_at(bytes, AT_CHECKSUM));
        if expected != found {
            return Err(SessionFileError::Checksum { expected, found });
        }
        match u32_at(bytes, AT_VERSION) {
            VERSION => {}
            found => return Err(SessionFileError::Version { found }),
        }
        if u32_at(bytes, AT_ZERO) != 0 {
            return Err(SessionFileError::Reserved);
        }
        let session = SessionId(field_at(bytes, AT_SESSION));
        Ok(Self { session, reserved: u64::from_le_bytes(field_at(bytes, AT_RESERVED)) })
    }
}

fn u32_at(bytes: &[u8; BYTES], at: usize) -> u32 {
    u32::from_le_bytes(field_at(bytes, at))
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
                let mut bytes = whole;
                bytes[at] ^= 1 << bit;
                let error = SessionRecord::decode(&bytes).expect_err("one bit is another");
                assert!(error.is_damage(), "{at}.{bit}: {error}");
            }
            assert_eq!(SessionRecord::decode(&whole[..at]), Err(SessionFileError::Size { bytes: at }));
        }
        let longer = [&whole[..], &[0]].concat();
        assert_eq!(SessionRecord::decode(&longer), Err(SessionFileError::Size { bytes: BYTES + 1 }));
    }

    fn sealed(change: impl Fn(&mut [u8; BYTES])) -> [u8; BYTES] {
        let mut bytes = RECORD.encode();
        change(&mut bytes);
        let checksum = crc32fast::hash(&bytes[..AT_CHECKSUM]);
        bytes[AT_CHECKSUM..].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }

    #[test]
    fn a_later_version_is_no_damage_and_a_used_reserved_field_is() {
        let later = SessionRecord::decode(&sealed(|bytes| bytes[AT_VERSION] = 2));
        assert_eq!(later, Err(SessionFileError::Version { found: 2 }));
        assert!(!SessionFileError::Version { found: 2 }.is_damage());
        let future = SessionRecord::decode(&sealed(|bytes| bytes[AT_ZERO] = 1));
        assert_eq!(future, Err(SessionFileError::Reserved));
    }
}
