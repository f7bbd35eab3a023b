//! Past of a bucket from before its shard has kept versions in the manifest. The trashes of the members have it.
//!
//! `gather` asks the members for their notes.

pub(super) mod gather;
