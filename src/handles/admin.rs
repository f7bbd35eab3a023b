//! Handles for the operations on a node and on a shard. The file of each topic adds its calls.

use super::engine::Engine;
use super::shard::Shard;

/// Operations on a running node and its cluster: members, levels, leases, placement, access and the trash.
/// [`Engine::admin`] returns this handle.
#[derive(Clone, Copy, Debug)]
pub struct EngineAdmin<'a> {
    pub(crate) engine: &'a Engine,
}

/// Operations on a shard: health and repair, catching up, the queue, growing files, checkpoints and partial views.
/// [`Shard::admin`] returns this handle.
#[derive(Clone, Copy, Debug)]
pub struct ShardAdmin<'a> {
    pub(crate) shard: &'a Shard,
}

impl Engine {
    /// Returns the operations on this node and its cluster, such as a change of the members.
    #[must_use]
    pub fn admin(&self) -> EngineAdmin<'_> {
        EngineAdmin { engine: self }
    }
}

impl Shard {
    /// Returns the operations on this shard, such as a scrub.
    #[must_use]
    pub fn admin(&self) -> ShardAdmin<'_> {
        ShardAdmin { shard: self }
    }
}
