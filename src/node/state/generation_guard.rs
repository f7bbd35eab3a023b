//! Keeps a shard's group silent on this node unless its log is of the shard's latest generation.
//!
//! The old holders of a recovered shard are a majority of its old group, and may return together. So a node of a placed
//! cluster lets no shard speak after its start until the cluster's leader has confirmed the placement. Without
//! placement, the nodes that miss a recovery are a minority of every group.

use std::cell::RefCell;
use std::collections::BTreeMap;

use crate::base::broken::{self, Broken};
use crate::base::ids::{ClusterId, LogIndex, ShardId};
use crate::base::problems::ProblemReporter;
use crate::net::transport::Transport;
use crate::node::root::shard_generation::{self, PLACED};
use crate::shard::Shard;
use crate::state::cluster::ShardGenerations;
use crate::uring::{Dir, Errno};

/// Generations of the shards of one core.
pub(crate) struct GenerationGuard {
    root: Dir,
    /// Id of the cluster's generation.
    cluster: ClusterId,
    /// Generations at the first confirmation. Later placements may still be older. `None` while the node waits for it.
    pub(crate) confirmed: RefCell<Option<ShardGenerations>>,
    /// Generations of this root's logs, as far as they were read.
    own: RefCell<BTreeMap<ShardId, LogIndex>>,
    pub(crate) reporters: RefCell<BTreeMap<ShardId, ProblemReporter>>,
}

impl GenerationGuard {
    pub(crate) async fn new(root: Dir, cluster: ClusterId) -> Self {
        let is_unplaced = matches!(root.stat_name(PLACED).await, Err(Errno::NOT_FOUND));
        let is_free = is_unplaced || broken::is(Broken::GenerationUnconfirmed);
        let confirmed = RefCell::new(is_free.then(ShardGenerations::default));
        Self { root, cluster, confirmed, own: RefCell::default(), reporters: RefCell::default() }
    }

    /// Returns the generation of this root's log of a shard.
    pub(crate) async fn own(&self, shard: ShardId) -> Result<LogIndex, Errno> {
        if let Some(own) = self.own.borrow().get(&shard) {
            return Ok(*own);
        }
        let own = shard_generation::load(&self.root, self.cluster, shard).await?;
        Ok(*self.own.borrow_mut().entry(shard).or_insert(own))
    }

    /// Notes that this root's log of a shard is of another generation, durably.
    pub(crate) async fn enter(&self, shard: ShardId, id: LogIndex) -> Result<(), Errno> {
        shard_generation::store(&self.root, self.cluster, shard, id).await?;
        self.own.borrow_mut().insert(shard, id);
        Ok(())
    }

    /// Returns the transport for a shard that is being opened. Its group is silent until `admit`.
    pub(crate) async fn transport(&self, of: &Transport, shard: ShardId) -> Result<Transport, Errno> {
        Ok(of.in_generation(self.own(shard).await?))
    }

    /// Lets a shard's group speak or silences it, by the generations that the node knows now.
    pub(crate) fn admit(&self, shard: &Shard, known: Option<&ShardGenerations>) {
        let confirmed = self.confirmed.borrow();
        let own = shard.replica.transport.generation();
        let both = || confirmed.iter().chain(known).filter_map(|all| all.get(&shard.id()));
        let latest = both().map(|one| (one.id, one.is_begun)).max().unwrap_or((LogIndex(0), true));
        let is_early = own == latest.0 && !latest.1;
        shard.replica.transport.set_silent(confirmed.is_none() || own < latest.0 || is_early);
    }
}
