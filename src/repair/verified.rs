//! Times at which segments were last read and found sound, and their record on the disk.
//!
//! A scrub goes through the segments in the order of their ids. So the times are kept for ranges of ids, and their
//! number does not grow with the number of segments. A segment that landed after its range was read counts as verified
//! at its landing, which is the time in its file's metadata.

use std::collections::BTreeSet;

use crate::ids::{LogIndex, SegmentId};
use crate::wire::field_at;

/// Name of the record in a shard's folder.
pub const NAME: &str = "verified";
const MAGIC: [u8; 8] = *b"RWYVERIF";
const VERSION: u32 = 1;
/// Bytes of the magic, the version and the checksum.
const HEAD_BYTES: usize = 16;
/// Bytes of an id: log index and ordinal.
const ID_BYTES: usize = 12;
/// Bytes of a range: first id, last id and time.
const RANGE_BYTES: usize = 2 * ID_BYTES + 8;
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

    /// Returns the bytes of the record (docs/formats.md, section 21).
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut body = Vec::new();
        put_id(&mut body, self.cursor.unwrap_or_default());
        let damaged = self.damaged.len().min(DAMAGED_MAX);
        for count in [damaged, self.ranges.len()] {
            body.extend(u32::try_from(count).expect("bounded").to_le_bytes());
        }
        self.damaged.iter().take(damaged).for_each(|id| put_id(&mut body, *id));
        for range in &self.ranges {
            put_id(&mut body, range.first);
            put_id(&mut body, range.last);
            body.extend(range.at.to_le_bytes());
        }
        [&MAGIC[..], &VERSION.to_le_bytes(), &crc32fast::hash(&body).to_le_bytes(), &body].concat()
    }

    /// Decodes the record. Returns `None` if the bytes are damaged.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (head, body) = bytes.split_first_chunk::<HEAD_BYTES>()?;
        let is_sound = head[..8] == MAGIC
            && u32::from_le_bytes(field_at(head, 8)) == VERSION
            && u32::from_le_bytes(field_at(head, 12)) == crc32fast::hash(body);
        let (start, rest) = body.split_first_chunk::<{ ID_BYTES + 8 }>().filter(|_| is_sound)?;
        let count = |at| u32::from_le_bytes(field_at(start, at)) as usize;
        let (damaged, ranges) = (count(ID_BYTES), count(ID_BYTES + 4));
        if rest.len() != damaged * ID_BYTES + ranges * RANGE_BYTES {
            return None;
        }
        let (damaged, ranges) = rest.split_at(damaged * ID_BYTES);
        let range = |bytes: &[u8]| Range {
            first: id_at(bytes, 0),
            last: id_at(bytes, ID_BYTES),
            at: u64::from_le_bytes(field_at(bytes, 2 * ID_BYTES)),
        };
        Some(Self {
            cursor: Some(id_at(start, 0)).filter(|id| *id != SegmentId::default()),
            damaged: damaged.chunks_exact(ID_BYTES).map(|bytes| id_at(bytes, 0)).collect(),
            ranges: ranges.chunks_exact(RANGE_BYTES).map(range).collect(),
        })
    }
}

fn put_id(out: &mut Vec<u8>, id: SegmentId) {
    out.extend(id.index.0.to_le_bytes());
    out.extend(id.ordinal.to_le_bytes());
}

fn id_at(bytes: &[u8], at: usize) -> SegmentId {
    SegmentId {
        index: LogIndex(u64::from_le_bytes(field_at(bytes, at))),
        ordinal: u32::from_le_bytes(field_at(bytes, at + 8)),
    }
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
            assert_eq!(VerifiedTimes::decode(&bytes[..at]), None, "cut to {at}");
        }
    }
}
