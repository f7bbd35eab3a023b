//! Buckets of a shard. Their records, settings and keys are objects, so this part only follows the manifest.
//!
//! - `table` counts the objects of each bucket. It is pure.
//! - `state` tells the trash which removals belong to a bucket, and for which entries it has all of them.

mod state;
mod table;

pub use state::Buckets;
