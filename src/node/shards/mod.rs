//! Shards of one core, from their opening to their deletion.
//!
//! `open` opens a shard, and `place` applies the placement that the cluster has agreed on. `follow` opens the shards
//! that are placed on this node, and lets `delete` remove the others. `switch` brings the files of a recovered shard
//! into its latest generation. `store` reaches the segments of a shard that is not open.

pub(super) mod delete;
pub(super) mod follow;
pub(super) mod open;
pub(super) mod place;
mod store;
mod switch;
