//! Buckets of a shard, and the room of their past. Records, settings, keys and versions are objects of the manifest.
//!
//! - `table` counts the keys of each bucket and charges its past. `state` keeps it in step with the manifest.
//! - `budget` says what a holder affords for the past, and what the voters do. `voices` has their announcements.
//! - `surplus` chooses the versions that go, and `promise` the buckets that take no puts because theirs may not.
//! - `review` looks at the disk and announces the budget. `ticks` lets the leader forget the surplus.
//!
//! `table`, `budget`, `voices`, `surplus` and `promise` are pure.

mod budget;
mod migrate;
mod promise;
mod review;
mod state;
mod surplus;
mod table;
#[cfg(test)]
mod tests;
mod ticks;
mod voices;

pub use promise::PastLimit;
pub use state::{Buckets, FirmUse};
