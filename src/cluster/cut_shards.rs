//! Shards that replicate cuts of a directory, from level 12 on. Each node tells the cluster for which shards it has a
//! *section*: the patterns by which it can make cuts. Such a shard has a writer lease that only those nodes can hold.

use rkyv::{Archive, Deserialize, Serialize};

use super::duty::Unfit;
use super::lease::{LeaseId, LeaseKind, LeaseRule};
use super::level::Level;
use super::outcome::{Change, Refusal};
use super::state::ClusterState;
use crate::ids::{NodeId, ShardId};

/// Largest number of sections of all nodes. They have to fit into one snapshot.
const SECTIONS_MAX: usize = 16 * 1024;

/// Shard for which some node has a section.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub(super) struct CutShard {
    /// Nodes with a section, in ascending order.
    nodes: Vec<NodeId>,
    /// Whether an operator has set the rule of the writer lease. Otherwise the rule ends with the last section.
    pub(super) has_set_rule: bool,
}

impl ClusterState {
    /// Returns the shards for which some node has a section.
    pub fn cut_shards(&self) -> impl Iterator<Item = ShardId> {
        self.cuts.keys().copied()
    }

    /// Returns the nodes that have a section for a shard, in ascending order.
    #[must_use]
    pub fn sections(&self, shard: ShardId) -> &[NodeId] {
        self.cuts.get(&shard).map_or(&[], |cut| &cut.nodes)
    }

    /// Returns the shard of a lease, if that is the writer lease of a shard with sections.
    #[must_use]
    pub fn cut_shard(&self, id: LeaseId) -> Option<ShardId> {
        id.shard.filter(|shard| id.kind == LeaseKind::Writer && self.cuts.contains_key(shard))
    }

    /// Returns the shards with sections whose writer lease a node holds.
    pub fn cut_by(&self, node: NodeId) -> impl Iterator<Item = ShardId> {
        self.cut_shards().filter(move |shard| self.holder(LeaseId::writer(*shard)) == Some(node))
    }

    /// Returns whether a lease is on only because of sections.
    #[must_use]
    pub fn has_implied_rule(&self, id: LeaseId) -> bool {
        self.cut_shard(id).is_some_and(|shard| !self.cuts[&shard].has_set_rule)
    }

    /// Returns the node that is named as the next writer of a shard with sections. It may have no copy yet.
    #[must_use]
    pub fn next_writer(&self, shard: ShardId) -> Option<NodeId> {
        self.lease(LeaseId::writer(shard)).successor.filter(|node| self.may_cut(*node, shard))
    }

    /// Returns whether a node can hold the writer lease of a shard with sections, once it has a copy.
    pub(super) fn may_cut(&self, node: NodeId, shard: ShardId) -> bool {
        matches!(self.unfit(node, LeaseId::writer(shard)), None | Some(Unfit::NoCopy))
    }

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
            return Err(Refusal::PinsFull);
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
    }

    /// Takes the sections from a snapshot, or returns the rule that they break.
    pub(super) fn restore_cuts(&mut self, record: Vec<(ShardId, CutShard)>) -> Result<(), &'static str> {
        let is_valid = |(shard, CutShard { nodes, .. }): &(ShardId, CutShard)| {
            self.level >= Level::CUTS
                && self.has_own_rule(LeaseId::writer(*shard))
                && !nodes.is_empty()
                && nodes.is_sorted_by(|less, more| less < more)
                && nodes.iter().all(|node| self.node(*node).is_some())
        };
        if !record.is_sorted_by(|less, more| less.0 < more.0) || !record.iter().all(is_valid) {
            return Err(
                "sections exist from level 12 on, ascend, and name nodes and shards with a writer lease",
            );
        }
        self.cuts = record.into_iter().collect();
        Ok(())
    }
}
