//! Requests to the admin endpoint of a running node.

pub(super) mod args;
pub(super) mod each_shard;
pub(super) mod endpoint;
