//! Past of a bucket from before its shard has kept versions in the manifest. The trashes of the members have it.
//!
//! `gather` asks the members for their notes. `clocks` asks them for their time, for expiry below level 20.

pub(super) mod clocks;
pub(super) mod gather;
