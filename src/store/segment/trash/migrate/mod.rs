//! Past of the buckets in a shard whose manifest keeps no versions yet, and what is left of it afterwards.
//!
//! A version that leaves such a bucket gets a note on every holder, also without a file. `history` knows for which
//! parts of the log these notes are complete, and which buckets are protected. `frames` writes both.

mod frames;
mod history;
#[cfg(test)]
mod tests;

pub(super) use frames::{NO_KEEP, RANGES_MARK, RULES_MARK};
pub(super) use history::{BucketRules, HOLD, History, Noted, RANGES_MAX, Sources};
