//! Commands about the members of a cluster, their work and their shards.

mod command;
pub(super) mod drain;
pub(super) mod duties;
mod growing;
pub(super) mod members;
mod obstacles;
pub(super) mod placement;
mod recover_shard;
mod removal;
pub(super) mod show;

pub(super) use command::{Cluster, run};
