//! Bytes of commands and outcomes on their way through consensus. They are proposed, logged, sent and read back
//! unchanged; the `raft` module never interprets them.

use std::fmt;
use std::ops::{Deref, Range};
use std::rc::Rc;

use rkyv::util::AlignedVec;

use crate::base::ids::UnixNanos;
use crate::uring::Mapping;

/// Size of the end of a dated command: the leader's time, and the number of the command's format.
const DATE_BYTES: usize = 9;
/// Size of a date with a jump. The time before the jump comes first.
pub(super) const DATE_BYTES_MAX: usize = DATE_BYTES + 8;
/// Bit of that number which says that the cluster is at level 20. An earlier build knows no such number.
const SWITCHES: u8 = 0x80;
/// Bit of that number which says that the date has a jump.
const JUMPS: u8 = 0x40;

/// Bytes of a command as they were proposed. Clones share the memory.
#[derive(Clone)]
pub struct CommandBytes {
    source: Source,
    format: CommandFormat,
    /// Whether the source ends with a date, which is no part of the command.
    is_dated: bool,
}

/// Format of a command. Each has a kind of log record of its own, so that a build that does not know the format refuses
/// the entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum CommandFormat {
    /// Command of the first release.
    #[default]
    V1,
    /// Command that exists from level 2 of the cluster on.
    V2,
    /// Command that exists from level 3 of the cluster on.
    V3,
    /// Command that exists from level 5 of the cluster on.
    V5,
    /// Command that exists from level 6 of the cluster on.
    V6,
    /// Command with the content of small files, which exists from level 7 of the cluster on.
    V7,
    /// Command that exists from level 9 of the cluster on.
    V9,
    /// Command of level 9 with the content of small files.
    V9Inline,
    /// Command that exists from level 10 of the cluster on.
    V10,
    /// Command that exists from level 11 of the cluster on.
    V11,
    /// Command that exists from level 13 of the cluster on.
    V13,
    /// Command of level 13 with the content of small files.
    V13Inline,
    /// Command that exists from level 16 of the cluster on.
    V16,
    /// Command of level 16 with the content of small files.
    V16Inline,
    /// Command that exists from level 20 of the cluster on. Its entry is always dated.
    V20,
}

impl CommandFormat {
    /// Formats by their numbers in a date.
    const NUMBERED: [Self; 15] = [
        Self::V1,
        Self::V2,
        Self::V3,
        Self::V5,
        Self::V6,
        Self::V7,
        Self::V9,
        Self::V9Inline,
        Self::V10,
        Self::V11,
        Self::V13,
        Self::V13Inline,
        Self::V16,
        Self::V16Inline,
        Self::V20,
    ];

    /// Returns whether a command of this format has the content of small files.
    #[must_use]
    pub fn has_files(self) -> bool {
        matches!(self, Self::V7 | Self::V9Inline | Self::V13Inline | Self::V16Inline)
    }
}

#[derive(Clone)]
enum Source {
    /// Range of a buffer that may hold several commands, such as a received message.
    Memory(Rc<AlignedVec<16>>, Range<usize>),
    /// Range of a sealed log file.
    Mapped(Mapping, Range<usize>),
}

/// Result of applying a command, in bytes.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct OutcomeBytes(pub Vec<u8>);

impl CommandBytes {
    /// Returns a copy of `bytes`, aligned to 16.
    #[must_use]
    pub fn copy_of(bytes: &[u8]) -> Self {
        let mut memory = AlignedVec::with_capacity(bytes.len());
        memory.extend_from_slice(bytes);
        Self::from(memory)
    }

    /// Returns a copy of a command with the time of the leader. Such an entry exists from level 17 on. With
    /// `switches`, the rules of level 20 hold from this entry on.
    #[must_use]
    pub fn dated(bytes: &[u8], format: CommandFormat, time: UnixNanos, switches: bool) -> Self {
        Self::with_date(bytes, format, &[time], if switches { SWITCHES } else { 0 })
    }

    /// Returns a copy of a command with which the log's time jumps from one time to another. Such an entry exists from
    /// level 20 on.
    #[must_use]
    pub fn with_jump(bytes: &[u8], format: CommandFormat, from: UnixNanos, to: UnixNanos) -> Self {
        Self::with_date(bytes, format, &[from, to], SWITCHES | JUMPS)
    }

    fn with_date(bytes: &[u8], format: CommandFormat, times: &[UnixNanos], bits: u8) -> Self {
        let number = (0_u8..).zip(CommandFormat::NUMBERED).find(|(_, known)| *known == format);
        let mut memory = AlignedVec::with_capacity(bytes.len() + DATE_BYTES_MAX);
        memory.extend_from_slice(bytes);
        times.iter().for_each(|time| memory.extend_from_slice(&time.0.to_le_bytes()));
        memory.push(number.expect("every format has a number").0 | bits);
        Self { format, is_dated: true, ..Self::from(memory) }
    }

    pub(super) fn part_of(memory: &Rc<AlignedVec<16>>, range: Range<usize>) -> Self {
        assert!(range.end <= memory.len(), "{range:?} of {} bytes", memory.len());
        Self { source: Source::Memory(Rc::clone(memory), range), format: CommandFormat::V1, is_dated: false }
    }

    pub(super) fn mapped(mapping: &Mapping, range: Range<usize>) -> Self {
        assert!(range.end <= mapping.len(), "{range:?} of {} bytes", mapping.len());
        Self { source: Source::Mapped(mapping.clone(), range), format: CommandFormat::V1, is_dated: false }
    }

    /// Returns the command as one of this format.
    #[must_use]
    pub fn in_format(self, format: CommandFormat) -> Self {
        Self { format, ..self }
    }

    /// Takes the end of the bytes for a date. Returns `None` if it is none.
    pub(super) fn with_own_date(self) -> Option<Self> {
        let date = self.stored().last_chunk::<DATE_BYTES>()?;
        let format = *CommandFormat::NUMBERED.get(usize::from(date[DATE_BYTES - 1] & !(SWITCHES | JUMPS)))?;
        Some(Self { format, is_dated: true, ..self })
            .filter(|dated| dated.date_bytes() <= dated.stored().len())
    }

    /// Returns the time at which the leader has got the command, if the entry has one.
    #[must_use]
    pub fn time(&self) -> Option<UnixNanos> {
        let date = self.stored().last_chunk::<DATE_BYTES>().filter(|_| self.is_dated)?;
        Some(UnixNanos(u64::from_le_bytes(*date.first_chunk()?)))
    }

    /// Returns whether the leader has known that the cluster is at level 20.
    #[must_use]
    pub fn switches(&self) -> bool {
        self.is_dated && self.stored().last().is_some_and(|number| number & SWITCHES != 0)
    }

    /// Returns the time that the entry would have had, if the log's time jumps with it.
    #[must_use]
    pub fn jumped_from(&self) -> Option<UnixNanos> {
        let date =
            self.stored().last_chunk::<DATE_BYTES_MAX>().filter(|_| self.date_bytes() == DATE_BYTES_MAX)?;
        Some(UnixNanos(u64::from_le_bytes(*date.first_chunk()?)))
    }

    fn date_bytes(&self) -> usize {
        match self.stored().last().filter(|_| self.is_dated) {
            Some(number) if number & JUMPS != 0 => DATE_BYTES_MAX,
            Some(_) => DATE_BYTES,
            None => 0,
        }
    }

    /// Returns the bytes of the command and of its date.
    pub(super) fn stored(&self) -> &[u8] {
        match &self.source {
            Source::Memory(memory, range) => &memory[range.clone()],
            Source::Mapped(mapping, range) => &mapping[range.clone()],
        }
    }

    /// Returns the format of the command.
    #[must_use]
    pub fn format(&self) -> CommandFormat {
        self.format
    }
}

impl From<AlignedVec<16>> for CommandBytes {
    fn from(memory: AlignedVec<16>) -> Self {
        let range = 0..memory.len();
        Self { source: Source::Memory(Rc::new(memory), range), format: CommandFormat::V1, is_dated: false }
    }
}

impl Deref for CommandBytes {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        let stored = self.stored();
        &stored[..stored.len() - self.date_bytes()]
    }
}

impl PartialEq for CommandBytes {
    fn eq(&self, other: &Self) -> bool {
        self.format == other.format && self.is_dated == other.is_dated && self.stored() == other.stored()
    }
}

impl Eq for CommandBytes {}

impl fmt::Debug for CommandBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.len())
    }
}

impl fmt::Display for CommandBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.len())
    }
}

impl fmt::Debug for OutcomeBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl fmt::Display for OutcomeBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}
