//! Generations of the cluster, as one node sees them (decision D22). After a majority was lost, `ringway recover`
//! begins the next generation on one node, and the other nodes join it.
//!
//! - `file` stores the generation of a data root.
//! - `recover` is the command, on the root of a stopped node.
//! - `growing` chooses the copies of growing files that the command takes over, and `taken` stores their extents.
//! - `rewrite` writes a group anew.
//! - `shard` recovers a single shard while the cluster runs.
//! - `seat` is the generation of a running node.
//! - `watch` asks members that are not heard for their generation, and stops a node that was left behind.
//! - `join` brings such a node into the present generation when it starts again.

pub(crate) mod ask;
pub(crate) mod growing;
pub(crate) mod join;
pub(crate) mod recover;
pub(crate) mod rewrite;
pub(crate) mod taken;
