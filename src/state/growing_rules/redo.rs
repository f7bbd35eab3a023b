//! RedoLog after the two slots of a listed file's record. Each entry has the next bytes of the copy, so one durable
//! write makes an append durable. The entries continue one record, and the next record empties the redo log.

use std::ops::Range;

use crate::base::limits::{IO_ALIGNMENT, TAIL_ENTRY_BYTES_MAX, TAIL_JOURNAL_BYTES_MAX, TAIL_SLOT_BYTES};
use crate::base::wire::{Reader, Writer};

use super::copy::{Ballot, Copy};
use super::history::Term;
use super::record::TailRecord;

/// Offset of the redo log in the record's file.
pub const REDO_START: usize = 2 * TAIL_SLOT_BYTES;
/// Bytes of an entry beside those of the copy.
const FRAME_BYTES: usize = 40;
/// Most zeros that one write adds ahead of the entries.
const AHEAD_BYTES_MAX: usize = TAIL_JOURNAL_BYTES_MAX / 4;

/// Entry of a redo log (docs/internals/formats.md). It begins at a block, so that no write touches an earlier entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RedoEntry<'a> {
    /// Random number of the record. An engine cannot know it, so its bytes never pass for an entry.
    pub salt: u64,
    /// Number of the record that the entry continues.
    pub number: u64,
    /// Offset of the bytes in the copy.
    pub at: u64,
    /// Number of the copy's bytes that a majority is known to have.
    pub majority: u64,
    /// Next bytes of the copy.
    pub bytes: &'a [u8],
}

/// Use of a redo log's space.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RedoLog {
    /// Promise, last term and length that the record and the entries have. `None` while no entry may follow.
    stored: Option<(Ballot, Term, u64)>,
    /// Bytes that the entries take.
    used: usize,
    /// Bytes that were written before. A write to them changes no metadata, which would cost a second flush.
    written: usize,
}

impl<'a> RedoEntry<'a> {
    /// Returns the bytes of the entry, without the zeros that fill its last block.
    ///
    /// # Panics
    /// Panics if the entry has more bytes than `RedoLog::place` accepts.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(FRAME_BYTES + self.bytes.len());
        let mut writer = Writer::new(&mut out);
        [self.salt, self.number, self.at, self.majority].into_iter().for_each(|field| writer.u64(field));
        writer.bytes(self.bytes, TAIL_ENTRY_BYTES_MAX).expect("the redo log has a place for the entry");
        let checksum = crc32fast::hash(&out);
        out.extend_from_slice(&checksum.to_le_bytes());
        out
    }

    /// Reads the entry at the start of `blocks`. Returns `None` if there is no whole one with this salt.
    #[must_use]
    pub fn decode(blocks: &'a [u8], salt: u64) -> Option<Self> {
        let mut reader = Reader::new(blocks);
        reader.u64().ok().filter(|found| *found == salt)?;
        let number = reader.u64().ok()?;
        let at = reader.u64().ok()?;
        let majority = reader.u64().ok()?;
        let bytes = reader.bytes(TAIL_ENTRY_BYTES_MAX).ok()?;
        let covered = &blocks[..blocks.len() - reader.left()];
        (reader.u32().ok()? == crc32fast::hash(covered)).then_some(Self { salt, number, at, majority, bytes })
    }
}

impl RedoLog {
    /// Returns the redo log of a record's file of this size after a start. No entry follows before the next record.
    #[must_use]
    pub fn found(file_bytes: usize) -> Self {
        Self { written: file_bytes.saturating_sub(REDO_START), ..Self::default() }
    }

    /// Allows no entry until `begin`.
    pub fn close(&mut self) {
        self.stored = None;
    }

    /// Empties the redo log, because a record with this copy is durable.
    pub fn begin(&mut self, copy: &Copy) {
        (self.stored, self.used) = (Some((copy.promised, copy.history.last().0, copy.history.len())), 0);
    }

    /// Notes that the entry with these bytes is durable, at the place that `place` has returned.
    pub fn add(&mut self, bytes: &Range<u64>, place: &Range<usize>) {
        self.stored.iter_mut().for_each(|(_, _, len)| *len = bytes.end);
        self.used += blocks_of(usize::try_from(bytes.end - bytes.start).unwrap_or(TAIL_ENTRY_BYTES_MAX));
        self.written = self.written.max(place.end - REDO_START);
    }

    /// Notes that the record's file ends after its slots again.
    pub fn release(&mut self) {
        self.written = 0;
    }

    /// Returns whether the redo log takes space on the disk.
    #[must_use]
    pub fn has_blocks(&self) -> bool {
        self.written > 0
    }

    /// Returns the range of the record's file to which the entry with these bytes of the copy is written, with zeros
    /// after it. Returns `None` if only a new record can make the bytes durable.
    #[must_use]
    pub fn place(&self, ballot: Ballot, term: Term, bytes: &Range<u64>) -> Option<Range<usize>> {
        let count = usize::try_from(bytes.end.checked_sub(bytes.start)?).ok()?;
        if self.stored != Some((ballot, term, bytes.start)) || !(1..=TAIL_ENTRY_BYTES_MAX).contains(&count) {
            return None;
        }
        let end = Some(self.used + blocks_of(count)).filter(|end| *end <= TAIL_JOURNAL_BYTES_MAX)?;
        let ahead = if end > self.written { (3 * end).min(AHEAD_BYTES_MAX) } else { 0 };
        Some(REDO_START + self.used..REDO_START + (end + ahead).min(TAIL_JOURNAL_BYTES_MAX))
    }
}

impl TailRecord {
    /// Adds the entries of the redo log to the record, as its last bytes. A later entry than these shows damage to an
    /// entry or a slot that had been durable. The copy is then partial.
    pub(super) fn replay(&mut self, mut redo: &[u8]) {
        let Some(listing) = self.listing.as_mut().filter(|listing| listing.salt != 0) else { return };
        let history = &mut self.copy.history;
        while let Some(entry) = RedoEntry::decode(redo, listing.salt) {
            let follows =
                (entry.number, entry.at) == (self.number, history.len()) && history.last().0.epoch > 0;
            let Some(end) = entry.at.checked_add(entry.bytes.len() as u64).filter(|_| follows) else { break };
            history.extend(end);
            self.last_bytes.extend_from_slice(entry.bytes);
            listing.majority = entry.majority;
            redo = redo.get(blocks_of(entry.bytes.len())..).unwrap_or_default();
        }
        let blocks = (0..redo.len()).step_by(IO_ALIGNMENT);
        let mut others = blocks.filter_map(|at| RedoEntry::decode(&redo[at..], listing.salt));
        listing.is_partial |= others.any(|entry| entry.number >= self.number);
    }
}

/// Returns the space of an entry with so many bytes of the copy.
fn blocks_of(bytes: usize) -> usize {
    (FRAME_BYTES + bytes).next_multiple_of(IO_ALIGNMENT)
}
