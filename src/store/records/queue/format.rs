//! Format of a queue file (docs/internals/formats.md, section 13), and the state that its records describe. The module
//! does no I/O.
//!
//! A file has a head and batches. Batches are numbered from 1, and each begins on a block and is written at once.
//! Blocks are reserved as zeros and written once. A disk writes a sector completely or not at all. [`replay`] can
//! therefore tell an unfinished write from damage:
//! - An unfinished batch lacks a sector, which is still zero, and no data follows it. It was never acknowledged, and is
//!   removed.
//! - A batch that lacks no sector was written completely. If it cannot be read, it is damaged, and the file is refused.
//!
//! The content of a batch never fills a sector with zeros: texts contain none, and the last byte of a batch is not
//! zero.

use std::collections::VecDeque;
use std::rc::Rc;

use crate::base::ids::{SessionId, UnixNanos};
use crate::base::limits::{
    IO_ALIGNMENT, PATH_BYTES_MAX, QUEUE_CHANGE_BYTES_MAX, REFUSAL_BYTES_MAX, REFUSALS_KEPT_MAX,
};
use crate::base::wire::{CodecError, Reader, RecordError, RecordFormat, RecordLayout, Writer, field_at};

use super::error::{QueueFault, QueueFileError};

const HEAD_BYTES: usize = 28;
const HEAD_FORMAT: RecordFormat =
    RecordFormat { magic: *b"RWYQUEUE", version: 1, layout: RecordLayout::Fixed(HEAD_BYTES) };

/// Alignment of the batches, including the first.
pub(super) const BLOCK_BYTES: usize = IO_ALIGNMENT;
/// Number of bytes that a disk writes completely or not at all.
const SECTOR_BYTES: usize = 512;
const AT_BYTES: usize = 8;
const AT_RECORDS: usize = 12;
const AT_BODY_CHECKSUM: usize = 16;
const AT_CHECKSUM: usize = 20;
/// Size of a batch's header.
const HEADER_BYTES: usize = 24;
/// Last byte of a batch.
const END: u8 = 0xe7;
/// Size of a record without its payload: length, kind, padding and number.
const RECORD_BYTES: usize = 16;

const CHANGE: u8 = 1;
const SENT: u8 = 2;
const DONE: u8 = 3;
const REFUSED: u8 = 4;

const _: () = assert!(HEAD_BYTES <= SECTOR_BYTES);
const _: () = assert!(AT_CHECKSUM + 4 == HEADER_BYTES && HEADER_BYTES <= SECTOR_BYTES);
const _: () = assert!(BLOCK_BYTES.is_multiple_of(SECTOR_BYTES));

/// Change that waits in the queue.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Held {
    /// Number of the change in the queue, counted from 1 without gaps.
    pub number: u64,
    /// Time at which the change was queued, by this node's clock.
    pub at: UnixNanos,
    /// Encoded change.
    pub content: Rc<[u8]>,
}

/// Proposal that may be in flight. It is durable before it is sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Sent {
    /// Last change that the proposal settles. It settles all earlier changes too.
    pub last: u64,
    /// Session of the proposal.
    pub session: SessionId,
    /// Number of the proposal in its session.
    pub number: u64,
}

/// Change that was refused and will not be proposed again.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Refused {
    /// Number of the change in the queue.
    pub number: u64,
    /// Path of the change.
    pub path: String,
    /// Reason of the refusal.
    pub why: String,
}

/// Record of a queue file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum QueueRecord {
    /// A change was queued.
    Change(Held),
    /// A proposal is about to be sent.
    Sent(Sent),
    /// The outcome of every change up to this number is known, and no proposal is in flight.
    Done(u64),
    /// A change was refused.
    Refused(Refused),
}

/// State that the records of a file describe.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Kept {
    /// Number of the last settled change. The outcome of every change up to it is known.
    pub done: u64,
    /// Changes after `done`, in order.
    pub held: VecDeque<Held>,
    /// Last proposal, unless its outcome is known.
    pub sent: Option<Sent>,
    /// Latest refusals, in the order of their numbers.
    pub refused: VecDeque<Refused>,
    /// Size of an unfinished batch at the end of the file, in bytes.
    pub torn: u64,
}

/// Returns the first block of a file.
#[must_use]
pub fn put_head(salt: u64) -> Vec<u8> {
    let mut out = HEAD_FORMAT.encode_with_capacity(BLOCK_BYTES, |writer| {
        writer.zeros(4);
        writer.u64(salt);
    });
    out.resize(BLOCK_BYTES, 0);
    out
}

/// Size of a change's record in a file, in bytes.
pub(super) fn held_bytes(held: &Held) -> usize {
    RECORD_BYTES + 8 + held.content.len()
}

/// Size of a record in a file, in bytes.
pub(super) fn record_bytes(record: &QueueRecord) -> usize {
    RECORD_BYTES
        + match record {
            QueueRecord::Change(held) => return held_bytes(held),
            QueueRecord::Sent(_) => 8 + SessionId::BYTES + 8,
            QueueRecord::Done(_) => 0,
            QueueRecord::Refused(refused) => 8 + refused.path.len() + refused.why.len(),
        }
}

/// Appends a batch to `out`, padded to whole blocks.
///
/// # Panics
/// If a record exceeds its limits.
pub fn put_batch<'a>(
    out: &mut Vec<u8>,
    salt: u64,
    number: u64,
    records: impl IntoIterator<Item = &'a QueueRecord>,
) {
    let start = out.len();
    out.resize(start + HEADER_BYTES, 0);
    let mut count = 0_u32;
    for record in records {
        put_record(&mut Writer::new(out), record).expect("a record is within its bounds");
        count += 1;
    }
    out.push(END);
    let bytes = u32::try_from(out.len() - start).expect("a batch is within its bound");
    let body = crc32fast::hash(&out[start + HEADER_BYTES..]);
    let header = &mut out[start..start + HEADER_BYTES];
    header[..AT_BYTES].copy_from_slice(&number.to_le_bytes());
    header[AT_BYTES..AT_RECORDS].copy_from_slice(&bytes.to_le_bytes());
    header[AT_RECORDS..AT_BODY_CHECKSUM].copy_from_slice(&count.to_le_bytes());
    header[AT_BODY_CHECKSUM..AT_CHECKSUM].copy_from_slice(&body.to_le_bytes());
    let sum = salted(&header[..AT_CHECKSUM], salt);
    header[AT_CHECKSUM..].copy_from_slice(&sum.to_le_bytes());
    out.resize(start + (out.len() - start).next_multiple_of(BLOCK_BYTES), 0);
}

fn put_record(writer: &mut Writer<'_>, record: &QueueRecord) -> Result<(), CodecError> {
    let (kind, number) = match record {
        QueueRecord::Change(held) => (CHANGE, held.number),
        QueueRecord::Sent(sent) => (SENT, sent.last),
        QueueRecord::Done(to) => (DONE, *to),
        QueueRecord::Refused(refused) => (REFUSED, refused.number),
    };
    writer.count(record_bytes(record) - RECORD_BYTES, usize::MAX)?;
    writer.u8(kind);
    writer.zeros(3);
    writer.u64(number);
    match record {
        QueueRecord::Change(held) => {
            writer.u64(held.at.0);
            writer.put(&held.content);
        }
        QueueRecord::Sent(sent) => {
            writer.put(&sent.session.0);
            writer.u64(sent.number);
            writer.zeros(8);
        }
        QueueRecord::Done(_) => {}
        QueueRecord::Refused(refused) => {
            writer.bytes(refused.path.as_bytes(), PATH_BYTES_MAX)?;
            writer.bytes(refused.why.as_bytes(), REFUSAL_BYTES_MAX)?;
        }
    }
    Ok(())
}

fn salted(header: &[u8], salt: u64) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&salt.to_le_bytes());
    hasher.update(header);
    hasher.finalize()
}

/// Returns the state that the bytes of a file describe.
///
/// # Errors
/// The bytes are damaged or of another version.
pub fn replay(bytes: &[u8]) -> Result<Kept, QueueFileError> {
    let salt = read_head(bytes)?;
    let mut kept = Kept::default();
    let mut at = BLOCK_BYTES;
    let mut due = 1;
    while at < bytes.len() {
        let whole = match look(&bytes[at..], salt, due) {
            Look::Whole(whole) => whole,
            Look::Nothing => break,
            Look::Torn(torn) if !has_later(bytes, at, salt, due) => {
                kept.torn = torn as u64;
                break;
            }
            Look::Torn(_) => return Err(corrupt(at, QueueFault::Checksum)),
            Look::Rotten(fault) => return Err(corrupt(at, fault)),
        };
        kept.take(&bytes[at..at + whole]).map_err(|fault| corrupt(at, fault))?;
        at += whole.next_multiple_of(BLOCK_BYTES);
        due += 1;
    }
    Ok(kept)
}

fn corrupt(offset: usize, fault: QueueFault) -> QueueFileError {
    QueueFileError::Corrupt { offset: offset as u64, fault }
}

/// Checks the head of a file and returns the file's salt.
fn read_head(bytes: &[u8]) -> Result<u64, QueueFileError> {
    let salt = HEAD_FORMAT.decode(bytes.get(..HEAD_BYTES).unwrap_or_default(), |fields| {
        let _unused = fields.u32()?;
        fields.u64()
    });
    match salt {
        Err(RecordError::Version { found }) => Err(QueueFileError::Version { found }),
        salt => salt.map_err(|_| corrupt(0, QueueFault::Head)),
    }
}

/// Finding at the position where a batch is expected.
enum Look {
    /// The batch is complete. The value is its size in bytes.
    Whole(usize),
    /// Only zeros follow.
    Nothing,
    /// The write of the batch was never finished. The value is the offset after its last byte that is not zero.
    Torn(usize),
    /// The bytes were written, and differ from what was written.
    Rotten(QueueFault),
}

fn look(rest: &[u8], salt: u64, due: u64) -> Look {
    let header = read_header(rest, salt);
    let whole = header.filter(|(number, bytes)| *number == due && is_whole(rest, *bytes));
    if let Some((_, bytes)) = whole {
        return Look::Whole(bytes);
    }
    let Some(written) = rest.iter().rposition(|byte| *byte != 0).map(|last| last + 1) else {
        return Look::Nothing;
    };
    let is_zero = |sector: usize| {
        let start = sector * SECTOR_BYTES;
        let bytes = rest.get(start..rest.len().min(start + SECTOR_BYTES)).unwrap_or_default();
        bytes.iter().all(|byte| *byte == 0)
    };
    match header {
        None if rest.len() < HEADER_BYTES || is_zero(0) => Look::Torn(written),
        None => Look::Rotten(QueueFault::Header),
        Some((found, _)) if found != due => Look::Rotten(QueueFault::Batch { due, found }),
        // Batches are written one at a time, so no data can follow an unfinished one.
        Some((_, bytes)) if written > bytes => Look::Rotten(QueueFault::Trailing),
        Some((_, bytes)) if rest.len() < bytes || (0..bytes.div_ceil(SECTOR_BYTES)).any(is_zero) => {
            Look::Torn(written)
        }
        Some(_) => Look::Rotten(QueueFault::Checksum),
    }
}

fn is_whole(rest: &[u8], bytes: usize) -> bool {
    let body = rest.get(HEADER_BYTES..bytes).filter(|body| body.last() == Some(&END));
    let expected = u32::from_le_bytes(field_at(rest, AT_BODY_CHECKSUM));
    body.is_some_and(|body| crc32fast::hash(body) == expected)
}

/// Returns the number and the size of a batch if `rest` begins with a valid header.
fn read_header(rest: &[u8], salt: u64) -> Option<(u64, usize)> {
    let header = rest.get(..HEADER_BYTES)?;
    let sum = u32::from_le_bytes(field_at(header, AT_CHECKSUM));
    let bytes = u32::from_le_bytes(field_at(header, AT_BYTES)) as usize;
    let is_sound = sum == salted(&header[..AT_CHECKSUM], salt) && bytes > HEADER_BYTES;
    is_sound.then(|| (u64::from_le_bytes(field_at(header, 0)), bytes))
}

/// Whether a later batch follows somewhere. If so, the expected batch was durable once.
fn has_later(bytes: &[u8], at: usize, salt: u64, due: u64) -> bool {
    let mut blocks = (at + BLOCK_BYTES..bytes.len()).step_by(BLOCK_BYTES);
    blocks.any(|block| read_header(&bytes[block..], salt).is_some_and(|(number, _)| number > due))
}

impl Kept {
    fn take(&mut self, batch: &[u8]) -> Result<(), QueueFault> {
        let records = u32::from_le_bytes(field_at(batch, AT_RECORDS));
        let mut reader = Reader::new(&batch[HEADER_BYTES..batch.len() - 1]);
        for _ in 0..records {
            let record = read_record(&mut reader).map_err(QueueFault::Record)?;
            self.apply(record)?;
        }
        reader.finish().map_err(QueueFault::Record)
    }

    /// Returns the number of the next change.
    #[must_use]
    pub fn next(&self) -> u64 {
        self.done + 1 + self.held.len() as u64
    }

    fn apply(&mut self, record: QueueRecord) -> Result<(), QueueFault> {
        let is_fresh = *self == Self::default();
        let next = self.next();
        match record {
            QueueRecord::Change(held) if held.number == next => self.held.push_back(held),
            QueueRecord::Change(Held { number, .. }) => return Err(QueueFault::Number { found: number }),
            QueueRecord::Sent(sent) if sent.last > self.done && sent.last < next => self.sent = Some(sent),
            QueueRecord::Sent(sent) => return Err(QueueFault::Number { found: sent.last }),
            // The first record of a rewritten file holds the number of the last change settled before.
            QueueRecord::Done(to) if is_fresh => self.done = to,
            QueueRecord::Done(to) if to >= self.done && to < next => self.settle(to),
            QueueRecord::Done(to) => return Err(QueueFault::Number { found: to }),
            QueueRecord::Refused(refused) if refused.number < next => self.refuse(refused),
            QueueRecord::Refused(refused) => return Err(QueueFault::Number { found: refused.number }),
        }
        Ok(())
    }

    /// Settles all changes up to `to`, and every proposal.
    pub(super) fn settle(&mut self, to: u64) {
        let count = usize::try_from(to - self.done).expect("the queue is in memory");
        self.held.drain(..count);
        self.done = to;
        self.sent = None;
    }

    pub(super) fn refuse(&mut self, refused: Refused) {
        let place = self.refused.partition_point(|other| other.number < refused.number);
        if self.refused.get(place).is_none_or(|other| other.number != refused.number) {
            self.refused.insert(place, refused);
        }
        // Refusals of unsettled changes stay even beyond the limit, because those changes must not be proposed again.
        while self.refused.len() > REFUSALS_KEPT_MAX
            && self.refused.front().is_some_and(|oldest| oldest.number <= self.done)
        {
            self.refused.pop_front();
        }
    }
}

fn read_record(reader: &mut Reader<'_>) -> Result<QueueRecord, CodecError> {
    let bytes = reader.count(1, usize::MAX)?.saturating_add(RECORD_BYTES - 4);
    let mut payload = Reader::new(reader.take(bytes)?);
    let kind = payload.u8()?;
    payload.zeros(3)?;
    let number = payload.u64()?;
    let record = match kind {
        CHANGE => {
            let at = UnixNanos(payload.u64()?);
            let found = payload.left();
            if found > QUEUE_CHANGE_BYTES_MAX {
                return Err(CodecError::TooLong { max: QUEUE_CHANGE_BYTES_MAX, found });
            }
            QueueRecord::Change(Held { number, at, content: payload.take(found)?.into() })
        }
        SENT => {
            let session = SessionId(payload.array()?);
            let at = payload.u64()?;
            payload.zeros(8)?;
            QueueRecord::Sent(Sent { last: number, session, number: at })
        }
        DONE => QueueRecord::Done(number),
        REFUSED => {
            let text = |bytes| std::str::from_utf8(bytes).map_err(|_| CodecError::NotUtf8);
            let path = text(payload.bytes(PATH_BYTES_MAX)?)?.to_owned();
            QueueRecord::Refused(Refused {
                number,
                path,
                why: text(payload.bytes(REFUSAL_BYTES_MAX)?)?.to_owned(),
            })
        }
        found => return Err(CodecError::Unknown { of: "record of a queue", found: found.into() }),
    };
    payload.finish()?;
    Ok(record)
}

#[cfg(test)]
#[path = "format_tests.rs"]
mod tests;
