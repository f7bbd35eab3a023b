//! Calls by which the program learns the time on which the nodes agree.

use super::engine::Engine;
use crate::base::ids::UnixNanos;
use crate::node::state::request::read_core;
use crate::shard::types::reply::Reply;
use crate::uring::Core;

impl Engine {
    /// Returns the time on which the voters of the cluster agree. Several voters have none below level 20.
    pub(crate) fn agreed_time(&self) -> Reply<Option<UnixNanos>> {
        read_core(self.first_core(), |node| Some(node.parts.clocks.agreed(Core::current().clocks())?.time))
    }
}
