//! Plain values about buckets and their past, which the manifest, the trash and the program share (decision D46).
//!
//! - `paths` tells which objects of a shard belong to a bucket.
//! - `clock` has the time of a shard's log, and `jumps` turns a time into a place in that log.
//! - `migrate` does both for the entries before the shard's switch, and has the ranges that the trashes know of those.
//!
//! The module is pure. Times are nanoseconds since 1970, and indexes are those of the shard's log.

mod clock;
mod jumps;
mod migrate;
mod paths;
#[cfg(test)]
mod tests;

pub use clock::{Life, LogClock, Moment, Stamp};
pub use jumps::Jump;
pub use migrate::{Doubt, NotedRange, Setback, reach};
pub use paths::{
    BUCKET_EXPIRY, BUCKET_RECORDS, BUCKET_RESTORES, BUCKET_SETTINGS, DELETED_BUCKET, KEEP_LABEL, QUOTA_LABEL,
    RULES_LABEL, bucket_of, place_of,
};
pub(crate) use paths::{describes_bucket, is_bucket_state};
