//! Gives the leads and the leases of a stopping node to others, so that no client waits for a failover.

use crate::base::ids::{Nanos, ShardId};
use crate::handles::engine::Engine;
use crate::handles::serving::hand_leads_over;
use crate::shard::types::duties::{ClusterReport, LeaseStatus};
use crate::state::cluster::LeaseKind;
use crate::uring::block_on;

/// Time for another node to get a lease. It gets the lease of a silent node in any case.
const HAND_OVER_TIMEOUT: Nanos = Nanos::from_secs(3);

/// Hands the node's work over. With `has_engine`, that includes all automatic leases, and else those of the buckets.
pub(crate) fn hand_over(engine: &Engine, has_engine: bool) {
    if engine.duties().all_held().iter().any(Option::is_some)
        && let Ok(cluster) = engine.admin().cluster().wait()
    {
        let leases = if has_engine { engine_leases(engine, &cluster) } else { bucket_leases(&cluster) };
        hand_leases_over(engine, leases);
    }
    block_on(hand_leads_over(engine));
}

/// Returns all leases, but for the writer lease of a directory with cuts, which follows its last cut.
fn engine_leases<'a>(engine: &Engine, cluster: &'a ClusterReport) -> Vec<&'a LeaseStatus> {
    let sections = engine.duties().sections();
    let has_cuts = |lease: &LeaseStatus| lease.shard.is_some_and(|shard| sections.contains(&ShardId(shard)));
    cluster.leases.iter().chain(&cluster.shard_leases).filter(|lease| !has_cuts(lease)).collect()
}

/// Returns the leases under which buckets are written.
fn bucket_leases(cluster: &ClusterReport) -> Vec<&LeaseStatus> {
    cluster.bucket_shards.iter().filter_map(|id| cluster.lease_of(LeaseKind::Writer, ShardId(*id))).collect()
}

/// Hands those of these leases over that are automatic and this node's.
fn hand_leases_over(engine: &Engine, mut leases: Vec<&LeaseStatus>) {
    leases.retain(|lease| lease.mode == "automatic" && lease.holder == Some(engine.config().node.0));
    leases.sort_unstable_by_key(|lease| lease.shard);
    leases.dedup();
    let asked = Vec::from_iter(leases.into_iter().filter_map(|lease| {
        let kind = LeaseKind::parse(&lease.lease)?;
        Some(match lease.shard {
            Some(shard) => {
                engine.admin().hand_shard_lease_over(ShardId(shard), kind, None, HAND_OVER_TIMEOUT)
            }
            None => engine.admin().hand_lease_over(kind, None, HAND_OVER_TIMEOUT),
        })
    }));
    for error in asked.into_iter().filter_map(|reply| reply.wait().err()) {
        tracing::info!("the next holder gets the lease when this node is silent: {error}");
    }
}
