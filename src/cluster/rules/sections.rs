//! Rules for the shards that have a special use: cuts of an engine's directory, or buckets. No shard has both.
//!
//! From level 12 on, each node tells the cluster for which shards it has a *section*: a table `[register.N]` in its
//! configuration, with the patterns by which it can make cuts. Only such nodes can hold the shard's writer lease.
//!
//! From level 15 on, some shards hold the buckets of S3. The hash of a bucket's name chooses among them, so the first
//! list stays for good.

use crate::broken::{self, Broken};
use crate::cluster::duties::CutShard;
use crate::cluster::duty::Unfit;
use crate::cluster::lease::{LeaseId, LeaseRule};
use crate::cluster::level::Level;
use crate::cluster::outcome::{Change, Refusal};
use crate::cluster::state::ClusterState;
use crate::ids::{NodeId, ShardId};

/// Largest number of sections of all nodes. They have to fit into one snapshot.
const SECTIONS_MAX: usize = 16 * 1024;

impl ClusterState {
    /// Replaces the sections of a node.
    pub(super) fn set_sections(
        &mut self,
        node: NodeId,
        shards: &[ShardId],
    ) -> Result<Option<Change>, Refusal> {
        if self.level < Level::CUTS {
            return Err(Refusal::Undecodable);
        }
        self.node(node).ok_or(Refusal::Unfit { node, reason: Unfit::Unknown })?;
        shards.iter().try_for_each(|shard| self.check_shard(*shard))?;
        if shards.iter().any(|shard| self.bucket_shards.binary_search(shard).is_ok()) {
            return Err(Refusal::EngineInBuckets);
        }
        let others = self.cuts.values().flat_map(|cut| &cut.nodes).filter(|other| **other != node);
        if others.count() + shards.len() > SECTIONS_MAX {
            return Err(Refusal::AssignmentsFull);
        }
        let before = self.cuts.clone();
        self.remove_sections(node, shards);
        shards.iter().for_each(|shard| self.add_section(node, *shard));
        Ok((self.cuts != before).then_some(Change::Duties))
    }

    /// Removes the sections of a node, except those of the shards in `kept`.
    pub(super) fn remove_sections(&mut self, node: NodeId, kept: &[ShardId]) {
        let ends = |shard: &ShardId| self.sections(*shard).contains(&node) && !kept.contains(shard);
        for shard in self.cut_shards().filter(ends).collect::<Vec<_>>() {
            let (id, Some(mut cut)) = (LeaseId::writer(shard), self.cuts.remove(&shard)) else { continue };
            cut.nodes.retain(|other| *other != node);
            if !cut.nodes.is_empty() {
                self.cuts.insert(shard, cut);
                if self.holder(id) == Some(node) {
                    self.vacate_lease(id);
                }
            } else if !cut.has_set_rule {
                let _is_valid = self.set_shard_rule(id, LeaseRule::default());
            }
        }
    }

    /// Fixes the shards for buckets, unless they are fixed. An empty list means all without an engine's directory.
    pub(super) fn fix_bucket_shards(&mut self, mut shards: Vec<ShardId>) -> Result<Option<Change>, Refusal> {
        if self.level < Level::BUCKETS {
            return Err(Refusal::Undecodable);
        } else if !self.bucket_shards.is_empty() && !broken::is(Broken::BucketShardsReplaced) {
            return Ok(None);
        }
        shards.iter().try_for_each(|shard| self.check_shard(*shard))?;
        let is_free = |shard: &ShardId| {
            self.sections(*shard).is_empty()
                && self.assignments_of(*shard).iter().all(|assignment| !assignment.is_requested)
        };
        if shards.is_empty() {
            shards.extend(self.shards().filter(is_free));
        }
        if shards.is_empty() || !shards.iter().all(is_free) {
            return Err(Refusal::EngineInBuckets);
        }
        shards.sort_unstable();
        shards.dedup();
        self.bucket_shards = shards;
        Ok(Some(Change::Duties))
    }

    /// Adds a section. The first one ends the tenure of a holder, which was chosen without a look at the directories.
    fn add_section(&mut self, node: NodeId, shard: ShardId) {
        if let Some(cut) = self.cuts.get_mut(&shard) {
            if let Err(at) = cut.nodes.binary_search(&node) {
                cut.nodes.insert(at, node);
            }
            return;
        }
        let id = LeaseId::writer(shard);
        let has_set_rule = self.has_own_rule(id);
        self.cuts.insert(shard, CutShard { nodes: vec![node], has_set_rule });
        if !has_set_rule {
            let _is_valid = self.set_shard_rule(id, LeaseRule::default());
        }
        self.vacate_lease(id);
        debug_assert!(self.has_own_rule(id), "a shard with a section has a writer lease of its own");
    }
}
