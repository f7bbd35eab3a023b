//! Rules for the shards that have a special use: cuts of an engine's directory, or buckets. No shard has both.
//!
//! From level 12 on, each node tells the cluster for which shards it has a *section*: a table `[register.N]` in its
//! configuration, with the patterns by which it can make cuts. Only such nodes can hold the shard's writer lease.
//!
//! From level 15 on, some shards hold the buckets of S3. The hash of a bucket's name chooses among them, so the first
//! list stays for good.

use super::leases;
use crate::base::broken::{self, Broken};
use crate::base::ids::{NodeId, ShardId};
use crate::state::cluster::duties::CutShard;
use crate::state::cluster::duty::Unfit;
use crate::state::cluster::lease::{LeaseId, LeaseRule};
use crate::state::cluster::level::Level;
use crate::state::cluster::outcome::{Change, Refusal};
use crate::state::cluster::state::ClusterState;

/// Largest number of sections of all nodes. They have to fit into one snapshot.
const SECTIONS_MAX: usize = 16 * 1024;

/// Replaces the sections of a node.
pub fn set_sections(
    state: &mut ClusterState,
    node: NodeId,
    shards: &[ShardId],
) -> Result<Option<Change>, Refusal> {
    if state.level < Level::CUTS {
        return Err(Refusal::Undecodable);
    }
    state.node(node).ok_or(Refusal::Unfit { node, reason: Unfit::Unknown })?;
    shards.iter().try_for_each(|shard| state.check_shard(*shard))?;
    if shards.iter().any(|shard| state.bucket_shards.binary_search(shard).is_ok()) {
        return Err(Refusal::EngineInBuckets);
    }
    let others = state.cuts.values().flat_map(|cut| &cut.nodes).filter(|other| **other != node);
    if others.count() + shards.len() > SECTIONS_MAX {
        return Err(Refusal::AssignmentsFull);
    }
    let before = state.cuts.clone();
    remove_sections(state, node, shards);
    shards.iter().for_each(|shard| add_section(state, node, *shard));
    Ok((state.cuts != before).then_some(Change::Duties))
}

/// Removes the sections of a node, except those of the shards in `kept`.
pub fn remove_sections(state: &mut ClusterState, node: NodeId, kept: &[ShardId]) {
    let ends = |shard: &ShardId| state.sections(*shard).contains(&node) && !kept.contains(shard);
    for shard in state.cut_shards().filter(ends).collect::<Vec<_>>() {
        let (id, Some(mut cut)) = (LeaseId::writer(shard), state.cuts.remove(&shard)) else { continue };
        cut.nodes.retain(|other| *other != node);
        if !cut.nodes.is_empty() {
            state.cuts.insert(shard, cut);
            if state.holder(id) == Some(node) {
                leases::vacate_lease(state, id);
            }
        } else if !cut.has_set_rule {
            let _is_valid = leases::set_shard_rule(state, id, LeaseRule::default());
        }
    }
}

/// Fixes the shards for buckets, unless they are fixed. An empty list means all without an engine's directory.
pub fn fix_bucket_shards(
    state: &mut ClusterState,
    mut shards: Vec<ShardId>,
) -> Result<Option<Change>, Refusal> {
    if state.level < Level::BUCKETS {
        return Err(Refusal::Undecodable);
    } else if !state.bucket_shards.is_empty() && !broken::is(Broken::BucketShardsReplaced) {
        return Ok(None);
    }
    shards.iter().try_for_each(|shard| state.check_shard(*shard))?;
    let is_free = |shard: &ShardId| {
        state.sections(*shard).is_empty()
            && state.assignments_of(*shard).iter().all(|assignment| !assignment.is_requested)
    };
    if shards.is_empty() {
        shards.extend(state.shards().filter(is_free));
    }
    if shards.is_empty() || !shards.iter().all(is_free) {
        return Err(Refusal::EngineInBuckets);
    }
    shards.sort_unstable();
    shards.dedup();
    state.bucket_shards = shards;
    Ok(Some(Change::Duties))
}

/// Adds a section. The first one ends the tenure of a holder, which was chosen without a look at the directories.
fn add_section(state: &mut ClusterState, node: NodeId, shard: ShardId) {
    if let Some(cut) = state.cuts.get_mut(&shard) {
        if let Err(at) = cut.nodes.binary_search(&node) {
            cut.nodes.insert(at, node);
        }
        return;
    }
    let id = LeaseId::writer(shard);
    let has_set_rule = state.has_own_rule(id);
    state.cuts.insert(shard, CutShard { nodes: vec![node], has_set_rule });
    if !has_set_rule {
        let _is_valid = leases::set_shard_rule(state, id, LeaseRule::default());
    }
    leases::vacate_lease(state, id);
    debug_assert!(state.has_own_rule(id), "a shard with a section has a writer lease of its own");
}
