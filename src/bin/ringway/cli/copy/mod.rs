//! Commands that copy and compare directories without a cluster.

mod args;
mod cache;
pub(super) mod digest;
pub(super) mod pull;
pub(super) mod serve;
