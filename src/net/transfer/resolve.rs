//! Embedder's own choice of the nodes that are asked for a segment.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use crate::base::ids::NodeId;
use crate::base::limits::NODES_MAX;

type ChooseSources = dyn Fn(NodeId, &str) -> Vec<NodeId> + Send + Sync;

/// Callback that returns the nodes to ask for a segment, in order, given its origin and its path. Clones share it.
#[derive(Clone)]
pub struct Resolver(Arc<ChooseSources>);

/// Error: the callback panicked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Panicked;

impl Resolver {
    /// Creates a resolver that calls `ask` before every attempt. `ask` runs on the threads of the node's cores, and
    /// must not block.
    pub fn new(ask: impl Fn(NodeId, &str) -> Vec<NodeId> + Send + Sync + 'static) -> Self {
        Self(Arc::new(ask))
    }

    /// Returns the callback's nodes for a segment. A very long list is truncated to `NODES_MAX`.
    pub(super) fn ask(&self, origin: NodeId, path: &str) -> Result<Vec<NodeId>, Panicked> {
        let asked = catch_unwind(AssertUnwindSafe(|| (self.0)(origin, path)));
        let mut nodes = asked.map_err(|_| Panicked)?;
        nodes.truncate(NODES_MAX);
        Ok(nodes)
    }
}

impl fmt::Debug for Resolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Resolver")
    }
}
