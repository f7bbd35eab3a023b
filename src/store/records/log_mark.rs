//! Mark of one group's Raft log in the data root. The mark tells a lost log from one that never existed.
//!
//! The mark is stored outside of the folders of the logs. It is durable before any peer hears of the first batch of a
//! log file. At start, the node can therefore compare the mark with the log files that exist.
//! docs/internals/formats.md, section 15, describes the bytes.

use crate::base::ids::{GroupId, Incarnation, LogIndex, Term};
use crate::base::wire::{CodecError, Reader, RecordError, RecordFormat, RecordLayout};
use crate::uring::{Dir, Errno};

use super::read::{open_existing, read_start};
use super::replace::replace_needed;

const VERSION: u32 = 1;
const BYTES: usize = 76;
const FORMAT: RecordFormat =
    RecordFormat { magic: *b"RWYLOGMK", version: VERSION, layout: RecordLayout::Fixed(BYTES) };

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
        let Some(file) = open_existing(root, &name(group)).await.map_err(disk)? else { return Ok(None) };
        Self::decode(read_start(&file, BYTES + 1).await.map_err(disk)?.filled()).map(Some)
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
    pub fn encode(&self) -> Vec<u8> {
        let (owed_term, owed_index) = self.owed;
        FORMAT.encode(|writer| {
            writer.u32(self.is_lost.into());
            writer.put(&self.incarnation.0);
            writer.u64(self.newest_file);
            writer.u64(self.member_from.0);
            writer.u64(self.earlier_until.0);
            writer.u64(owed_term.0);
            writer.u64(owed_index.0);
        })
    }

    /// Reads a mark from the bytes of its file.
    ///
    /// # Errors
    /// `Damaged` or `Version`.
    pub fn decode(bytes: &[u8]) -> Result<Self, LogMarkError> {
        match FORMAT.decode(bytes, Self::read) {
            Err(RecordError::Version { found }) => Err(LogMarkError::Version { found }),
            decoded => decoded.ok().flatten().ok_or(LogMarkError::Damaged),
        }
    }

    /// Reads the fields. Returns `None` if the flag is neither 0 nor 1.
    fn read(fields: &mut Reader<'_>) -> Result<Option<Self>, CodecError> {
        let lost = fields.u32()?;
        let mark = Self {
            is_lost: lost == 1,
            incarnation: Incarnation(fields.array()?),
            newest_file: fields.u64()?,
            member_from: LogIndex(fields.u64()?),
            earlier_until: LogIndex(fields.u64()?),
            owed: (Term(fields.u64()?), LogIndex(fields.u64()?)),
        };
        Ok((lost <= 1).then_some(mark))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::wire::page::vector;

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
        assert_eq!(hex::encode(MARK.encode()), vector("log-mark"));
    }

    #[test]
    fn a_log_mark_reads_back_and_every_flipped_bit_and_every_truncation_is_noticed() {
        for mark in [MARK, LogMark { is_lost: true, ..MARK }] {
            let whole = mark.encode();
            assert_eq!(LogMark::decode(&whole), Ok(mark));
            for bit in 0..BYTES * 8 {
                let mut bytes = whole.clone();
                bytes[bit / 8] ^= 1 << (bit % 8);
                assert_eq!(LogMark::decode(&bytes), Err(LogMarkError::Damaged), "bit {bit}");
            }
            for length in 0..BYTES {
                assert_eq!(
                    LogMark::decode(&whole[..length]),
                    Err(LogMarkError::Damaged),
                    "truncated to {length}"
                );
            }
        }
    }

    #[test]
    fn a_mark_of_a_later_version_is_told_from_a_damaged_one() {
        let bytes = RecordFormat { version: 2, ..FORMAT }.encode(|writer| writer.zeros(60));
        assert_eq!(LogMark::decode(&bytes), Err(LogMarkError::Version { found: 2 }));
        let unknown_flag = FORMAT.encode(|writer| writer.put(&[2; 60]));
        assert_eq!(LogMark::decode(&unknown_flag), Err(LogMarkError::Damaged));
    }
}
