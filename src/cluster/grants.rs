//! Grants of leases: one set of rules for the cluster's leases and for those of single shards.
//!
//! A shard has the cluster's lease until it gets one of its own, which begins as a copy. From level 11 on that happens
//! where shards are placed, and to a shard with a rule of its own.
//!
//! Every grant draws an epoch above all epochs of its kind, because a shard ignores a fence that is not higher. For the
//! same reason, a shard returns to the cluster's lease only when that has just drawn an epoch.

use rkyv::{Archive, Deserialize, Serialize};

use super::command::Role;
use super::duty::Unfit;
use super::lease::{Holder, Lease, LeaseId, LeaseKind, LeaseMode, LeaseRule};
use super::level::Level;
use super::outcome::{Change, Refusal};
use super::replicas::ReplicaState;
use super::state::ClusterState;
use crate::broken::{self, Broken};
use crate::ids::{NodeId, ShardId};

/// Distance by which the epochs leap when a lost cluster is continued. The shards may know later grants than the
/// survivor's replica of the cluster group.
const EPOCH_LEAP: u64 = 1 << 24;

/// Command about the leases of single shards.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub enum LeaseCommand {
    /// Gives a shard a rule of its own. With the mode `Off`, the shard has the cluster's rule again.
    SetRule {
        /// Kind of the lease.
        kind: LeaseKind,
        /// Shard of the lease.
        shard: ShardId,
        /// New rule.
        rule: LeaseRule,
    },
    /// Changes leases. Each change is performed or refused by itself.
    Change(Vec<LeaseChange>),
}

/// Change of the holder of one lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub struct LeaseChange {
    /// Lease to change.
    pub lease: LeaseId,
    /// Next holder.
    pub to: NodeId,
    /// Epoch that the proposer saw.
    pub seen: u64,
    /// Way in which the next holder gets the lease.
    pub way: Way,
}

/// Way in which a node gets a lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub enum Way {
    /// The node has the lease from now on, under the next epoch.
    Grant {
        /// Whether the present holder lost the lease by its silence.
        by_silence: bool,
    },
    /// The present holder completes its changes, and then grants the lease.
    HandOver {
        /// Whether an operator has asked for this.
        is_chosen: bool,
    },
}

/// Lease that a shard has for itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub(super) struct ShardLease {
    pub(super) lease: Lease,
    /// Whether the rule is the shard's own. Otherwise it is kept equal to the cluster's.
    has_rule: bool,
    /// Whether an operator has chosen the holder, so that the cluster's holder is not preferred.
    is_chosen: bool,
}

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

    /// Returns the state of a node's copy of a shard. Without placement every node has a copy, and a node that never
    /// votes always has one.
    #[must_use]
    pub fn copy(&self, node: NodeId, shard: ShardId) -> Option<ReplicaState> {
        let holds_all = || self.node(node).is_some_and(|node| node.record.role == Role::NonVoter);
        let Some(replicas) = self.placements.shards().get(&shard) else { return Some(ReplicaState::Present) };
        replicas
            .get(&node)
            .map(|replica| replica.state)
            .or_else(|| holds_all().then_some(ReplicaState::Present))
    }

    /// Returns the node that should hold a shard's lease: one with the shard's engine, or else the one that holds the
    /// cluster's lease or is about to.
    #[must_use]
    pub fn preferred(&self, id: LeaseId) -> Option<NodeId> {
        let is_chosen = self.is_chosen(id) && !self.follows_cluster(id);
        let pins = self.pins_of(id.shard.filter(|_| !is_chosen)?).iter().map(|pin| pin.node);
        let leading = self.leading(id.kind);
        let engines =
            self.holder(id).into_iter().chain(leading).chain(pins).filter(|node| self.has_engine(*node, id));
        engines.chain(leading).find(|node| self.unfit(*node, id).is_none())
    }

    /// Returns whether a lease is a shard's writer lease, and the node has requested a pin of that shard. Such a node
    /// watches the shard's directory, or has another engine that writes only there. For the cluster's writer lease, the
    /// node has to be the `only_watcher`.
    #[must_use]
    pub fn has_engine(&self, node: NodeId, id: LeaseId) -> bool {
        let has_pin = |shard| self.pins_of(shard).iter().any(|pin| pin.is_requested && pin.node == node);
        id.kind == LeaseKind::Writer && id.shard.map_or_else(|| self.only_watcher() == Some(node), has_pin)
    }

    /// Returns the node that has requested pins of shards with the cluster's writer lease, if only one node has.
    #[must_use]
    pub fn only_watcher(&self) -> Option<NodeId> {
        let pins = self.pins().iter().filter(|pin| pin.is_requested);
        let mut nodes =
            pins.filter(|pin| self.follows_cluster(LeaseId::writer(pin.shard))).map(|pin| pin.node);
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

    fn places_leases(&self) -> bool {
        self.level >= Level::SHARDS && self.placements.is_in_use() && !broken::is(Broken::WriterWithoutCopy)
    }

    /// Returns the node that holds the cluster's lease, or is about to.
    pub(super) fn leading(&self, kind: LeaseKind) -> Option<NodeId> {
        self.successor(kind.into()).or_else(|| self.holder(kind))
    }

    fn has_shard(&self, id: LeaseId) -> bool {
        id.shard.zip(self.founded).is_some_and(|(shard, founded)| shard.0 < founded.shard_count)
    }

    /// Returns a shard's own lease, which begins as a copy of the cluster's.
    fn own_lease(&mut self, id: LeaseId) -> &mut ShardLease {
        let lease = *self.duties.lease(id.kind);
        self.duties.shards.entry(id).or_insert(ShardLease { lease, has_rule: false, is_chosen: false })
    }

    /// Takes a shard's lease from its holder, and gives it to no other node.
    pub(super) fn vacate_lease(&mut self, id: LeaseId) {
        let epoch = self.last_epoch(id.kind) + 1;
        let own = self.own_lease(id);
        (own.lease, own.is_chosen) = (Lease { rule: own.lease.rule, epoch, ..Lease::default() }, false);
    }

    /// Gives every placed shard a lease of its own, before the cluster's lease changes.
    fn separate_placed(&mut self, kind: LeaseKind) {
        if self.places_leases() {
            self.shard_leases(kind).for_each(|id| _ = self.own_lease(id));
        }
    }

    /// Applies a command about the leases of shards. A list of changes is refused only if none has had an effect.
    pub(super) fn change_leases(&mut self, command: LeaseCommand) -> Result<Option<Change>, Refusal> {
        let changes = match command {
            LeaseCommand::Change(changes) => changes,
            LeaseCommand::SetRule { kind, shard, rule } => {
                return Ok(self
                    .set_shard_rule(LeaseId::of_shard(kind, shard), rule)?
                    .then_some(Change::Duties));
            }
        };
        let epochs = LeaseKind::ALL.map(|kind| self.last_epoch(kind) + 1);
        let mut outcome = Ok(false);
        for LeaseChange { lease, to, seen, way } in changes {
            // A second grant of one lease would have the epoch of the first.
            let epoch = epochs[lease.kind as usize];
            let changed = match way {
                _ if !self.has_shard(lease) || seen >= epoch => Err(Refusal::Undecodable),
                Way::Grant { by_silence } => self.grant(lease, to, seen, epoch, by_silence),
                Way::HandOver { is_chosen } => self.hand_over(lease, Some(to), seen, is_chosen),
            };
            if changed == Ok(true) || outcome == Ok(false) {
                outcome = changed;
            }
        }
        Ok(outcome?.then_some(Change::Duties))
    }

    /// Sets the rule of the cluster's lease, and of the shards without one of their own.
    pub(super) fn set_lease(&mut self, kind: LeaseKind, rule: LeaseRule) -> Result<bool, Refusal> {
        let before = *self.duties.lease(kind);
        if before.rule == rule {
            return Ok(false);
        }
        if !rule.is_valid() {
            return Err(Refusal::LeaseRule);
        }
        if before.is_on() && rule.mode == LeaseMode::Off {
            // The shards take writes of every node again only under a newer epoch than that of the last holder.
            *self.duties.lease_mut(kind) = Lease { epoch: self.last_epoch(kind) + 1, ..Lease::default() };
            self.duties.shards.retain(|id, own| id.kind != kind || own.has_rule);
        }
        self.duties.lease_mut(kind).rule = rule;
        let following = self.duties.shards.iter_mut().filter(|(id, own)| id.kind == kind && !own.has_rule);
        following.for_each(|(_, own)| own.lease.rule = rule);
        Ok(true)
    }

    /// Sets the rule of a shard's lease. Where sections need the lease, the mode `Off` stands for the automatic rule.
    pub(super) fn set_shard_rule(&mut self, id: LeaseId, mut rule: LeaseRule) -> Result<bool, Refusal> {
        if !self.has_shard(id) {
            return Err(Refusal::Undecodable);
        }
        if !rule.is_valid() {
            return Err(Refusal::LeaseRule);
        }
        let was_implied = self.has_implied_rule(id);
        if let Some(cut) = self.cut_shard(id).and_then(|shard| self.cuts.get_mut(&shard)) {
            cut.has_set_rule = rule.mode != LeaseMode::Off;
            if !cut.has_set_rule {
                rule = LeaseRule { mode: LeaseMode::Automatic, ..self.duties.lease(id.kind).rule };
            }
        }
        let has_rule = rule.mode != LeaseMode::Off;
        if has_rule == self.has_own_rule(id) && (!has_rule || self.lease(id).rule == rule) {
            return Ok(was_implied != self.has_implied_rule(id));
        }
        let rule = if has_rule { rule } else { self.duties.lease(id.kind).rule };
        let epoch = self.last_epoch(id.kind) + 1;
        let own = self.own_lease(id);
        if rule.mode == LeaseMode::Off {
            (own.lease, own.is_chosen) = (Lease { epoch, ..Lease::default() }, false);
        }
        (own.lease.rule, own.has_rule) = (rule, has_rule);
        Ok(true)
    }

    /// Grants a lease under `epoch`, if it still has the epoch `seen`.
    pub(super) fn grant(
        &mut self,
        id: LeaseId,
        to: NodeId,
        seen: u64,
        epoch: u64,
        by_silence: bool,
    ) -> Result<bool, Refusal> {
        self.check_lease(id, Some(to), seen)?;
        let (before, Lease { rule, successor, .. }) = (self.holder(id), *self.lease(id));
        if before == Some(to) {
            return Ok(false);
        }
        // The engine may run again after a hand-over was withdrawn.
        let is_unasked = !by_silence && successor != Some(to) && self.holder_with_copy(id).is_some();
        if is_unasked && self.cut_shard(id).is_some() {
            return Err(Refusal::LeaseMoved { epoch: seen });
        }
        let holder = self.node(to).map(|node| Holder { node: to, incarnation: node.record.incarnation });
        let lease = Lease { rule, epoch, holder, successor: None, lost_by: before.filter(|_| by_silence) };
        if id.shard.is_some() {
            let own = self.own_lease(id);
            (own.lease, own.is_chosen) = (lease, own.is_chosen && successor == Some(to));
            return Ok(true);
        }
        self.separate_placed(id.kind);
        if !self.places_leases() {
            self.duties.shards.retain(|other, own| other.kind != id.kind || own.has_rule);
        }
        *self.duties.lease_mut(id.kind) = lease;
        Ok(true)
    }

    /// Names the successor of a lease. The successor of the cluster's lease also succeeds in the shards that it holds,
    /// unless they have a rule of their own, or their holder has their engine.
    pub(super) fn hand_over(
        &mut self,
        id: LeaseId,
        to: Option<NodeId>,
        seen: u64,
        is_chosen: bool,
    ) -> Result<bool, Refusal> {
        let successor = to.filter(|to| self.holder(id) != Some(*to));
        // A shard with sections moves to its next writer.
        let cut = self.cut_shard(id);
        self.check_lease(id, cut.map_or(to, |shard| successor.filter(|to| !self.may_cut(*to, shard))), seen)?;
        let is_new_choice = cut.is_some() && is_chosen && !self.is_chosen(id);
        if self.lease(id).successor == successor && !is_new_choice {
            return Ok(false);
        }
        if id.shard.is_some() {
            let own = self.own_lease(id);
            (own.lease.successor, own.is_chosen) = (successor, is_chosen);
            return Ok(true);
        }
        self.separate_placed(id.kind);
        self.duties.lease_mut(id.kind).successor = successor;
        for shard in self.shard_leases(id.kind) {
            let has_engine = self.holder(shard).is_some_and(|node| self.has_engine(node, shard));
            let stays = self.has_own_rule(shard) || (has_engine && !self.follows_cluster(shard));
            if successor.is_some() && self.is_separate(shard) && !stays {
                let _stays_without_a_copy = self.hand_over(shard, successor, self.lease(shard).epoch, false);
            }
        }
        Ok(true)
    }

    fn check_lease(&self, id: LeaseId, to: Option<NodeId>, seen: u64) -> Result<(), Refusal> {
        let lease = self.lease(id);
        if !lease.is_on() {
            return Err(Refusal::LeaseOff);
        }
        if lease.epoch != seen {
            return Err(Refusal::LeaseMoved { epoch: lease.epoch });
        }
        match to.and_then(|node| Some((node, self.unfit(node, id)?))) {
            Some((node, reason)) => Err(Refusal::Unfit { node, reason }),
            None => Ok(()),
        }
    }

    /// Lets the epochs of the leases leap, if any was ever in use, in a cluster that is continued from one node.
    pub(super) fn leases_begin_anew(&mut self) {
        for kind in LeaseKind::ALL {
            let last = self.last_epoch(kind);
            if last > 0 || self.duties.has_leases() {
                self.duties.lease_mut(kind).epoch = last + EPOCH_LEAP;
                let own = self.duties.shards.iter_mut().filter(|(id, _)| id.kind == kind);
                own.for_each(|(_, own)| own.lease.epoch = last + EPOCH_LEAP);
            }
        }
    }

    /// Returns the shards' own leases for a snapshot.
    pub(super) fn leases_record(&self) -> Vec<(LeaseId, ShardLease)> {
        self.duties.shards.iter().map(|(id, own)| (*id, *own)).collect()
    }

    /// Takes the shards' own leases from a snapshot, or returns the rule that they break.
    pub(super) fn restore_leases(&mut self, record: Vec<(LeaseId, ShardLease)>) -> Result<(), &'static str> {
        for (id, own) in record {
            let is_next = self.duties.shards.last_key_value().is_none_or(|(last, _)| *last < id);
            let is_ruled = if own.has_rule {
                own.lease.is_on()
            } else {
                own.lease.rule == self.duties.lease(id.kind).rule
            };
            if !is_next || !self.has_shard(id) || !own.lease.is_valid() || !is_ruled {
                return Err(
                    "the leases of shards ascend, are valid, and have their own rule or the cluster's",
                );
            }
            self.duties.shards.insert(id, own);
        }
        Ok(())
    }
}
