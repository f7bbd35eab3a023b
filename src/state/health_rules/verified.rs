//! Times at which segments were last read and found sound, and their record on the disk.
//!
//! A scrub goes through the segments in the order of their ids. So the times are kept for ranges of ids, and their
//! number does not grow with the number of segments. A segment that landed after its range was read counts as verified
//! at its landing, which is the time in its file's metadata.

use std::collections::BTreeSet;

use crate::base::ids::{LogIndex, SegmentId};
use crate::base::wire::{CodecError, Reader, RecordFormat, RecordLayout, Writer};

/// Name of the record in a shard's folder.
pub const NAME: &str = "verified";
const FORMAT: RecordFormat =
    RecordFormat { magic: *b"RWYVERIF", version: 1, layout: RecordLayout::ChecksumOfFields };
/// Number of ranges. Above it, the ranges with the oldest times are forgotten, so that their segments are read soon.
const RANGES_MAX: usize = 1024;
/// Number of damaged segments in the record. The others are found again by the scrub.
const DAMAGED_MAX: usize = 10_000;

/// Ids that were read one after the other.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Range {
    first: SegmentId,
    last: SegmentId,
    /// Seconds since 1970 at which the first of them was read.
    at: u64,
}

/// Times of verification.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct VerifiedTimes {
    /// Last id that the present pass has reached.
    pub cursor: Option<SegmentId>,
    /// Segments that were found damaged and are not repaired yet. A restart reads them first.
    pub damaged: BTreeSet<SegmentId>,
    /// Ranges in the order in which they were read. They may overlap, and the latest one counts.
    ranges: Vec<Range>,
}

impl VerifiedTimes {
    /// Notes that a segment was read and is sound. `after` is the segment before it, if both were read one after the
    /// other. A range does not cover more than `span` seconds.
    pub fn verified(&mut self, id: SegmentId, now: u64, after: Option<SegmentId>, span: u64) {
        if let Some(last) = self.ranges.last_mut()
            && after == Some(last.last)
            && last.last < id
            && now.saturating_sub(last.at) < span
        {
            last.last = id;
            return;
        }
        self.ranges.push(Range { first: id, last: id, at: now });
        if self.ranges.len() > RANGES_MAX {
            self.ranges.remove(0);
        }
    }

    /// Returns the time at which a segment was last read, in seconds since 1970.
    #[must_use]
    pub fn of(&self, id: SegmentId) -> Option<u64> {
        // The latest reading comes last.
        let range = self.ranges.iter().rev().find(|range| (range.first..=range.last).contains(&id));
        range.map(|range| range.at)
    }

    /// Returns the bytes of the record (docs/internals/formats.md, section 21).
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        FORMAT.encode(|writer| {
            put_id(writer, self.cursor.unwrap_or_default());
            let damaged = self.damaged.len().min(DAMAGED_MAX);
            for count in [damaged, self.ranges.len()] {
                writer.u32(u32::try_from(count).expect("bounded"));
            }
            self.damaged.iter().take(damaged).for_each(|id| put_id(writer, *id));
            for range in &self.ranges {
                put_id(writer, range.first);
                put_id(writer, range.last);
                writer.u64(range.at);
            }
        })
    }

    /// Decodes the record. Returns `None` if the bytes are damaged.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        FORMAT.decode(bytes, Self::read).ok()
    }

    fn read(fields: &mut Reader<'_>) -> Result<Self, CodecError> {
        let cursor = Some(read_id(fields)?).filter(|id| *id != SegmentId::default());
        let damaged_count = fields.u32()?;
        let range_count = fields.u32()?;
        let mut times = Self { cursor, ..Self::default() };
        for _ in 0..damaged_count {
            times.damaged.insert(read_id(fields)?);
        }
        for _ in 0..range_count {
            times.ranges.push(Range { first: read_id(fields)?, last: read_id(fields)?, at: fields.u64()? });
        }
        Ok(times)
    }
}

fn put_id(writer: &mut Writer<'_>, id: SegmentId) {
    writer.u64(id.index.0);
    writer.u32(id.ordinal);
}

fn read_id(fields: &mut Reader<'_>) -> Result<SegmentId, CodecError> {
    Ok(SegmentId { index: LogIndex(fields.u64()?), ordinal: fields.u32()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(index: u64) -> SegmentId {
        SegmentId { index: LogIndex(index), ordinal: 0 }
    }

    fn read_in_order(times: &mut VerifiedTimes, ids: std::ops::Range<u64>, from: u64) {
        let mut after = None;
        for (index, now) in ids.zip(from..) {
            times.verified(id(index), now, after.replace(id(index)), 100);
        }
    }

    #[test]
    fn a_pass_takes_few_ranges_and_the_latest_reading_counts() {
        let mut times = VerifiedTimes::default();
        read_in_order(&mut times, 1..501, 1000);
        assert_eq!(times.ranges.len(), 5);
        assert_eq!((times.of(id(1)), times.of(id(450)), times.of(id(501))), (Some(1000), Some(1400), None));
        times.verified(id(7), 9000, None, 100);
        assert_eq!((times.of(id(7)), times.of(id(8))), (Some(9000), Some(1000)));
        read_in_order(&mut times, 1..3, 9900);
        assert_eq!((times.of(id(2)), times.of(id(7))), (Some(9900), Some(9000)));
        for at in 0..5000 {
            times.verified(id(at % 9 * 2), 10_000 + at, None, 100);
        }
        assert_eq!(times.ranges.len(), RANGES_MAX);
    }

    #[test]
    fn a_damaged_record_is_ignored() {
        let mut times = VerifiedTimes {
            damaged: [id(4), id(9)].into(),
            cursor: Some(id(200)),
            ..VerifiedTimes::default()
        };
        read_in_order(&mut times, 1..201, 1000);
        let bytes = times.encode();
        assert_eq!(VerifiedTimes::decode(&bytes), Some(times));
        for at in 0..bytes.len() {
            let mut bad = bytes.clone();
            bad[at] ^= 1;
            assert_eq!(VerifiedTimes::decode(&bad), None, "{at}");
            assert_eq!(VerifiedTimes::decode(&bytes[..at]), None, "truncated to {at}");
        }
    }
}
