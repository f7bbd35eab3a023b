//! Format of an event file (docs/internals/formats.md, section 14). The module does no I/O.
//!
//! A file has a head and a sequence of batches. Each batch is written at once. The first batch that cannot be read ends
//! the file, whether its write was unfinished or it was damaged later. No component relies on the events after it.

use crate::base::ids::LogIndex;
use crate::base::limits::EVENT_BYTES_MAX;
use crate::base::wire::{CodecError, Reader, RecordError, RecordFormat, RecordLayout, Writer, field_at};

/// Size of a file's head.
pub(super) const HEAD_BYTES: usize = 52;
const HEAD_FORMAT: RecordFormat =
    RecordFormat { magic: *b"RWYEVENT", version: 1, layout: RecordLayout::Fixed(HEAD_BYTES) };

const AT_SUM: usize = 4;
const AT_CLOSED: usize = 8;
const AT_COUNT: usize = 12;
const AT_APPLIED: usize = 16;
const AT_REACHED: usize = 24;
/// Size of a batch's header.
const HEADER_BYTES: usize = 32;

/// Head of an event file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EventsHead {
    /// Random number that tells the batches of this file from those of any other.
    pub salt: u64,
    /// Random id of the node's start that wrote the events.
    pub life: u64,
    /// Number of the event before the first one in the file.
    pub after: u64,
    /// Log index up to which segments were installed when the file was begun. Their installation is not reported again.
    pub installed: LogIndex,
}

/// Events that were written together.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct EventBatch {
    /// Log index up to which all events are in this batch or an earlier one.
    pub applied: LogIndex,
    /// Log index up to which segments were installed when the batch was written.
    pub installed: LogIndex,
    /// Whether the node was stopped after this batch. If so, no event is missing.
    pub closed: bool,
    /// Encoded events, in order.
    pub events: Vec<Vec<u8>>,
}

/// Reason why a file cannot be read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum EventsFault {
    /// The file does not begin with the head of an event file.
    #[error("it does not begin with its head")]
    Head,
    /// A newer build wrote the file.
    #[error("it has version {found}, which this build does not read")]
    Version {
        /// Version of the file.
        found: u32,
    },
}

/// Returns the head of a file.
#[must_use]
pub fn put_events_head(head: &EventsHead) -> Vec<u8> {
    HEAD_FORMAT.encode(|writer| {
        writer.zeros(4);
        [head.salt, head.life, head.after, head.installed.0].into_iter().for_each(|field| writer.u64(field));
    })
}

/// Appends a batch to `out`.
///
/// # Errors
/// An event is longer than `EVENT_BYTES_MAX`. `out` is unchanged then.
pub fn put_events_batch(out: &mut Vec<u8>, salt: u64, batch: &EventBatch) -> Result<(), CodecError> {
    let start = out.len();
    out.resize(start + HEADER_BYTES, 0);
    for event in &batch.events {
        if let Err(error) = Writer::new(out).bytes(event, EVENT_BYTES_MAX) {
            out.truncate(start);
            return Err(error);
        }
    }
    let bytes = u32::try_from(out.len() - start).expect("a batch is within its bound");
    let count = u32::try_from(batch.events.len()).expect("each has bytes of its own");
    let whole = &mut out[start..];
    whole[..AT_SUM].copy_from_slice(&bytes.to_le_bytes());
    whole[AT_CLOSED..AT_COUNT].copy_from_slice(&u32::from(batch.closed).to_le_bytes());
    whole[AT_COUNT..AT_APPLIED].copy_from_slice(&count.to_le_bytes());
    whole[AT_APPLIED..AT_REACHED].copy_from_slice(&batch.applied.0.to_le_bytes());
    whole[AT_REACHED..HEADER_BYTES].copy_from_slice(&batch.installed.0.to_le_bytes());
    let sum = checksum(whole, salt);
    whole[AT_SUM..AT_CLOSED].copy_from_slice(&sum.to_le_bytes());
    Ok(())
}

/// Checksum of a batch without its checksum field.
fn checksum(whole: &[u8], salt: u64) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&salt.to_le_bytes());
    hasher.update(&whole[..AT_SUM]);
    hasher.update(&whole[AT_CLOSED..]);
    hasher.finalize()
}

/// Returns the head of a file and its batches, up to the first one that cannot be read.
///
/// # Errors
/// The file has no head that this build can read.
pub fn read_events(bytes: &[u8]) -> Result<(EventsHead, Vec<EventBatch>), EventsFault> {
    let head = read_head(bytes)?;
    let mut batches = Vec::new();
    let mut rest = &bytes[HEAD_BYTES..];
    while let Some((batch, behind)) = read_batch(rest, head.salt) {
        batches.push(batch);
        rest = behind;
    }
    Ok((head, batches))
}

pub(super) fn read_head(bytes: &[u8]) -> Result<EventsHead, EventsFault> {
    let head = HEAD_FORMAT.decode(bytes.get(..HEAD_BYTES).unwrap_or_default(), |fields| {
        let _unused = fields.u32()?;
        let salt = fields.u64()?;
        let life = fields.u64()?;
        let after = fields.u64()?;
        Ok(EventsHead { salt, life, after, installed: LogIndex(fields.u64()?) })
    });
    match head {
        Err(RecordError::Version { found }) => Err(EventsFault::Version { found }),
        head => head.map_err(|_| EventsFault::Head),
    }
}

/// Returns the batch at the start of `rest` and the bytes after it. Returns `None` if there is no valid batch.
fn read_batch(rest: &[u8], salt: u64) -> Option<(EventBatch, &[u8])> {
    let header = rest.get(..HEADER_BYTES)?;
    let field = |at| u32::from_le_bytes(field_at(header, at));
    let whole = rest.get(..usize::try_from(field(0)).ok()?).filter(|whole| whole.len() >= HEADER_BYTES)?;
    if checksum(whole, salt) != field(AT_SUM) {
        return None;
    }
    let mut reader = Reader::new(&whole[HEADER_BYTES..]);
    let events = (0..field(AT_COUNT)).map(|_| reader.bytes(EVENT_BYTES_MAX).ok().map(<[u8]>::to_vec));
    let events = events.collect::<Option<Vec<_>>>()?;
    reader.finish().ok()?;
    let index = |at| LogIndex(u64::from_le_bytes(field_at(header, at)));
    let applied = index(AT_APPLIED);
    let installed = index(AT_REACHED);
    let closed = match field(AT_CLOSED) {
        0 => false,
        1 => true,
        _ => return None,
    };
    Some((EventBatch { applied, installed, closed, events }, &rest[whole.len()..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEAD: EventsHead = EventsHead { salt: 0x5a17, life: 9, after: 41, installed: LogIndex(7) };

    fn batch(applied: u64, events: &[&[u8]], closed: bool) -> EventBatch {
        let events = events.iter().map(|one| one.to_vec()).collect();
        EventBatch { applied: LogIndex(applied), installed: LogIndex(applied / 2), closed, events }
    }

    fn file(batches: &[EventBatch]) -> (Vec<u8>, Vec<usize>) {
        let mut out = put_events_head(&HEAD);
        let mut ends = vec![out.len()];
        for batch in batches {
            put_events_batch(&mut out, HEAD.salt, batch).expect("short");
            ends.push(out.len());
        }
        (out, ends)
    }

    fn batches() -> [EventBatch; 3] {
        [batch(3, &[b"one", b"", b"three"], false), batch(5, &[], false), batch(9, &[b"four"], true)]
    }

    #[test]
    fn a_file_of_events_reads_as_it_was_written() {
        assert_eq!(read_events(&file(&batches()).0), Ok((HEAD, batches().to_vec())));
    }

    #[test]
    fn a_truncation_or_a_flipped_bit_ends_the_file_and_keeps_the_earlier_events() {
        let (whole, ends) = file(&batches());
        let sound_before = |at: usize| ends.iter().filter(|end| **end <= at).count();
        for at in 0..whole.len() {
            let read = read_events(&whole[..at]);
            match sound_before(at) {
                0 => assert_eq!(read, Err(EventsFault::Head), "truncated to {at}"),
                some => assert_eq!(read, Ok((HEAD, batches()[..some - 1].to_vec())), "truncated to {at}"),
            }
            for bit in 0..8 {
                let mut bad = whole.clone();
                bad[at] ^= 1 << bit;
                match sound_before(at) {
                    0 => assert_eq!(read_events(&bad), Err(EventsFault::Head), "{at}.{bit}"),
                    some => {
                        assert_eq!(
                            read_events(&bad),
                            Ok((HEAD, batches()[..some - 1].to_vec())),
                            "{at}.{bit}"
                        );
                    }
                }
            }
        }
    }

    #[test]
    fn a_foreign_batch_a_later_version_and_an_oversized_event_are_refused() {
        let mut foreign = put_events_head(&HEAD);
        put_events_batch(&mut foreign, HEAD.salt + 1, &batches()[0]).expect("short");
        assert_eq!(read_events(&foreign), Ok((HEAD, Vec::new())));
        let later = RecordFormat { version: 2, ..HEAD_FORMAT }.encode(|writer| writer.zeros(36));
        assert_eq!(read_events(&later), Err(EventsFault::Version { found: 2 }));
        let long = vec![0; EVENT_BYTES_MAX + 1];
        let mut out = vec![1];
        let error = put_events_batch(&mut out, 0, &batch(1, &[b"a", &long], false));
        assert_eq!(error, Err(CodecError::TooLong { max: EVENT_BYTES_MAX, found: long.len() }));
        assert_eq!(out, [1]);
    }
}
