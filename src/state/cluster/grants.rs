//! Questions about the leases: which node holds one, which nodes may hold it, and which node should.

use super::duty::Unfit;
use super::lease::{Lease, LeaseId, LeaseKind};
use super::level::Level;
use super::replicas::ReplicaState;
use super::state::ClusterState;
use crate::base::broken::{self, Broken};
use crate::base::ids::{NodeId, ShardId};

impl ClusterState {
    /// Returns a lease. A shard without one of its own has the cluster's.
    #[must_use]
    pub fn lease(&self, id: LeaseId) -> &Lease {
        self.duties.shards.get(&id).map_or(self.duties.lease(id.kind), |own| &own.lease)
    }

    /// Returns the holder of a lease. Returns `None` if no node holds it, or if its holder was removed or has returned
    /// with another data root.
    #[must_use]
    pub fn holder(&self, id: impl Into<LeaseId>) -> Option<NodeId> {
        let holder = self.lease(id.into()).holder?;
        (self.node(holder.node)?.record.incarnation == holder.incarnation).then_some(holder.node)
    }

    /// Returns the holder of a lease, unless that is a shard's and the holder has no complete copy.
    pub(super) fn holder_with_copy(&self, id: LeaseId) -> Option<NodeId> {
        // All replicas are `Copying` for a moment when placement begins, which must not end an engine's tenure.
        let is_whole = |copy: Option<ReplicaState>| match self.cut_shard(id) {
            Some(_) => copy.is_some_and(ReplicaState::is_open),
            None => matches!(copy, Some(ReplicaState::Present | ReplicaState::Leaving)),
        };
        self.holder(id).filter(|holder| id.shard.is_none_or(|shard| is_whole(self.copy(*holder, shard))))
    }

    /// Returns whether an operator has chosen the successor of a shard's lease, or else its holder.
    pub(super) fn is_chosen(&self, id: LeaseId) -> bool {
        self.duties.shards.get(&id).is_some_and(|own| own.is_chosen)
    }

    /// Returns the node to which a lease is being handed over, as long as that node can hold it.
    #[must_use]
    pub fn successor(&self, id: LeaseId) -> Option<NodeId> {
        self.lease(id).successor.filter(|to| self.unfit(*to, id).is_none())
    }

    /// Returns the reason why a node cannot get a lease, if there is one.
    #[must_use]
    pub fn unfit(&self, node: NodeId, id: LeaseId) -> Option<Unfit> {
        let unfit = self.duties.plan(node).0.unfit(self.node(node), id.kind.work());
        let Some(shard) = id.shard else { return unfit };
        if self.cut_shard(id).is_some() && !self.sections(shard).contains(&node) {
            return unfit.or(Some(Unfit::NoSection));
        }
        if self.copy(node, shard) != Some(ReplicaState::Present) {
            return unfit.or(Some(Unfit::NoCopy));
        }
        let is_bound = self.follows_cluster(id) && self.leading(id.kind) != Some(node);
        unfit.or(is_bound.then_some(Unfit::NotPrimary))
    }

    /// Returns the node that should hold a shard's lease: one with the shard's engine, or else the one that holds the
    /// cluster's lease or is about to.
    #[must_use]
    pub fn preferred(&self, id: LeaseId) -> Option<NodeId> {
        let is_chosen = self.is_chosen(id) && !self.follows_cluster(id);
        let assignments = self.assignments_of(id.shard.filter(|_| !is_chosen)?).iter().map(|one| one.node);
        let leading = self.leading(id.kind);
        let engines = self
            .holder(id)
            .into_iter()
            .chain(leading)
            .chain(assignments)
            .filter(|node| self.has_engine(*node, id));
        engines.chain(leading).find(|node| self.unfit(*node, id).is_none())
    }

    /// Returns whether a lease is a shard's writer lease, and the node has requested an assignment of that shard. Such
    /// a node watches the shard's directory, or has another engine that writes only there. For the cluster's writer
    /// lease, the node has to be the `only_watcher`.
    #[must_use]
    pub fn has_engine(&self, node: NodeId, id: LeaseId) -> bool {
        let is_assigned =
            |shard| self.assignments_of(shard).iter().any(|one| one.is_requested && one.node == node);
        id.kind == LeaseKind::Writer
            && id.shard.map_or_else(|| self.only_watcher() == Some(node), is_assigned)
    }

    /// Returns the node that has requested assignments of shards with the cluster's writer lease, if only one node has.
    #[must_use]
    pub fn only_watcher(&self) -> Option<NodeId> {
        let assignments = self.assignments().iter().filter(|one| one.is_requested);
        let mut nodes =
            assignments.filter(|one| self.follows_cluster(LeaseId::writer(one.shard))).map(|one| one.node);
        nodes.next().filter(|first| nodes.all(|node| node == *first))
    }

    /// Returns whether a shard's lease has a rule of its own.
    #[must_use]
    pub fn has_own_rule(&self, id: LeaseId) -> bool {
        self.duties.shards.get(&id).is_some_and(|own| own.has_rule)
    }

    /// Returns whether a shard has to have the holder of the cluster's lease.
    #[must_use]
    pub fn follows_cluster(&self, id: LeaseId) -> bool {
        !self.places_leases() && !self.has_own_rule(id)
    }

    /// Returns whether a lease is granted by itself: it is the cluster's, or a shard's own.
    #[must_use]
    pub fn is_separate(&self, id: LeaseId) -> bool {
        id.shard.is_none() || self.places_leases() || self.duties.shards.contains_key(&id)
    }

    /// Returns the leases of all shards of one kind.
    pub fn shard_leases(&self, kind: LeaseKind) -> impl Iterator<Item = LeaseId> + use<> {
        self.shards().map(move |shard| LeaseId::of_shard(kind, shard))
    }

    /// Returns the highest epoch of all leases of one kind.
    #[must_use]
    pub fn last_epoch(&self, kind: LeaseKind) -> u64 {
        let own = self.duties.shards.iter().filter(|(id, _)| id.kind == kind);
        own.fold(self.duties.lease(kind).epoch, |last, (_, own)| last.max(own.lease.epoch))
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

    pub(super) fn places_leases(&self) -> bool {
        self.level >= Level::SHARDS && self.placements.is_in_use() && !broken::is(Broken::WriterWithoutCopy)
    }

    /// Returns the node that holds the cluster's lease, or is about to.
    pub(super) fn leading(&self, kind: LeaseKind) -> Option<NodeId> {
        self.successor(kind.into()).or_else(|| self.holder(kind))
    }

    pub(super) fn has_shard(&self, id: LeaseId) -> bool {
        id.shard.is_some_and(|shard| self.check_shard(shard).is_ok())
    }
}
