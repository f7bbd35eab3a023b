//! Generations of the cluster (decision D22). After a majority was lost, `ringway recover` begins the next generation
//! on one node, and the other nodes join it.
//!
//! - `recover` is the command, on the root of a stopped node. It reaches the other nodes by `query`.
//! - `growing` chooses the copies of growing files that the command takes over, and `taken` stores their extents.
//! - `missing` finds the listed files that the node lacks.
//! - `rewrite` writes a group anew.
//! - `join` brings a node that was left behind into the present generation when it starts again.

pub(crate) mod growing;
pub(crate) mod join;
mod missing;
pub(crate) mod query;
pub(crate) mod recover;
pub(crate) mod rewrite;
pub(crate) mod taken;
