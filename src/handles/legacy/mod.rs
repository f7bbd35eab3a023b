//! Released methods of the handles that are a second way to do a task. They keep working, and get no new features.
//!
//! `forwarded` has the operations of `admin()` under their former names. `shard` has the earlier calls for changes,
//! files and views that the program `ringway` does not use, and `versioned` the updates that name a version.

pub(crate) mod forwarded;
mod shard;
pub(crate) mod versioned;
