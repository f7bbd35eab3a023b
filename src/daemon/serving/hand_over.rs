//! Gives the leads and the writer leases of a stopping node to others, so that no client waits for a failover.

use crate::base::ids::{Nanos, ShardId};
use crate::handles::engine::Engine;
use crate::handles::serving::{fitness, hand_leads_over};
use crate::node::fitness::Fitness;
use crate::shard::types::duties::LeaseStatus;
use crate::state::cluster::LeaseKind;
use crate::uring::block_on;

/// Time for another node to get a lease. It gets the lease of a silent node in any case.
const LEASE_TIME: Nanos = Nanos::from_secs(3);

pub fn hand_over(engine: &Engine) {
    if block_on(fitness(engine)).is_ok_and(|facts| facts.contains(&Fitness::Writer)) {
        hand_leases_over(engine);
    }
    block_on(hand_leads_over(engine));
}

/// Hands over the automatic leases under which buckets are written. An engine's lease follows its last cut.
fn hand_leases_over(engine: &Engine) {
    let Ok(cluster) = engine.admin().cluster().wait() else { return };
    let is_ours = |lease: &&LeaseStatus| lease.mode == "automatic" && lease.holder == Some(cluster.node);
    let leases =
        cluster.bucket_shards.iter().filter_map(|id| cluster.lease_of(LeaseKind::Writer, ShardId(*id)));
    let mut shards = Vec::from_iter(leases.filter(is_ours).map(|lease| lease.shard));
    shards.sort_unstable();
    shards.dedup();
    let asked = Vec::from_iter(shards.into_iter().map(|shard| match shard {
        Some(shard) => {
            engine.admin().hand_shard_lease_over(ShardId(shard), LeaseKind::Writer, None, LEASE_TIME)
        }
        None => engine.admin().hand_lease_over(LeaseKind::Writer, None, LEASE_TIME),
    }));
    for error in asked.into_iter().filter_map(|reply| reply.wait().err()) {
        tracing::info!("the next writer gets the lease when this node is silent: {error}");
    }
}
