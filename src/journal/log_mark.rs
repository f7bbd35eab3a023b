//! Mark of one group's Raft log in the data root. The mark tells a lost log from one that never existed.
//!
//! The mark is stored outside of the folders of the logs. It is durable before any peer hears of the first batch of a
//! log file. At start, the node can therefore compare the mark with the log files that exist. docs/formats.md, section
//! 15, describes the bytes.

use crate::ids::{GroupId, Incarnation, LogIndex, Term};
use crate::uring::{Buffer, Dir, Errno, OpenOptions};
use crate::wire::field_at;

use super::replace::replace_needed;

const MAGIC: [u8; 8] = *b"RWYLOGMK";
const VERSION: u32 = 1;
const AT_VERSION: usize = 8;
const AT_LOST: usize = 12;
const AT_INCARNATION: usize = 16;
const AT_NEWEST_FILE: usize = 32;
const AT_MEMBER_FROM: usize = 40;
const AT_EARLIER_UNTIL: usize = 48;
const AT_OWED_TERM: usize = 56;
const AT_OWED_INDEX: usize = 64;
const AT_CHECKSUM: usize = 72;
const BYTES: usize = 76;

const _: () = assert!(AT_NEWEST_FILE == AT_INCARNATION + Incarnation::BYTES);
const _: () = assert!(BYTES == AT_CHECKSUM + 4);

/// Facts about one group's log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LogMark {
    /// Incarnation of the data root in which the mark was written. The mark is void in any other incarnation.
    pub incarnation: Incarnation,
    /// Whether the log lost entries that it had acknowledged. The node is then silent in the group until the group's
    /// leader admits the log that begins in its place.
    pub is_lost: bool,
    /// Number of the newest log file whose entries a peer may have heard of.
    pub newest_file: u64,
    /// First entry whose membership means this log. Earlier memberships that name this node mean the log before it.
    pub member_from: LogIndex,
    /// Last entry whose membership means this log even if it names an earlier incarnation of the node. Released builds
    /// gave a root another incarnation and kept its logs.
    pub earlier_until: LogIndex,
    /// Last entry that the node acknowledged and lost. The node does not vote until the log has this entry again.
    pub owed: (Term, LogIndex),
}

/// Reason why a mark cannot be read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum LogMarkError {
    /// The bytes differ from those that were written.
    #[error("the mark of the log is damaged")]
    Damaged,
    /// A newer build wrote the mark.
    #[error("the mark of the log has version {found}; this build reads {VERSION}")]
    Version {
        /// Version of the file.
        found: u32,
    },
    /// The disk returned an error.
    #[error("cannot read the mark of the log: {errno}")]
    Disk {
        /// Error of the kernel.
        #[source]
        errno: Errno,
    },
}

/// Returns the file name of the mark of a group's log.
fn name(group: GroupId) -> String {
    format!("log-mark.{}", group.folder())
}

impl LogMark {
    /// Reads the mark of a group's log. Returns `None` if there is no mark.
    ///
    /// # Errors
    /// `LogMarkError`. The file is not changed.
    pub async fn load(root: &Dir, group: GroupId) -> Result<Option<Self>, LogMarkError> {
        let disk = |errno| LogMarkError::Disk { errno };
        let file = match root.open(&name(group), OpenOptions::default()).await {
            Ok(file) => file,
            Err(Errno::NOT_FOUND) => return Ok(None),
            Err(errno) => return Err(disk(errno)),
        };
        let (count, buffer) = file.read_at(Buffer::heap(BYTES + 1), 0..BYTES + 1, 0).await;
        Self::decode(buffer.memory().get(..count.map_err(disk)?).unwrap_or_default()).map(Some)
    }

    /// Replaces the mark of a group's log. The mark is durable when this returns.
    ///
    /// # Errors
    /// The disk's error. The file may then have the old mark or the new one.
    pub async fn store(&self, root: &Dir, group: GroupId) -> Result<(), Errno> {
        replace_needed(root, &name(group), &self.encode()).await
    }

    /// Returns the bytes of the file.
    #[must_use]
    pub fn encode(&self) -> [u8; BYTES] {
        let mut out = [0; BYTES];
        out[..AT_VERSION].copy_from_slice(&MAGIC);
        out[AT_VERSION..AT_LOST].copy_from_slice(&VERSION.to_le_bytes());
        out[AT_LOST..AT_INCARNATION].copy_from_slice(&u32::from(self.is_lost).to_le_bytes());
        out[AT_INCARNATION..AT_NEWEST_FILE].copy_from_slice(&self.incarnation.0);
        out[AT_NEWEST_FILE..AT_MEMBER_FROM].copy_from_slice(&self.newest_file.to_le_bytes());
        out[AT_MEMBER_FROM..AT_EARLIER_UNTIL].copy_from_slice(&self.member_from.0.to_le_bytes());
        out[AT_EARLIER_UNTIL..AT_OWED_TERM].copy_from_slice(&self.earlier_until.0.to_le_bytes());
        out[AT_OWED_TERM..AT_OWED_INDEX].copy_from_slice(&self.owed.0.0.to_le_bytes());
        out[AT_OWED_INDEX..AT_CHECKSUM].copy_from_slice(&self.owed.1.0.to_le_bytes());
        let checksum = crc32fast::hash(&out[..AT_CHECKSUM]);
        out[AT_CHECKSUM..].copy_from_slice(&checksum.to_le_bytes());
        out
    }

    /// Reads a mark from the bytes of its file.
    ///
    /// # Errors
    /// `Damaged` or `Version`.
    pub fn decode(bytes: &[u8]) -> Result<Self, LogMarkError> {
        let bytes = <&[u8; BYTES]>::try_from(bytes).map_err(|_| LogMarkError::Damaged)?;
        let word = |at| u32::from_le_bytes(field_at(bytes, at));
        let number = |at| u64::from_le_bytes(field_at(bytes, at));
        if bytes[..AT_VERSION] != MAGIC || crc32fast::hash(&bytes[..AT_CHECKSUM]) != word(AT_CHECKSUM) {
            return Err(LogMarkError::Damaged);
        }
        if word(AT_VERSION) != VERSION {
            return Err(LogMarkError::Version { found: word(AT_VERSION) });
        }
        let is_lost = match word(AT_LOST) {
            0 => false,
            1 => true,
            _ => return Err(LogMarkError::Damaged),
        };
        Ok(Self {
            incarnation: Incarnation(field_at(bytes, AT_INCARNATION)),
            is_lost,
            newest_file: number(AT_NEWEST_FILE),
            member_from: LogIndex(number(AT_MEMBER_FROM)),
            earlier_until: LogIndex(number(AT_EARLIER_UNTIL)),
            owed: (Term(number(AT_OWED_TERM)), LogIndex(number(AT_OWED_INDEX))),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::page::{hex, vector};

    const MARK: LogMark = LogMark {
        incarnation: Incarnation([9; 16]),
        is_lost: false,
        newest_file: 3,
        member_from: LogIndex(70),
        earlier_until: LogIndex(0),
        owed: (Term(4), LogIndex(70)),
    };

    #[test]
    fn a_log_mark_has_the_documented_bytes() {
        assert_eq!(hex(&MARK.encode()), vector("log-mark"));
    }

    #[test]
    fn a_log_mark_reads_back_and_every_flipped_bit_and_every_cut_is_noticed() {
        for mark in [MARK, LogMark { is_lost: true, ..MARK }] {
            let whole = mark.encode();
            assert_eq!(LogMark::decode(&whole), Ok(mark));
            for bit in 0..BYTES * 8 {
                let mut bytes = whole;
                bytes[bit / 8] ^= 1 << (bit % 8);
                assert_eq!(LogMark::decode(&bytes), Err(LogMarkError::Damaged), "bit {bit}");
            }
            for length in 0..BYTES {
                assert_eq!(LogMark::decode(&whole[..length]), Err(LogMarkError::Damaged), "cut to {length}");
            }
        }
    }

    #[test]
    fn a_mark_of_a_later_version_is_told_from_a_damaged_one() {
        let mut bytes = MARK.encode();
        bytes[AT_VERSION] = 2;
        let checksum = crc32fast::hash(&bytes[..AT_CHECKSUM]);
        bytes[AT_CHECKSUM..].copy_from_slice(&checksum.to_le_bytes());
        assert_eq!(LogMark::decode(&bytes), Err(LogMarkError::Version { found: 2 }));
    }
}
