//! Writes the frames with the ranges and with the rules of buckets. docs/internals/formats.md has the layouts.

use super::history::{BucketRules, Noted};
use crate::store::segment::trash::fields::{put_numbers, put_text, seal};

pub(in crate::store::segment::trash) const RULES_MARK: [u8; 4] = *b"RWB1";
pub(in crate::store::segment::trash) const RANGES_MARK: [u8; 4] = *b"RWR1";
/// Stored time of a bucket that has none of its own.
pub(in crate::store::segment::trash) const NO_KEEP: u64 = u64::MAX;

impl BucketRules {
    pub(in crate::store::segment::trash) fn encode(&self, bucket: &str, out: &mut Vec<u8>) {
        let start = out.len();
        out.extend_from_slice(&RULES_MARK);
        put_text(out, bucket);
        let keep = self.keep.unwrap_or(NO_KEEP);
        put_numbers(out, [keep, self.held_until, self.forgotten.index, self.forgotten.time]);
        seal(out, start);
    }
}

impl Noted {
    /// Appends the ranges to a file that has so many frames.
    pub(in crate::store::segment::trash) fn encode(&self, frames: usize, out: &mut Vec<u8>) {
        let start = out.len();
        out.extend_from_slice(&RANGES_MARK);
        put_numbers(out, [frames as u64, self.era, self.settings_at, self.ranges.len() as u64]);
        self.ranges.iter().for_each(|range| put_numbers(out, [range.from.index, range.from.time, range.to]));
        seal(out, start);
    }
}
