//! Keeps a shard's group silent on this node unless its log is of the shard's latest generation.
//!
//! The old holders of a recovered shard are a majority of its old group, and may return together. So a node of a placed
//! cluster lets no shard speak after its start until the cluster's leader has confirmed the placement. Without
//! placement, the nodes that miss a recovery are a minority of every group.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use super::core_node::CoreNode;
use crate::broken::{self, Broken};
use crate::cluster::{Level, ShardGenerations};
use crate::ids::{ClusterId, LogIndex, Nanos, ShardId};
use crate::node::control::membership::reconcile::confirmed;
use crate::problems::{Problem, ProblemKind, ProblemReporter};
use crate::root::shard_generation::{self, PLACED};
use crate::shard::Shard;
use crate::transport::Transport;
use crate::uring::{Dir, Errno, sleep, timeout};

/// Pause between two attempts to have the placement confirmed.
const RETRY: Nanos = Nanos::from_millis(25);
/// Longest interval between two comparisons of the root's marker with the placement.
const LOOK_INTERVAL: Nanos = Nanos::from_secs(5);

/// Generations of the shards of one core.
pub(crate) struct ShardGates {
    root: Dir,
    /// Id of the cluster's generation.
    cluster: ClusterId,
    /// Generations at the first confirmation. Later placements may still be older. `None` while the node waits for it.
    confirmed: RefCell<Option<ShardGenerations>>,
    /// Generations of this root's logs, as far as they were read.
    own: RefCell<BTreeMap<ShardId, LogIndex>>,
    pub(crate) reporters: RefCell<BTreeMap<ShardId, ProblemReporter>>,
}

impl ShardGates {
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
        let (confirmed, own) = (self.confirmed.borrow(), shard.transport().generation());
        let both = || confirmed.iter().chain(known).filter_map(|all| all.get(&shard.id()));
        let latest = both().map(|one| (one.id, one.is_begun)).max().unwrap_or((LogIndex(0), true));
        let is_early = own == latest.0 && !latest.1;
        shard.transport().set_silent(confirmed.is_none() || own < latest.0 || is_early);
    }
}

/// Has the placement confirmed once. On core 0, it then keeps the marker by which the next start knows that it must.
pub(crate) async fn confirm_placement(node: Rc<CoreNode>) {
    let gates = &node.shards.gates;
    let reporter = node.parts.problems.reporter();
    if gates.confirmed.borrow().is_none() {
        let message = "the shards take no changes until the cluster's leader has confirmed the placement, because a \
                       shard may have been recovered without this node";
        let problem =
            Problem::new(ProblemKind::PlacementUnconfirmed, message, "start the cluster's other nodes");
        reporter.set((node.parts.index == 0).then_some(problem));
    }
    while gates.confirmed.borrow().is_none() && !node.is_stopping() {
        match confirmed(&node.parts.cores[0]).await {
            Some(now) => drop(gates.confirmed.replace(Some(now.generations.clone()))),
            None => sleep(RETRY).await,
        }
    }
    reporter.clear();
    let known = node.admission.placement();
    node.shards.values().for_each(|shard| gates.admit(&shard, known.as_ref().map(|now| &now.generations)));
    let mut is_marked = node.root.stat_name(PLACED).await.is_ok();
    while node.parts.index == 0 && !node.is_stopping() {
        let changed = node.placed.notified();
        let is_placed =
            node.admission.placement().map(|now| now.level >= Level::SHARDS && !now.replicas.is_empty());
        if let Some(is_placed) = is_placed.filter(|is_placed| *is_placed != is_marked) {
            let done = match is_placed {
                true => shard_generation::write(&node.root, PLACED, Vec::new()).await,
                false => node.root.remove(PLACED).await.map(drop),
            };
            is_marked = if done.is_ok() { is_placed } else { is_marked };
            reporter.set(done.err().map(|errno| {
                let message = format!("cannot change the file `{PLACED}` in the data root: {errno}");
                Problem::new(ProblemKind::RecordUnwritable, message, "repair the disk; the node tries again")
            }));
        }
        let _either = timeout(LOOK_INTERVAL, changed).await;
    }
}
