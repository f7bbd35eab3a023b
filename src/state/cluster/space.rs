//! Disks of the nodes and sizes of the shards, and the rules by which placement minds them (decision D26).
//!
//! Placement evens out the numbers of shards. Three rules go before that, from level 19 on:
//!
//! 1. A new copy begins only where it leaves room, unless the shard needs that node.
//! 2. A shard with a spare copy gives up the one on its fullest node, if that is crowded.
//! 3. A nearly full node gets such a spare copy begun for one of its shards (`relief`).
//!
//! No copy that the first rule allows is one that the second rule gives up, so the rules do not undo each other.

use std::collections::BTreeMap;

use rkyv::{Archive, Deserialize, Serialize};

use super::replicas::{ReplicaState, ShardReplicas};
use super::spread::{BARRED, COST_BEGUN, Item};
use crate::base::ids::{NodeId, ShardId};

/// A whole disk, in the unit of a fill.
pub(super) const WHOLE: u64 = 10_000;
/// Fill from which on a node gives a spare copy up. A relief begins later, so a few deletions do not cancel it.
const CROWDED: u64 = WHOLE * 75 / 100;
/// Fill up to which a node takes any new copy.
const ROOMY: u64 = WHOLE * 70 / 100;
/// Lead over the emptiest node up to which a fuller one takes a copy too, unless that makes it crowded.
const LIKE_THE_EMPTIEST: u64 = WHOLE * 3 / 100;

/// Figures that the nodes have told. Without any, placement only counts shards.
#[derive(Clone, PartialEq, Eq, Debug, Default, Archive, Serialize, Deserialize)]
pub struct Spaces {
    /// Disk of each node's data root, in order of the nodes.
    pub disks: Vec<(NodeId, Disk)>,
    /// Space that a copy of each shard takes, by the shard's number. It is 0 until a holder has told it.
    pub sizes: Vec<u64>,
}

/// Disk of one node.
#[derive(Clone, PartialEq, Eq, Debug, Default, Archive, Serialize, Deserialize)]
pub struct Disk {
    /// Size in bytes.
    pub total: u64,
    /// Bytes that are taken. The trash gives way, and does not count.
    pub used: u64,
    /// Shards that the node keeps in directories of their own, which may be on other disks.
    pub apart: Vec<ShardId>,
}

/// Disks together with the copies that are on their way to them.
#[derive(Clone)]
pub(super) struct Fills<'a> {
    spaces: &'a Spaces,
    /// Bytes of the copies that each node is fetching. Their fetched parts count twice.
    coming: BTreeMap<NodeId, u64>,
    /// Fill of the emptiest node that can take a copy.
    emptiest: u64,
}

impl Spaces {
    pub(super) fn disk(&self, node: NodeId) -> Option<&Disk> {
        let at = self.disks.binary_search_by_key(&node, |(node, _)| *node).ok()?;
        Some(&self.disks[at].1).filter(|disk| disk.total > 0)
    }

    /// Returns whether a node has yet to tell of its disk, while others have.
    #[must_use]
    pub fn awaits(&self, node: NodeId) -> bool {
        !self.disks.is_empty() && self.disks.binary_search_by_key(&node, |(node, _)| *node).is_err()
    }

    /// Returns whether a shard's size is unknown, while disks are known.
    pub(super) fn awaits_size(&self, shard: ShardId) -> bool {
        !self.disks.is_empty() && self.sizes.get(shard.0 as usize).is_none_or(|size| *size == 0)
    }

    /// Returns whether a shard takes a part of a node's disk that a fill shows.
    pub(super) fn weighs_on(&self, shard: ShardId, node: NodeId) -> bool {
        self.disk(node).is_some_and(|disk| disk.part(self.size_on(shard, node)) > 0)
    }

    /// Returns the bytes that a shard takes of a node's disk.
    pub(super) fn size_on(&self, shard: ShardId, node: NodeId) -> u64 {
        let is_apart = self.disk(node).is_some_and(|disk| disk.apart.contains(&shard));
        if is_apart { 0 } else { self.sizes.get(shard.0 as usize).copied().unwrap_or(0) }
    }

    /// Returns the holder that gives a spare copy up: the fullest one that may, if that is crowded. `may_leave`
    /// does not know the zones.
    pub(super) fn leaver(
        &self,
        shard: ShardId,
        holders: &[(NodeId, &str)],
        may_leave: impl Fn(NodeId) -> bool,
    ) -> Option<NodeId> {
        let company = |zone: &str| {
            holders.iter().filter(|(_, other)| !zone.is_empty() && *other == zone).count().max(1)
        };
        let most = holders.iter().map(|(_, zone)| company(zone)).max()?;
        let leavers = holders
            .iter()
            .filter(|(node, zone)| company(zone) == most && may_leave(*node) && self.weighs_on(shard, *node));
        let (fill, node) =
            leavers.filter_map(|(node, _)| Some((self.disk(*node)?.fill_with(0), *node))).max()?;
        (fill >= CROWDED).then_some(node)
    }
}

impl Disk {
    /// Returns the taken part of the disk, with further bytes.
    pub(super) fn fill_with(&self, bytes: u64) -> u64 {
        self.part(self.used.saturating_add(bytes))
    }

    pub(super) fn part(&self, bytes: u64) -> u64 {
        (u128::from(bytes) * u128::from(WHOLE) / u128::from(self.total.max(1))).try_into().unwrap_or(u64::MAX)
    }
}

impl<'a> Fills<'a> {
    /// `takers` are the nodes that can begin a copy.
    pub(super) fn new(
        spaces: &'a Spaces,
        shards: &BTreeMap<ShardId, ShardReplicas>,
        takers: impl Iterator<Item = NodeId>,
    ) -> Self {
        let mut fills = Self { spaces, coming: BTreeMap::new(), emptiest: 0 };
        for (shard, replicas) in shards {
            let copying = replicas.iter().filter(|(_, replica)| replica.state == ReplicaState::Copying);
            copying.for_each(|(node, _)| fills.expect(*shard, *node));
        }
        fills.emptiest = takers.filter_map(|node| fills.fill(node, 0)).min().unwrap_or(0);
        fills
    }

    /// Counts a copy that begins.
    pub(super) fn expect(&mut self, shard: ShardId, node: NodeId) {
        let coming = self.coming.entry(node).or_default();
        *coming = coming.saturating_add(self.spaces.size_on(shard, node));
    }

    /// Returns the fill of a node's disk with a further copy, if the disk is known.
    pub(super) fn fill_with(&self, shard: ShardId, node: NodeId) -> Option<u64> {
        self.fill(node, self.spaces.size_on(shard, node))
    }

    /// Returns whether a new copy leaves a node room, as far as that is known.
    pub(super) fn fits(&self, shard: ShardId, node: NodeId) -> bool {
        let is_apart = self.spaces.disk(node).is_some_and(|disk| disk.apart.contains(&shard));
        let most = ROOMY.max(self.emptiest.saturating_add(LIKE_THE_EMPTIEST));
        // Nodes that are all crowded still share the shards that are next to empty.
        let most = if self.spaces.weighs_on(shard, node) { most.min(CROWDED - 1) } else { most };
        is_apart || self.fill_with(shard, node).is_none_or(|fill| fill <= most)
    }

    /// Applies the first two rules to the costs of a shard. `nodes` are those of the costs, with their zones.
    pub(super) fn bar(
        &self,
        item: &mut Item,
        nodes: &[(NodeId, &str)],
        replicas: &ShardReplicas,
        copies: usize,
    ) {
        let shard = ShardId(item.number as u32);
        let holds = |at: usize| {
            let state = replicas.get(&nodes[at].0).map(|replica| replica.state);
            matches!(state, Some(ReplicaState::Copying | ReplicaState::Present))
        };
        let able = (0..nodes.len()).filter(|at| item.costs[*at] != BARRED);
        let (holders, others): (Vec<usize>, Vec<usize>) = able.partition(|at| holds(*at));
        let others = others.into_iter().filter(|at| !item.fixed.contains(at));
        let newest = replicas.values().map(|replica| replica.since).max();
        // The new copy stays whatever it has cost, and so does any copy while a cost shows trouble.
        let may_leave = |node: NodeId| {
            let is_old =
                replicas[&node].state == ReplicaState::Present && Some(replicas[&node].since) < newest;
            is_old && item.fixed.iter().all(|at| nodes[*at].0 != node)
        };
        let has_one_spare = holders.len() == copies + 1
            && holders.iter().all(|at| item.costs[*at] <= COST_BEGUN)
            && item.fixed.iter().all(|at| holders.contains(at));
        let places = Vec::from_iter(holders.iter().map(|at| nodes[*at]));
        let barred = match has_one_spare.then(|| self.spaces.leaver(shard, &places, may_leave)).flatten() {
            Some(leaver) => {
                others.chain(holders.iter().copied().filter(|at| nodes[*at].0 == leaver)).collect()
            }
            None => self.needless(
                item,
                nodes,
                others.filter(|at| !self.fits(shard, nodes[*at].0)).collect(),
                copies,
            ),
        };
        barred.into_iter().for_each(|at| item.costs[at] = BARRED);
    }

    /// Returns those cramped nodes without which a shard has as many copies and zones. The fullest ones go first.
    fn needless(
        &self,
        item: &Item,
        nodes: &[(NodeId, &str)],
        mut cramped: Vec<usize>,
        copies: usize,
    ) -> Vec<usize> {
        // A node without a zone is a zone of its own.
        let zone = |at: usize| (nodes[at].1, nodes[at].1.is_empty().then_some(at));
        if cramped.is_empty() {
            return cramped;
        }
        let mut in_zone = BTreeMap::<_, usize>::new();
        (0..nodes.len())
            .filter(|at| item.costs[*at] != BARRED)
            .for_each(|at| *in_zone.entry(zone(at)).or_default() += 1);
        let mut able: usize = in_zone.values().sum();
        cramped
            .sort_by_key(|at| std::cmp::Reverse(self.fill_with(ShardId(item.number as u32), nodes[*at].0)));
        let mut needless = Vec::new();
        for at in cramped {
            let company = in_zone[&zone(at)];
            if able > copies && (company > 1 || in_zone.len() > copies) {
                able -= 1;
                if company > 1 {
                    in_zone.insert(zone(at), company - 1)
                } else {
                    in_zone.remove(&zone(at))
                };
                needless.push(at);
            }
        }
        needless
    }

    fn fill(&self, node: NodeId, bytes: u64) -> Option<u64> {
        let coming = self.coming.get(&node).copied().unwrap_or(0);
        Some(self.spaces.disk(node)?.fill_with(coming.saturating_add(bytes)))
    }
}
