//! Brings objects back into a shard (decision D46).
//!
//! `past` derives the state of a bucket at one place of its log, and `plan` the changes that lead there. Both are pure.

pub(crate) mod past;
pub(crate) mod plan;
#[cfg(test)]
mod tests;
