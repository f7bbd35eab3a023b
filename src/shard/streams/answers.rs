//! Counts the answers of each peer to the streams of a shard, on all cores.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use crate::base::ids::NodeId;

/// Numbers of answers, which all clones share. A peer's limit on the rate holds for all of its cores, so a stream may
/// wait behind those of another core.
#[derive(Clone, Default)]
pub(super) struct Answers(Arc<Mutex<BTreeMap<NodeId, u64>>>);

impl Answers {
    pub(super) fn count(&self, node: NodeId) {
        *self.numbers().entry(node).or_default() += 1;
    }

    pub(super) fn of(&self, node: NodeId) -> u64 {
        self.numbers().get(&node).copied().unwrap_or_default()
    }

    pub(super) fn is_shared_with(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    fn numbers(&self) -> MutexGuard<'_, BTreeMap<NodeId, u64>> {
        self.0.lock()
    }
}
